//! Autoscaling by requests, down to zero.

use std::io::{self, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use crate::harness::{Cluster, Probe as _, SOON, wait_for, wait_until};

/// The server opens its port a second after its container has started.
const STACK: &str = r#"
services:
  web:
    image: app:1
    pull_policy: never
    command: [sh, -c, "sleep 1; exec httpd -f -p 8080 -h /www"]
    stop_signal: SIGKILL
    x-routes: [{host: shop.test, port: 8080, tls: "off"}]
    deploy:
      replicas: 0
      update_config: {monitor: 100ms}
      x-autoscale: {min: 0, max: 3, requests_per_second: 50, idle: 10s}
"#;

/// The idle time, the autoscaler's interval twice, and much to spare.
const TO_ZERO: Duration = Duration::from_secs(120);

/// The response of host 2's proxy, once it listens.
fn get(cluster: &Cluster) -> String {
    let connect = || cluster.within(1, || TcpStream::connect_timeout(&(cluster.host(2).address, 80).into(), SOON));
    let mut stream = wait_for("the proxy listens", SOON, || connect().ok());
    stream.set_read_timeout(Some(SOON)).expect("the connection is open");
    stream
        .write_all(b"GET / HTTP/1.1\r\nHost: shop.test\r\nConnection: close\r\n\r\n")
        .expect("the connection is open");
    io::read_to_string(stream).expect("the connection is open")
}

#[test]
fn a_request_starts_a_service_at_zero_which_stops_again_when_idle() {
    let cluster = Cluster::up("zero", 2);
    cluster.load_app(1);
    cluster.load_app(2);
    cluster.deploy(1, "shop", STACK);
    let has_no_task = || cluster.tasks(1, "shop_web").is_some_and(|tasks| tasks.is_empty());
    assert!(has_no_task());
    let response = get(&cluster);
    assert!(response.starts_with("HTTP/1.1 200") && response.contains("app 1"), "{response}");
    wait_until("the service is back at zero", TO_ZERO, has_no_task);

    cluster.deploy(1, "shop", &STACK.replace("app:1", "app:2"));
    assert!(has_no_task());
    let response = get(&cluster);
    assert!(response.starts_with("HTTP/1.1 200") && response.contains("app 2"), "{response}");
}
