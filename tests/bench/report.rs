//! The table of results, and the goals.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use crate::Setup;
use crate::system::{median, program, run};

/// The lines of docs/benchmarks.md between which the report is replaced.
const BEGIN: &str = "<!-- results: written by make bench -->";
const END: &str = "<!-- end of results -->";

#[derive(Clone, Copy)]
enum Goal {
    None,
    /// At least this many times better than Docker.
    Ratio(f64),
    /// swarm's own value is lower than this.
    Below(f64),
}

/// Key, description, unit and goal, in the order of the table.
const ROWS: [(&str, &str, &str, Goal); 24] = [
    ("pull", "Pull a large image", "s", Goal::Ratio(4.0)),
    ("run", "Create, run and remove a container", "ms", Goal::Ratio(6.0)),
    ("exec", "Exec", "ms", Goal::Ratio(4.7)),
    ("write_logs", "Write 500,000 log lines", "s", Goal::Ratio(6.5)),
    ("read_logs", "Read 500,000 log lines", "s", Goal::Ratio(6.0)),
    ("start3", "Start a service of 3 tasks", "s", Goal::Ratio(6.0)),
    ("start30", "Scale from 3 to 30 tasks", "s", Goal::Ratio(8.0)),
    ("start100", "Scale from 30 to 100 tasks", "s", Goal::Ratio(8.0)),
    ("remove", "Remove 100 tasks", "s", Goal::Ratio(9.8)),
    ("update", "Rolling update of 6 tasks, one at a time", "s", Goal::Ratio(8.0)),
    ("up", "Start and join three daemons", "s", Goal::None),
    ("leader", "Leader killed, until the next write", "s", Goal::None),
    ("noticed", "Host partitioned, until it is marked down", "s", Goal::None),
    ("elsewhere", "Host partitioned, until its tasks run elsewhere", "s", Goal::None),
    ("healed", "Partition healed, until no extra container runs", "s", Goal::None),
    ("creates", "Create services through three managers", "per s", Goal::None),
    ("list_services", "List 1,000 services", "ms", Goal::None),
    ("list_tasks", "List 10,000 tasks", "ms", Goal::None),
    ("idle_pss", "Idle manager, one of three, PSS", "MB", Goal::Below(25.0)),
    ("idle_rss", "Idle manager, one of three, RSS", "MB", Goal::None),
    ("single_pss", "Idle manager with its own copy of the binary, PSS", "MB", Goal::Below(25.0)),
    ("busy_pss", "Manager with a third of 100 containers, PSS", "MB", Goal::None),
    ("shim_pss", "Shim of one container, PSS", "MB", Goal::None),
    ("total_pss", "Three managers and 100 shims, PSS", "MB", Goal::None),
];

/// The values of one system in one round.
#[derive(Default)]
pub struct Figures(BTreeMap<&'static str, f64>);

impl Figures {
    /// Also prints the value, as progress.
    pub fn record(&mut self, key: &'static str, value: f64) {
        let (_, what, unit, _) = ROWS.iter().find(|row| row.0 == key).expect("the key has a row");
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

/// Hardware and versions, the table, and the goals that are missed. `peer` is Docker's version and rounds.
pub fn render(setup: &Setup, ours: &[Figures], peer: Option<(&str, &[Figures])>) -> String {
    let rounds = peer.map_or(ours.len(), |(_, rounds)| rounds.len());
    let mut lines = vec![conditions(setup, rounds, peer.is_some()), String::new()];
    let (version, peers) = peer.unwrap_or_default();
    if ours.is_empty() || peers.is_empty() {
        let (name, rounds) = if peers.is_empty() { ("swarm", ours) } else { ("Docker Swarm", peers) };
        lines.push(format!("| Measurement | {name} |\n|---|---|"));
        for (key, what, unit, _) in ROWS {
            lines.extend(cell(key, unit, rounds).map(|(_, text)| format!("| {what} | {text} |")));
        }
        return lines.join("\n");
    }
    lines.push(format!("| Measurement | swarm | Docker Swarm {version} | Ratio | Goal |\n|---|---|---|---|---|"));
    let mut missed = Vec::new();
    for (key, what, unit, goal) in ROWS {
        let Some(((value, text), (theirs, their_text))) = cell(key, unit, ours).zip(cell(key, unit, peers)) else {
            continue;
        };
        let ratio = if unit == "per s" { value / theirs } else { theirs / value };
        let (goal, is_met) = match goal {
            Goal::None => (String::new(), true),
            Goal::Ratio(least) => (least.to_string(), ratio >= least),
            Goal::Below(most) => (format!("under {most} {unit}"), value < most),
        };
        let verdict = if is_met { "" } else { ", **missed**" };
        lines.push(format!("| {what} | {text} | {their_text} | {} | {goal}{verdict} |", number(ratio)));
        missed.extend((!is_met).then_some(what));
    }
    lines.push(match missed.is_empty() {
        true => "\nEvery goal in the table is met.".to_owned(),
        false => format!("\nGoals missed: {}.", missed.join("; ")),
    });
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
        kernel.trim(),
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
