//! The ways into a cluster that loses a host: the readiness path, a floating address and a context.

use std::net::Ipv4Addr;

use crate::harness::images::{example, script};
use crate::harness::nat::shell;
use crate::harness::{Cluster, Probe as _, SOON, http, wait_for, wait_until};
use crate::project::Laptop;

#[test]
#[ignore = "takes about a minute, most of it waiting"]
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

#[test]
#[ignore = "takes about a minute, most of it waiting"]
fn the_floating_address_leaves_a_node_that_is_cut_off_and_stays_on_the_last_one() {
    prereq::require!("keepalived");
    let cluster = Cluster::up("float", 3);
    cluster.load_app(1);
    let (laptop, archive) = (Laptop::new(&cluster), cluster.dir.path().join("keepalived.tar").display().to_string());
    script(
        "demo-images.sh",
        &["programs", "floating-address-keepalived:latest", r#"--cmd=["sh"]"#, "keepalived", &archive],
    );
    let address = Ipv4Addr::from(u32::from(cluster.host(1).address) & !0xff | 200);
    let service = |host: &str, deploy: &str| {
        format!(
            "{{image: 'app:1', pull_policy: never, x-routes: [{{host: '{host}', port: 8080, tls: 'off'}}], deploy: {{{deploy}}}}}"
        )
    };
    laptop.write(
        "compose.yaml",
        &format!(
            "services: {{web: {}, broken: {}}}",
            service("*", "mode: global"),
            service("broken.test", "replicas: 0")
        ),
    );
    laptop.write("hook.sh", "[ -e /tried ] || { touch /tried; exit 1; }; echo claimed $ADDRESS");
    laptop.sh(&format!("swarm update --proxy-ready-path /.swarm-ready --proxy-health-path /up; swarm load --cluster -i {archive}; swarm deploy"));
    laptop.sh(&format!(
        "ADDRESS={address} HOOK=$PWD/hook.sh swarm deploy --no-build -f {}",
        example("floating-address/compose.yml")
    ));

    let on = |host: u8, script: &str| shell(&cluster.host(host).namespace, script);
    let get =
        |from: u8, to: Ipv4Addr, path: &str| cluster.within(from, || http::get(to, 80, path)).map_or(0, |it| it.status);
    let ready = |host: u8| get(host, cluster.host(host).address, "/.swarm-ready");
    let holder_among = |hosts: &[u8], except: u8| {
        wait_for("one other node has the address", SOON, || {
            let mut holders =
                hosts.iter().copied().filter(|host| on(*host, "ip -o address").contains(&format!(" {address}/")));
            holders.next().filter(|host| *host != except && holders.next().is_none())
        })
    };
    wait_until("the hook is repeated", SOON, || {
        laptop.sh("swarm service logs floating-address_keepalived 2>&1").contains(&format!("claimed {address}"))
    });
    let crashed = holder_among(&[1, 2, 3], 0);
    cluster.dev(&["kill", &crashed.to_string()]);
    assert_eq!(ready(crashed), 200, "a restart of the daemon moves nothing");
    holder_among(&[1, 2, 3], crashed);
    assert_eq!(ready(crashed), 503);
    cluster.dev(&["start", &crashed.to_string()]);
    wait_until("the node serves again", SOON, || {
        ready(crashed) == 200 && cluster.try_swarm(crashed, &["status"]).status.success()
    });
    let first = holder_among(&[1, 2, 3], 0);
    assert_eq!([1, 2, 3].map(ready), [200; 3]);

    let status = || String::from_utf8_lossy(&cluster.try_swarm(1, &["status"]).stdout).into_owned();
    let other = first % 3 + 1;
    for (dropped, problem) in
        [("meta l4proto 112", "several nodes hold"), ("iif != lo tcp dport 80", "can no longer connect")]
    {
        let chain = format!("chain in {{ type filter hook input priority -9; {dropped} drop; }};");
        (1..=3).filter(|host| *host == other || dropped.contains("112")).for_each(|host| {
            on(host, &format!("echo 'table inet wall {{ {chain} }}' | nft -f -"));
        });
        wait_until(problem, 2 * SOON, || status().contains(problem));
        (1..=3).for_each(|host| drop(on(host, "nft delete table inet wall 2>&1 || true")));
        wait_until("the problem ends", 2 * SOON, || !status().contains(problem));
    }
    let first = holder_among(&[1, 2, 3], 0);

    let rules = "chain in { type filter hook input priority -9; meta l4proto udp drop; }; \
                 chain out { type filter hook output priority -9; meta l4proto udp drop; };";
    on(first, &format!("echo 'table inet cut {{ {rules} }}' | nft -f -"));
    let second = holder_among(&[1, 2, 3], first);
    let third = 6 - first - second;
    assert_eq!([first, second, third].map(ready), [503, 200, 200]);
    assert_eq!(get(first, cluster.host(first).address, "/up"), 200);
    wait_until("the site responds", SOON, || get(third, address, "/") == 200);

    for host in [second, third] {
        cluster.dev(&["partition", &host.to_string()]);
    }
    holder_among(&[first], 0);
    wait_until("the last node serves", SOON, || ready(first) == 200 && get(first, address, "/") == 200);
}
