//! Traefik, deployed as a service that holds a manager's socket, finds the services that are labelled for it, and
//! passes requests on to their tasks wherever they run.

use std::collections::BTreeSet;
use std::path::Path;

use crate::harness::{Cluster, SOON, http, tool, wait_until};

/// As its own documentation deploys it; the program comes from this machine in place of an image.
fn proxy(program: &str, socket: &str) -> String {
    // The program may be linked to load others: what loads them is not in the tests' image.
    let loader =
        ["/lib64/ld-linux-x86-64.so.2", "/lib/ld-linux-aarch64.so.1"].into_iter().find(|l| Path::new(l).exists());
    let loader = loader.map(|l| format!(", '{l}:{l}:ro'")).unwrap_or_default();
    format!(
        "services:
  traefik:
    image: app:1
    command:
      - /traefik
      - --log.level=DEBUG
      - --providers.swarm.endpoint=unix:///var/run/docker.sock
      - --providers.swarm.exposedByDefault=false
      - --providers.swarm.network=proxy
      - --providers.swarm.refreshSeconds=1
      - --entryPoints.web.address=:80
    ports: ['80:80']
    networks: [proxy]
    volumes: ['{program}:/traefik:ro', '{socket}:/var/run/docker.sock'{loader}]
    stop_grace_period: 1s
    deploy: {{placement: {{constraints: [node.role == manager]}}}}
networks: {{proxy: {{name: proxy, external: true}}}}
"
    )
}

/// `/` tells the version, `/cgi-bin/who` the container that answered. The host's name is the tests' own.
const SHOP: &str = "services:
  web:
    image: app:1
    networks: [proxy]
    stop_grace_period: 1s
    deploy:
      replicas: 3
      placement: {max_replicas_per_node: 1}
      update_config: {parallelism: 0, monitor: 0s}
      labels:
        traefik.enable: 'true'
        traefik.http.routers.shop.rule: Host(`test`)
        traefik.http.services.shop.loadbalancer.server.port: '8080'
networks: {proxy: {name: proxy, external: true}}
";

mod long {
    use super::*;

    #[test]
    #[ignore = "a long scenario"]
    fn traefik_routes_to_labelled_services_and_follows_what_changes() {
        prereq::require!("docker", "traefik");
        let cluster = Cluster::up("traefik", 3).witnessed();
        cluster.load_app(1);
        cluster.load_app(2);
        cluster.docker(1, &["network", "create", "--driver", "overlay", "--attachable", "proxy"]);
        let program = std::fs::canonicalize(tool("traefik")).expect("traefik is here; `scripts/setup.sh test` gets it");
        let socket = cluster.dir.path().join("1.sock");
        cluster.deploy(1, "edge", &proxy(&program.display().to_string(), &socket.display().to_string()));
        cluster.deploy(2, "shop", SHOP);

        let ask = |host: u8, path: &str| {
            let address = cluster.host(host).address;
            cluster.within(host, || http::get(address, 80, path)).map(|answer| (answer.status, answer.text())).ok()
        };
        let answers = |text: &str| ask(3, "/").is_some_and(|answer| answer == (200, text.to_owned()));
        wait_until("the service is reached through the proxy", SOON, || answers("app 1\n"));
        // It takes them neither strictly in turn nor all at once.
        let mut who = BTreeSet::new();
        wait_until("all its tasks are reached, each on a host of its own", SOON, || {
            who.extend(ask(2, "/cgi-bin/who"));
            who.len() == 3
        });
        assert!(who.iter().all(|(status, _)| *status == 200), "{who:?}");

        cluster.swarm(3, &["service", "update", "--image", "app:2", "shop_web"]);
        wait_until("the new version answers", SOON, || answers("app 2\n"));
        cluster.swarm(3, &["service", "rm", "shop_web"]);
        wait_until("what is gone is not found", SOON, || ask(1, "/").is_some_and(|(status, _)| status == 404));
        cluster.swarm(1, &["stack", "rm", "edge"]);
        assert!(cluster.verdict() > 0);
    }
}
