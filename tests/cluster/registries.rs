//! Registry settings of the daemon, and the check of a tag for each task.

use std::net::Ipv4Addr;
use std::process::{Child, Command, Stdio};

use crate::harness::{Cluster, Probe as _, SOON, assert_success, http, tool, wait_until};

struct Registry(Child);

impl Registry {
    /// Listens on 127.0.0.1:5000 of host 1.
    fn start(cluster: &Cluster) -> Self {
        let (config, data) = (cluster.dir.path().join("registry.yml"), cluster.dir.path().join("registry"));
        let storage = format!("storage: {{filesystem: {{rootdirectory: {}}}}}", data.display());
        std::fs::write(&config, format!("version: 0.1\n{storage}\nhttp: {{addr: '127.0.0.1:5000'}}\n"))
            .expect("the directory is writable");
        let mut command = Command::new(tool("docker-registry"));
        command.arg("serve").arg(config).stdout(Stdio::null()).stderr(Stdio::null());
        let registry = Self(cluster.within(1, || command.spawn().expect("it starts")));
        wait_until("the registry responds", SOON, || {
            cluster.within(1, || http::get(Ipv4Addr::LOCALHOST, 5000, "/v2/").is_ok())
        });
        registry
    }
}

impl Drop for Registry {
    fn drop(&mut self) {
        self.0.kill().ok();
        self.0.wait().ok();
    }
}

#[test]
fn tasks_follow_a_tag_through_a_mirror_and_start_without_it() {
    prereq::require!("docker-registry");
    let flags = ["--registry-mirror", "http://127.0.0.1:5000", "--insecure-registry", "192.0.2.7/24"];
    let cluster = Cluster::up_with("mirror", 1, &flags);
    let info = cluster.swarm(1, &["info"]);
    assert!(info.contains("http://127.0.0.1:5000/") && info.contains("192.0.2.0/24"), "{info}");

    let registry = Registry::start(&cluster);
    let missing = http::api(&cluster.host(1).socket, "POST", "/images/create?fromImage=127.0.0.1:5000/no&tag=1", None);
    assert_eq!(missing.unwrap().status, 404);

    let publish = |version: u32| {
        cluster.load_app(version);
        cluster.swarm(1, &["tag", &format!("app:{version}"), "127.0.0.1:5000/library/web"]);
        cluster.swarm(1, &["push", "127.0.0.1:5000/library/web:latest"]);
    };
    let content = || {
        cluster.wait_running(1, "web", 1, SOON);
        cluster.swarm(1, &["service", "exec", "web", "cat", "/www/index.html"])
    };
    publish(1);
    cluster.swarm(1, &["service", "create", "--name", "web", "--no-resolve-image", "--stop-grace-period", "1s", "web"]);
    assert_eq!(content(), "app 1\n");
    publish(2);
    cluster.swarm(1, &["service", "update", "--force", "web"]);
    assert_eq!(content(), "app 2\n");
    drop(registry);
    cluster.swarm(1, &["service", "update", "--force", "web"]);
    assert_eq!(content(), "app 2\n");
}

#[test]
fn a_node_pulls_the_image_of_restic_although_no_task_uses_it() {
    prereq::require!("docker-registry", "restic");
    let cluster = Cluster::up("system-image", 1);
    let (_registry, tagged) = (Registry::start(&cluster), "127.0.0.1:5000/restic:1");
    cluster.load_restic();
    cluster.swarm(1, &["tag", "restic:test", tagged]);
    cluster.swarm(1, &["push", tagged]);
    let link = "registry/docker/registry/v2/repositories/restic/_manifests/tags/1/current/link";
    let digest = std::fs::read_to_string(cluster.dir.path().join(link)).unwrap();
    let id = cluster.swarm(1, &["image", "inspect", "--format", "{{.Id}}", tagged]);
    // The default image has both a tag and a digest.
    let (image, directory) = (format!("{tagged}@{digest}"), cluster.dir.path().join("target"));
    cluster.swarm(1, &["image", "rm", "--force", id.trim()]);
    std::fs::create_dir(&directory).unwrap();
    let mut create = cluster.swarm_command(1);
    create.args(["backup", "target", "create", "--restic-image", &image, "local"]).arg(directory);
    assert_success("target create", &create.env("SWARM_BACKUP_PASSPHRASE", "a long passphrase").output().unwrap());
}
