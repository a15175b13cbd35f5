//! Routes with options on real nodes: protection, the cluster's settings, streams at a stop, and the canary analysis.

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use crate::harness::background::Background;
use crate::harness::{Cluster, Probe as _, SOON, wait_until, within};

/// The server listens on the address of its hostname alone. `/cgi-bin/flaky` fails every fifth time if `FLAKY` is set.
const STACK: &str = r#"
x-server: &server
  image: app:1
  init: true
  command:
    - sh
    - -c
    - |
      script() { printf '#!/bin/sh\n%s\n' "$$2" > /www/cgi-bin/$$1; chmod +x /www/cgi-bin/$$1; }
      script check '[ "$$HTTP_COOKIE" = ok ] && printf "User-Agent: ann\r\n\r\n" || printf "Status: 401 No\r\n\r\n"'
      script who 'printf "\r\n$$HTTP_USER_AGENT at $$HTTP_X_FORWARDED_FOR"'
      script events 'printf "Content-Type: text/event-stream\r\n\r\ndata: 1\n\n"; sleep 600'
      script flaky 'echo >> /tmp/n; [ "$$FLAKY$$(($$(wc -l < /tmp/n) % 5))" = 10 ] && printf "Status: 500 No\r\n"; printf "\r\nok"'
      exec httpd -f -p $$(grep -m1 $$HOSTNAME /etc/hosts | cut -f1):8080 -h /www
services:
  web:
    <<: *server
    stop_grace_period: 10m
    x-routes:
      - {host: shop.test, port: 8080, tls: "off"}
      - {host: staff.test, tls: "off", basic_auth: users}
      - {host: sso.test, tls: "off", forward_auth: "http://auth:8080/cgi-bin/check", forward_auth_headers: [User-Agent]}
    deploy:
      replicas: 2
      x-readiness: {test: "tcp://:8080", interval: 200ms, timeout: 30s}
      placement: {constraints: [node.id == NODE]}
      update_config: {monitor: 100ms}
  auth:
    <<: *server
    x-routes: [{host: auth.test, port: 8080, tls: "off"}]
secrets:
  users: {external: true}
"#;

/// `ann:secret`.
const LOGIN: &str = "Authorization: Basic YW5uOnNlY3JldA==\r\n";

/// Host 3 runs the tasks of `shop_web`.
fn deployed(scenario: &str) -> Cluster {
    let cluster = Cluster::apart(scenario, 3);
    cluster.form(3, 3);
    cluster.wait_all_ready(1);
    cluster.load_app(1);
    let users = cluster.host(1).data.join("users");
    std::fs::write(&users, "ann:$apr1$abcdefgh$h9FWgUz3n9YxylKLlR5SQ/\r\n").expect("it is writable");
    cluster.swarm(1, &["secret", "create", "users", &users.to_string_lossy()]);
    cluster.deploy(1, "shop", &STACK.replace("NODE", &cluster.node_id(3)));
    cluster.wait_running(1, "shop_web", 2, SOON);
    cluster
}

fn send(namespace: &str, to: std::net::SocketAddr, url: &str, fields: &str) -> io::Result<TcpStream> {
    let (host, path) = url.split_once('/').unwrap_or((url, ""));
    let mut stream = within(namespace, || TcpStream::connect_timeout(&to, SOON))?;
    stream.set_read_timeout(Some(SOON))?;
    write!(stream, "GET /{path} HTTP/1.0\r\nHost: {host}\r\n{fields}\r\n").map(|()| stream)
}

/// From host 1: the response, or the error.
fn get(cluster: &Cluster, (host, port): (u8, u16), url: &str, fields: &str) -> String {
    let sent = send(&cluster.host(1).namespace, (cluster.host(host).address, port).into(), url, fields);
    sent.and_then(io::read_to_string).unwrap_or_else(|error| error.to_string())
}

#[test]
fn protected_routes_are_served_on_the_chosen_nodes_and_streams_do_not_delay_a_stop() {
    let cluster = deployed("options");
    let sees = |at, url: &str, fields: &str, text: &str| {
        wait_until(&format!("{url} at {at:?} answers {text}"), SOON, || get(&cluster, at, url, fields).contains(text));
    };
    sees((2, 80), "staff.test", LOGIN, "app 1");
    assert!(get(&cluster, (2, 80), "staff.test", "").contains(" 401 "));
    sees((2, 80), "sso.test/cgi-bin/who", "Cookie: ok\r\nUser-Agent: root\r\n", "ann at");
    assert!(get(&cluster, (2, 80), "sso.test", "").contains(" 401 "));

    // Through another node's proxy and the tasks' own. Only the stop signal ends them within the grace period.
    sees((3, 80), "shop.test", "", "app 1");
    let streams = [2, 2, 3, 3].map(|host| {
        let to = (cluster.host(host).address, 80).into();
        let mut lines =
            BufReader::new(send(&cluster.host(1).namespace, to, "shop.test/cgi-bin/events", "").unwrap()).lines();
        assert!(lines.any(|line| line.unwrap() == "data: 1"));
        lines
    });
    cluster.swarm(1, &["service", "update", "-d", "--force", "--no-resolve-image", "shop_web"]);
    cluster.wait_update(1, "shop_web", "completed");
    drop(streams);

    cluster.swarm(1, &["service", "rm", "shop_auth"]);
    sees((2, 80), "sso.test", "Cookie: ok\r\n", " 503 ");
    wait_until("the missing service is reported", SOON, || {
        String::from_utf8_lossy(&cluster.try_swarm(1, &["status"]).stdout).contains("service shop_auth does not exist")
    });

    let (balancer, edge) = (cluster.host(1).address.to_string(), cluster.node_id(2));
    let settings = ["--proxy-http-port=8080", "--proxy-health-path=/up", "--proxy-nodes=node.labels.edge==1"];
    cluster.swarm(1, &["node", "update", "--label-add=edge=1", &edge]);
    cluster.swarm(1, &[&["update", "--trusted-proxies", &balancer], &settings[..]].concat());
    sees((2, 8080), "192.0.2.1/up", "", "\r\nok");
    sees((2, 8080), "shop.test/cgi-bin/who", "X-Forwarded-For: 192.0.2.7\r\n", " at 192.0.2.7");
    for at in [(2, 80), (3, 80), (3, 8080)] {
        sees(at, "shop.test", "", "refused");
    }
    cluster.swarm(1, &["node", "update", "--label-add=edge=1", &cluster.node_id(3)]);
    sees((3, 8080), "staff.test", LOGIN, "app 1");
}

#[test]
fn a_failing_release_is_rolled_back_although_the_leader_dies_and_a_good_one_is_promoted() {
    let cluster = deployed("analysis");
    assert_eq!(cluster.leader(2), Some(1));
    let (namespace, to) = (cluster.host(2).namespace.clone(), (cluster.host(2).address, 80).into());
    let _requests = Background::repeat(Duration::from_millis(5), move |(): &mut ()| {
        let _ = send(&namespace, to, "shop.test/cgi-bin/flaky", "").and_then(io::read_to_string);
    });
    let analysis = "--canary-analysis=steps=40:60,interval=5s,max-error-rate=2%,max-latency=20s";
    let update = ["service", "update", "--no-resolve-image", analysis, "shop_web"];
    let message =
        || cluster.try_swarm(2, &["service", "inspect", "--format={{.UpdateStatus.Message}}", "shop_web"]).stdout;
    let says = |text: &str| String::from_utf8_lossy(&message()).contains(text);
    cluster.swarm(2, &[&update[..], &["-d", "--env-add=FLAKY=1"]].concat());
    wait_until("the analysis begins", SOON, || says("analysing step 1"));
    cluster.dev(&["kill", "1"]);
    wait_until("the release is rolled back", SOON, || {
        says("rollback completed; update rolled back by the canary analysis")
    });
    assert!(says("requests failed (limit 2.0%, old version 0.0%"), "{}", String::from_utf8_lossy(&message()));
    // The command waits for the verdict.
    cluster.swarm(2, &[&update[..], &["--env-add=GOOD=1"]].concat());
    cluster.wait_update(2, "shop_web", "completed");
    assert!(says("promoted by the canary analysis: at a weight of 60%"));
}
