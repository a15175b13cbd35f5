//! The table of results.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use crate::Setup;
use crate::system::{median, program, run};

/// The lines of docs/internals/benchmarks.md between which the report is replaced.
const BEGIN: &str = "<!-- results: written by make bench -->";
const END: &str = "<!-- end of results -->";

/// Key, description and unit, in the order of the table.
const ROWS: [(&str, &str, &str); 32] = [
    ("pull", "Pull a large image", "s"),
    ("run", "Create, run and remove a container", "ms"),
    ("exec", "Exec", "ms"),
    ("write_logs", "Write 500,000 log lines", "s"),
    ("read_logs", "Read 500,000 log lines", "s"),
    ("inspect_alone", "Inspect the only container, CPU", "ms"),
    ("inspect_full", "Inspect one of 200 containers, CPU", "ms"),
    ("logs_alone", "Read the log of the only container, CPU", "ms"),
    ("logs_full", "Read the log of one of 200 containers, CPU", "ms"),
    ("exec_alone", "Exec in the only container, CPU", "ms"),
    ("exec_full", "Exec in one of 200 containers, CPU", "ms"),
    ("list_full", "List 200 containers, CPU", "ms"),
    ("checks_cpu", "Idle host with 30 health checks, CPU", "% of a core"),
    ("start3", "Start a service of 3 tasks", "s"),
    ("start30", "Scale from 3 to 30 tasks", "s"),
    ("start100", "Scale from 30 to 100 tasks", "s"),
    ("remove", "Remove 100 tasks", "s"),
    ("update", "Rolling update of 6 tasks, one at a time", "s"),
    ("up", "Start and join three daemons", "s"),
    ("leader", "Leader killed, until the next write", "s"),
    ("noticed", "Host partitioned, until it is marked down", "s"),
    ("elsewhere", "Host partitioned, until its tasks run elsewhere", "s"),
    ("healed", "Partition healed, until no extra container runs", "s"),
    ("creates", "Create services through three managers", "per s"),
    ("list_services", "List 1,000 services", "ms"),
    ("list_tasks", "List 10,000 tasks", "ms"),
    ("idle_pss", "Idle manager, one of three, PSS", "MB"),
    ("idle_rss", "Idle manager, one of three, RSS", "MB"),
    ("single_pss", "Idle manager with its own copy of the binary, PSS", "MB"),
    ("busy_pss", "Manager with a third of 100 containers, PSS", "MB"),
    ("shim_pss", "Shim of one container, PSS", "MB"),
    ("total_pss", "Three managers and 100 shims, PSS", "MB"),
];

/// The values of one system in one round.
#[derive(Default)]
pub struct Figures(BTreeMap<&'static str, f64>);

impl Figures {
    /// Also prints the value, as progress.
    pub fn record(&mut self, key: &'static str, value: f64) {
        let (_, what, unit) = ROWS.iter().find(|row| row.0 == key).expect("the key has a row");
        eprintln!("  {what}: {} {unit}", number(value));
        self.0.insert(key, value);
    }
}

/// With three significant digits, or all before the point.
fn number(value: f64) -> String {
    let decimals = [100.0, 10.0, 1.0].into_iter().filter(|limit| value < *limit).count();
    format!("{value:.decimals$}")
}

/// The median, and its text with the range. `None` if no round has measured it.
fn cell(key: &str, unit: &str, rounds: &[Figures]) -> Option<(f64, String)> {
    let values: Vec<f64> = rounds.iter().filter_map(|round| round.0.get(key).copied()).collect();
    let (lowest, highest) = (values.iter().copied().reduce(f64::min)?, values.iter().copied().reduce(f64::max)?);
    let median = median(values);
    Some((median, format!("{} {unit} ({}–{})", number(median), number(lowest), number(highest))))
}

/// Hardware, versions and the table. `peer` is Docker's version and rounds.
pub fn render(setup: &Setup, ours: &[Figures], peer: Option<(&str, &[Figures])>) -> String {
    let rounds = peer.map_or(ours.len(), |(_, rounds)| rounds.len());
    let mut lines = vec![conditions(setup, rounds, peer.is_some()), String::new()];
    let (version, peers) = peer.unwrap_or_default();
    if ours.is_empty() || peers.is_empty() {
        let (name, rounds) = if peers.is_empty() { ("swarm", ours) } else { ("Docker Swarm", peers) };
        lines.push(format!("| Measurement | {name} |\n|---|---|"));
        for (key, what, unit) in ROWS {
            lines.extend(cell(key, unit, rounds).map(|(_, text)| format!("| {what} | {text} |")));
        }
        return lines.join("\n");
    }
    lines.push(format!("| Measurement | swarm | Docker Swarm {version} | Ratio |\n|---|---|---|---|"));
    for (key, what, unit) in ROWS {
        let Some(((value, text), (theirs, their_text))) = cell(key, unit, ours).zip(cell(key, unit, peers)) else {
            continue;
        };
        let ratio = if unit == "per s" { value / theirs } else { theirs / value };
        lines.push(format!("| {what} | {text} | {their_text} | {} |", number(ratio)));
    }
    lines.join("\n")
}

fn conditions(setup: &Setup, rounds: usize, peer: bool) -> String {
    let read = |path| std::fs::read_to_string(path).unwrap_or_default();
    let (cpu, kernel) = (read("/proc/cpuinfo"), read("/proc/sys/kernel/osrelease"));
    let model = cpu.lines().find_map(|line| line.strip_prefix("model name")?.split_once(": "));
    let cores = std::thread::available_parallelism().map_or(0, std::num::NonZero::get);
    let file_system = run(program("findmnt").args(["--noheadings", "--output=FSTYPE", "--target=/var/tmp"]));
    let version = |mut command: Command| {
        let output = run(command.arg("--version"));
        let word = output.split_whitespace().find(|word| word.contains('.') && !word.contains('/'));
        word.and_then(|word| word.trim_start_matches('v').split(['+', '~', ',']).next()).unwrap_or("unknown").to_owned()
    };
    let mut versions = format!("swarm {}", version(Command::new(&setup.binary)));
    if peer {
        let [containerd, runc] = ["containerd", "runc"].map(|name| version(program(name)));
        versions += &format!("; Docker with containerd {containerd} and runc {runc}");
    }
    format!(
        "Measured on {cores} cores ({}), kernel {}, {}. Rounds: {rounds}.\nVersions: {versions}.\nThe large image has {}.",
        model.map_or(std::env::consts::ARCH, |(_, model)| model),
        kernel.trim().split('-').next().unwrap_or_default(),
        file_system.trim(),
        setup.images.large
    )
}

/// Replaces the report in the benchmarks page.
pub fn write(file: &Path, report: &str) {
    let shown = file.display();
    let old = std::fs::read_to_string(file).unwrap_or_else(|error| panic!("{shown}: {error}"));
    let (head, rest) = old.split_once(BEGIN).unwrap_or_else(|| panic!("{shown}: no line {BEGIN}"));
    let (_, tail) = rest.split_once(END).unwrap_or_else(|| panic!("{shown}: no line {END}"));
    std::fs::write(file, format!("{head}{BEGIN}\n{report}\n{END}{tail}"))
        .unwrap_or_else(|error| panic!("{shown}: {error}"));
}
