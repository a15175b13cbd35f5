//! The image policy, with real cosign and a registry that requires a login. Both run inside host 1, which has no route
//! to anything else.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{Ipv4Addr, TcpListener};
use std::process::{Child, Command, Output, Stdio};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde_json::{Value, json};

use crate::harness::background::Background;
use crate::harness::{Cluster, Probe as _, SOON, assert_success, http, tool, wait_until};

const LOGIN: &str = "ann:s3cret-word";
const LOGIN_BASE64: &str = "YW5uOnMzY3JldC13b3Jk";
const HTPASSWD: &str = "ann:$2b$04$S3h99kGfrMTSRPWtgECm3uHlxcOV6CF6Ve2nM7viLhHUKpw3e9J1W\n";
const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
const INDEX: &str = "application/vnd.oci.image.index.v1+json";
const CREATE: &str = "service create --with-registry-auth --stop-grace-period 1s --restart-delay 200ms --detach";

struct Registry(Child);

impl Drop for Registry {
    fn drop(&mut self) {
        self.0.kill().ok();
        self.0.wait().ok();
    }
}

/// A manager and workers. Commands are lines in which `APP` stands for the repository and `TEAM` for its parent.
struct World {
    registry: Option<Registry>,
    cluster: Cluster,
}

fn printed(output: &Output) -> String {
    format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr))
}

impl World {
    fn up(scenario: &str, nodes: u8) -> Self {
        let cluster = Cluster::up_with(scenario, nodes, &["--insecure-registry", "10.0.0.0/8"]);
        for host in 2..=nodes {
            cluster.swarm(1, &["node", "demote", &cluster.node_id(host)]);
            wait_until("it is a worker", SOON, || cluster.api(host, "/info")["Swarm"]["ControlAvailable"] == false);
        }
        let (dir, address) = (cluster.dir.path(), cluster.host(1).address);
        let write = |name: &str, text: &str| std::fs::write(dir.join(name), text).expect("the directory is writable");
        write("htpasswd", HTPASSWD);
        write("config.json", &json!({ "auths": { format!("{address}:5000"): { "auth": LOGIN_BASE64 } } }).to_string());
        write(
            "registry.yml",
            "version: 0.1\nstorage: {filesystem: {rootdirectory: registry}}\nhttp: {addr: ':5000'}\n\
             auth: {htpasswd: {realm: test, path: htpasswd}}\n",
        );
        let mut command = Command::new(tool("docker-registry"));
        command.args(["serve", "registry.yml"]).current_dir(dir).stdout(Stdio::null()).stderr(Stdio::null());
        let registry = Some(Registry(cluster.within(1, || command.spawn().expect("the registry starts"))));
        wait_until("the registry responds", SOON, || cluster.within(1, || http::get(address, 5000, "/v2/").is_ok()));
        let world = Self { registry, cluster };
        world.cosign("2.6", "generate-key-pair --output-key-prefix ours");
        world.cosign("3.0", "generate-key-pair --output-key-prefix other");
        world
    }

    fn expand(&self, line: &str) -> String {
        line.replace("APP", "TEAM/app").replace("TEAM", &format!("{}:5000/team", self.cluster.host(1).address))
    }

    fn output(&self, mut command: Command, line: &str) -> Output {
        let dir = self.cluster.dir.path();
        command.args(self.expand(line).split_whitespace()).current_dir(dir).stdin(Stdio::null());
        command.env("DOCKER_CONFIG", dir).env("HOME", dir).env("COSIGN_PASSWORD", "");
        self.cluster.within(1, || command.output().expect("the program starts"))
    }

    /// Runs a line that starts with `swarm` or `docker` against a host.
    fn attempt(&self, host: u8, line: &str) -> Output {
        match line.split_once(' ').expect("a program and its arguments") {
            ("docker", rest) => self.output(self.cluster.docker_command(host), rest),
            (_, rest) => self.output(self.cluster.swarm_command(host), rest),
        }
    }

    #[track_caller]
    fn ok(&self, host: u8, line: &str) -> String {
        let output = self.attempt(host, line);
        assert_success(line, &output);
        printed(&output)
    }

    #[track_caller]
    fn rejected(&self, host: u8, line: &str, reason: &str) {
        let output = self.attempt(host, line);
        let text = printed(&output);
        assert!(!output.status.success() && text.contains("is rejected") && text.contains(reason), "{line}: {text}");
    }

    fn cosign(&self, version: &str, line: &str) {
        assert_success(line, &self.output(Command::new(tool(&format!("cosign-{version}"))), line));
    }

    /// `action` is `sign` or `attest`, with its options. No transparency log or TUF repository is used.
    fn sign(&self, version: &str, action: &str, key: &str, digest: &str) {
        let offline = if version == "3.0" { "--use-signing-config=false" } else { "" };
        let options = format!("--yes --key {key}.key --tlog-upload=false {offline} --allow-http-registry");
        self.cosign(version, &format!("{action} {options} APP@{digest}"));
    }

    fn curl(&self, options: &str, tag: &str) -> String {
        let url = format!("http://127.0.0.1:5000/v2/team/app/manifests/{tag}");
        let output = self.output(Command::new(tool("curl")), &format!("-fsS --noproxy * -u {LOGIN} {options} {url}"));
        assert_success(&url, &output);
        printed(&output)
    }

    fn manifest(&self, tag: &str) -> String {
        self.curl(&format!("-H Accept:{MANIFEST},{INDEX},application/vnd.docker.distribution.manifest.v2+json"), tag)
    }

    fn put_manifest(&self, tag: &str, media_type: &str, manifest: &str) {
        std::fs::write(self.cluster.dir.path().join("manifest"), manifest).expect("the directory is writable");
        self.curl(&format!("-X PUT -H Content-Type:{media_type} --data-binary @manifest"), tag);
    }

    fn digest(&self, tag: &str) -> String {
        use sha2::Digest as _;
        format!("sha256:{}", hex::encode(sha2::Sha256::digest(self.manifest(tag))))
    }

    /// Pushes an image whose `/www/index.html` is its tag, and removes it from the host. Returns its digest.
    fn push(&self, tag: &str) -> String {
        std::fs::remove_dir_all(self.cluster.dir.path().join("app-1")).ok();
        self.cluster.make_app(1, tag);
        for line in ["load -i app-1.tar", "tag app:1 APP:TAG", "push APP:TAG", "rmi app:1 APP:TAG"] {
            self.ok(1, &format!("swarm {}", line.replace("TAG", tag)));
        }
        self.digest(tag)
    }

    /// Changes the policy, and waits until the workers have it.
    fn policy(&self, line: &str) {
        self.ok(1, &format!("swarm image-policy {line}"));
        let of = |host: u8| self.cluster.api(host, "/image-policy");
        wait_until("the workers have the policy", SOON, || {
            self.cluster.hosts.iter().all(|host| of(host.index) == of(1))
        });
    }

    fn image_of(&self, service: &str) -> Value {
        self.cluster.api(1, &format!("/services/{service}"))["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"].clone()
    }

    /// Kills the task that runs on `host`, and returns its ID.
    fn kill_task(&self, host: u8, service: &str) -> String {
        let node = self.cluster.node_id(host);
        let task =
            self.cluster.running(1, service).into_iter().find(|task| task.node == node).expect("a task runs there");
        self.ok(host, &format!("swarm kill {}", task.container));
        task.id
    }
}

/// The `Authorization` header and the body of each.
type Requests = Arc<Mutex<Vec<(String, Value)>>>;

/// A scanner on port 5001 of host 1 that vetoes one digest.
fn scanner(world: &World, vetoed: String) -> (Background<()>, Requests) {
    let listener =
        world.cluster.within(1, || TcpListener::bind((Ipv4Addr::UNSPECIFIED, 5001)).expect("the port is free"));
    listener.set_nonblocking(true).expect("a valid socket");
    let requests = Arc::new(Mutex::new(Vec::new()));
    let seen = requests.clone();
    let serve = move |(): &mut ()| {
        let Ok((mut stream, _)) = listener.accept() else { return };
        let mut reader = BufReader::new(&stream);
        let head: Vec<String> = (&mut reader).lines().map(Result::unwrap).take_while(|line| !line.is_empty()).collect();
        let header = |name| head.iter().find_map(|line| line.strip_prefix(name)).unwrap_or_default().to_owned();
        let body: Value =
            serde_json::from_reader(reader.take(header("content-length: ").parse().expect("a length"))).expect("JSON");
        let response = match body["Digest"] == vetoed {
            true => json!({ "Allowed": false, "Message": "\u{1b}[2J1 critical\nvulnerability" }).to_string(),
            false => json!({ "Allowed": true }).to_string(),
        };
        seen.lock().expect("no thread has panicked").push((header("authorization: "), body));
        write!(stream, "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{response}", response.len())
            .expect("the daemon reads the response");
    };
    (Background::repeat(Duration::from_millis(5), serve), requests)
}

#[test]
fn only_signed_images_run() {
    prereq::require!("docker", "docker-registry", "curl", "cosign-2.6", "cosign-3.0");
    let world = World::up("signed", 2);
    let [v2, v3, attested, foreign, copied, child] =
        ["v2", "v3", "attested", "foreign", "copied", "child"].map(|tag| world.push(tag));
    world.sign("2.6", "sign", "ours", &v2);
    world.sign("3.0", "sign", "ours", &v3);
    std::fs::write(world.cluster.dir.path().join("predicate.json"), "{}").unwrap();
    world.sign("3.0", "attest --predicate predicate.json", "ours", &attested);
    world.sign("2.6", "sign", "other", &foreign);
    world.sign("3.0", "sign", "other", &foreign);
    let tag = |digest: &str| digest.replace(':', "-");
    world.put_manifest(&(tag(&copied) + ".sig"), MANIFEST, &world.manifest(&(tag(&v2) + ".sig")));
    world.put_manifest(&tag(&copied), INDEX, &world.manifest(&tag(&v3)));
    let entry = |tag: &str, architecture: &str| {
        let (size, platform) = (world.manifest(tag).len(), json!({ "os": "linux", "architecture": architecture }));
        json!({ "mediaType": MANIFEST, "digest": world.digest(tag), "size": size, "platform": platform })
    };
    let entries =
        [entry("foreign", "s390x"), entry(&child, if cfg!(target_arch = "x86_64") { "amd64" } else { "arm64" })];
    world.put_manifest(
        "multi",
        INDEX,
        &json!({ "schemaVersion": 2, "mediaType": INDEX, "manifests": entries }).to_string(),
    );
    world.sign("3.0", "sign", "ours", &world.digest("multi"));
    world.policy("set --key ours.pub TEAM/*");

    for (tag, content) in [("v2", "v2"), ("v3", "v3"), ("multi", "child")] {
        assert!(world.ok(2, &format!("docker run --rm --quiet APP:{tag} cat /www/index.html")) == content);
        world.ok(1, &format!("swarm {CREATE} --no-resolve-image --mode global --name {tag} APP:{tag}"));
        assert_eq!(world.image_of(tag), world.expand(&format!("APP:{tag}@{}", world.digest(tag))));
        world.cluster.wait_running(1, tag, 2, SOON);
    }
    for (tag, reason) in
        [("attested", "has no signature"), ("foreign", "not signed by any"), ("copied", "made for another image")]
    {
        world.rejected(1, &format!("docker {CREATE} --name bad APP:{tag}"), reason);
        world.rejected(1, &format!("swarm service update --no-resolve-image --image APP:{tag} v2"), reason);
        // Only the pull has the credentials to learn why.
        (1..=2).for_each(|host| world.rejected(host, &format!("docker run --rm APP:{tag} true"), reason));
    }

    // Other ways to put an image under a covered name.
    world.ok(2, "swarm run --name base APP:v2 touch /changed");
    for line in ["commit base APP:v2", "tag APP:foreign APP:v3"] {
        world.ok(2, &format!("swarm {line}"));
        let name = line.rsplit(' ').next().unwrap();
        let id = world.ok(2, &format!("swarm image inspect --format {{{{.Id}}}} {name}"));
        for image in [name, id.trim(), &id[7..19]] {
            world.rejected(2, &format!("docker create {image}"), "image policy");
        }
    }
    world.cluster.make_app(2, "local");
    world.ok(1, "swarm load --cluster -i app-2.tar -t TEAM/uploaded:1");
    world.rejected(1, &format!("swarm {CREATE} --name bad TEAM/uploaded:1"), "does not come from a registry");
    // The manager cannot tell the names of an image ID, so the node has to.
    let id = world.ok(2, "swarm image inspect --format {{.Id}} APP:v2");
    world.ok(1, &format!("swarm {CREATE} --no-resolve-image --constraint node.role==worker --name by-id {id}"));
    wait_until("the node rejects the task", SOON, || {
        world.cluster.tasks(1, "by-id").unwrap().iter().any(|task| task.error.contains("rejected by the image policy"))
    });
    world.ok(1, "swarm service rm by-id");

    world.ok(2, "swarm tag APP:foreign unlisted");
    world.ok(2, "docker run --rm unlisted true");
    world.policy("set --mode reject *");
    world.rejected(2, "docker run --rm unlisted true", "rule *");
    world.policy("rm *");

    world.policy("set --mode warn TEAM/*");
    for (host, line) in
        [(1, format!("docker {CREATE} --name warned APP:attested")), (2, "docker run --rm APP:attested true".into())]
    {
        assert!(world.ok(host, &line).contains("violates the image policy"), "{line}");
    }
    world.cluster.wait_running(1, "warned", 1, SOON);

    world.policy("rm TEAM/*");
    let (scanner, requests) = scanner(&world, copied.clone());
    world.policy(&format!("hook set http://{}:5001/scan", world.cluster.host(1).address));
    world.rejected(2, "docker run --rm APP:copied true", "\"[2J1 critical vulnerability\"");
    std::fs::write(world.cluster.dir.path().join("token"), "hunter2\r\n").unwrap();
    world.policy("hook set --token-file token http://127.0.0.1:5001/scan");
    world.rejected(1, &format!("swarm {CREATE} --no-resolve-image --name bad APP:copied"), "admission hook");
    let (image, repository) = (world.expand("APP:copied"), world.expand("APP"));
    let body = json!({ "Image": image, "Repository": repository, "Digest": copied, "Service": "bad" });
    assert_eq!(requests.lock().unwrap().last(), Some(&("Bearer hunter2".to_owned(), body)));
    world.ok(1, "swarm service update --detach --image APP:v3 warned");
    scanner.finish();
    world.rejected(1, "swarm service rollback --detach warned", "the admission hook failed");
    world.policy("hook set --fail-open --token-file token http://127.0.0.1:5001/scan");
    assert!(world.ok(1, "swarm service rollback --detach warned").contains("although the admission hook failed"));
    let log = world.cluster.host(1).log();
    let shown = log + &world.ok(1, "swarm audit") + &world.ok(1, "swarm image-policy inspect");
    assert!(shown.contains("image-policy.set-hook") && !shown.contains("hunter2"));
}

mod long {
    use super::*;

    #[test]
    #[ignore = "a long scenario"]
    fn verified_images_outlast_outages_but_not_their_key() {
        prereq::require!("docker-registry", "curl", "cosign-2.6", "cosign-3.0");
        let mut world = World::up("signed-outage", 3);
        world.sign("3.0", "sign", "ours", &world.push("signed"));
        world.push("unsigned");
        world.ok(2, "swarm run --detach --stop-timeout 0 --name earlier APP:unsigned");
        let is_running = |world: &World| world.cluster.api(2, "/containers/earlier/json")["State"]["Running"] == true;
        world.policy("set --key ours.pub APP");
        world.rejected(2, "swarm restart earlier", "image policy");
        assert!(is_running(&world));

        let spare = world.cluster.node_id(3);
        world.ok(1, &format!("swarm node update --availability drain {spare}"));
        world.ok(1, &format!("swarm {CREATE} --mode global --name web APP:signed"));
        world.cluster.wait_running(1, "web", 2, SOON);
        world.ok(2, "swarm pull APP:signed");

        // Without the registry: a restart, an update, and a node that has to get image and signature from another.
        world.registry = None;
        let killed = world.kill_task(2, "web");
        wait_until("the task is replaced", SOON, || {
            let running = world.cluster.running(1, "web");
            running.len() == 2 && running.iter().all(|task| task.id != killed)
        });
        world.ok(1, &format!("swarm node update --availability active {spare}"));
        world.cluster.wait_running(1, "web", 3, SOON);
        assert!(world.ok(1, "swarm service update --env-add A=1 web").contains("will run only on nodes that have"));
        world.rejected(1, &format!("swarm {CREATE} --name new APP:unsigned"), "cannot be checked");

        // Without the manager either, after a restart of the daemon.
        world.cluster.stop_daemon(1);
        world.cluster.stop_daemon(2);
        world.cluster.dev(&["start", "2"]);
        world.ok(2, "swarm run --rm APP:signed true");
        world.rejected(2, "swarm run --rm APP:unsigned true", "image policy");
        world.cluster.dev(&["start", "1"]);
        world.cluster.wait_all_ready(1);

        world.policy("set --key other.pub APP");
        world.rejected(2, "swarm run --rm APP:signed true", "image policy");
        world.cluster.wait_running(1, "web", 3, SOON);
        world.kill_task(2, "web");
        wait_until("the node rejects the next task", SOON, || {
            world
                .cluster
                .tasks(1, "web")
                .unwrap()
                .iter()
                .any(|task| task.error.contains("rejected by the image policy"))
        });
        assert_eq!(world.cluster.running(1, "web").len(), 2);
        assert!(is_running(&world));

        world.ok(2, "swarm leave");
        world.ok(2, "swarm run --rm APP:unsigned true");
    }
}
