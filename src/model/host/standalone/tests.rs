use super::*;

fn policy(when: RestartWhen, retries_max: u32) -> ContainerRestart {
    ContainerRestart { when, retries_max }
}

fn ended(code: i32) -> Input {
    Input::Ended { code, ran: Duration::from_secs(1) }
}

/// Tells it all of this at one time; returns what the last was answered with.
fn tell(life: &mut Life, now: Mono, inputs: &[Input]) -> Effects {
    let mut out = Effects::default();
    for input in inputs {
        out = Effects::default();
        life.input(now, *input, &mut out);
    }
    out
}

fn running(when: RestartWhen, retries_max: u32) -> Life {
    let mut life = Life::new(policy(when, retries_max), false);
    assert!(tell(&mut life, Mono(0), &[Input::Start]).start);
    tell(&mut life, Mono(0), &[Input::Started]);
    assert_eq!(life.phase(), Phase::Running);
    life
}

#[test]
fn a_container_without_a_policy_ends_once_and_can_be_started_again() {
    let mut life = running(RestartWhen::Never, 0);
    assert_eq!(tell(&mut life, Mono(0), &[ended(1)]), Effects::default());
    assert_eq!(life.phase(), Phase::Exited);
    assert!(tell(&mut life, Mono(0), &[Input::Start]).start);
}

#[test]
fn pauses_between_restarts_double_up_to_a_minute_and_begin_anew_after_a_good_run() {
    let (mut life, mut now, mut pauses) = (running(RestartWhen::Always, 0), Mono(0), Vec::new());
    for _ in 0..12 {
        tell(&mut life, now, &[ended(0)]);
        let at = life.wake_at().expect("it waits");
        assert!(!tell(&mut life, now, &[Input::Tick]).start, "too early");
        pauses.push(at.since(now).as_millis());
        now = at;
        assert!(tell(&mut life, now, &[Input::Tick]).start);
        tell(&mut life, now, &[Input::Started]);
    }
    assert_eq!(pauses, [100, 200, 400, 800, 1600, 3200, 6400, 12_800, 25_600, 51_200, 60_000, 60_000]);
    assert_eq!(life.past().restarts, 12);
    tell(&mut life, now, &[Input::Ended { code: 0, ran: GOOD_RUN }]);
    assert_eq!(life.wake_at(), Some(now + PAUSE_MIN));
}

#[test]
fn on_failure_counts_failures_and_a_start_by_a_user_counts_anew() {
    let mut life = running(RestartWhen::OnFailure, 2);
    for _ in 0..2 {
        tell(&mut life, Mono(0), &[ended(1)]);
        assert!(tell(&mut life, Mono(u64::MAX / 2), &[Input::Tick]).start);
        tell(&mut life, Mono(0), &[Input::Started]);
    }
    tell(&mut life, Mono(0), &[ended(1)]);
    assert_eq!((life.phase(), life.past().restarts), (Phase::Exited, 2));
    tell(&mut life, Mono(0), &[Input::Start, Input::Started, ended(1)]);
    assert!(matches!(life.phase(), Phase::Waiting(_)));
    let mut good = running(RestartWhen::OnFailure, 2);
    tell(&mut good, Mono(0), &[ended(0)]);
    assert_eq!(good.phase(), Phase::Exited);
}

#[test]
fn what_a_user_stops_stays_down_while_the_daemon_runs() {
    for when in [RestartWhen::Always, RestartWhen::UnlessStopped, RestartWhen::OnFailure] {
        let mut life = running(when, 0);
        tell(&mut life, Mono(0), &[Input::Halt { again: false }, ended(137)]);
        assert_eq!(life.phase(), Phase::Exited, "{when:?}");
        // While it waits for a restart, too.
        let mut waiting = running(when, 0);
        tell(&mut waiting, Mono(0), &[ended(1), Input::Halt { again: false }]);
        assert_eq!((waiting.phase(), waiting.wake_at()), (Phase::Exited, None), "{when:?}");
    }
}

#[test]
fn the_daemon_starts_what_the_policy_asks_for_and_nothing_that_never_ran() {
    let past = |started, halted| Past { started, halted, ..Past::default() };
    let starts = |when, past, code| {
        let mut out = Effects::default();
        Life::ended(policy(when, 0), false, past, code, &mut out);
        out.start
    };
    let table = [
        (RestartWhen::Never, false, 137, false),
        (RestartWhen::Always, false, 0, true),
        (RestartWhen::Always, true, 0, true),
        (RestartWhen::UnlessStopped, false, 0, true),
        (RestartWhen::UnlessStopped, true, 0, false),
        (RestartWhen::OnFailure, false, 137, true),
        (RestartWhen::OnFailure, false, 0, false),
        (RestartWhen::OnFailure, true, 137, false),
    ];
    for (when, halted, code, wanted) in table {
        assert_eq!(starts(when, past(true, halted), code), wanted, "{when:?} {halted} {code}");
        assert!(!starts(when, past(false, halted), code), "{when:?}: it was made and never started");
    }
}

#[test]
fn one_that_removes_itself_goes_with_its_end_but_not_with_a_restart_by_a_user() {
    let mut life = Life::new(policy(RestartWhen::Never, 0), true);
    let again = Input::Halt { again: true };
    assert!(tell(&mut life, Mono(0), &[Input::Start, Input::Started, again, ended(143)]).start);
    assert!(tell(&mut life, Mono(0), &[Input::Started, ended(0)]).remove);
    assert_eq!(life.phase(), Phase::Removing);
    assert_eq!(tell(&mut life, Mono(0), &[Input::Start, Input::Remove]), Effects::default(), "it is on its way");
    let mut never = Life::new(policy(RestartWhen::Never, 0), true);
    assert!(tell(&mut never, Mono(0), &[Input::Start, Input::NotStarted]).remove);
    let mut out = Effects::default();
    Life::ended(policy(RestartWhen::Never, 0), true, Past { started: true, ..Past::default() }, 0, &mut out);
    assert!(out.remove, "it ended while no daemon was there");
}

#[test]
fn what_cannot_start_yet_is_tried_again_after_longer_and_longer_pauses_as_its_policy_says() {
    for when in [RestartWhen::Always, RestartWhen::UnlessStopped, RestartWhen::OnFailure] {
        let past = Past { started: true, ..Past::default() };
        let mut life = Life::ended(policy(when, 1), false, past, 137, &mut Effects::default());
        let (mut now, mut pauses) = (Mono(0), Vec::new());
        for _ in 0..12 {
            assert_eq!(tell(&mut life, now, &[Input::NotYet]), Effects::default());
            let at = life.wake_at().expect("it waits");
            pauses.push(at.since(now).as_millis());
            now = at;
            assert!(tell(&mut life, now, &[Input::Tick]).start, "{when:?}");
        }
        assert!(pauses.is_sorted() && pauses[0] == 100 && pauses[11] == PAUSE_MAX.as_millis(), "{pauses:?}");
        assert_eq!(life.past(), past, "it did not run: nothing is counted");
        tell(&mut life, now, &[Input::NotYet, Input::Halt { again: false }]);
        assert_eq!(life.phase(), Phase::Exited, "a user gave it up");
    }
    let mut never = Life::new(policy(RestartWhen::Never, 0), false);
    tell(&mut never, Mono(0), &[Input::Start, Input::NotYet]);
    assert_eq!(never.phase(), Phase::Exited);
    let mut halted = Life::new(policy(RestartWhen::Always, 0), false);
    tell(&mut halted, Mono(0), &[Input::Start, Input::Halt { again: false }, Input::NotYet]);
    assert_eq!(halted.phase(), Phase::Exited, "stopped while it was being started");
}
