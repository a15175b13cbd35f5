//! Checks that a test runs under `scripts/isolate.sh`, which nextest puts in front of it.

use std::fs::read_to_string;
use std::path::Path;

/// What a daemon contacts for an image without a registry in its name, and for a route's certificate.
const DEFAULT_SERVERS: [&str; 2] = ["registry-1.docker.io", "acme-v02.api.letsencrypt.org"];

/// Fails if a daemon would look up a public server or find the machine's Docker.
pub fn assert_isolated() {
    let hosts = read_to_string("/etc/hosts").expect("/etc/hosts is readable");
    let is_local = |name: &str| hosts.lines().any(|line| line.starts_with("127.") && line.contains(name));
    assert!(
        DEFAULT_SERVERS.into_iter().all(is_local) && !Path::new("/var/run/docker.sock").exists(),
        "this test is not isolated from the machine: run it with cargo nextest, or under scripts/isolate.sh"
    );
}

#[test]
fn a_test_starts_without_a_route_to_any_network() {
    assert_isolated();
    let table = read_to_string("/proc/thread-self/net/route").expect("proc is mounted");
    assert_eq!(table.lines().nth(1), None);
}
