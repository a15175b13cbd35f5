//! The API over TCP: docker's own command line with certificates of the cluster, as far as the token behind each goes.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use crate::docker_py;
use crate::harness::{Cluster, Probe as _, SOON, assert_success, tool};

const STACK: &str = "services:\n  web: {image: 'app:1', stop_grace_period: 1s, deploy: {replicas: 3}}\n";

struct Remote<'a> {
    cluster: &'a Cluster,
    certificates: PathBuf,
}

impl<'a> Remote<'a> {
    /// Somebody with a certificate for a new token.
    fn new(cluster: &'a Cluster, name: &str, scope: &[&str]) -> Self {
        let certificates = cluster.dir.path().join(name);
        let folder = certificates.display().to_string();
        cluster.swarm(1, &[&["token", "create", "--cert", &folder], scope, &[name]].concat());
        Self { cluster, certificates }
    }

    /// A program on host 2 that is told of the daemon of `host` as docker's programs are.
    fn run(&self, host: u8, mut command: Command, input: &[u8]) -> Output {
        let address = format!("tcp://{}:2376", self.cluster.host(host).address);
        command.env("DOCKER_HOST", address).env("DOCKER_TLS_VERIFY", "1").env("DOCKER_CERT_PATH", &self.certificates);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        self.cluster.within(2, || {
            let mut child = command.spawn().expect("it starts");
            let mut standard_input = child.stdin.take().expect("it is piped");
            // One that ends without reading it says why.
            let _ = standard_input.write_all(input);
            drop(standard_input);
            child.wait_with_output().expect("it ends")
        })
    }

    fn try_docker(&self, host: u8, args: &[&str]) -> Output {
        let mut command = Command::new(tool("docker"));
        command.args(args);
        self.run(host, command, b"")
    }

    fn docker(&self, host: u8, args: &[&str]) -> String {
        let output = self.try_docker(host, args);
        assert_success(&format!("docker {} at host {host} over TLS", args.join(" ")), &output);
        String::from_utf8_lossy(&output.stdout).trim().to_owned()
    }

    /// What docker says when it is not served.
    fn denied(&self, host: u8, args: &[&str]) -> String {
        let output = self.try_docker(host, args);
        assert!(!output.status.success(), "docker {} was let in at host {host}", args.join(" "));
        String::from_utf8_lossy(&output.stderr).into_owned()
    }
}

#[test]
fn docker_has_over_tls_what_its_token_is_for_and_nothing_else() {
    prereq::require!("docker");
    let cluster = Cluster::up_with("access", 3, &["-H", "tcp://0.0.0.0:2376"]);
    cluster.load_app(1);
    for stack in ["shop", "blog"] {
        cluster.deploy(1, stack, STACK);
        cluster.wait_running(1, &format!("{stack}_web"), 3, SOON);
    }
    let admin = Remote::new(&cluster, "admin", &[]);
    for host in [1, 2, 3] {
        assert_eq!(admin.docker(host, &["service", "ls", "--format", "{{.Name}}"]).lines().count(), 2, "host {host}");
    }
    an_upgraded_connection_loses_nothing(&admin);
    a_stack_s_token_stays_in_its_stack(&cluster);
    a_node_is_no_client(&cluster, &admin);

    let reader = Remote::new(&cluster, "reader", &["--read-only"]);
    assert!(reader.docker(3, &["node", "ls"]).contains("Leader"));
    let words = reader.denied(3, &["service", "scale", "shop_web=1"]);
    assert!(words.contains("read-only token: POST /services/"), "{words}");
    cluster.swarm(1, &["token", "rm", "reader"]);
    for host in [1, 2, 3] {
        let words = reader.denied(host, &["node", "ls"]);
        assert!(words.contains("the access token is not valid"), "host {host}: {words}");
    }
}

fn an_upgraded_connection_loses_nothing(admin: &Remote<'_>) {
    let listed = admin.docker(1, &["ps", "--format", "{{.Names}} {{.Label \"com.docker.swarm.node.name\"}}"]);
    let elsewhere = format!(" {}-3", admin.cluster.name);
    let name = listed.lines().find_map(|line| line.strip_suffix(&elsewhere)).expect("one runs on host 3");
    let mut command = Command::new(tool("docker"));
    command.args(["exec", "-i", name, "sh", "-c", "wc -c; echo wrong >&2; exit 7"]);
    let output = admin.run(1, command, &vec![b'x'; 1_000_000]);
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
    let found = (text(&output.stdout), text(&output.stderr), output.status.code());
    assert_eq!(found, ("1000000".to_owned(), "wrong".to_owned(), Some(7)));
    if !docker_py::is_installed() {
        return;
    }
    // docker-py reads the answer's head through a buffer, and the stream without it.
    let script = "import docker, sys\n\
                  container = docker.from_env().containers.get(sys.argv[1])\n\
                  for _ in range(20):\n    assert container.exec_run(['echo', 'hi']) == (0, b'hi\\n')\n";
    let mut command = Command::new("python3");
    command.env("PYTHONPATH", docker_py::packages()).args(["-c", script, name]);
    // Python's requests would believe these instead of ca.pem.
    command.env_remove("REQUESTS_CA_BUNDLE").env_remove("CURL_CA_BUNDLE");
    assert_success("docker-py over TLS", &admin.run(1, command, b""));
}

fn a_stack_s_token_stays_in_its_stack(cluster: &Cluster) {
    let ci = Remote::new(cluster, "ci", &["--stack", "shop", "--expires", "1d"]);
    assert_eq!(ci.docker(3, &["service", "ls", "--format", "{{.Name}}"]), "shop_web");
    let names = ci.docker(3, &["ps", "--format", "{{.Names}}"]);
    assert!(names.lines().count() == 3 && names.lines().all(|name| name.starts_with("shop_web.")), "{names}");
    let words = ci.denied(3, &["service", "rm", "blog_web"]);
    assert!(words.contains("service blog_web is outside this token's scope (stack shop)"), "{words}");
    // Whatever node it is on: the manager that was asked decides.
    for container in cluster.docker(1, &["ps", "--format", "{{.Names}}", "--filter", "name=blog_web"]).lines() {
        let words = ci.denied(1, &["exec", container, "true"]);
        assert!(
            words.contains(&format!("container {container} is outside this token's scope (stack shop)")),
            "{words}"
        );
    }
    let file = |name: &str, text: &str| {
        let path = cluster.dir.path().join(name);
        std::fs::write(&path, text).expect("the folder is writable");
        path.display().to_string()
    };
    let good = file(
        "good.yml",
        &format!(
            "{STACK}  db: {{image: 'app:1', ports: ['8081:8080'], volumes: ['data:/data']}}\nvolumes: {{data: }}\n"
        ),
    );
    ci.docker(2, &["stack", "deploy", "--detach=true", "-c", &good, "shop"]);
    cluster.wait_running(1, "shop_db", 1, SOON);
    let words = ci.denied(2, &["stack", "deploy", "--detach=true", "-c", &good, "other"]);
    assert!(words.contains("is outside this token's scope (stack shop)"), "{words}");
    let bad = file("bad.yml", "services:\n  root: {image: 'app:1', volumes: ['/:/host']}\n");
    let words = ci.denied(2, &["stack", "deploy", "--detach=true", "-c", &bad, "shop"]);
    assert!(words.contains("a bind mount of / is not allowed for a token scoped to stack shop"), "{words}");
}

fn a_node_is_no_client(cluster: &Cluster, admin: &Remote<'_>) {
    let folder = cluster.dir.path().join("node");
    std::fs::create_dir(&folder).expect("the folder is new");
    let copy = |from: &Path, to: &str| {
        std::fs::copy(from, folder.join(to)).expect("it is there");
    };
    copy(&admin.certificates.join("ca.pem"), "ca.pem");
    let identity = cluster.host(2).data.join("node/identity");
    copy(&identity, "cert.pem");
    copy(&identity, "key.pem");
    let node = Remote { cluster, certificates: folder };
    let words = node.denied(1, &["node", "ls"]);
    assert!(words.contains("this certificate is not an API client certificate"), "{words}");
}
