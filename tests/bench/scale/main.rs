//! `make bench-scale`: three real managers and up to 1,000 lightweight nodes. See docs/internals/benchmarks.md for the
//! method.
//!
//! Each round runs in new network, mount and PID namespaces, so no packet leaves it and no process outlives it.

mod cluster;
#[path = "../../../src/node/cluster_tests/fake.rs"]
#[allow(dead_code, reason = "the node's tests use all of it")]
mod fake;
mod fleet;
#[path = "../../cluster/harness/http.rs"]
#[allow(dead_code, reason = "the cluster tests use all of it")]
mod http;
mod report;
mod round;

use std::path::{Path, PathBuf};
use std::process::{ExitCode, Stdio};
use std::time::Duration;

use nix::sys::resource::{Resource, getrlimit, setrlimit};
// For `fake`, which names them as the crate `node` does.
use node::{agent, logs};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::signal::unix::{SignalKind, signal};

use report::Results;

const USAGE: &str = "usage: scale BINARY [--nodes N]... [--rounds N] [--logs DIR] [--write FILE]";
const SIZES: [usize; 3] = [10, 100, 1000];
/// One node is killed, and the applications' subnets come from a /8.
const NODES: std::ops::RangeInclusive<usize> = 2..=10_000;
const ROUND_TIMEOUT: Duration = Duration::from_secs(1800);
/// `--write` replaces the text between these.
const BEGIN: &str = "<!-- results: written by make bench-scale -->\n";
const END: &str = "<!-- end of scale results -->";

#[derive(Default)]
struct Options {
    binary: PathBuf,
    sizes: Vec<usize>,
    rounds: usize,
    logs: Option<PathBuf>,
    write: Option<PathBuf>,
}

fn main() -> ExitCode {
    // `cargo bench` adds `--bench`.
    let args: Vec<String> = std::env::args().skip(1).filter(|arg| arg != "--bench").collect();
    let number = |text: &str| text.parse().expect("a number");
    match Vec::from_iter(args.iter().map(String::as_str))[..] {
        ["--fleet", first, end] => fleet::serve(number(first)..number(end)),
        ["--round", binary, dir, nodes] => round::run(Path::new(binary), Path::new(dir), number(nodes)),
        ref args => {
            if let Err(error) = parse(args).and_then(|options| benchmark(&options)) {
                eprintln!("{error}");
                return ExitCode::FAILURE;
            }
        }
    }
    ExitCode::SUCCESS
}

fn parse(args: &[&str]) -> Result<Options, String> {
    let (binary, flags) = args.split_first().filter(|(binary, _)| !binary.starts_with('-')).ok_or(USAGE)?;
    let binary = std::fs::canonicalize(binary).map_err(|error| format!("{binary}: {error}"))?;
    let mut options = Options { binary, rounds: 1, ..Options::default() };
    for flag in flags.chunks(2) {
        match *flag {
            ["--nodes", text] => {
                options.sizes.push(text.parse().ok().filter(|n| NODES.contains(n)).ok_or_else(|| {
                    format!("--nodes {text}: expected a number from {} to {}", NODES.start(), NODES.end())
                })?)
            }
            ["--rounds", text] => {
                let rounds = text.parse().ok().filter(|rounds| *rounds > 0);
                options.rounds = rounds.ok_or_else(|| format!("--rounds {text}: expected a positive number"))?;
            }
            ["--logs", dir] => options.logs = Some(dir.into()),
            ["--write", file] => options.write = Some(file.into()),
            _ => return Err(USAGE.to_owned()),
        }
    }
    if options.sizes.is_empty() {
        options.sizes = SIZES.to_vec();
    }
    Ok(options)
}

#[tokio::main(flavor = "current_thread")]
async fn benchmark(options: &Options) -> Result<(), String> {
    // Every node has two sockets and a lock file.
    getrlimit(Resource::RLIMIT_NOFILE)
        .and_then(|(_, hard)| setrlimit(Resource::RLIMIT_NOFILE, hard, hard))
        .map_err(|error| format!("cannot raise the open-file limit: {error}"))?;
    let [mut interrupt, mut terminate] =
        [SignalKind::interrupt(), SignalKind::terminate()].map(|kind| signal(kind).expect("a signal handler"));
    let (mut results, mut problems) = (Results::new(), Vec::new());
    for nodes in (0..options.rounds).flat_map(|_| options.sizes.iter().copied()) {
        let dir = tempfile::Builder::new().prefix("swarm-scale-").tempdir_in("/var/tmp");
        let dir = dir.map_err(|error| format!("cannot create a directory in /var/tmp: {error}"))?;
        let stop = async {
            tokio::select! {
                _ = interrupt.recv() => {}
                _ = terminate.recv() => {}
            }
        };
        match run_round(options, dir.path(), nodes, &mut results, stop).await {
            Ok(Outcome::Complete) => {}
            Ok(Outcome::Failed) => problems.push(format!("A round with {nodes} nodes did not finish")),
            Ok(Outcome::Interrupted) => return Err("interrupted".to_owned()),
            Err(error) => return Err(format!("cannot run a round with unshare: {error}")),
        }
    }
    let unfinished: String = problems.iter().map(|problem| format!("\n{problem}.\n")).collect();
    problems.extend(report::missed_goals(&results));
    let goals = match &problems[..] {
        [] => "Every goal is met.\n".to_owned(),
        missed => format!("Missed goals:\n\n- {}\n", missed.join("\n- ")),
    };
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let cpu = std::fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let model = cpu.lines().find_map(|line| line.strip_prefix("model name")?.split_once(": "));
    let model = model.map_or(std::env::consts::ARCH, |(_, model)| model);
    let text =
        format!("Measured on {cores} cores ({model}). Rounds: {}.\n\n{}", options.rounds, report::table(&results));
    print!("{text}\n{goals}");
    if let Some(file) = &options.write {
        write(file, &(text + &unfinished)).map_err(|error| format!("{}: {error}", file.display()))?;
    }
    if problems.is_empty() { Ok(()) } else { Err("not every goal is met".to_owned()) }
}

enum Outcome {
    Complete,
    Failed,
    Interrupted,
}

async fn run_round(
    options: &Options,
    dir: &Path,
    nodes: usize,
    results: &mut Results,
    stop: impl Future<Output = ()>,
) -> std::io::Result<Outcome> {
    let mut command = tokio::process::Command::new("unshare");
    command.args(["--net", "--mount", "--pid", "--mount-proc", "--kill-child"]).arg(std::env::current_exe()?);
    command.arg("--round").arg(&options.binary).arg(dir).arg(nodes.to_string());
    command.envs(options.logs.iter().map(|logs| (cluster::LOGS_VARIABLE, logs.join(nodes.to_string()))));
    let mut child = command.stdin(Stdio::null()).stdout(Stdio::piped()).kill_on_drop(true).spawn()?;
    let (mut lines, values) =
        (BufReader::new(child.stdout.take().expect("a pipe")).lines(), results.entry(nodes).or_default());
    let collect = async {
        while let Some(line) = lines.next_line().await? {
            let (key, value) =
                line.split_once(' ').and_then(|(key, value)| Some((key, value.parse().ok()?))).expect("a result");
            eprintln!("{nodes} nodes: {key} {value:.2}");
            values.entry(key.to_owned()).or_default().push(value);
        }
        child.wait().await
    };
    let outcome = tokio::select! {
        status = collect => return Ok(if status?.success() { Outcome::Complete } else { Outcome::Failed }),
        () = tokio::time::sleep(ROUND_TIMEOUT) => Outcome::Failed,
        () = stop => Outcome::Interrupted,
    };
    child.kill().await?;
    // The pipe closes when the round has exited.
    while lines.next_line().await?.is_some() {}
    Ok(outcome)
}

fn write(file: &Path, text: &str) -> std::io::Result<()> {
    let page = std::fs::read_to_string(file)?;
    let parts = page.split_once(BEGIN).and_then(|(head, rest)| Some((head, rest.split_once(END)?.1)));
    let (head, tail) = parts.ok_or_else(|| std::io::Error::other(format!("no {} and {END}", BEGIN.trim())))?;
    std::fs::write(file, format!("{head}{BEGIN}{text}{END}{tail}"))
}
