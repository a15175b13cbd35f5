//! The commands of the README and the manual's guides, run as they are written.

use crate::harness::builder::{BUSYBOX, Builder};
use crate::harness::{Cluster, SWARM, assert_success, tool};
use crate::project::Laptop;
use std::path::Path;
use std::process::{Command, Stdio};

const PAGE: &str = include_str!("../../docs/try.md");
/// The page waits in `until` loops, which have no limit of their own.
const LIMIT_SECONDS: &str = "200";

#[test]
fn the_getting_started_page_works_from_top_to_bottom() {
    prereq::require!("curl");
    let blocks: Vec<&str> = PAGE.split("```sh\n").skip(1).filter_map(|rest| rest.split("```").next()).collect();
    let name = Cluster::name_of("tour");
    let script = blocks.concat().replace("tour", &name);
    assert!(script.contains("swarm dev up") && script.contains("swarm dev down"), "{script}");

    let binaries = Path::new(SWARM).parent().expect("a directory").display();
    let path = format!("{binaries}:{}", std::env::var("PATH").expect("PATH is set"));
    let output = Command::new("timeout")
        .args([LIMIT_SECONDS, "bash", "-exc", &script])
        .current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../.."))
        .env("PATH", path)
        .env_remove("SWARM_HOST")
        .stdin(Stdio::null())
        .output()
        .expect("bash runs");
    if !output.status.success() {
        Command::new(SWARM).args(["dev", "down", "--name", &name]).status().expect("swarm runs");
    }
    assert_success("docs/try.md", &output);
}

/// The fenced blocks of one language under these headings of a page. An empty heading stands for the whole page.
fn blocks(page: &str, headings: &[&str], language: &str) -> String {
    let page = std::fs::read_to_string(format!("{}/../../docs/{page}.md", env!("CARGO_MANIFEST_DIR"))).expect("a page");
    let section = |heading: &&str| match heading.is_empty() {
        true => page.as_str(),
        false => page.split("\n## ").find(|section| section.starts_with(*heading)).expect("the heading exists"),
    };
    let fence = format!("```{language}\n");
    let all = headings.iter().flat_map(|heading| section(heading).split(&fence).skip(1));
    let text: String = all.filter_map(|rest| rest.split("```").next()).collect();
    assert!(!text.is_empty(), "no {language} under {headings:?}");
    text
}

/// Runs a guide's commands. Those that need a terminal get one, and those that run until Ctrl-C get that.
fn follow(laptop: &Laptop<'_>, page: &str, headings: &[&str]) -> String {
    let adapted = |line: &str| match line.split(" # ").next().unwrap_or(line) {
        command if line.contains("until Ctrl-C") => format!("timeout 2 {command} || [ $? = 124 ]\n"),
        command if line.contains(" -it ") => format!("echo exit | script -qec '{command}' /dev/null\n"),
        command => format!("{command}\n"),
    };
    laptop.sh(&blocks(page, headings, "sh").lines().map(adapted).collect::<String>())
}

/// A project whose image serves `/app` on port 8080 and has `/app/migrate`.
fn project<'a>(cluster: &'a Cluster, builder: &Builder) -> Laptop<'a> {
    let mut laptop = Laptop::new(cluster);
    laptop.env.extend(builder.variables());
    let serve = r#"CMD ["sh", "-c", "trap exit TERM; httpd -p 8080 -h /app; sleep 1d & wait"]"#;
    laptop.write("Dockerfile", &format!("{BUSYBOX}COPY app /app\n{serve}\n"));
    laptop.write("app/migrate", "#!/bin/sh\necho migrated\n");
    laptop.write("app/index.html", "my shop");
    laptop.sh(&format!("cp {} busybox", tool("busybox").display()));
    laptop
}

#[test]
fn the_guides_to_compose_and_debugging_work() {
    prereq::require!("buildah", "git", "script");
    let (cluster, builder) = (Cluster::up("debugging", 1), Builder::new());
    let laptop = project(&cluster, &builder);
    let web = "build: ., deploy: {replicas: 2, update_config: {monitor: 1ms}}";
    let db = "build: ., command: [httpd, -f, -p, '5432'], stop_grace_period: 0s";
    laptop.write("compose.yaml", &format!("services: {{web: {{{web}}}, db: {{{db}}}}}"));
    let tools = cluster.make_app(1, "");
    laptop.sh(&format!("swarm load --cluster -t busybox:stable -i {}; swarm deploy", tools.display()));
    let said = follow(&laptop, "debug", &["# Debug", "A service keeps crashing", "Run a command", "Reach a private"]);
    assert!(said.contains("migrated") && said.contains("127.0.0.1:15432"), "{said}");
    laptop.write("data/orders", "1");
    follow(&laptop, "from-compose", &["# Coming", "Mounts", "What a container sees"]);
    assert!(laptop.sh("swarm volume export shop_dir-data | tar -t").contains("orders"));
    assert!(follow(&laptop, "from-compose", &["Use Compose's commands"]).contains("migrated"));
    assert_eq!(laptop.sh("swarm service ls -q"), "");
}

mod long {
    use super::*;

    #[test]
    #[ignore = "a long scenario"]
    fn the_guides_to_https_migrations_and_pipelines_work() {
        prereq::require!("buildah", "curl", "git");
        let (cluster, builder) = (Cluster::up_with("guides", 1, &["-H", "tcp://127.0.0.1:2376"]), Builder::new());
        let laptop = project(&cluster, &builder);
        // No public CA can reach this cluster.
        let own = blocks("../README", &["# swarm"], "yaml").replace("port: 8080", "port: 8080, tls: internal");
        laptop.write("compose.yaml", &own);
        let commands = blocks("../README", &["# swarm"], "console");
        let commands =
            commands.lines().filter_map(|line| line.strip_prefix("$ ")).filter(|line| !line.contains("machine add"));
        let curl = "curl() { command curl -fsS --noproxy '*' --resolve shop.example.com:443:127.0.0.1 \
                    --cacert <(swarm route ca) \"$@\"; }";
        let said = cluster.within(1, || laptop.sh(&[curl].into_iter().chain(commands).collect::<Vec<_>>().join("\n")));
        assert!(said.contains("shop_web  https://shop.example.com") && said.ends_with("my shop"), "{said}");

        laptop.write("compose.yaml", &blocks("deploy", &["Migrations"], "yaml"));
        assert!(follow(&laptop, "deploy", &["Migrations"]).ends_with("migrated"));
        assert!(follow(&laptop, "deploy", &["Previews"]).contains("Stack shop-pr-12 will be removed at"));

        let pipeline = blocks("ci", &["Deploy from a pipeline"], "sh").replace("swarm.example.com", "127.0.0.1");
        let pipeline = pipeline.replace("swarm token create", "token=$(swarm token create").replace(" ci ", " ci) ");
        let pipeline = pipeline.replace("export ", "export SWARM_TOKEN=$token ");
        laptop.write("app/index.html", "from the pipeline");
        cluster.within(1, || laptop.sh(&pipeline));
        laptop.write("app/index.html", "pushed");
        laptop.sh("git add -A; git commit -qm first");
        follow(&laptop, "ci", &["Deploy with git push"]);
        assert_eq!(laptop.sh("swarm service exec shop_web cat /app/index.html"), "pushed");
        assert_eq!(laptop.sh("swarm stack history --format '{{.Caller}}' shop"), "root\ntoken ci\nroot\nroot");
    }
}
