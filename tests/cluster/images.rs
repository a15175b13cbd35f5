//! Images on their way between hosts: through a registry that wants a password, and as archives.

use std::fs::File;
use std::io::Write as _;
use std::process::{Child, Command, Stdio};

use crate::harness::{Cluster, Probe as _, SOON, http, tool, wait_until};

/// Of the registry; the hash is bcrypt of the password.
const USER: &str = "ann";
const PASSWORD: &str = "s3cret-word";
const HTPASSWD: &str = "ann:$2b$04$S3h99kGfrMTSRPWtgECm3uHlxcOV6CF6Ve2nM7viLhHUKpw3e9J1W\n";
/// In every host's own loopback, where plain http is fine.
const REGISTRY: &str = "127.0.0.1:5000";

/// One registry, seen at the same address by all hosts: a process in each, with the files in common.
struct Registry(Vec<Child>);

impl Registry {
    fn start(cluster: &Cluster) -> Self {
        let path = |name: &str| cluster.dir.path().join(name);
        std::fs::write(path("htpasswd"), HTPASSWD).expect("the folder is writable");
        let config = format!(
            "version: 0.1\nlog: {{level: error}}\nstorage: {{filesystem: {{rootdirectory: {}}}}}\nhttp: {{addr: '{REGISTRY}'}}\nauth: {{htpasswd: {{realm: test, path: {}}}}}\n",
            path("registry").display(),
            path("htpasswd").display()
        );
        std::fs::write(path("registry.yml"), config).expect("the folder is writable");
        let start = |index| {
            let log = File::create(path(&format!("registry-{index}.log"))).expect("the folder is writable");
            let mut command = Command::new(tool("docker-registry"));
            command.arg("serve").arg(path("registry.yml")).stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
            cluster.within(index, || command.spawn().expect("docker-registry runs; `scripts/setup.sh test` gets it"))
        };
        let registry = Self(cluster.hosts.iter().map(|host| start(host.index)).collect());
        for host in &cluster.hosts {
            let answers = || http::get(std::net::Ipv4Addr::LOCALHOST, 5000, "/v2/").is_ok_and(|a| a.status == 401);
            wait_until("the registry answers", SOON, || cluster.within(host.index, answers));
        }
        registry
    }
}

impl Drop for Registry {
    fn drop(&mut self) {
        for process in &mut self.0 {
            process.kill().ok();
            process.wait().ok();
        }
    }
}

/// Docker's client on a host, with a configuration of this test's own; what it printed.
fn docker(cluster: &Cluster, host: u8, args: &[&str], input: &str) -> (bool, String) {
    let mut command = cluster.docker_command(host);
    command.args(args).env("DOCKER_CONFIG", cluster.dir.path().join("docker"));
    let mut child =
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("docker");
    child.stdin.take().expect("piped").write_all(input.as_bytes()).expect("it reads");
    let output = child.wait_with_output().expect("it ends");
    let text = [output.stdout, output.stderr].concat();
    (output.status.success(), String::from_utf8_lossy(&text).into_owned())
}

/// The constraint that puts tasks on a host.
fn on(cluster: &Cluster, host: u8) -> String {
    format!("node.id=={}", cluster.docker(host, &["info", "--format", "{{.Swarm.NodeID}}"]).trim())
}

#[test]
fn an_image_is_pushed_with_a_password_and_a_service_pulls_it_on_another_host() {
    prereq::require!("docker", "docker-registry");
    let cluster = Cluster::up("images", 2);
    let _registry = Registry::start(&cluster);
    let archive = cluster.make_app(1, "app 1\n");
    cluster.docker(1, &["load", "-i", &archive.display().to_string()]);
    let name = format!("{REGISTRY}/team/app:1");
    cluster.docker(1, &["tag", "app:1", &name]);
    let docker = |host, args: &[&str], input: &str| docker(&cluster, host, args, input);

    let (done, said) = docker(1, &["push", &name], "");
    assert!(!done && said.contains("log in first"), "{said}");
    let log_in = ["login", "-u", USER, "--password-stdin", REGISTRY];
    let (done, said) = docker(1, &log_in, "guess");
    assert!(!done && said.contains("wrong credentials"), "{said}");
    let (done, said) = docker(1, &log_in, PASSWORD);
    assert!(done && said.contains("Login Succeeded"), "{said}");
    let (done, said) = docker(1, &["push", &name], "");
    assert!(done && said.contains("Pushed") && said.contains("1: digest: sha256:"), "{said}");
    let (done, said) = docker(1, &["push", &name], "");
    assert!(done && said.contains("Layer already exists"), "{said}");

    // Without the name on host 1, the registry is the only source.
    cluster.docker(1, &["rmi", &name]);
    let there = on(&cluster, 2);
    let create = ["service", "create", "-d", "--name", "web", "--with-registry-auth", "--constraint", &there, &name];
    let (done, said) = docker(1, &create, "");
    assert!(done, "{said}");
    cluster.wait_running(1, "web", 1, SOON);
    let id = |host, name: &str| cluster.docker(host, &["image", "inspect", "-f", "{{.Id}}", name]);
    let pulled = cluster.docker(2, &["images", "-q", "--no-trunc"]);
    assert_eq!(pulled, id(1, "app:1"), "the same image");
    let shown = cluster.docker(1, &["service", "inspect", "web"]);
    assert!(!shown.contains(PASSWORD) && shown.contains("@sha256:"), "{shown}");
}

#[test]
fn an_image_is_committed_saved_and_loaded_on_another_host() {
    prereq::require!("docker");
    let cluster = Cluster::up("archives", 2);
    let archive = cluster.make_app(1, "app 1\n");
    cluster.docker(1, &["load", "-i", &archive.display().to_string()]);
    let run = |host, name: &str, image: &str| {
        let there = on(&cluster, host);
        cluster.swarm(1, &["service", "create", "--name", name, "--constraint", &there, "--no-resolve-image", image]);
        cluster.docker(host, &["ps", "-q", "--filter", &format!("name=^/{name}.")]).trim().to_owned()
    };
    let container = run(1, "web", "app:1");
    cluster.docker(1, &["exec", &container, "sh", "-c", "echo changed > /www/index.html; rm /www/cgi-bin/who"]);
    let commit = ["commit", "-m", "by hand", "-a", "ann", "-c", "ENV B=2", &container, "app:own"];
    let made = cluster.docker(1, &commit).trim().to_owned();
    assert_eq!(cluster.docker(1, &["inspect", "-f", "{{.State.Status}}", &container]).trim(), "running", "it goes on");

    let path = cluster.dir.path().join("saved.tar").display().to_string();
    cluster.docker(1, &["save", "-o", &path, "app:own", "app:1"]);
    let ours = cluster.dir.path().join("ours.tar");
    cluster.swarm(1, &["save", "-o", &ours.display().to_string(), "app:own", "app:1"]);
    let same = std::fs::read(&path).expect("saved") == std::fs::read(&ours).expect("saved");
    assert!(same, "the same archive each time");
    let loaded = cluster.docker(2, &["load", "-i", &path]);
    assert!(loaded.contains("Loaded image: app:own") && loaded.contains("Loaded image: app:1"), "{loaded}");
    let inspect = ["image", "inspect", "-f", "{{.Id}} {{.Author}} {{.Comment}} {{json .Config.Env}}", "app:own"];
    let found = cluster.docker(2, &inspect);
    assert!(found.starts_with(&format!("{made} ann by hand ")) && found.contains("B=2"), "{found}");

    assert!(!found.contains("HOSTNAME="), "an image is of no host: {found}");

    // It runs there, with what was changed.
    let running = run(2, "own", "app:own");
    let files = cluster.docker(2, &["exec", &running, "sh", "-c", "cat /www/index.html; ls /www/cgi-bin"]);
    assert_eq!(files, "changed\nfetch\nresolve\n");

    cluster.docker(2, &["rmi", "app:1"]);
    cluster.swarm(1, &["service", "rm", "own"]);
    wait_until("nothing uses the image", SOON, || {
        cluster.docker(2, &["image", "prune", "-af"]);
        cluster.docker(2, &["images", "-q"]).is_empty()
    });
}

#[test]
fn a_volume_moves_only_to_a_node_that_can_get_the_image() {
    prereq::require!("docker", "docker-registry");
    let cluster = Cluster::up("movepull", 2);
    let _registry = Registry::start(&cluster);
    let archive = cluster.make_app(1, "app 1\n");
    cluster.docker(1, &["load", "-i", &archive.display().to_string()]);
    let name = format!("{REGISTRY}/team/app:1");
    cluster.docker(1, &["tag", "app:1", &name]);
    let docker = |args: &[&str], input: &str| {
        let (done, output) = docker(&cluster, 1, args, input);
        assert!(done, "{args:?}: {output}");
    };
    docker(&["login", "-u", USER, "--password-stdin", REGISTRY], PASSWORD);

    let target = cluster.node_id(2);
    cluster.swarm(1, &["node", "update", "--availability", "pause", &target]);
    let options = ["--with-registry-auth", "--no-resolve-image", "--stop-grace-period", "1s"];
    let create = ["service", "create", "-d", "--name", "db", "--mount", "src=data,dst=/data"];
    docker(&[&create[..], &options, &[&name]].concat(), "");
    let before = cluster.wait_running(1, "db", 1, SOON);
    cluster.swarm(1, &["service", "exec", "db", "sh", "-c", "echo rows > /data/db"]);
    cluster.swarm(1, &["node", "update", "--availability", "active", &target]);

    // The task keeps its root file system, but no node or registry has an image of that name.
    cluster.swarm(1, &["rmi", &name]);
    let failed = cluster.try_swarm(1, &["volume", "move", "data", &target]);
    let message = String::from_utf8_lossy(&failed.stderr);
    assert!(!failed.status.success() && message.contains(&format!("image {name} is unavailable")), "{message}");
    assert_eq!(cluster.running(1, "db"), before, "the task was disturbed");

    cluster.swarm(1, &["tag", "app:1", &name]);
    cluster.swarm(1, &["volume", "move", "data", &target]);
    assert_eq!(cluster.wait_running(1, "db", 1, SOON)[0].node, target);
    assert_eq!(cluster.swarm(1, &["service", "exec", "db", "cat", "/data/db"]), "rows\n");
}

#[test]
fn each_service_of_a_project_keeps_its_image_until_it_is_pulled() {
    prereq::require!("docker-registry");
    let cluster = Cluster::up("tags", 1);
    let (registry, laptop) = (Registry::start(&cluster), crate::project::Laptop::new(&cluster));
    laptop.sh(&format!("echo {PASSWORD} | swarm login -u {USER} --password-stdin {REGISTRY}"));
    let push = |version| {
        let archive = cluster.make_app(version, &format!("app {version}\n"));
        let load = format!("swarm load -i {}", archive.display());
        laptop.sh(&format!("{load}; swarm tag app:{version} {REGISTRY}/app; swarm push {REGISTRY}/app"));
    };
    let service =
        format!("{{image: '{REGISTRY}/app', stop_grace_period: 0s, deploy: {{update_config: {{monitor: 1ms}}}}}}");
    laptop.write("compose.yaml", &format!("services: {{a: {service}, b: {service}}}"));
    let up_after = |command: &str| {
        laptop.sh(&format!("swarm compose {command}; swarm compose up -d --with-registry-auth"));
        let inspect = "swarm service inspect -f '{{.Spec.TaskTemplate.ContainerSpec.Image}}'";
        ["a", "b"].map(|key| laptop.sh(&format!("{inspect} shop_{key}")))
    };
    push(1);
    let first = up_after("ps");
    let outdated = "swarm image outdated --format '{{.Status}} {{.Services}}'";
    assert_eq!(laptop.sh(outdated).trim(), "current shop_a, shop_b");
    push(2);
    assert_eq!(up_after("ps"), first);
    let mixed = up_after("pull a");
    assert!(mixed[0] != first[0] && mixed[1] == first[1], "{mixed:?}");
    assert_eq!(up_after("down; swarm deploy --with-registry-auth"), mixed);
    assert_eq!(laptop.sh(outdated).trim(), "current shop_a\noutdated shop_b");
    let pasted =
        serde_json::json!({ "File": laptop.sh("cat compose.yaml"), "Dialect": "compose", "ResolveImage": "always" });
    let plan = cluster.try_api(1, "POST", "/stacks/shop/plan", Some(&pasted)).unwrap().json();
    assert!(mixed[0].ends_with(plan["Ticket"]["Images"][1]["Digest"].as_str().unwrap()), "{plan}");
    drop(registry);
    assert_eq!(laptop.sh(&format!("{outdated} || echo $?")).trim(), "unknown shop_a\nunknown shop_b\n1");
}

#[test]
fn a_private_image_that_never_ran_starts_without_its_registry_and_only_in_its_stack() {
    prereq::require!("docker-registry");
    let cluster = Cluster::up("kept", 3);
    let (registry, laptop) = (Registry::start(&cluster), crate::project::Laptop::new(&cluster));
    let (archive, image) = (cluster.make_app(1, "private\n"), format!("{REGISTRY}/app:1"));
    laptop.sh(&format!(
        "echo {PASSWORD} | swarm login -u {USER} --password-stdin {REGISTRY}; swarm load -i {}",
        archive.display()
    ));
    laptop.sh(&format!("swarm tag app:1 {image}; swarm push {image}; swarm image prune -af"));
    let deploy = |stack: &str, image: &str, replicas: u8| {
        let deploy = format!("{{replicas: {replicas}, placement: {{constraints: [node.labels.run==1]}}}}");
        laptop.write(
            "compose.yaml",
            &format!("services: {{web: {{image: '{image}', stop_grace_period: 0s, deploy: {deploy}}}}}"),
        );
        format!(
            "SWARM_TOKEN=$(swarm token create --stack {stack} {stack}) swarm deploy -p {stack} --with-registry-auth"
        )
    };
    let allow = |host: u8| laptop.sh(&format!("swarm node update --label-add run=1 {}", cluster.node_name(host)));
    allow(3);
    laptop.sh(&deploy("shop", &image, 0));
    drop(registry);
    let holders = || laptop.sh("swarm image ls --cluster --format '{{.Copies}} {{.InUse}} {{.Nodes}}'");
    wait_until("two nodes have it", SOON, || holders().starts_with("2 shop_web "));
    let second = if holders().contains(&cluster.node_name(1)) { 1 } else { 2 };
    cluster.power_off(3);
    wait_until("the host is down", SOON, || {
        String::from_utf8_lossy(&cluster.try_swarm(1, &["node", "ls"]).stdout).contains("Down")
    });

    allow(second);
    laptop.sh("swarm service scale shop_web=1");
    assert_eq!(laptop.sh("swarm service exec shop_web cat /www/index.html"), "private");
    let pinned = laptop.sh("swarm service inspect -f '{{.Spec.TaskTemplate.ContainerSpec.Image}}' shop_web");
    let said = laptop.sh(&(deploy("blog", &pinned, 0) + " 2>&1"));
    assert!(said.contains("the cluster has no copy of") && said.contains(REGISTRY), "{said}");
}
