//! Notifications reach a webhook, Alertmanager and an SMTP server, across a change of leader and without a quorum.

use std::fs::File;
use std::path::Path;
use std::process::{Child, Command};
use std::time::Duration;

use crate::harness::receiver::Receiver;
use crate::harness::{Cluster, Probe as _, SOON, http, tool, wait_for, wait_until};

/// The host of the receivers, which is in no cluster.
const OUTSIDE: u8 = 4;
const LIMIT: Duration = Duration::from_secs(60);

/// Debian's build needs templates at a fixed path, and only its program is fetched.
const ALERTMANAGER: &str = "mount -t tmpfs none /usr/share; at=/usr/share/prometheus/alertmanager; mkdir -p $at
    touch $at/default.tmpl $at/email.tmpl; exec $0 --config.file=am.yml --storage.path=am --cluster.listen-address=";

struct Server(Child);

impl Server {
    fn start(cluster: &Cluster, log: &Path, program: &str, args: &[&str]) -> Self {
        let log = File::create(log).expect("the directory is writable");
        let mut command = Command::new(tool(program));
        command.args(args).env("PYTHONUNBUFFERED", "1").current_dir(cluster.dir.path());
        command.stdout(log.try_clone().expect("a descriptor")).stderr(log);
        Self(cluster.within(OUTSIDE, || command.spawn()).expect("it starts"))
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn every_channel_is_told_once_and_a_manager_reports_its_lost_quorum() {
    prereq::require!("prometheus-alertmanager", "aiosmtpd");
    let cluster = Cluster::apart("notify", OUTSIDE);
    cluster.form(3, 3);
    wait_until("all is well", SOON, || cluster.try_swarm(1, &["status"]).status.success());
    let (address, dir) = (cluster.host(OUTSIDE).address, cluster.dir.path());
    std::fs::write(dir.join("am.yml"), "route: {receiver: none}\nreceivers: [{name: none}]\n").expect("writable");
    let program = tool("prometheus-alertmanager").display().to_string();
    let _alertmanager =
        Server::start(&cluster, &dir.join("am.log"), "unshare", &["-m", "sh", "-ec", ALERTMANAGER, &program]);
    let _smtp = Server::start(&cluster, &dir.join("mail"), "aiosmtpd", &["-n", "-l", &format!("{address}:2525")]);
    let receiver = Receiver::start(&cluster, OUTSIDE, 8000);
    let url = &receiver.url;
    for line in [
        format!("hook {url}/hook"),
        format!("--type heartbeat --interval 5s beat {url}/beat"),
        format!("--type alertmanager am http://{address}:9093"),
        format!("--from swarm@example.com --to ops@example.com mail smtp://{address}:2525"),
    ] {
        cluster.swarm(1, &["notify", "add"].into_iter().chain(line.split(' ')).collect::<Vec<_>>());
    }
    wait_until("the servers listen", SOON, || cluster.try_swarm(2, &["notify", "test", "am", "mail"]).status.success());
    assert!(!cluster.swarm(2, &["notify", "ls", "--format", "json"]).contains(&address.to_string()));
    let mail = || std::fs::read_to_string(dir.join("mail")).expect("text");
    let alerts = || {
        let path = "/api/v2/alerts?filter=alertname%3DSwarmProblem";
        cluster.within(OUTSIDE, || http::get(address, 9093, path)).expect("it responds").json()
    };
    let events = || -> Vec<String> {
        let line = |it: &serde_json::Value| format!("{} {}", it["Event"], it["Title"]).replace('"', "");
        receiver.notices().iter().map(line).collect()
    };

    let lost = wait_for("a leader", SOON, || cluster.leader(1));
    let (other, last, name) = (lost % 3 + 1, (lost + 1) % 3 + 1, format!("{}-{lost}", cluster.name));
    cluster.halt(lost);
    wait_until("all are told", LIMIT, || {
        !events().is_empty() && mail().contains("CRITICAL") && alerts()[0]["labels"]["name"] == name
    });
    assert!(mail().contains(&format!("Subject: [swarm] CRITICAL: node {name}")), "{}", mail());
    assert!(receiver.requests("/hook")[0].head.contains("webhook-signature: v1,"));
    cluster.dev(&["start", &lost.to_string()]);
    wait_until("all are told of the repair", LIMIT, || {
        events().len() > 1 && mail().contains("RESOLVED") && alerts()[0].is_null()
    });
    assert_eq!(events(), [format!("opened node {name}"), format!("resolved node {name}")]);

    assert!(!receiver.requests("/beat").is_empty());
    [lost, other].into_iter().for_each(|host| cluster.halt(host));
    std::thread::sleep(Duration::from_secs(1));
    let beats = receiver.requests("/beat").len();
    wait_until("the last manager speaks", LIMIT, || events().contains(&"opened quorum cluster".to_owned()));
    assert_eq!(receiver.requests("/beat").len(), beats, "heartbeats without a quorum");
    let status = cluster.try_swarm(last, &["status"]);
    assert!(!status.status.success() && String::from_utf8_lossy(&status.stdout).contains("Nodes:     unknown"));
}
