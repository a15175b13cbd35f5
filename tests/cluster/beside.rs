//! `network_mode: service:NAME`: a service whose tasks are in the network of another's, each beside its own.

use crate::harness::http::get;
use crate::harness::{Cluster, SOON, wait_until};

/// `inside` listens in the network of `web`, and is reached by the port and the name of that.
const STACK: &str = r#"services:
  web:
    image: app:1
    command: [sleep, '100000']
    ports: ['8090:8080']
    stop_grace_period: 1s
    deploy: {replicas: 3, placement: {max_replicas_per_node: 1}, restart_policy: {delay: 0s}}
  inside:
    image: app:1
    command:
      - sh
      - -c
      - |
        trap 'sleep 3; ip -o -4 addr show eth0 | sed "s/.*inet /ended with /"; exit' TERM
        httpd -f -p 8080 -h /www & wait
    network_mode: service:web
    stop_grace_period: 10s
    deploy: {replicas: 3, restart_policy: {delay: 0s}}
"#;

#[test]
fn a_service_in_the_network_of_another_is_reached_there_and_follows_it() {
    prereq::require!("docker");
    let cluster = Cluster::up("beside", 3);
    cluster.load_app(1);
    cluster.deploy(1, "shop", STACK);
    let answers = |host: u8| {
        let address = cluster.host(host).address;
        cluster.within(host, || get(address, 8090, "/")).is_ok_and(|answer| answer.text() == "app 1\n")
    };
    wait_until("the port of one leads to what listens in the other", SOON, || (1..=3).all(answers));

    // Each pair has one address and one name, and is on one node.
    let seen = |service: &str, what: &str| {
        let tasks = cluster
            .docker(1, &["ps", "--quiet", "--filter", &format!("label=com.docker.swarm.service.name={service}")]);
        // A task that is being replaced may have ended since it was listed.
        let outputs = tasks.lines().map(|task| cluster.try_docker(1, &["exec", task, "sh", "-c", what]));
        let outputs = outputs.filter(|output| output.status.success());
        let mut seen: Vec<String> = outputs.map(|output| String::from_utf8_lossy(&output.stdout).into()).collect();
        seen.sort();
        seen
    };
    let names = seen("shop_web", "hostname; hostname -i");
    assert!(names.len() == 3 && names == seen("shop_inside", "hostname; hostname -i"), "{names:?}");

    cluster.swarm(2, &["service", "update", "--force", "shop_web"]);
    wait_until("they are in the networks of the new tasks", SOON, || {
        let now = seen("shop_web", "hostname; hostname -i");
        now.len() == 3 && now != names && now == seen("shop_inside", "hostname; hostname -i") && (1..=3).all(answers)
    });
    // Whoever takes longer to stop than the other still has its network.
    wait_until("what it was in stays until its end", SOON, || {
        let logs = cluster.docker(1, &["service", "logs", "--raw", "shop_inside"]);
        names.iter().all(|name| {
            let address = name.split_whitespace().nth(1).expect("hostname -i");
            logs.contains(&format!("ended with {address}/"))
        })
    });
    cluster.swarm(1, &["stack", "rm", "shop"]);
}
