//! `swarm deploy` and the commands of the second day, from a project directory that the nodes cannot see.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::Ipv4Addr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::harness::http::get;
use crate::harness::terminal::Terminal;
use crate::harness::{Cluster, Probe as _, SOON, SWARM, assert_success, wait_until};

/// The project `shop`. Its files are mounted at the client's working directory only in the client's mount namespace.
#[derive(Clone)]
pub struct Laptop<'a> {
    cluster: &'a Cluster,
    files: PathBuf,
    pub env: Vec<(&'static str, String)>,
}

impl<'a> Laptop<'a> {
    pub fn new(cluster: &'a Cluster) -> Self {
        let files = cluster.dir.path().join("files");
        [&files, &cluster.dir.path().join("shop")].iter().for_each(|it| std::fs::create_dir(it).expect("a directory"));
        let binaries = PathBuf::from(SWARM).with_file_name("");
        let path = format!("{}:{}", binaries.display(), std::env::var("PATH").expect("PATH is set"));
        let home = cluster.dir.path().display().to_string();
        let laptop =
            Self { cluster, files, env: vec![("PATH", path), ("HOME", home), ("SWARM_HOST", cluster.docker_host(1))] };
        laptop.sh("git init -q -b main; git config user.name test; git config user.email test@example.com");
        laptop
    }

    pub fn write(&self, name: &str, text: &str) {
        let path = self.files.join(name);
        std::fs::create_dir_all(path.parent().expect("a parent")).expect("a directory");
        std::fs::write(&path, text).expect("the directory is writable");
        if text.starts_with("#!") {
            std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o755)).expect("the file is ours");
        }
    }

    pub fn command(&self, script: &str) -> Command {
        let mut command = Command::new("unshare");
        command.args(["--mount", "bash", "-ec", "mount --bind files shop; cd shop; eval \"$0\"", script]);
        command.current_dir(self.cluster.dir.path()).envs(self.env.clone()).stdin(Stdio::null());
        command
    }

    fn try_sh(&self, script: &str) -> Output {
        self.command(script).output().expect("bash runs")
    }

    /// Returns the standard output of a script that must succeed.
    #[track_caller]
    pub fn sh(&self, script: &str) -> String {
        let output = self.try_sh(script);
        assert_success(script, &output);
        String::from_utf8_lossy(&output.stdout).trim_end().to_owned()
    }

    /// Returns the standard error of a script that must exit with `code`.
    #[track_caller]
    pub fn fails(&self, script: &str, code: i32) -> String {
        let output = self.try_sh(script);
        let errors = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(code), "{script}: {errors}");
        errors
    }

    #[track_caller]
    fn exec(&self, service: &str, script: &str) -> String {
        self.sh(&format!("swarm service exec shop_{service} sh -ec '{script}'"))
    }

    fn task(&self, service: &str) -> crate::harness::probe::Task {
        self.cluster.wait_running(1, &format!("shop_{service}"), 1, SOON).remove(0)
    }
}

/// Uploads `app:1`, and `store:1`, which declares `VOLUME /var/store`.
pub fn upload_images(laptop: &Laptop<'_>) {
    let archive = laptop.cluster.make_app(1, "app 1\n").display().to_string();
    laptop.sh(&format!(
        "swarm load --cluster -i {archive}; \
         tar -C ../app-1 -c . | swarm import --cluster --change 'VOLUME /var/store' - store:1"
    ));
}

const PROJECT: &str = "
x-common: &common {image: 'app:1', stop_grace_period: 0s, deploy: {update_config: {monitor: 1ms}}}
services:
  migrate:
    <<: *common
    command: /app/migrate.sh
    volumes: ['./src:/app']
  web:
    <<: *common
    user: '1000'
    command: httpd -f -p 8080 -h /app
    env_file: web.env
    ports: ['8080:8080']
    volumes: ['./src:/app', './data:/data']
    depends_on: {migrate: {condition: service_completed_successfully}}
  proxy:
    <<: *common
    container_name: front
    volumes: ['./site.conf:/etc/site.conf', './static:/static:ro', /static/cache]
  db: {<<: *common, image: 'store:1', command: sleep 1000}
";

#[test]
fn a_project_keeps_its_files_and_data_through_releases_a_failed_migration_a_rollback_and_a_crash() {
    let cluster = Cluster::up("project", 3);
    let laptop = Laptop::new(&cluster);
    upload_images(&laptop);
    laptop.write("compose.yaml", PROJECT);
    laptop.write("web.env", "DB_USER = shop # comment\r\nURL=\"db://${DB_USER}@db\"\r\n");
    laptop.write("src/migrate.sh", "#!/bin/sh\n");
    laptop.write("src/index.html", "one");
    laptop.write("site.conf", "listen 1");
    laptop.write("static/logo", "logo");
    laptop.sh("ln -s index.html src/link; git add -A; git commit -qm first");
    let page = || get(cluster.host(1).address, 8080, "/link").map(|page| page.text()).unwrap_or_default();
    let serves = |text: &str| wait_until(text, SOON, || cluster.within(1, page) == text);

    let plan = laptop.sh("swarm deploy --dry-run");
    assert!(plan.contains("shop_dir-data for ./data") && plan.contains("shop_web: 1 of 1 tasks up"), "{plan}");
    assert_eq!(laptop.sh("swarm service ls -q"), "");
    assert!(plan.contains("compose.yaml, web.env\n") && plan.contains("Data on "), "{plan}");
    let said = laptop.sh("cd src; swarm deploy");
    assert!(said.lines().any(|line| line.starts_with("Data on ") && line.contains(" db")), "{said}");
    assert!(said.contains(&format!("shop_web  http://{}:8080", cluster.host(1).address)), "{said}");
    serves("one");
    assert_eq!(
        laptop.exec("web", "echo $URL; wget -qO- front:8080; echo row > /data/row; echo up > /app/upload"),
        "db://shop@db\napp 1"
    );
    assert_eq!(laptop.exec("proxy", "cat /etc/site.conf /static/logo; ! touch /static/x"), "listen 1logo");
    laptop.exec("db", "echo row > /var/store/row");
    laptop.sh("swarm status");

    let others = || ["proxy", "db"].map(|service| laptop.task(service).id);
    let before = others();
    assert!(laptop.sh("swarm deploy").contains("No changes"));
    laptop.write("src/index.html", "two");
    laptop.write("data/local", "not uploaded");
    assert!(laptop.sh("swarm deploy").contains("~ service shop_web\n    files of ./src\n"));
    serves("two");
    assert_eq!(others(), before);

    let serving = laptop.task("web").id;
    laptop.write("src/index.html", "three");
    // While the migration runs, it reads its own page, and the web service still has the earlier one.
    let script =
        "#!/bin/sh\necho no such column in $(cat /app/index.html), $(wget -qO- web:8080/link) is live; exit 3\n";
    laptop.write("src/migrate.sh", script);
    let said = laptop.fails("swarm deploy", 1);
    assert!(said.contains("no such column in three, two is live"), "{said}");
    assert!(said.contains("Revision 3 failed. migrate and web run revision 2 again."), "{said}");
    serves("two");
    assert_eq!(laptop.task("web").id, serving);
    laptop.exec("web", "test -w /app/index.html && ! grep /app/index.html /proc/mounts");
    let outcome = || laptop.sh("swarm stack history --format '{{.Outcome}}' shop");
    wait_until("the rollback is good", SOON, || outcome().starts_with("good"));
    laptop.sh("swarm stack rollback shop");
    serves("one");
    let history = laptop.sh("swarm stack history --format '{{.Outcome}} {{.Commit}}' shop");
    let commit = laptop.sh("git rev-parse --short=12 HEAD");
    let edited = format!("good {commit}-dirty\nfailed {commit}-dirty\ngood {commit}-dirty");
    assert_eq!(history, format!("good {commit}\n{edited}\ngood {commit}"));

    for service in ["web", "db"] {
        let task = laptop.task(service);
        kill(Pid::from_raw(task.pid.cast_signed()), Signal::SIGKILL).expect("the task runs");
        wait_until("its replacement", SOON, || laptop.task(service).id != task.id);
    }
    assert_eq!(laptop.exec("web", "ls /data; cat /data/row /app/upload"), "row\nrow\nup");
    assert_eq!(laptop.exec("db", "cat /var/store/row"), "row");

    // What both sides have changed stays the container's, and the deploy fails.
    laptop.exec("proxy", "echo edited > /etc/site.conf");
    laptop.write("site.conf", "listen 2");
    laptop.write("src/migrate.sh", "#!/bin/sh\n");
    let said = laptop.fails("swarm deploy", 1);
    assert!(said.contains("shop_proxy: the project's version of /etc/site.conf was not applied"), "{said}");
    assert!(said.contains("/etc/site.conf differs between the project and the container"), "{said}");
    assert_eq!(laptop.exec("proxy", "cat /etc/site.conf"), "edited");
    assert!(!laptop.try_sh("swarm status").status.success());
}

#[test]
fn a_service_with_unwritten_files_leaves_a_drained_node_and_a_stack_token_can_push_a_preview() {
    let cluster = Cluster::up_with("push", 2, &["-H", "tcp://127.0.0.1:2376"]);
    let mut laptop = Laptop::new(&cluster);
    upload_images(&laptop);
    let web = "image: 'app:1', stop_grace_period: 0s, volumes: ['./page:/www/index.html'], environment: ['WORD=$WORD']";
    laptop.write("compose.yaml", &format!("services: {{web: {{{web}, deploy: {{update_config: {{monitor: 1ms}}}}}}}}"));
    laptop.write(".gitignore", ".env");
    laptop.write(".env", "WORD=ignored");
    laptop.write("page", "committed");
    laptop.sh("git add -A; git commit -qm first; swarm token create --stack shop --stack pr --cert ../certs ci");
    laptop.write("page", "not committed");
    let admin = laptop.clone();
    laptop.env.push(("SWARM_HOST", "tcp://127.0.0.1:2376".to_owned()));
    laptop.env.push(("DOCKER_TLS_VERIFY", "1".to_owned()));
    laptop.env.push(("DOCKER_CERT_PATH", cluster.dir.path().join("certs").display().to_string()));
    cluster.within(1, || {
        laptop.sh("swarm git-remote add; git push swarm main");
        assert!(laptop.fails("git push swarm main:feature", 1).contains("push one commit to main"));
        assert_eq!(laptop.exec("web", "echo $WORD; cat /www/index.html"), "ignored\ncommitted");
        assert_eq!(laptop.sh("swarm service run shop_web cat /www/index.html"), "committed");
        let history = laptop.sh("swarm stack history --no-trunc --format '{{.Caller}} {{.Commit}}' shop");
        assert_eq!(history, format!("token ci {}", laptop.sh("git rev-parse HEAD")));
        assert!(laptop.fails("swarm deploy --ttl 1h", 1).contains("cannot become a preview"));
        assert!(laptop.fails("swarm deploy -p other", 1).contains("stack other"));
        laptop.sh("swarm deploy -p pr --ttl 1s --detach");
    });
    wait_until("the preview's removal", SOON, || admin.sh("swarm stack ls --format '{{.Name}}'") == "shop");

    let node = admin.task("web").node;
    admin.sh(&format!("swarm node update --availability drain {node}"));
    wait_until("the task's move", SOON, || admin.task("web").node != node);
    assert_eq!(admin.exec("web", "cat /www/index.html"), "committed");
}

const SECOND_DAY: &str = "
x-common: &common {image: 'app:1', stop_grace_period: 0s}
services:
  crashing:
    <<: *common
    entrypoint: [env, VIA=entrypoint]
    command: ['false']
    restart: always
    environment: {WORD: variable}
    secrets: [key]
    volumes: ['data:/data']
  db:
    <<: *common
    user: '1000'
    x-policy: {allow: [{from: [crashing]}]}
    deploy: {placement: {constraints: [node.role==worker]}}
secrets: {key: {file: key}}
volumes: {data: {}}
";

#[test]
fn one_off_commands_port_forwarding_and_debugging_reach_another_node_and_are_audited() {
    let cluster = Cluster::apart("secondday", 2);
    cluster.form(2, 1);
    let laptop = Laptop::new(&cluster);
    upload_images(&laptop);
    laptop.write("compose.yaml", SECOND_DAY);
    laptop.write("key", "secret\n");
    laptop.sh("swarm deploy --detach");
    let db = laptop.task("db");

    let script = "echo $VIA $WORD; cat /run/secrets/key; wget -qO- db:8080; cat > /data/input; echo error >&2; exit 7";
    let output = laptop.try_sh(&format!("echo typed | swarm service run shop_crashing sh -c '{script}'"));
    assert_eq!(String::from_utf8_lossy(&output.stdout), "entrypoint variable\nsecret\napp 1\n", "{output:?}");
    assert_eq!((output.status.code(), output.stderr.as_slice()), (Some(7), &b"error\n"[..]));
    assert!(laptop.fails("swarm service run --entrypoint '' shop_db no-such-program", 127).contains("no-such-program"));
    let mut terminal = Terminal::open(laptop.command("exec swarm service run shop_crashing sh"), (31, 97));
    terminal.sees("# ");
    terminal.types("until stty size | grep -q 97; do sleep 0.1; done; cat /data/input; exit 4\r");
    let (status, screen) = terminal.end();
    assert!(status.code() == Some(4) && screen.contains("typed"), "{status}: {screen}");

    let seen = laptop.sh("swarm debug --image app:1 shop_db sh -c 'cat /proc/1/comm /proc/1/root/www/index.html; wget -qO- localhost:8080'");
    assert_eq!(seen, "httpd\napp 1\napp 1");
    assert_eq!(laptop.sh("swarm service ls --format '{{.Name}}'"), "shop_crashing\nshop_db");

    let mut forward =
        laptop.command("exec swarm port-forward shop_db 0:8080").stdout(Stdio::piped()).spawn().expect("it starts");
    let line =
        BufReader::new(forward.stdout.take().expect("it is piped")).lines().next().expect("a line").expect("text");
    let port = line.split([':', ' ']).nth(2).and_then(|port| port.parse().ok()).expect("the local port");
    let page = || get(Ipv4Addr::LOCALHOST, port, "/").map(|page| page.text()).unwrap_or_default();
    assert_eq!(page(), "app 1\n");
    // The response still arrives after the client has closed its direction.
    let mut half = std::net::TcpStream::connect((Ipv4Addr::LOCALHOST, port)).expect("it listens");
    half.write_all(b"GET / HTTP/1.0\r\n\r\n")
        .and_then(|()| half.shutdown(std::net::Shutdown::Write))
        .expect("it reads");
    assert!(std::io::read_to_string(half).expect("a response").ends_with("app 1\n"));
    laptop.sh("swarm service update --force --update-monitor 1ms shop_db");
    assert_ne!(laptop.task("db").id, db.id);
    assert_eq!(page(), "app 1\n", "the new task takes over");
    forward.kill().and_then(|()| forward.wait()).expect("it ends");

    wait_until("the audit records", SOON, || {
        let audit = laptop.sh("swarm audit --format json");
        ["container.forward", "service.one-off", "debug with app:1"].iter().all(|action| audit.contains(action))
    });
    assert!(!laptop.sh("swarm audit --format json").contains("/run/secrets/key"), "arguments may be secret");
}

const AS_COMPOSE: &str = "
x-common: &common {image: 'app:1', stop_grace_period: 0s, deploy: {update_config: {monitor: 1ms}}}
services:
  web:
    <<: *common
    command: sh -c \"trap 'exit 0' TERM; httpd -f -p $$(hostname -i):8080 -h /site & wait\"
    ports: ['8080:8080']
    volumes: ['./site:/site']
    healthcheck: {test: 'wget -qO- web:8080/migrated', interval: 1s, retries: 2}
  peer: {<<: *common, container_name: friend}
";

#[test]
fn a_task_outlives_a_slow_start_and_comes_back_under_its_names() {
    let cluster = Cluster::up("as-compose", 2);
    let laptop = Laptop::new(&cluster);
    upload_images(&laptop);
    laptop.write("compose.yaml", AS_COMPOSE);
    laptop.write("site/index.html", "one");
    laptop.write("site/install", "");
    let failure = laptop.fails("swarm deploy", 1);
    assert!(failure.contains("is not ready: it runs, but has never passed its health check"), "{failure}");
    let (first, hostname) = (laptop.task("web").id, laptop.exec("web", "hostname"));
    let answers =
        |name: &str| laptop.try_sh(&format!("swarm exec friend timeout 3 wget -qO- {name}:8080")).stdout == b"one";
    wait_until("the only task gets traffic", SOON, || answers("web"));
    for host in &cluster.hosts {
        wait_until("the port is published", SOON, || {
            get(host.address, 8080, "/").is_ok_and(|page| page.text() == "one")
        });
    }
    assert_eq!(laptop.exec("web", "grep -w web /etc/hosts | cut -f1"), laptop.exec("web", "hostname -i"));

    laptop.exec("web", "echo > /site/migrated; rm /site/install");
    wait_until("it is healthy", SOON, || laptop.try_sh("swarm status").status.success());
    assert_eq!(laptop.task("web").id, first);
    let image = laptop.sh("swarm inspect --format '{{.Image}}' shop-web-1");
    for (names, warnings) in [("shop-web-1 free", 1), ("free shop-web-1", 1), ("free unused", 0)] {
        let create = format!("swarm create --name $1 {} true", image.trim());
        let said = laptop.sh(&format!("set -- {names}; ({create} && swarm rename $1 $2 && swarm rm $2) 2>&1"));
        assert_eq!(said.matches("a project's container is also called shop-web-1").count(), warnings, "{said}");
    }
    laptop.sh("swarm kill --signal TERM shop-web-1");
    wait_until("the server is started again", SOON, || laptop.task("web").id != first);
    wait_until("its names lead to the new task", SOON, || answers("shop-web-1") && answers(&hostname));
    assert_eq!(
        laptop.sh(&format!("swarm exec {hostname} sh -c 'hostname; ls /site' | xargs")),
        format!("{hostname} index.html migrated")
    );
    let listed = |filter: &str| laptop.sh(&format!("swarm ps -q --no-trunc --filter {filter}"));
    for filter in ["label=com.docker.compose.service=peer", "name=^friend$"] {
        assert_eq!(listed(filter), laptop.task("peer").container, "{filter}");
    }
}

mod long {
    use super::*;
    use crate::harness::wrk::Wrk;

    /// `app` listens only on loopback, so every request needs the proxy, which is slow to start.
    const POD: &str = "
services:
  app:
    image: app:1
    command: sh -c \"trap 'sleep 0.5; wget -qO- 127.0.0.1 && echo last request passed; exit' TERM; httpd -p 127.0.0.1:9000 -h /www; sleep 1d & wait\"
    environment: [APP]
    ports: ['8080:80']
    deploy: {replicas: $REPLICAS, update_config: {order: $ORDER, monitor: 1s}}
  proxy:
    image: app:1
    init: true
    command: sh -c 'sleep 1; exec nc -ll -p 80 -e nc 127.0.0.1 9000'
    environment: [PROXY]
    network_mode: service:app
    deploy: {update_config: {monitor: 1s}, x-readiness: {test: 'tcp://:80', interval: 1s}}
";

    #[test]
    #[ignore = "long"]
    fn a_pod_loses_no_request_in_updates_a_rollback_scaling_and_a_drain() {
        prereq::require!("wrk");
        let cluster = Cluster::up("pod-load", 3);
        let laptop = Laptop::new(&cluster);
        upload_images(&laptop);
        laptop.write("compose.yaml", POD);
        for (order, replicas) in [("start-first", 1), ("stop-first", 2)] {
            laptop.write(".env", &format!("ORDER={order}\nREPLICAS={replicas}\n"));
            laptop.sh("swarm deploy");
            let load = Wrk::start(&cluster.client_namespace(), &format!("http://{}:8080/", cluster.host(1).address));
            laptop.sh(
                "APP=2 swarm deploy; APP=2 PROXY=2 swarm deploy; APP=3 PROXY=3 swarm deploy; swarm stack rollback shop",
            );
            laptop.sh("swarm service scale shop_app=4");
            assert_eq!(cluster.running(1, "shop_proxy").len(), 4);
            laptop.sh(&format!("swarm service scale shop_app={replicas}"));
            let node = cluster.wait_running(1, "shop_app", replicas, SOON).remove(0).node;
            laptop.sh(&format!(
                "swarm node update --availability drain {node}; swarm node update --availability active {node}"
            ));
            wait_until("all pods are up", SOON, || laptop.try_sh("swarm status").status.success());
            load.stop().assert_no_failures();
            let logs = laptop.sh("swarm service logs shop_app 2>&1");
            assert!(logs.contains("last request passed") && !logs.contains("refused"), "{logs}");
        }
    }
}
