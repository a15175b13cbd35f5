//! The verdicts of the one judge, on services that the leader runs.

use super::release::after;
use super::world::*;
use crate::health::progress::{self, Change, Progress, ServiceProgress, Stall, State, Verdict};
use crate::model::*;
use crate::{Cause, Mono, ServiceId, control};
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);

fn judge(world: &World, id: ServiceId, since: Option<u64>) -> ServiceProgress {
    progress::of_service(&world.view(), &world.service(id), since, world.now)
}

fn state(world: &World, id: ServiceId) -> State {
    judge(world, id, None).state
}

fn cause(progress: &ServiceProgress) -> Option<Cause> {
    progress.reason.as_ref().map(|reason| reason.cause)
}

fn together(world: &World, ids: &[ServiceId], since: u64) -> Progress {
    let view = world.view();
    let services: Vec<&Service> = ids.iter().map(|id| &**view.service(*id).unwrap()).collect();
    progress::running(&view, &services, Change { since: Some(since), ..Change::default() }, world.now).progress
}

/// Waits as a command does. The verdict is `Pending` after a timeout of a minute.
fn wait(world: &mut World, ids: &[ServiceId], since: u64) -> (Progress, u64) {
    let mut stall = Stall::default();
    for second in 0..3600 {
        let progress = together(world, ids, since);
        let is_final = matches!(progress.verdict, Verdict::Done | Verdict::Failed);
        if is_final || stall.has_expired(progress.advance, MINUTE, Mono(second * 1000)) {
            return (progress, second);
        }
        world.pass(SECOND);
    }
    panic!("the wait does not end");
}

fn one_shot(name: &str, image: &str) -> ServiceSpec {
    let mut spec = replicated(name, image, 1);
    spec.task.restart.condition = RestartCondition::None;
    spec
}

#[test]
fn a_service_is_worked_on_then_watched_then_ready() {
    let mut world = World::upgraded(2);
    let web = world.create(replicated("web", "web:1", 3));
    assert_eq!(state(&world, web), State::Working);
    world.settle();
    let watched = judge(&world, web, None);
    assert_eq!((watched.state, watched.done, watched.watch_seconds), (State::Watching, 3, Some(5)));
    world.pass(5 * SECOND);
    assert_eq!(state(&world, web), State::Ready);

    world.update(web, |spec| spec.task.container.image = "web:2".into());
    let updating = judge(&world, web, None);
    assert_eq!((updating.state, updating.done), (State::Working, 0), "the old tasks do not count");
    let (progress, seconds) = wait(&mut world, &[web], 0);
    assert_eq!((progress.verdict, seconds), (Verdict::Done, 5));
    assert_eq!(world.service(web).update_status.as_ref().unwrap().state, UpdateState::Completed);
}

#[test]
fn a_task_on_a_node_that_is_down_does_not_count() {
    let mut world = World::upgraded(2);
    let agent = world.create(ServiceSpec { mode: ServiceMode::Global, ..replicated("agent", "agent:1", 1) });
    assert_eq!(judge(&world, agent, None).wanted, 1, "it has not begun");
    world.pass(MINUTE);
    world.node_state(2, NodeState::Down);
    world.settle();
    let standing = judge(&world, agent, None);
    assert_eq!((standing.state, cause(&standing), standing.is_late), (State::Blocked, Some(Cause::NodeDown), true));
    assert_eq!(judge(&world, agent, Some(0)).state, State::Ready, "a change reaches that node when it returns");
}

#[test]
fn a_crash_loop_never_passes_and_times_out() {
    for lifetime in [0, 3, 12] {
        let mut world = World::upgraded(1);
        world.fate("web:1", Fate::FailsAfter(lifetime * SECOND));
        let web = world.create(replicated("web", "web:1", 1));
        world.pass((lifetime + 1) * SECOND);
        let (progress, seconds) = wait(&mut world, &[web], 0);
        assert_eq!(progress.verdict, Verdict::Pending, "{lifetime}");
        assert_eq!(progress.waiting.unwrap().reason.cause, Cause::Exited, "{lifetime}");
        assert!((60..80).contains(&seconds), "{lifetime}: {seconds}");
    }
}

#[test]
fn the_cause_decides_and_not_the_text() {
    let mut world = World::upgraded(1);
    world.fate("gone:1", Fate::Rejected);
    world.fate("slow:1", Fate::CompletesAfter(10 * MINUTE));
    let gone = world.create(replicated("gone", "gone:1", 1));
    let (progress, _) = wait(&mut world, &[gone], 0);
    assert_eq!((progress.verdict, progress.failures[0].reason.cause), (Verdict::Failed, Cause::ImageMissing));

    let job = world.create(one_shot("retry-failed", "slow:1"));
    let web = world.create(after("retry-failed", DependencyCondition::Completed, replicated("web", "web:1", 1)));
    let (progress, seconds) = wait(&mut world, &[job, web], 0);
    assert_eq!((progress.verdict, seconds / 60), (Verdict::Done, 10));
    assert_eq!([state(&world, job), state(&world, web)], [State::Completed, State::Ready]);
}

#[test]
fn a_failed_migration_is_named_before_the_service_that_waits_for_it() {
    let mut world = World::upgraded(1);
    world.fate("migrate:1", Fate::FailsAfter(SECOND));
    let migrate = world.create(one_shot("migrate", "migrate:1"));
    let web = world.create(after("migrate", DependencyCondition::Completed, replicated("web", "web:1", 1)));
    let (progress, _) = wait(&mut world, &[web, migrate], 0);
    let found: Vec<_> = progress.failures.iter().map(|it| (it.service.as_str(), it.reason.cause)).collect();
    assert_eq!(found, [("migrate", Cause::Exited), ("web", Cause::Dependency)]);
    assert!(progress.failures[0].suspect.is_some());
}

#[test]
fn a_rollback_is_a_failure_only_of_the_change_that_caused_it() {
    let mut world = World::upgraded(1);
    world.fate("web:2", Fate::FailsAfter(SECOND));
    let mut spec = replicated("web", "web:1", 2);
    spec.update = Some(UpdateConfig { failure_action: FailureAction::Rollback, ..UpdateConfig::default() });
    let web = world.create(spec);
    world.pass(MINUTE);
    let since = world.view().index();
    world.update(web, |spec| spec.task.container.image = "web:2".into());
    let (progress, _) = wait(&mut world, &[web], since);
    assert_eq!((progress.services[0].state, progress.failures[0].reason.cause), (State::RolledBack, Cause::Exited));
    assert!(progress.failures[0].reason.text.contains("failure or early termination"), "{progress:?}");
    assert_eq!(judge(&world, web, Some(world.view().index())).state, State::Ready);
    assert_eq!(state(&world, web), State::Ready);
}

#[test]
fn a_job_fails_when_a_slot_is_given_up() {
    let mut world = World::upgraded(1);
    world.fate("job:1", Fate::CompletesAfter(SECOND));
    world.fate("job:2", Fate::FailsAfter(SECOND));
    let mode = ServiceMode::ReplicatedJob { max_concurrent: 2, total_completions: 2 };
    let job = world.create(ServiceSpec { mode, ..one_shot("job", "job:1") });
    let (progress, _) = wait(&mut world, &[job], 0);
    assert_eq!(progress.services[0].state, State::Completed);
    world.update(job, |spec| spec.task.container.image = "job:2".into());
    assert_eq!(wait(&mut world, &[job], 0).0.failures[0].reason.cause, Cause::JobFailed);
}

#[test]
fn a_paused_service_has_stopped_only_if_a_change_waits() {
    let mut world = World::upgraded(1);
    let web = world.create(replicated("web", "web:1", 1));
    world.pass(MINUTE);
    world.apply(&control::pause_service(&world.view(), web, true, world.now).unwrap());
    assert_eq!(state(&world, web), State::Paused);
    let unconfirmed = progress::paused(&world.view(), &world.service(web), true).progress;
    assert_eq!(unconfirmed.verdict, Verdict::Pending);
    assert_eq!(progress::paused(&world.view(), &world.service(web), false).progress.verdict, Verdict::Failed);
    world.update(web, |spec| spec.task.container.image = "web:2".into());
    let stopped = judge(&world, web, None);
    assert_eq!((stopped.state, cause(&stopped)), (State::Stopped, Some(Cause::Paused)));

    world.node_state(1, NodeState::Down);
    let lost = progress::paused(&world.view(), &world.service(web), true).progress;
    assert_eq!(lost.failures[0].reason.cause, Cause::NodeDown);
}

#[test]
fn tasks_have_ended_only_when_their_nodes_have_said_so() {
    let mut world = World::upgraded(2);
    world.stop_time = 3 * SECOND;
    let web = world.create(replicated("web", "web:1", 2));
    world.pass(MINUTE);
    let verdict = |world: &World| progress::ended(&world.view(), world.view().tasks_of_service(web)).progress.verdict;
    world.node_state(2, NodeState::Down);
    world.remove(web);
    world.settle();
    assert_eq!(verdict(&world), Verdict::Pending);
    world.pass(4 * SECOND);
    assert_eq!(verdict(&world), Verdict::Failed);
    world.node_state(2, NodeState::Ready);
    world.pass(4 * SECOND);
    assert_eq!(verdict(&world), Verdict::Done);
}

#[test]
fn the_first_route_is_live_once_the_nodes_have_confirmed_it_or_had_time_to_object() {
    let mut world = super::routes::world();
    let id = world.create(super::routes::routed("web", "", "shop.test"));
    world.pass(SECOND);
    let verdict = |world: &World, are_proxies_confirmed| {
        let change = Change { are_proxies_confirmed, ..Change::default() };
        progress::running(&world.view(), &[&world.service(id)], change, world.now).progress.verdict
    };
    assert_eq!([false, true].map(|is_confirmed| verdict(&world, is_confirmed)), [Verdict::Pending, Verdict::Live]);
    world.pass(MINUTE);
    assert_eq!(verdict(&world, false), Verdict::Done);
}
