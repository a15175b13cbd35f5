use super::world::*;
use crate::audit::{audit, audit_settled};
use crate::health::{Measurements, assess};
use crate::model::*;
use crate::rehearsal::Rehearsal;
use crate::store::Change;
use crate::{ServiceId, WallTime, control, leader, schedule};
use std::time::Duration;

const MINUTE: Duration = Duration::from_secs(60);

fn hour(number: i64) -> WallTime {
    WallTime(number * 3_600_000)
}

/// It is 00:16:40.
fn world(nodes: u128) -> World {
    let mut world = World::upgraded(nodes);
    world.fate("work", Fate::CompletesAfter(MINUTE));
    world.fate("slow", Fate::CompletesAfter(90 * MINUTE));
    world.fate("broken", Fate::FailsAfter(MINUTE));
    world.watch = Some(Box::new(|view| assert_eq!(audit(view), [])));
    world
}

fn hourly(image: &str, overlap: Overlap) -> ServiceSpec {
    let mut spec = replicated("job", image, 0);
    spec.mode = ServiceMode::ReplicatedJob { max_concurrent: 1, total_completions: 1 };
    spec.schedule = Some(Schedule { cron: "0 * * * *".into(), overlap, ..Schedule::default() });
    spec
}

fn until(world: &mut World, hours: i64, minutes: u32) {
    world.pass((hour(hours) + minutes * MINUTE).since(world.now));
    assert_eq!(audit_settled(&world.view()), []);
}

/// The due hour and state of each run, oldest first.
fn runs(world: &World, id: ServiceId) -> Vec<(Option<i64>, &'static str)> {
    let runs = world.service(id).runs.clone();
    let all = runs.ended.iter().rev().chain(&runs.active);
    all.map(|run| (run.due.map(|due| due.0 / 3_600_000), run.state.as_str())).collect()
}

fn problems(world: &World) -> Vec<String> {
    let health = assess(&world.view(), true, &Measurements::default(), world.now);
    health.problems.into_iter().filter(|problem| problem.name == "job").map(|problem| problem.message).collect()
}

fn run_now(world: &mut World, id: ServiceId) -> Result<(), String> {
    let (txn, _) = control::run_job(&world.view(), id, world.now).map_err(|refusal| refusal.to_string())?;
    world.apply(&txn);
    world.settle();
    Ok(())
}

#[test]
fn only_due_times_start_runs_and_the_last_runs_keep_their_tasks() {
    let mut world = world(2);
    let id = world.create(hourly("old", Overlap::Forbid));
    world.settle();
    world.update(id, |spec| spec.task.container.image = "work".into());
    world.update(id, |spec| spec.task.force_update += 1);
    world.rollback(id);
    until(&mut world, 0, 59);
    assert!(world.tasks(id).is_empty());
    assert_eq!((world.wake_at, schedule::next_run(&world.service(id), world.now)), (Some(hour(1)), Some(hour(1))));
    until(&mut world, 2, 0);
    assert_eq!(runs(&world, id), [(Some(1), "succeeded"), (Some(2), "running")]);
    until(&mut world, 20, 30);
    assert_eq!((runs(&world, id).len(), world.tasks(id).len()), (schedule::ENDED_MAX, 5));
    world.settings(|spec| spec.task_history_limit = 0);
    until(&mut world, 21, 30);
    assert_eq!(world.tasks(id).iter().map(|task| task.job_iteration).collect::<Vec<_>>(), [Some(21)]);
    world.remove(id);
    world.settle();
    assert!(world.view().service(id).is_none());
}

#[test]
fn the_overlap_policy_decides_about_a_run_that_is_due_during_another() {
    for (overlap, expected, running, skipped) in [
        (Overlap::Forbid, vec![(Some(1), "running")], 1, 1),
        (Overlap::Allow, vec![(Some(1), "running"), (Some(2), "running")], 2, 0),
        (Overlap::Replace, vec![(Some(1), "replaced"), (Some(2), "running")], 1, 0),
    ] {
        let mut world = world(2);
        world.stop_time = Duration::from_secs(5);
        let id = world.create(hourly("slow", overlap));
        until(&mut world, 2, 0);
        assert_eq!(world.running(id).is_empty(), overlap == Overlap::Replace, "the old run stops first");
        until(&mut world, 2, 10);
        assert_eq!((runs(&world, id), world.running(id).len()), (expected, running));
        assert_eq!((world.service(id).runs.skipped, problems(&world).is_empty()), (skipped, overlap == Overlap::Allow));
        until(&mut world, 2, 40);
        assert_eq!(runs(&world, id)[0].1 == "succeeded", overlap != Overlap::Replace);
        assert_eq!(problems(&world).is_empty(), overlap != Overlap::Replace);
    }
}

#[test]
fn a_failing_run_ends_and_is_reported_until_one_succeeds() {
    let mut world = world(1);
    let id = world.create(hourly("broken", Overlap::Forbid));
    until(&mut world, 1, 30);
    assert_eq!((runs(&world, id), world.tasks(id).len()), (vec![(Some(1), "failed")], 4));
    assert_eq!(problems(&world), ["run 1 failed: exit code 1 on host1; run \"swarm service run job\" to try again"]);
    world.update(id, |spec| spec.task.container.image = "work".into());
    run_now(&mut world, id).expect("nothing is active");
    assert!(run_now(&mut world, id).expect_err("active").contains("run 2 is still active"));
    until(&mut world, 2, 30);
    assert_eq!(runs(&world, id), [(Some(1), "failed"), (None, "succeeded"), (Some(2), "succeeded")]);
    assert_eq!(problems(&world), [""; 0]);
}

#[test]
fn an_update_leaves_a_running_task_alone_and_frees_a_pending_one() {
    let mut world = world(1);
    let mut spec = hourly("slow", Overlap::Forbid);
    spec.task.placement.constraints = vec!["node.hostname==typo".into()];
    let id = world.create(spec);
    until(&mut world, 1, 1);
    assert!(problems(&world).concat().starts_with("run 1 is blocked: no node fits"), "{:?}", problems(&world));
    world.update(id, |spec| spec.task.placement.constraints.clear());
    world.settle();
    assert_eq!(problems(&world), [""; 0]);
    let task = world.only(id);
    assert_eq!(task.status.state, TaskState::Running);
    world.update(id, |spec| spec.task.container.image = "work".into());
    world.settle();
    assert_eq!(world.only(id).id, task.id);
}

#[test]
fn after_an_outage_or_a_forward_jump_only_the_last_missed_run_starts_if_catch_up_allows() {
    for (catch_up, late, starts) in [
        (None, 50 * MINUTE, true),
        (Some(10 * MINUTE), 9 * MINUTE, true),
        (Some(10 * MINUTE), 11 * MINUTE, false),
        (Some(Duration::ZERO), MINUTE / 2, true),
        (Some(Duration::ZERO), 2 * MINUTE, false),
    ] {
        let mut world = world(1);
        let mut spec = hourly("work", Overlap::Allow);
        spec.schedule.as_mut().expect("scheduled").catch_up = catch_up;
        let id = world.create(spec);
        world.settle();
        world.now = hour(5) + late;
        world.settle();
        assert_eq!(runs(&world, id), Vec::from_iter(starts.then_some((Some(5), "running"))));
        assert_eq!(world.service(id).runs.skipped, if starts { 4 } else { 5 });
        assert_eq!(problems(&world).is_empty(), starts);
    }
}

#[test]
fn a_clock_that_goes_back_repeats_nothing_and_a_corrected_one_blocks_nothing() {
    let mut world = world(1);
    let id = world.create(hourly("work", Overlap::Forbid));
    until(&mut world, 2, 10);
    world.now = hour(0) + 30 * MINUTE;
    until(&mut world, 3, 10);
    assert_eq!(runs(&world, id), [1, 2, 3].map(|due| (Some(due), "succeeded")));
    world.now = hour(9000) + MINUTE;
    world.pass(10 * MINUTE);
    world.now = hour(2) + 30 * MINUTE;
    until(&mut world, 4, 10);
    assert_eq!(runs(&world, id), [1, 2, 3, 9000, 4].map(|due| (Some(due), "succeeded")));
}

#[test]
fn the_clock_of_the_manager_that_writes_the_spec_starts_no_run() {
    let mut world = world(1);
    let id = world.create(hourly("work", Overlap::Forbid));
    world.now = hour(1) + 10 * MINUTE;
    world.settle();
    until(&mut world, 1, 40);
    world.update(id, |spec| spec.schedule.as_mut().expect("scheduled").cron = "30 * * * *".into());
    until(&mut world, 2, 20);
    assert_eq!(runs(&world, id), []);
}

#[test]
fn a_leader_that_has_not_seen_a_run_start_cannot_overwrite_it() {
    let mut world = world(1);
    let id = world.create(hourly("work", Overlap::Forbid));
    world.settle();
    let stale = leader::step(&world.view(), hour(1), &leader::Scope::All, &mut world.rng);
    assert!(matches!(stale.txns[0].changes[0], Change::ServiceRuns { .. }));
    run_now(&mut world, id).expect("nothing is active");
    let index = world.view().index() + 1;
    assert!(world.store.apply(index, 1, &stale.txns[0]).is_err());
}

#[test]
fn a_global_run_does_not_wait_for_ever_for_a_node_nor_start_on_one_that_comes_later() {
    let mut world = world(3);
    let id = world.create(ServiceSpec { mode: ServiceMode::GlobalJob, ..hourly("work", Overlap::Forbid) });
    until(&mut world, 1, 0);
    world.node_state(3, NodeState::Down);
    until(&mut world, 2, 30);
    assert_eq!(runs(&world, id), [(Some(1), "failed"), (Some(2), "succeeded")]);
    assert_eq!(world.service(id).runs.ended[1].error, "node host3 is down");
    world.node_state(3, NodeState::Ready);
    until(&mut world, 2, 40);
    assert_eq!(world.tasks(id).len(), 5);
}

#[test]
fn scaling_to_zero_suspends_and_a_restore_catches_nothing_up() {
    let mut world = world(1);
    let id = world.create(hourly("work", Overlap::Forbid));
    let scale = |total_completions| ServiceMode::ReplicatedJob { max_concurrent: 1, total_completions };
    world.update(id, |spec| spec.mode = scale(0));
    until(&mut world, 2, 30);
    assert!(run_now(&mut world, id).expect_err("suspended").contains("scaled to 0"));
    world.update(id, |spec| spec.mode = scale(1));
    until(&mut world, 3, 0);
    world.now = hour(7) + MINUTE;
    world.change(schedule::restored(&world.service(id), world.now).into_iter().collect());
    until(&mut world, 8, 30);
    assert_eq!(runs(&world, id), [(Some(3), "failed"), (Some(8), "succeeded")]);
}

#[test]
fn a_run_takes_the_newest_secret_and_a_dependent_waits_only_for_completion() {
    let mut world = world(1);
    let mut spec = hourly("work", Overlap::Forbid);
    spec.task.container.secrets = vec![secret_reference(world.secret("key", "old"), "key")];
    let id = world.create(spec);
    let [started, completed] = [DependencyCondition::Started, DependencyCondition::Completed].map(|condition| {
        let depends_on = vec![Dependency { service: "job".into(), condition, optional: false }];
        world.create(ServiceSpec { depends_on, ..replicated(&format!("{condition:?}"), "web", 1) })
    });
    let key = world.secret("key", "new");
    until(&mut world, 0, 30);
    assert_eq!([id, started, completed].map(|id| world.running(id).len()), [0, 1, 0]);
    until(&mut world, 1, 30);
    let newest = world.view().secret(key).expect("the secret").content_version;
    assert_eq!((world.tasks(id)[0].spec.container.secrets[0].version, world.running(completed).len()), (newest, 1));
}

#[test]
fn a_job_that_gets_a_schedule_finishes_what_it_does_and_a_dry_run_starts_nothing() {
    let mut world = world(1);
    let id = world.create(ServiceSpec { schedule: None, ..hourly("work", Overlap::Forbid) });
    world.settle();
    world.update(id, |spec| *spec = hourly("work", Overlap::Forbid));
    until(&mut world, 0, 30);
    assert_eq!(runs(&world, id), [(None, "succeeded")]);
    let mut dry_run = Rehearsal::new(&world.view(), world.now, 1000);
    let other = ServiceSpec { name: "other".into(), ..hourly("work", Overlap::Forbid) };
    dry_run
        .apply(&control::create_service(&world.view(), other, ServiceId(9), world.now).expect("valid"))
        .expect("new");
    let result = dry_run.run();
    assert!(result.is_whole && result.actions.is_empty());
}

#[test]
fn a_schedule_needs_a_job_and_a_valid_expression() {
    let refused = |world: &World, spec| {
        control::create_service(&world.view(), spec, ServiceId(9), world.now).expect_err("invalid").to_string()
    };
    let good = hourly("work", Overlap::Forbid);
    assert!(refused(&world(1), ServiceSpec { mode: ServiceMode::Global, ..good.clone() }).contains("only a job"));
    let schedule = Some(Schedule::default());
    assert!(refused(&world(1), ServiceSpec { schedule, ..good }).starts_with("Swarm.Schedule: invalid cron"));
}

#[test]
fn without_its_schedule_a_job_runs_unless_its_present_task_has_completed() {
    for (is_updated, iteration) in [(false, 1), (true, 2)] {
        let mut world = world(1);
        let id = world.create(hourly("work", Overlap::Forbid));
        until(&mut world, 1, 30);
        world.update(id, |spec| spec.task.force_update += u64::from(is_updated));
        world.update(id, |spec| spec.schedule = None);
        until(&mut world, 3, 0);
        let tasks: Vec<_> = world.tasks(id).iter().map(|task| (task.job_iteration, task.status.state)).collect();
        assert_eq!(tasks, [(Some(iteration), TaskState::Complete)]);
    }
}
