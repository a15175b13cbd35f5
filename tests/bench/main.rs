//! `make bench`: what a cluster of three hosts on this machine does, in figures, beside Docker Swarm.
//!
//! Every figure is the median of several runs, each on fresh clusters: the release binary's and, in the same
//! run, the peer's where its programs are at hand. Nothing is estimated: what could not be measured ends the
//! program.
//! usage: cargo bench -p swarm --bench figures -- [--runs N] [--only PHASE]... [--no-peer] [--write FILE]

#[path = "../cluster/harness/mod.rs"]
#[allow(dead_code, reason = "the tests use all of it")]
mod harness;
mod load;
mod measure;
mod ours;
mod peer;
mod subject;

use std::fmt::Write as _;

use measure::Figures;

/// Odd, so that the median is a run.
const RUNS: usize = 3;
/// Text of docs/benchmarks.md between which the table is replaced.
const BEGIN: &str = "<!-- results: written by make bench -->";
const END: &str = "<!-- end of results -->";

/// What is measured, in the order of the table, and in what.
const ROWS: [(&str, &str, &str); 20] = [
    ("up", "three daemons started and joined", "s"),
    ("start3", "create with 3 replicas, running", "s"),
    ("start30", "3 to 30 tasks, running", "s"),
    ("start100", "30 to 100 tasks, running", "s"),
    ("rate", "start rate from 30 to 100 tasks", "tasks/s"),
    ("update", "rolling update of 6 tasks, parallelism 1, no delay", "s"),
    ("leader", "leader killed, next write acknowledged", "s"),
    ("noticed", "host partitioned, marked down", "s"),
    ("elsewhere", "host partitioned, its tasks rescheduled and running", "s"),
    ("healed", "partition healed, back at the desired container count", "s"),
    ("creates", "services created through three managers", "services/s"),
    ("services_p50", "list of 1,000 services, median", "ms"),
    ("services_p99", "list of 1,000 services, 99th percentile", "ms"),
    ("tasks_p50", "list of 10,000 tasks, median", "ms"),
    ("tasks_p99", "list of 10,000 tasks, 99th percentile", "ms"),
    ("idle_pss", "idle manager, PSS", "MB"),
    ("idle_rss", "idle manager, RSS", "MB"),
    ("busy_pss", "manager with a third of 100 containers, PSS", "MB"),
    ("shim_pss", "per container (its shim), PSS", "MB"),
    ("total_pss", "three nodes and 100 containers excluding container processes, PSS", "MB"),
];

struct Wishes {
    runs: usize,
    /// All when none is named.
    phases: Vec<&'static str>,
    peer: bool,
    write: Option<String>,
}

fn wishes() -> Wishes {
    let mut wishes = Wishes { runs: RUNS, phases: Vec::new(), peer: true, write: None };
    let mut args = std::env::args().skip(1);
    while let Some(arg) = args.next() {
        match arg.as_str() {
            // cargo bench says so to every bench.
            "--bench" => {}
            "--runs" => {
                let runs = args.next().and_then(|n| n.parse().ok()).filter(|n| *n > 0);
                wishes.runs = runs.expect("--runs takes a number");
            }
            "--only" => {
                let named = args.next().unwrap_or_default();
                let phase = measure::PHASES.into_iter().find(|phase| *phase == named);
                wishes.phases.push(phase.unwrap_or_else(|| panic!("--only takes one of {:?}", measure::PHASES)));
            }
            "--no-peer" => wishes.peer = false,
            "--write" => wishes.write = Some(args.next().expect("--write takes a file")),
            other => panic!("unknown argument {other}; known: --runs N, --only PHASE, --no-peer, --write FILE"),
        }
    }
    if wishes.phases.is_empty() {
        wishes.phases = measure::PHASES.to_vec();
    }
    wishes
}

fn main() {
    let wishes = wishes();
    let version = wishes.peer.then(peer::version).flatten();
    if wishes.peer && version.is_none() {
        eprintln!("dockerd not found: skipping the comparison with Docker Swarm (scripts/setup.sh bench fetches it)");
    }
    let (mut ours, mut peers) = (Vec::new(), Vec::new());
    for run in 1..=wishes.runs {
        eprintln!("run {run} of {}", wishes.runs);
        ours.push(measure::all::<ours::Ours>(&wishes.phases));
        if version.is_some() {
            eprintln!("run {run} of {}: Docker Swarm", wishes.runs);
            peers.push(measure::all::<peer::Peer>(&wishes.phases));
        }
    }
    let table = table(&ours, version.as_deref().map(|version| (version, peers.as_slice())));
    println!("{table}");
    if let Some(file) = wishes.write {
        let old = std::fs::read_to_string(&file).unwrap_or_else(|e| panic!("{file}: {e}"));
        let (head, rest) = old.split_once(BEGIN).unwrap_or_else(|| panic!("{file}: no line {BEGIN}"));
        let (before, tail) = rest.split_once(END).unwrap_or_else(|| panic!("{file}: no line {END}"));
        let table = with_others(&table, before);
        let text = format!("{head}{BEGIN}\n{}\n{table}\n{END}{tail}", machine());
        std::fs::write(&file, text).unwrap_or_else(|e| panic!("{file}: {e}"));
    }
}

/// The median of a figure and all its runs, as words.
fn cell(key: &str, unit: &str, all: &[Figures]) -> (f64, String) {
    let mut values: Vec<f64> = all.iter().map(|f| f[key]).collect();
    let runs: Vec<String> = values.iter().map(|v| format!("{v:.2}")).collect();
    values.sort_by(f64::total_cmp);
    let median = values[values.len() / 2];
    (median, format!("{median:.2} {unit} ({})", runs.join(", ")))
}

fn table(ours: &[Figures], peer: Option<(&str, &[Figures])>) -> String {
    let mut out = match peer {
        Some((version, _)) => format!("| Measurement | swarm | Docker Swarm {version} | Ratio |\n|---|---|---|---|\n"),
        None => "| Measurement | swarm |\n|---|---|\n".to_owned(),
    };
    for (key, what, unit) in ROWS.into_iter().filter(|(key, ..)| ours[0].contains_key(key)) {
        let (median, words) = cell(key, unit, ours);
        write!(out, "| {what} | {words} |").expect("a string takes text");
        if let Some((_, peers)) = peer {
            let (theirs, words) = cell(key, unit, peers);
            // Larger is better for a rate alone.
            let ratio = if unit.ends_with("/s") { median / theirs } else { theirs / median };
            write!(out, " {words} | {ratio:.1} |").expect("a string takes text");
        }
        out.push('\n');
    }
    out.trim_end().to_owned()
}

/// The rows of `new`, and those of `old` that were not measured now.
fn with_others(new: &str, old: &str) -> String {
    let row = |table: &str, what: &str| {
        let start = format!("| {what} |");
        table.lines().find(|line| line.starts_with(&start)).map(str::to_owned)
    };
    let head: Vec<&str> = new.lines().take(2).collect();
    let others =
        ROWS.iter().filter(|(_, what, _)| row(new, what).is_none()).any(|(_, what, _)| row(old, what).is_some());
    assert!(
        !others || old.contains(head[0]),
        "the existing table does not have the columns {}: run all phases",
        head[0]
    );
    let rows = ROWS.iter().filter_map(|(_, what, _)| row(new, what).or_else(|| row(old, what)));
    head.iter().map(|line| (*line).to_owned()).chain(rows).collect::<Vec<_>>().join("\n")
}

/// What the figures were taken on.
fn machine() -> String {
    let kernel = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    let cores = std::thread::available_parallelism().map_or(0, std::num::NonZero::get);
    let model = std::fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let model = model.lines().find_map(|l| l.strip_prefix("model name")?.split_once(": ")).map_or("", |(_, m)| m);
    format!("Measured on {cores} cores ({model}), kernel {}.\n", kernel.trim())
}
