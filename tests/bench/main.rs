//! `make bench`: measures three hosts on this machine beside Docker Swarm 28. docs/internals/benchmarks.md has the
//! method.
//!
//! The two systems take turns, on fresh clusters. Nothing is estimated: a measurement that fails ends the program.

mod client;
mod everyday;
mod failures;
mod full_host;
mod load;
mod ours;
mod peer;
mod registry;
mod report;
mod subject;
mod system;

use std::path::PathBuf;
use std::time::Instant;

use registry::Images;
use report::Figures;
use subject::{Cluster, Subject};

const USAGE: &str = "usage: swarm-bench BINARY [--rounds N] [--only PHASE]... [--side swarm|docker] [--write FILE]";
/// Odd, so that the median is a measured value.
const ROUNDS: usize = 5;
/// Each phase, and the most rounds it takes part in. Those with fewer take Docker minutes.
const PHASES: [(&str, usize); 12] = [
    ("idle", usize::MAX),
    ("pull", usize::MAX),
    ("run", usize::MAX),
    ("exec", usize::MAX),
    ("logs", usize::MAX),
    ("scale", usize::MAX),
    ("update", usize::MAX),
    ("full", usize::MAX),
    ("checks", usize::MAX),
    ("failures", 3),
    ("lists", 3),
    ("creates", 3),
];

struct Options {
    binary: PathBuf,
    rounds: usize,
    /// All phases if empty.
    only: Vec<String>,
    ours: bool,
    peer: bool,
    write: Option<PathBuf>,
}

/// What every cluster of a run uses.
pub struct Setup {
    pub binary: PathBuf,
    pub images: Images,
}

fn options() -> Result<Options, String> {
    let mut args = std::env::args().skip(1);
    let binary = args.next().ok_or("no binary is given")?;
    let binary = std::fs::canonicalize(&binary).map_err(|error| format!("cannot find {binary}: {error}"))?;
    let mut options = Options { binary, rounds: ROUNDS, only: Vec::new(), ours: true, peer: true, write: None };
    while let Some(arg) = args.next() {
        match arg.as_str() {
            "--rounds" => {
                let rounds = args.next().and_then(|text| text.parse::<usize>().ok()).filter(|count| count % 2 == 1);
                options.rounds = rounds.ok_or("--rounds takes an odd number")?;
            }
            "--only" => {
                let names = PHASES.map(|(name, _)| name);
                let phase = args.next().filter(|phase| names.contains(&phase.as_str()));
                options.only.push(phase.ok_or(format!("--only takes one of: {}", names.join(" ")))?);
            }
            "--side" => match args.next().as_deref() {
                Some("swarm") => (options.ours, options.peer) = (true, false),
                Some("docker") => (options.ours, options.peer) = (false, true),
                _ => return Err("--side takes swarm or docker".into()),
            },
            "--write" => options.write = Some(args.next().ok_or("--write takes a file")?.into()),
            other => return Err(format!("unknown argument {other}")),
        }
    }
    if options.write.is_some() && !(options.only.is_empty() && options.ours && options.peer) {
        return Err("--write replaces the whole table, so it cannot be combined with --only or --side".into());
    }
    if !nix::unistd::geteuid().is_root() {
        return Err("the benchmark creates network namespaces: run it as root".into());
    }
    Ok(options)
}

fn main() {
    let options = options().unwrap_or_else(|error| {
        eprintln!("swarm-bench: {error}\n{USAGE}");
        std::process::exit(2)
    });
    system::clean_up_on_interrupt();
    let start = Instant::now();
    let peer_version = options.peer.then(peer::version);
    let setup = Setup { binary: options.binary, images: Images::create() };
    let (mut ours, mut peers) = (Vec::new(), Vec::new());
    for round in 1..=options.rounds {
        let is_due = |(name, rounds): &(&str, usize)| {
            (options.only.is_empty() && round <= *rounds) || options.only.iter().any(|only| only == name)
        };
        let phases: Vec<&str> = PHASES.into_iter().filter(is_due).map(|(name, _)| name).collect();
        let announce =
            |name| eprintln!("[{} s] round {round} of {}: {name}", start.elapsed().as_secs(), options.rounds);
        if options.ours {
            announce("swarm");
            ours.push(measure::<ours::Ours>(&setup, &phases));
        }
        if options.peer {
            announce("Docker Swarm");
            peers.push(measure::<peer::Peer>(&setup, &phases));
        }
    }
    eprintln!("[{} s] done\n", start.elapsed().as_secs());
    let text = report::render(&setup, &ours, peer_version.as_deref().map(|version| (version, peers.as_slice())));
    println!("{text}");
    if let Some(file) = options.write {
        report::write(&file, &text);
    }
}

type Step<S> = fn(&mut Cluster<S>, &mut Figures);

/// One round of one system. Phases share a cluster unless one would leave state that slows the next.
fn measure<S: Subject>(setup: &Setup, phases: &[&str]) -> Figures {
    let mut figures = Figures::default();
    let has = |phase| phases.contains(&phase);
    if has("idle") {
        everyday::single_node::<S>(setup, &mut figures);
    }
    let mut steps: Vec<(&str, Step<S>)> = vec![
        ("idle", everyday::idle),
        ("pull", everyday::pull),
        ("run", everyday::run),
        ("exec", everyday::exec),
        ("logs", everyday::logs),
        ("scale", everyday::scale),
        ("update", everyday::rolling_update),
        ("failures", failures::measure),
    ];
    steps.retain(|(phase, _)| has(phase));
    if !steps.is_empty() {
        let mut cluster = Cluster::<S>::up(setup, &setup.binary, 3);
        figures.record("up", cluster.startup.as_secs_f64());
        cluster.pull_small_images();
        for (_, step) in steps {
            // No phase pays for writing back what an earlier one has left in the page cache.
            nix::unistd::sync();
            step(&mut cluster, &mut figures);
        }
    }
    if has("full") {
        full_host::requests(&Cluster::<S>::up(setup, &setup.binary, 1), &mut figures);
    }
    if has("checks") {
        full_host::health_checks(&Cluster::<S>::up(setup, &setup.binary, 1), &mut figures);
    }
    if has("lists") {
        load::lists(&Cluster::<S>::up(setup, &setup.binary, 3), &mut figures);
    }
    if has("creates") {
        load::creates(&Cluster::<S>::up(setup, &setup.binary, 3), &mut figures);
    }
    figures
}
