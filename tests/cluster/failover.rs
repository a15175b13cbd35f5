//! The ways into a cluster that loses a host: the readiness path, a floating address and a context.

use crate::harness::{Cluster, Probe as _, SOON, wait_until};
use crate::project::Laptop;

#[test]
fn a_context_takes_another_manager_of_its_own_cluster_for_cluster_commands() {
    let (cluster, other) = (Cluster::up("context", 3), Cluster::up("other", 1));
    let mut laptop = Laptop::new(&cluster);
    laptop.env.retain(|(name, _)| *name != "SWARM_HOST");
    let silent = cluster.dir.path().join("silent.sock");
    let _listener = std::os::unix::net::UnixListener::bind(&silent).unwrap();
    let hosts = format!("{} unix://{} {}", other.docker_host(1), silent.display(), cluster.docker_host(2));
    laptop.sh(&format!("swarm context create prod --docker host={}; swarm context use prod", cluster.docker_host(1)));
    let token = laptop.sh(&format!("swarm context fallback prod {hosts}; swarm token create --stack shop ci"));
    cluster.power_off(1);
    wait_until("another manager leads", SOON, || cluster.leader(2).is_some_and(|leader| leader != 1));

    let said = laptop.sh("echo a | swarm secret create key - 2>&1");
    assert!(said.contains(&format!("using {} instead", cluster.docker_host(2))), "{said}");
    assert!(cluster.swarm(3, &["secret", "ls"]).contains("key"));
    laptop.sh(&format!("SWARM_TOKEN={token} swarm service ls"));
    assert!(laptop.fails("swarm leave --force", 1).contains(&cluster.docker_host(1)));
    cluster.power_off(3);
    wait_until("the quorum is lost", SOON, || cluster.nodes(2).is_none());
    let said = laptop.sh("swarm status 2>&1 || true");
    assert!(said.contains("NO QUORUM"), "{said}");
}
