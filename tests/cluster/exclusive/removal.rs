//! A stopping task waits for a node that is slow to take it out of load balancing, and for its requests.

use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use crate::harness::daemon::start_time;
use crate::harness::http::get;
use crate::harness::{Cluster, Probe as _, SOON, SWARM, assert_success, tool, wait_until};

/// Well above the wait without acknowledgements, and below their timeout.
const SLOW: Duration = Duration::from_secs(2);

/// The server exits at once on its stop signal. `/cgi-bin/slow` takes longer than the fixed wait of earlier releases.
fn stack(node: &str) -> String {
    format!(
        r#"
services:
  web:
    image: app:1
    pull_policy: never
    init: true
    command:
      - sh
      - -c
      - printf '#!/bin/sh\ntouch /asked; sleep 1.5; printf "Content-Type:text/plain\\r\\n\\r\\nslow"' >/www/cgi-bin/slow;
        chmod +x /www/cgi-bin/slow; exec httpd -f -p 8080 -h /www
    ports: ['8080:8080']
    deploy: {{replicas: 2, placement: {{constraints: [node.id=={node}]}}}}
"#
    )
}

#[test]
fn a_task_is_stopped_only_after_a_slow_node_has_removed_it_and_its_requests_are_answered() {
    let cluster = Cluster::up("removal", 3);
    cluster.load_app(1);
    // Host 3 gets an `nft` that hangs while the file `slow` exists, and with it the thread that changes the rules.
    let dir = cluster.dir.path();
    let (slow, hangs, real) = (dir.join("slow"), dir.join("hangs"), tool("nft"));
    let script = format!(
        "#!/bin/sh\nwhile [ -e '{}' ]; do touch '{}'; sleep 0.02; done\nexec '{}' \"$@\"\n",
        slow.display(),
        hangs.display(),
        real.display()
    );
    std::fs::write(dir.join("nft"), script).expect("the directory is writable");
    std::fs::set_permissions(dir.join("nft"), std::fs::Permissions::from_mode(0o755)).expect("the file is ours");
    let path = format!("{}:{}", dir.display(), std::env::var("PATH").expect("PATH is set"));
    cluster.stop_daemon(3);
    let start = Command::new(SWARM).args(["dev", "start", "--name", &cluster.name, "3"]).env("PATH", path).output();
    assert_success("swarm dev start", &start.expect("it runs"));
    cluster.wait_all_ready(1);

    cluster.deploy(1, "shop", &stack(&cluster.node_id(2)));
    let tasks = cluster.wait_running(1, "shop_web", 2, SOON);
    let alive = || tasks.iter().filter(|task| start_time(task.pid).is_some()).count();
    let address = cluster.host(3).address;
    let mut answered = std::collections::BTreeSet::new();
    wait_until("host 3 sends to both tasks", SOON, || {
        answered.extend(get(address, 8080, "/cgi-bin/who").ok().map(|response| response.text()));
        answered.len() == 2
    });

    let done = AtomicBool::new(false);
    let (failures, requests, held) = std::thread::scope(|scope| {
        let client = scope.spawn(|| {
            let (mut failures, mut requests, began) = (Vec::new(), 0, Instant::now());
            while !done.load(Ordering::Relaxed) && began.elapsed() < 2 * SOON {
                failures.extend(get(address, 8080, "/").err());
                requests += 1;
            }
            (failures, requests)
        });
        std::fs::write(&slow, "").expect("the directory is writable");
        // The daemon lists the host's chains after another program has changed the rule set.
        let changed = cluster.within(3, || Command::new(&real).arg("add table ip other").output());
        assert_success("nft", &changed.expect("it runs"));
        wait_until("host 3 is held up", SOON, || hangs.exists());
        cluster.swarm(1, &["service", "scale", "--detach", "shop_web=1"]);
        // What is under test is that nothing happens for this long.
        std::thread::sleep(SLOW);
        let held = alive();
        std::fs::remove_file(&slow).expect("it was written");
        wait_until("one task has stopped", SOON, || alive() == 1);
        done.store(true, Ordering::Relaxed);
        let (failures, requests) = client.join().expect("the client does not panic");
        (failures, requests, held)
    });
    println!("{requests} requests through the slow node");
    assert_eq!(held, 2, "the stop waits for host 3");
    assert!(failures.is_empty(), "{failures:?} of {requests} requests");

    let last = cluster.wait_running(1, "shop_web", 1, SOON).remove(0);
    let response = std::thread::scope(|scope| {
        let client = scope.spawn(|| get(address, 8080, "/cgi-bin/slow"));
        let asked = std::path::PathBuf::from(format!("/proc/{}/root/asked", last.pid));
        wait_until("the request has arrived", SOON, || asked.exists());
        cluster.swarm(1, &["service", "rm", "shop_web"]);
        client.join().expect("the client does not panic")
    });
    assert_eq!(response.expect("the request is answered").text(), "slow");
    wait_until("both tasks have stopped", SOON, || alive() == 0);
}
