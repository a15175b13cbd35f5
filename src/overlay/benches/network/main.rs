//! The overlay between containers of two hosts, beside other WireGuards in user space between the same two hosts.
//!
//! Every figure is the median of several runs, in each of which all take their turn. docs/internals/benchmarks.md says
//! how each is taken.
//! usage: cargo bench -p overlay --bench network -- [RUNS] [awake] [tcp] [udp] [flood] [dns] [updates] [mesh] [paths]

mod cores;
mod dns;
mod flood;
#[path = "../../tests/kernel/lab/mod.rs"]
mod lab;
mod mesh;
mod paths;
mod peers;
mod traffic;
mod updates;

use lab::Lab;
use traffic::Way;

/// Odd, so that the median is a run.
const RUNS: usize = 3;
const PATH_RUNS: usize = 5;
const PARTS: [&str; 7] = ["tcp", "udp", "flood", "dns", "updates", "mesh", "paths"];
/// Where the container is that sends to the outside, too.
const OUTBOUND: (u8, [u8; 4]) = (2, [10, 0, 2, 5]);

/// What was measured, with its unit, and how much; NaN where a run has nothing to say.
type Figure = (&'static str, f64);

#[tokio::main]
async fn main() {
    let (mut runs, mut parts, mut wanted_awake) = (RUNS, Vec::new(), false);
    // cargo bench says --bench to every bench.
    for arg in std::env::args().skip(1).filter(|arg| arg != "--bench") {
        match PARTS.into_iter().find(|part| *part == arg) {
            Some(part) => parts.push(part),
            None if arg == "awake" => wanted_awake = true,
            None => runs = arg.parse().unwrap_or_else(|_| panic!("{arg} is not a number of runs or one of {PARTS:?}")),
        }
    }
    let wanted = |part| parts.is_empty() || parts.contains(&part);
    let _awake = wanted_awake.then(traffic::keep_cores_awake);
    if wanted("paths") {
        paths::measure(runs.max(PATH_RUNS)).await;
        if parts.len() == 1 {
            return;
        }
    }
    let mut lab = Lab::new(2).await;
    // The bridge plays a switch, which costs the hosts no firewall.
    lab::run_in(&lab.bridge, "sysctl -e net.bridge.bridge-nf-call-iptables=0");
    let shards = overlay::shards_default();
    lab.reshard([shards; 2]).await;
    let (from, to) = lab.two_tasks().await;
    lab.lanes(shards.into()).await;
    let ours = Way { from, to, addr: lab::FAR.into(), pids: vec![std::process::id()] };
    lab.network(2, false);
    let (from, to) = (lab.task(3, 1, &[OUTBOUND]).await, lab.task(4, 2, &[(2, [10, 0, 2, 6])]).await);
    lab.apply().await;
    let outside = Way { from: from.clone(), to: lab.host(2).netns.clone(), addr: lab.host(2).addr(), pids: Vec::new() };
    let fallen = Way { from, to, addr: [10, 0, 2, 6].into(), pids: ours.pids.clone() };
    let [from, to] = [1, 2].map(|host| lab.host(host).netns.clone());
    let bare = Way { from, to, addr: lab.host(2).addr(), pids: Vec::new() };
    let peers = peers::start(&lab);
    let mut ways = vec![("swarm", &ours, false), ("egress", &outside, false)];
    ways.push(("swarm, after fallback", &fallen, false));
    if overlay::has_aes() {
        ways.extend([("AES-GCM", &ours, true), ("AES-GCM, after fallback", &fallen, true)]);
    }
    ways.extend(peers.iter().map(|peer| (peer.name.as_str(), &peer.way, false)));
    ways.push(("no tunnel", &bare, false));
    let mut columns = vec![Vec::new(); ways.len()];
    for run in 1..=runs {
        // A new link, which has big frames until it has sent some to the outside.
        lab.host(1).fabric().detach(swarm_model::TaskId(3)).await.expect("detached");
        lab.attach(1, 3, &[OUTBOUND]).await;
        for ((name, way, aes_gcm), column) in ways.iter().zip(&mut columns) {
            eprintln!("run {run} of {runs}: {name}");
            lab.use_aes_gcm(*aes_gcm).await;
            column.extend(wanted("tcp").then(|| way.tcp()).into_iter().flatten());
            column.extend((wanted("udp") && way.from != fallen.from).then(|| way.udp()));
            if *name == "swarm" {
                if wanted("flood") {
                    column.extend(flood::measure(way, &lab).await);
                }
                column.extend(wanted("dns").then(|| dns::measure(&way.from, "s1.2.")).into_iter().flatten());
                if wanted("updates") {
                    column.extend(updates::measure(&mut lab).await);
                }
                if wanted("mesh") {
                    column.extend(mesh::measure(&mut lab).await);
                }
            }
        }
    }
    println!("With {shards} shards, by {}.\n", lab::run("iperf3 --version").split(" (").next().unwrap_or_default());
    let names: Vec<&str> = ways.iter().map(|(name, ..)| *name).collect();
    println!("| Measurement | {} |\n|---|{}", names.join(" | "), "---|".repeat(names.len()));
    for (what, _) in &columns[0][..columns[0].len() / runs] {
        let cells: Vec<String> = columns.iter().map(|column| cell(column, what, runs)).collect();
        println!("| {what} | {} |", cells.join(" | "));
    }
}

/// The median, and in brackets the least and the most; then in how many of the `runs`, unless in all.
fn cell(column: &[Figure], what: &str, runs: usize) -> String {
    let mut values: Vec<f64> = column.iter().filter(|figure| figure.0 == what).map(|figure| figure.1).collect();
    values.retain(|value| !value.is_nan());
    values.sort_by(f64::total_cmp);
    let (Some(least), Some(most)) = (values.first(), values.last()) else { return String::new() };
    let median = f64::midpoint(values[(values.len() - 1) / 2], values[values.len() / 2]);
    let count = if values.len() < runs { format!(" in {}", values.len()) } else { String::new() };
    format!("{median:.2} ({least:.2}, {most:.2}){count}")
}
