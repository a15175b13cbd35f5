//! Clients that stall in the middle of an upload do not block other clients.

use crate::harness::{Cluster, Probe as _, SOON, wait_until};
use std::io::Write as _;
use std::os::unix::net::UnixStream;

/// More than the 512 threads of tokio's blocking pool.
const CLIENTS: usize = 520;

#[test]
fn stalled_uploads_block_no_other_client() {
    let cluster = Cluster::up("stalled", 1);
    let archive = cluster.make_app(1, "app 1\n").display().to_string();
    let threads = || std::fs::read_dir(format!("/proc/{}/task", cluster.daemon_pid(1))).expect("it runs").count();
    for target in ["/images/load", "/images/create?fromSrc=-"] {
        let stall = |_| {
            let mut client = UnixStream::connect(&cluster.host(1).socket).expect("the daemon listens");
            let request = format!("POST {target} HTTP/1.1\r\nHost: test\r\nContent-Length: 1000000\r\n\r\nx");
            client.write_all(request.as_bytes()).expect("the daemon reads");
            client
        };
        let clients: Vec<UnixStream> = (0..CLIENTS).map(stall).collect();
        wait_until("the uploads hold their threads", SOON, || threads() > 512);

        cluster.api(1, "/images/json");
        cluster.swarm(1, &["load", "--input", &archive]);
        assert_eq!(cluster.swarm(1, &["run", "--rm", "app:1", "echo", "served"]), "served\n");

        drop(clients);
        wait_until("the threads end with their clients", SOON, || threads() < 100);
    }
}
