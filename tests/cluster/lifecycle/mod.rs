//! Takes generated projects through a generated life on real daemons, and checks them from outside after each event.
//!
//! It uses only the command line and HTTP, so it also runs against a released binary. See `docs/internals/testing.md`.

mod checker;
mod client;
mod events;
mod forecast;
mod journal;
mod known;
mod mistakes;
mod page;
mod project;
mod run;
mod site;
mod traits;

use std::time::{Duration, Instant};

use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use events::{EVENTS, UPGRADE};
use known::KNOWN;
pub use run::Plan;
use run::Results;
use traits::TRAITS;

/// Together they have every trait. Traits with known failures are apart, so that those hide few other pairs.
const PROJECTS: [&str; 4] = [
    "volume data-directory lockstep backups file read-only-file source-tree large-source-tree secret secret-variable replicas health-check password token dotenv",
    "backups project-backup image-volume file migration worker scheduled-job env-file private-image published-port own-name dotenv database",
    "image-volume shared-volume large-directory tracked-ignored-file sidecar init-container allow-list route-check standby",
    "shared-directory",
];
/// Of one seed.
const RANDOM_PROJECTS: usize = 3;
const RANDOM_EVENTS: usize = 12;

/// A variable of `make test-lifecycle`.
fn parameter(name: &str) -> Option<&'static str> {
    std::env::var(format!("SWARM_LIFECYCLE_{name}")).ok().filter(|text| !text.is_empty()).map(|text| &*text.leak())
}

fn number(name: &str) -> Option<u64> {
    parameter(name).map(|text| text.parse().unwrap_or_else(|_| panic!("{name}={text} is not a number")))
}

/// Applies `TRAITS`, `EVENTS` and `BINARY`.
fn narrowed(mut plan: Plan) -> Plan {
    if let Some(binary) = parameter("BINARY") {
        plan.binary = binary.into();
        plan.events.retain(|event| *event != UPGRADE);
    }
    if let Some(projects) = parameter("TRAITS") {
        plan.projects = projects.split(';').map(|traits| traits.split_whitespace().collect()).collect();
    }
    if let Some(events) = parameter("EVENTS") {
        plan.events = events.split_whitespace().collect();
    }
    plan
}

fn random_plan(seed: u64) -> Plan {
    let mut random = StdRng::seed_from_u64(seed);
    let project = |_| TRAITS.iter().map(|one| one.name).filter(|_| random.random_bool(0.3)).collect();
    let projects = (0..RANDOM_PROJECTS).map(project).collect();
    let mut events: Vec<_> = EVENTS.sample(&mut random, RANDOM_EVENTS).map(|(name, _)| *name).collect();
    events.sort_by_key(|event| *event != UPGRADE);
    Plan { projects, events, random: Some(random), ..Plan::fixed(&[], "") }
}

fn print_pairs(results: &Results) {
    println!("\n{} pairs (+ passed, x only in a project that failed, . not run):", results.pairs.len());
    EVENTS.iter().enumerate().for_each(|(column, (event, _))| println!("{:22}{}{event}", "", "| ".repeat(column)));
    for one in TRAITS {
        let mark =
            |event| results.pairs.get(&(one.name, event)).map_or(". ", |passed| if *passed { "+ " } else { "x " });
        println!("{:22}{}", one.name, EVENTS.iter().map(|(event, _)| mark(*event)).collect::<String>());
    }
    results.known.iter().for_each(|(cause, event)| println!("known failure in {event}: {cause}"));
}

#[test]
fn a_project_outlives_a_failing_release_and_the_loss_of_its_host() {
    prereq::require!("restic", "docker-registry", "git", "mkfs.ext4", "xfs_io");
    let project = "backups data-directory file tracked-ignored-file secret allow-list token";
    let results = Plan::fixed(&[project], "failing-release lost-host restore-stack").run();
    results.assert_only_known_failures();
    assert!(results.known.is_empty(), "{:?}", results.known);
}

#[test]
#[ignore = "takes half an hour: `make test-lifecycle` runs it"]
fn projects_live_through_every_event() {
    if let Some(first) = number("SEED") {
        let deadline = number("DURATION").map(|seconds| Instant::now() + Duration::from_secs(seconds));
        let mut all = Results::default();
        for seed in (first..).take_while(|seed| *seed == first || deadline.is_some_and(|end| Instant::now() < end)) {
            println!("SEED={seed}");
            let results = narrowed(Plan { deadline, ..random_plan(seed) }).run();
            all.unknown.extend(results.unknown.iter().map(|failure| format!("SEED={seed} {failure}")));
        }
        return all.assert_only_known_failures();
    }
    let results =
        narrowed(Plan { events: EVENTS.iter().map(|(name, _)| *name).collect(), ..Plan::fixed(&PROJECTS, "") }).run();
    print_pairs(&results);
    results.assert_only_known_failures();
    if ["TRAITS", "EVENTS", "BINARY"].into_iter().all(|name| parameter(name).is_none()) {
        assert_eq!(results.pairs.len(), TRAITS.len() * EVENTS.len(), "the default plan must cover every pair");
        let listed = KNOWN.iter().flat_map(|known| known.events.iter().map(|event| (known.cause, *event)));
        let passed: Vec<_> = listed.filter(|known| !results.known.contains(known)).collect();
        assert!(passed.is_empty(), "remove these from the known failures: {passed:?}");
    }
}
