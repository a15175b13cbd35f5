//! Routers between hosts and the switch, which then plays the internet.

use std::process::{Command, Stdio};

use serde_json::Value;

use super::{Cluster, assert_success, tool, within};

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Nat {
    /// Each host keeps its address as a public one, and takes connections there.
    OneToOne,
    /// Keeps source ports where it can.
    Masquerade,
    /// A new source port for each flow.
    Random,
}

/// Runs a shell script in a named network namespace, and returns its output.
pub fn shell(namespace: &str, script: &str) -> String {
    let path = format!("{}:/usr/sbin", std::env::var("PATH").unwrap_or_default());
    let run = || Command::new("sh").args(["-ec", script]).env("PATH", &path).stdin(Stdio::null()).output();
    let output = within(namespace, run).expect("sh runs");
    assert_success(script, &output);
    String::from_utf8_lossy(&output.stdout).into_owned()
}

pub struct Router {
    pub namespace: String,
}

impl Router {
    /// Takes the link and the address of the first host. Host H becomes 192.168.FIRST.1H.
    pub fn before(cluster: &Cluster, nat: Nat, hosts: &[u8]) -> Self {
        let first = cluster.host(hosts[0]);
        let router = Self { namespace: format!("router-{}-{}", cluster.name, first.index) };
        let (name, lan) = (&router.namespace, format!("192.168.{}", first.index));
        assert_success("ip", &Command::new(tool("ip")).args(["netns", "add", name]).output().expect("ip runs"));
        shell(&first.namespace, &format!("ip link set eth0 netns {name}"));
        let mut script = format!(
            "ip address add {}/24 dev eth0; ip link set eth0 up
            ip link add lan address 02:00:00:00:00:02 type bridge; ip address add {lan}.1/24 dev lan; ip link set lan up
            sysctl -eqw net.ipv4.ip_forward=1 net.bridge.bridge-nf-call-iptables=0
            nft 'add table ip router
                add chain ip router pre {{ type nat hook prerouting priority -100; }}
                add chain ip router post {{ type nat hook postrouting priority 100; }}
                add chain ip router forward {{ type filter hook forward priority 0; }}
                add chain ip router input {{ type filter hook input priority 0; iif eth0 drop; }}'\n",
            first.address
        );
        script += match nat {
            Nat::OneToOne => "",
            Nat::Masquerade => "nft add rule ip router post oif eth0 masquerade",
            Nat::Random => "nft add rule ip router post oif eth0 masquerade fully-random",
        };
        shell(name, &script);
        for host in hosts.iter().map(|index| cluster.host(*index)) {
            let (index, inside, public) = (host.index, &host.namespace, host.address);
            if index != first.index {
                shell(inside, "ip link del eth0");
            }
            shell(name, &format!("ip link add p{index} up master lan type veth peer name eth0 netns {inside}"));
            let own = format!("{lan}.1{index}");
            let link =
                format!("ip address add {own}/24 dev eth0; ip link set eth0 up; ip route add default via {lan}.1");
            shell(inside, &link);
            if nat == Nat::OneToOne {
                let rules = format!(
                    "ip address replace {public}/24 dev eth0
                    nft add rule ip router pre ip daddr {public} dnat to {own}
                    nft add rule ip router post ip saddr {own} snat to {public}"
                );
                shell(name, &rules);
            }
        }
        router
    }

    /// Drops all that it would forward, or stops doing so.
    pub fn cut(&self, is_cut: bool) {
        let rule = if is_cut { "add rule ip router forward drop" } else { "flush chain ip router forward" };
        shell(&self.namespace, &format!("nft {rule}"));
    }
}

impl Drop for Router {
    fn drop(&mut self) {
        let _ = Command::new(tool("ip")).args(["netns", "del", &self.namespace]).status();
    }
}

impl Cluster {
    /// Joins with the token and the public address of host 1, and no other option.
    pub fn join_plainly(&self, host: u8, role: &str) {
        let (token, manager) = (self.swarm(1, &["join-token", "-q", role]), self.host(1).address.to_string());
        self.swarm(host, &["join", "--token", token.trim(), &manager]);
    }

    pub fn node_name(&self, host: u8) -> String {
        format!("{}-{host}", self.name)
    }

    /// The row of `swarm network paths` for one direction; null while there is none.
    pub fn path(&self, from: u8, to: u8) -> Value {
        let rows = self.try_swarm(1, &["network", "paths", "--format", "json", &self.node_name(from)]).stdout;
        let rows = serde_json::Deserializer::from_slice(&rows).into_iter::<Value>();
        rows.flatten().find(|row| row["To"] == self.node_name(to)).unwrap_or_default()
    }
}
