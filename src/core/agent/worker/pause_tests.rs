use super::tests::{Bench, exited, hooked, prepared, single, task};
use super::*;

fn paused(task: Arc<Task>) -> Arc<Task> {
    Arc::new(Task { paused: true, ..Task::clone(&task) })
}

fn web() -> Arc<Task> {
    task(1, TaskState::Running)
}

/// The freezer commands, and the pause state that was reported last.
fn outcome(out: &Effects) -> (Vec<bool>, Option<PauseState>) {
    let freeze = |command: &Command| if let Command::Freeze { frozen, .. } = command { Some(*frozen) } else { None };
    (out.commands.iter().filter_map(freeze).collect(), out.statuses.last().map(|(_, status)| status.pause))
}

fn done(frozen: bool) -> Observation {
    Observation::Frozen { frozen, error: None }
}

#[test]
fn a_running_task_is_frozen_and_thawed_and_its_probes_do_not_count_meanwhile() {
    let mut bench = Bench::new();
    bench.run(1);
    assert_eq!(outcome(&bench.assign(&paused(web()))), (vec![true], Some(PauseState::Changing)));
    assert_eq!(outcome(&bench.see(1, done(true))), (vec![], Some(PauseState::Paused)));
    for verdict in [Observation::NotAlive("timeout".into()), Observation::Health(Health::Unhealthy, String::new())] {
        let out = bench.see(1, verdict);
        assert!(out.statuses.is_empty() && out.wake_at.is_none() && !bench.worker.may_probe(TaskId(1)), "{out:?}");
    }
    assert_eq!(outcome(&bench.assign(&web())), (vec![false], Some(PauseState::Changing)));
    assert_eq!(outcome(&bench.see(1, done(false))), (vec![], Some(PauseState::Unpaused)));
    assert!(bench.worker.may_probe(TaskId(1)));
}

#[test]
fn an_unpause_during_the_freeze_follows_it() {
    let mut bench = Bench::new();
    bench.run(1);
    bench.assign(&paused(web()));
    assert_eq!(outcome(&bench.assign(&web())), (vec![], None));
    assert_eq!(outcome(&bench.see(1, done(true))), (vec![false], Some(PauseState::Changing)));
}

#[test]
fn a_task_that_has_not_started_is_held_back() {
    let mut bench = Bench::new();
    assert_eq!(outcome(&bench.assign(&paused(web()))), (vec![], Some(PauseState::Paused)));
    assert!(bench.see(1, prepared()).commands.is_empty());
    let out = bench.assign(&web());
    assert!(matches!(out.commands[..], [Command::Start(_)]));
    assert_eq!(outcome(&out).1, Some(PauseState::Unpaused));
}

#[test]
fn a_starting_task_is_frozen_after_its_post_start_commands() {
    let mut bench = Bench::new();
    bench.assign(&hooked(1));
    bench.see(1, prepared());
    assert_eq!(outcome(&bench.assign(&paused(hooked(1)))), (vec![], None));
    assert!(bench.see(1, Observation::Started { pid: 7, host_ports: vec![] }).commands.is_empty());
    assert_eq!(outcome(&bench.see(1, Observation::Hooked { failed: None })).0, [true]);
}

#[test]
fn a_failed_freeze_is_reported_and_retried() {
    let mut bench = Bench::new();
    bench.run(1);
    bench.assign(&paused(web()));
    let out = bench.see(1, Observation::Frozen { frozen: true, error: Some("timeout".into()) });
    assert_eq!((out.statuses[0].1.err.as_str(), out.commands.len()), ("cannot pause the task: timeout", 0));
    bench.now = out.wake_at.expect("a retry");
    assert_eq!(outcome(&bench.give(Input::Tick)).0, [true]);
    assert_eq!(bench.see(1, done(true)).statuses[0].1.err, "");
}

#[test]
fn a_restarted_daemon_sets_the_freezer_again_only_if_it_died_during_a_change() {
    for (pause, paused, commands) in [
        (PauseState::Changing, true, vec![true]),
        (PauseState::Changing, false, vec![false]),
        (PauseState::Paused, true, vec![]),
        (PauseState::Unpaused, false, vec![]),
    ] {
        let status = TaskStatus { state: TaskState::Running, pause, ..TaskStatus::default() };
        let recorded = Arc::new(Task { status, paused, ..Task::clone(&web()) });
        let found = Observation::FoundRunning { container_id: "c".into(), pid: 7, health_checked: false };
        let mut out = Effects::default();
        Worker::new().adopt(Mono(0), WallTime(0), recorded, Some(found), &mut out);
        assert_eq!(outcome(&out).0, commands, "{pause:?}");
    }
}

#[test]
fn a_frozen_task_keeps_its_lease_and_is_stopped_when_that_expires() {
    let mut bench = Bench::new();
    bench.assign(&single(1, TaskState::Running));
    bench.see(1, prepared());
    bench.give(Input::Leased { sent: Mono(900) });
    bench.see(1, Observation::Started { pid: 7, host_ports: vec![] });
    bench.assign(&paused(single(1, TaskState::Running)));
    bench.see(1, done(true));
    let out = bench.give(Input::Leased { sent: Mono(1000) });
    assert!(matches!(out.commands[..], [Command::Renew { .. }]));
    bench.now = out.wake_at.expect("the lease's end");
    assert!(matches!(bench.give(Input::Tick).commands[..], [Command::Stop { .. }]));
    assert_eq!(outcome(&bench.see(1, exited(143))), (vec![], Some(PauseState::Unpaused)));
}
