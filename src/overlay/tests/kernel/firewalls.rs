//! Hosts with other firewalls and settings: what others undo is restored, and what administrators forbid stays forbidden.

use crate::lab::{self, INGRESS, Lab, NEAR, call, inside, is_shut, port, run_in, serve, wait};
use overlay::FabricError;
use overlay::preflight::{self, Firewall};
use std::io::Write;
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use swarm_model::TaskId;
use swarm_model::model::{EndpointMode, Protocol, PublishMode};

const HOST: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 1);
const OUTSIDE: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 100);

/// One host with a task that is published at port 8080, and a server outside.
struct Rig {
    lab: Lab,
    host: PathBuf,
    task: PathBuf,
}

impl Rig {
    /// Runs `commands` on the host first.
    async fn new(commands: &[&str]) -> Self {
        let mut lab = Lab::new(1).await;
        let host = lab.host(1).netns.clone();
        commands.iter().for_each(|command| drop(run_in(&host, command)));
        lab.network(1, false);
        lab.network(INGRESS, false);
        let task = lab.task(1, 1, &[(1, NEAR), (INGRESS, [10, 0, 9, 5])]).await;
        serve(&lab.outside, 80, "out");
        let mut rig = Self { lab, host, task };
        rig.publish(8080).await;
        rig
    }

    async fn publish(&mut self, number: u16) {
        let ports = vec![port(number, Protocol::Tcp, PublishMode::Ingress)];
        self.lab.service(1, "web", EndpointMode::Vip, &[(1, [10, 0, 1, 2])], ports);
        self.lab.apply().await;
    }

    fn run(&self, command: &str) -> String {
        run_in(&self.host, command)
    }

    fn is_shut(&self) -> bool {
        is_shut(&self.lab.outside, (HOST, 8080))
    }

    fn wait_working(&self, after: &str) {
        wait(&format!("the published port answers after {after}"), || (!self.is_shut()).then_some(()));
        wait(&format!("egress works after {after}"), || (!is_shut(&self.task, (OUTSIDE, 80))).then_some(()));
    }

    /// Our table, as `FAMILY NAME`.
    fn table(&self) -> String {
        let tables = self.run("nft list tables ip");
        format!("ip {}", tables.split_whitespace().find(|word| word.starts_with("swarm_")).expect("our table"))
    }

    fn fault(&self) -> Option<String> {
        let fault = self.lab.host(1).fabric().fault();
        tokio::task::block_in_place(|| tokio::runtime::Handle::current().block_on(fault)).expect("it runs")
    }
}

/// A process that owns nftables tables: nobody else can change them, and they end with it.
struct Owner(Child);

impl Owner {
    fn new(host: &Path, script: &str) -> Self {
        let mut nft = Command::new("nft");
        nft.arg("-i").stdin(Stdio::piped()).stdout(Stdio::null());
        let mut owner = Self(inside(host, || nft.spawn()).expect("nft runs"));
        writeln!(owner.0.stdin.as_mut().expect("piped"), "{script}").expect("written");
        owner
    }
}

impl Drop for Owner {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn flushed_or_outdated_rules_and_disabled_forwarding_are_restored() {
    let mut rig = Rig::new(&[]).await;
    rig.publish(8081).await;
    let saved = rig.lab.dir.path().join("saved.nft");
    std::fs::write(&saved, format!("flush ruleset\n{}", rig.run("nft list ruleset"))).expect("written");
    rig.publish(8080).await;
    let (flush, load) = (format!("nft flush table {}", rig.table()), format!("nft -f {}", saved.display()));
    for damage in ["nft flush ruleset", &flush, &load] {
        rig.run(damage);
        rig.wait_working(damage);
    }
    inside(&rig.host, || std::fs::write("/proc/sys/net/ipv4/ip_forward", "0")).expect("written");
    rig.wait_working("forwarding was disabled");
    assert_eq!(rig.fault(), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn uplinks_that_were_set_down_or_deleted_are_restored() {
    let rig = Rig::new(&[]).await;
    let listed = rig.run("ip -brief link");
    let links = listed.lines().filter_map(|line| line.split('@').next()).filter(|name| name.starts_with("sw"));
    for damage in ["link set down dev", "link del"] {
        links.clone().for_each(|link| drop(rig.run(&format!("ip {damage} {link}"))));
        assert_ne!(links.clone().count(), 0);
        rig.wait_working(damage);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_deleted_interfaces_of_a_task_are_restored() {
    let rig = Rig::new(&[]).await;
    rig.wait_working("the start");
    let routes = || run_in(&rig.task, "ip -4 route show table all");
    let sorted = |text: String| text.lines().map(str::to_owned).collect::<std::collections::BTreeSet<_>>();
    let before = sorted(routes());
    for link in ["eth0", "eth1"] {
        run_in(&rig.task, &format!("ip link del {link}"));
    }
    rig.wait_working("its interfaces were deleted");
    wait("the task has its routes again", || (sorted(routes()) == before).then_some(()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_of_other_rules_does_not_rewrite_ours() {
    let rig = Rig::new(&[]).await;
    let handles = || rig.run(&format!("nft --handle list table {}", rig.table()));
    let before = handles();
    rig.run("iptables-nft -P FORWARD DROP");
    rig.wait_working("the policy changed");
    assert_eq!(handles(), before);
}

async fn docker_user_is_honoured(iptables: &str) {
    let mut rig = Rig::new(&[&format!("{iptables} -w -P FORWARD DROP")]).await;
    let forward = |rig: &Rig| {
        let listed = rig.run(&format!("{iptables} -w -S FORWARD"));
        listed.lines().skip(1).filter_map(|line| line.split(' ').next_back()).collect::<Vec<_>>().join(" ")
    };
    let wait_forward = |rig: &Rig, wanted: &str| wait(wanted, || (forward(rig) == wanted).then_some(()));
    rig.wait_working("the start");
    // Without Docker, nothing else leads to the chain.
    rig.run(&format!("{iptables} -w -N DOCKER-USER"));
    rig.run(&format!("{iptables} -w -A DOCKER-USER -i eth0 -p tcp -j DROP"));
    wait_forward(&rig, "DOCKER-USER DOCKER-USER ACCEPT ACCEPT");
    assert!(rig.is_shut());
    // As the first release left it: its accept rules ahead of Docker's jump.
    let prefix = rig.table().replace("ip swarm_", "sw");
    let script = format!(
        "*filter\n-F FORWARD\n-A FORWARD -o {prefix}-+ -j ACCEPT\n-A FORWARD -i {prefix}-+ -j ACCEPT\n\
         -A FORWARD -j DOCKER-USER\n-A FORWARD -j DROP\nCOMMIT\n"
    );
    let file = rig.lab.dir.path().join("rules");
    std::fs::write(&file, script).expect("written");
    rig.run(&format!("{iptables}-restore -w --noflush {}", file.display()));
    rig.lab.restart(1).await;
    wait_forward(&rig, "DOCKER-USER ACCEPT ACCEPT DROP");
    assert!(rig.is_shut());
    rig.run(&format!("{iptables} -w -F DOCKER-USER"));
    rig.wait_working("DOCKER-USER was emptied");
    rig.lab.host(1).fabric().teardown().await.expect("torn down");
    assert_eq!(forward(&rig), "DOCKER-USER DROP");
}

#[tokio::test(flavor = "multi_thread")]
async fn docker_user_of_iptables_nft_restricts_published_ports() {
    docker_user_is_honoured("iptables-nft").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn docker_user_of_iptables_legacy_restricts_published_ports() {
    docker_user_is_honoured("iptables-legacy").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rules_in_the_administrators_chain_apply_and_are_never_removed() {
    let mut rig = Rig::new(&[]).await;
    rig.run("nft add rule inet swarm_user forward ct status dnat meta l4proto tcp ct original proto-dst 8080 drop");
    let rules = rig.run("nft list table inet swarm_user");
    rig.lab.restart(1).await;
    assert!(rig.is_shut());
    call(&rig.task, (OUTSIDE, 80));
    rig.lab.host(1).fabric().teardown().await.expect("torn down");
    assert_eq!(rig.run("nft list ruleset"), rules);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_only_chain_is_a_fault_if_it_may_drop_our_packets() {
    let rig = Rig::new(&[]).await;
    let table = |name: &str, rules: &str| {
        format!(
            "table inet {name} {{ flags owner; chain passing {{ type filter hook forward priority 0; {rules} }}; }}; "
        )
    };
    let script = table("harmless", "counter;")
        + &table("provided", "policy drop; iifname \"sw*\" accept; oifname \"sw*\" accept;")
        + &table("strict", "policy drop;");
    let owner = Owner::new(&rig.host, &script);
    let fault = wait("a fault is reported", || rig.fault());
    assert!(fault.contains("\"inet strict passing\""), "{fault}");
    let found = inside(&rig.host, preflight::firewalls).expect("listed");
    assert_eq!(found, [Firewall::ReadOnly { table: "inet strict".into() }]);
    rig.run("iptables-nft -P FORWARD DROP");
    wait("other chains are still opened", || rig.run("iptables-nft -S").contains("-j ACCEPT").then_some(()));
    drop(owner);
    wait("the fault ends", || rig.fault().is_none().then_some(()));
    rig.wait_working("the table was removed");
}

#[tokio::test(flavor = "multi_thread")]
async fn while_our_rules_cannot_be_applied_only_tasks_that_need_them_are_refused() {
    let mut rig = Rig::new(&[]).await;
    let table = rig.table();
    let owner = Owner::new(&rig.host, &format!("delete table {table}; table {table} {{ flags owner; }}"));
    let fault = wait("a fault is reported", || rig.fault());
    assert!(fault.contains("nft rejected the rules for this host"), "{fault}");
    rig.lab.network(2, true);
    let fabric = rig.lab.host(1).fabric();
    let refused = fabric.attach(TaskId(2), rig.lab.spec(&[(1, [10, 0, 1, 6])])).await;
    assert!(matches!(refused, Err(FabricError::NoRules(_))), "{refused:?}");
    rig.lab.attach(1, 3, &[(2, [10, 0, 2, 5])]).await;
    assert_eq!(fabric.attached().await.expect("listed"), [TaskId(1), TaskId(3)].map(|id| id.to_string()));
    drop(owner);
    wait("the fault ends", || rig.fault().is_none().then_some(()));
    rig.wait_working("the table was released");
}

#[tokio::test(flavor = "multi_thread")]
async fn preflight_changes_nothing_and_sees_only_what_is_not_ours() {
    let rig = Rig::new(&["iptables-nft -N DOCKER", "iptables-legacy -w -N ufw-user-input"]).await;
    let before = rig.run("nft --stateless list ruleset");
    inside(&rig.host, preflight::check_rules).expect("our rules are valid");
    assert_eq!(inside(&rig.host, preflight::firewalls).expect("listed"), [Firewall::Ufw, Firewall::Docker]);
    let routes = inside(&rig.host, preflight::routes).expect("listed");
    let routes: Vec<_> = routes.iter().map(|route| format!("{} {}", route.subnet, route.interface)).collect();
    assert_eq!(routes, ["192.0.2.0/24 eth0"]);
    assert_eq!(rig.run("nft --stateless list ruleset"), before);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_task_is_one_hop_from_the_hosts_link() {
    let rig = Rig::new(&[]).await;
    let server = inside(&rig.lab.outside, || UdpSocket::bind((OUTSIDE, 81))).expect("bound");
    let client = inside(&rig.task, || UdpSocket::bind("0.0.0.0:0")).expect("bound");
    let exchange = |from: &UdpSocket, to: &UdpSocket, address| {
        to.set_read_timeout(Some(lab::PATIENCE)).expect("set");
        // The first must expire on the way.
        for ttl in [1, 2] {
            from.set_ttl(ttl.into()).and_then(|()| from.send_to(&[ttl], address)).expect("sent");
        }
        let mut ttl = [0];
        let (_, sender) = to.recv_from(&mut ttl).expect("a datagram with TTL 2 arrives");
        assert_eq!(ttl, [2]);
        sender
    };
    let seen = exchange(&client, &server, (OUTSIDE, 81).into());
    exchange(&server, &client, seen);
    let listener = inside(&rig.lab.outside, || TcpListener::bind((OUTSIDE, 81))).expect("bound");
    listener.set_ttl(2).expect("set");
    inside(&rig.task, || std::net::TcpStream::connect_timeout(&(OUTSIDE, 81).into(), lab::PATIENCE))
        .expect("connected");
}

#[tokio::test(flavor = "multi_thread")]
async fn settings_of_the_host_do_not_cut_tasks_off() {
    let mut lab = Lab::new(1).await;
    let set = |netns: &Path, name: &str, value: &str| {
        inside(netns, || std::fs::write(format!("/proc/sys/net/ipv4/conf/{name}"), value)).expect(name);
    };
    // Namespaces inherit from the machine, which a test must not change. The fabric takes over one that it finds.
    let network = lab.host(1).options.run_dir.join("netns/net-1");
    std::fs::write(&network, "").expect("created");
    lab::run(&format!("unshare --net={} true", network.display()));
    for netns in [&network, &lab.host(1).netns] {
        for (name, value) in [("all/arp_ignore", "2"), ("default/arp_ignore", "2"), ("all/arp_filter", "1")] {
            set(netns, name, value);
        }
        set(netns, "all/forwarding", "1");
        set(netns, "default/forwarding", "0");
    }
    lab.network(1, false);
    let task = lab.task(1, 1, &[(1, NEAR)]).await;
    serve(&lab.outside, 80, "out");
    call(&task, (OUTSIDE, 80));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repair_keeps_later_interfaces_routed_and_teardown_disables_forwarding_beside_a_bridge() {
    let disable = "sysctl net.ipv4.ip_forward=0";
    let rig = Rig::new(&[disable, "ip link add br0 type bridge"]).await;
    rig.run("ip link add vpn0 type veth peer name vpn1");
    rig.run(disable);
    rig.wait_working("forwarding was disabled");
    // Answered after the repair has ended.
    assert_eq!(rig.fault(), None);
    let apart = rig.run(&format!("nft list set {} apart", rig.table()));
    assert!(apart.contains("eth0") && !apart.contains("vpn0") && !apart.contains("br0"), "{apart}");
    rig.run("ip link del vpn0");
    rig.lab.host(1).fabric().teardown().await.expect("torn down");
    assert_eq!(rig.run("sysctl -n net.ipv4.ip_forward").trim(), "0");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_internal_network_without_rules_refuses_tasks_but_is_no_fault_of_the_node() {
    let mut rig = Rig::new(&[]).await;
    rig.lab.network(2, true);
    rig.lab.attach(1, 2, &[(2, [10, 0, 2, 5])]).await;
    let network = rig.lab.host(1).options.run_dir.join("netns/net-2");
    let _owner = Owner::new(&network, "delete table ip overlay; table ip overlay { flags owner; }");
    wait("the table is taken", || run_in(&network, "nft list ruleset").contains("flags owner").then_some(()));
    rig.lab.restart(1).await;
    let refused = rig.lab.host(1).fabric().attach(TaskId(3), rig.lab.spec(&[(2, [10, 0, 2, 6])])).await;
    assert!(matches!(refused, Err(FabricError::NoRules(_))), "{refused:?}");
    assert_eq!(rig.fault(), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_host_that_rejects_link_local_destinations_reaches_its_own_ports() {
    for program in ["iptables-nft", "iptables-legacy"] {
        let rig = Rig::new(&[&format!("{program} -A OUTPUT -d 169.254.0.0/16 -j REJECT")]).await;
        serve(&rig.host, 81, "host");
        wait("the host reaches its port", || (!is_shut(&rig.host, (Ipv4Addr::LOCALHOST, 8080))).then_some(()));
        assert_eq!(call(&rig.task, (HOST, 81)).1, "host");
        rig.run("nft add table ip unrelated");
        assert_eq!(rig.fault(), None);
        assert_eq!(rig.run(&format!("{program} -S OUTPUT")).matches("-j ACCEPT").count(), 2);
    }
}
