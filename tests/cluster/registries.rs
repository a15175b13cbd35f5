//! Registry settings of the daemon, and the check of a tag for each task.

use std::net::Ipv4Addr;
use std::process::{Child, Command, Stdio};

use crate::harness::{Cluster, Probe as _, SOON, http, tool, wait_until};

struct Registry(Child);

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

    let (config, data) = (cluster.dir.path().join("registry.yml"), cluster.dir.path().join("registry"));
    let storage = format!("storage: {{filesystem: {{rootdirectory: {}}}}}", data.display());
    std::fs::write(&config, format!("version: 0.1\n{storage}\nhttp: {{addr: '127.0.0.1:5000'}}\n")).unwrap();
    let mut command = Command::new(tool("docker-registry"));
    command.arg("serve").arg(config).stdout(Stdio::null()).stderr(Stdio::null());
    let registry = Registry(cluster.within(1, || command.spawn().unwrap()));
    wait_until("the registry responds", SOON, || {
        cluster.within(1, || http::get(Ipv4Addr::LOCALHOST, 5000, "/v2/").is_ok())
    });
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
