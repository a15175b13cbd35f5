//! A few small runs, unoptimised; the many are `make check`, `make test` and `make soak`.

use crate::mutate::Mutation;
use crate::run::{Outcome, run};
use crate::settings::{Asks, Settings};
use std::cell::RefCell;
use std::rc::Rc;

fn small(seed: u64) -> Outcome {
    run(Settings::small(seed), None)
}

fn assert_good(outcome: &Outcome) {
    let said = outcome.violations.iter().map(ToString::to_string).collect::<Vec<_>>();
    assert!(outcome.is_good(), "seed {}: {said:?}\n{}", outcome.settings.seed, outcome.tail.join("\n"));
}

#[test]
fn the_same_seed_gives_the_same_log_and_another_one_another() {
    let (one, again, other) = (small(1), small(1), small(2));
    assert_eq!((one.hash, one.lines, one.counts), (again.hash, again.lines, again.counts));
    assert_ne!(one.hash, other.hash);
}

#[test]
fn small_clusters_keep_the_invariants_and_converge() {
    let mut total = [0; 4];
    for seed in 10..14 {
        let outcome = small(seed);
        assert_good(&outcome);
        total = std::array::from_fn(|n| total[n] + outcome.counts[n]);
    }
    let [_, entries, terms, containers] = total;
    assert!(entries > 100 && terms > 4 && containers > 10, "they test nothing: {total:?}");
}

#[test]
fn runs_rotate_the_ca_and_split_oversized_transactions() {
    let log = Rc::new(RefCell::new(String::new()));
    for seed in 20..24 {
        let small = Settings::small(seed);
        let asks = Asks { ca_rotation: true, ..small.asks };
        let lines = Rc::clone(&log);
        let sink = Box::new(move |line: &str| lines.borrow_mut().push_str(line));
        assert_good(&run(Settings { asks, entry_changes_max: Some(6), ..small }, Some(sink)));
    }
    for event in ["changes is too large", "trusts 2 CAs", "trusts 1 CAs"] {
        assert!(log.borrow().contains(event), "no run logged {event:?}");
    }
}

#[test]
fn runs_pause_services_and_confirm_removals() {
    let log = Rc::new(RefCell::new(String::new()));
    let missing =
        || ["is frozen", "is thawed", "confirms the removal"].into_iter().find(|it| !log.borrow().contains(it));
    // Which seeds have these events shifts with every change to the simulated code.
    for seed in (30..50).take_while(|seed| *seed < 34 || missing().is_some()) {
        let small = Settings::small(seed);
        let asks = Asks { pause: true, probes: true, old_node: false, ..small.asks };
        let lines = Rc::clone(&log);
        let sink = Box::new(move |line: &str| lines.borrow_mut().push_str(line));
        assert_good(&run(Settings { asks, ..small }, Some(sink)));
    }
    assert_eq!(missing(), None, "no run logged this event");
}

#[test]
fn a_cluster_with_elected_managers_grows_from_one_and_keeps_the_invariants() {
    let log = Rc::new(RefCell::new(String::new()));
    let lines = Rc::clone(&log);
    let sink = Box::new(move |line: &str| lines.borrow_mut().push_str(line));
    assert_good(&run(Settings::small(30).elected(true), Some(sink)));
    assert!(log.borrow().matches("is a manager now").count() >= 2, "nobody was elected");
}

#[test]
fn a_run_up_to_a_line_ends_there() {
    let whole = small(3);
    let part = crate::run::run_until(Settings::small(3), None, 500);
    assert!(part.lines >= 500 && part.lines < whole.lines);
    assert!(!part.converged);
}

#[test]
fn an_address_given_twice_is_noticed() {
    // Of three one has tasks enough on a network.
    let noticed = (10..30).map(|seed| Settings { mutation: Some(Mutation::ReuseAddress), ..Settings::small(seed) });
    let first = noticed.map(|settings| run(settings, None)).find(|outcome| !outcome.violations.is_empty());
    let by = first.map(|outcome| outcome.violations[0].invariant);
    assert_eq!(by, Some("an address has one holder"));
}

#[test]
fn a_repeated_or_lost_scheduled_run_is_noticed() {
    for mutation in [Mutation::ForgetRuns, Mutation::DropLateRuns] {
        let outcome = run(Settings::broken(0, Some(mutation)), None);
        assert_eq!(outcome.violations.first().map(|violation| violation.invariant), Some(mutation.breaks()[0]));
    }
}

#[test]
fn late_in_a_run_only_tasks_that_cannot_stay_up_wait_for_the_next_round() {
    use crate::settings::SECOND;
    use swarm_core::model::{Task, TaskSpec};
    let mut world = crate::world::World::new(Settings::small(1), crate::log::Log::default());
    world.healed_at = Some(0);
    for (image, now, delay) in [("absent:1", 299, 0), ("absent:1", 303, 17), ("crashes:1", 311, 9), ("runs:1", 303, 0)]
    {
        let mut spec = TaskSpec::default();
        spec.container.image = image.to_owned();
        let task = Task::new(swarm_core::TaskId(1), swarm_core::ServiceId(1), 1, spec.into());
        world.now = now * SECOND;
        assert_eq!(world.restart_loop_delay(&task), delay * SECOND, "{image} at {now} s");
    }
}
