//! What waits during the pause after a large update, and what does not.

use super::*;

const PAUSE: Duration = Duration::from_millis(100);

/// One session, whose node has just been sent an update.
fn after_update(from_nodes: u32) -> Bench {
    let mut bench = Bench::new();
    let out = bench.open(SESSION);
    bench.commit(out.write.expect("the node's state"));
    bench.dispatch = bench.dispatch.with_pacing(Pacing { from_nodes, pause_per_node: PAUSE });
    assert_eq!(assign(&mut bench, 7), [[7]]);
    bench
}

fn assign(bench: &mut Bench, id: u128) -> Vec<Vec<u128>> {
    updates(&bench.commit(vec![Change::Create(task(id, NODE))]))
}

/// The task IDs of each update.
fn updates(out: &Effects) -> Vec<Vec<u128>> {
    let tasks = |(_, message): &(SessionId, Message)| {
        let Message::Assign(update) = message else { return None };
        Some(update.tasks.iter().map(|task| task.id.0).collect())
    };
    out.sends.iter().filter_map(tasks).collect()
}

#[test]
fn commits_during_the_pause_become_one_update_at_its_end() {
    let mut bench = after_update(1);
    assert!(assign(&mut bench, 8).is_empty() && assign(&mut bench, 9).is_empty());
    assert_eq!(bench.dispatch.wake_at, Some(Mono(0) + PAUSE));
    assert!(bench.pass(PAUSE / 2).sends.is_empty());
    assert_eq!(updates(&bench.pass(PAUSE / 2)), [[8, 9]]);
}

#[test]
fn an_update_to_few_nodes_causes_no_pause() {
    assert_eq!(assign(&mut after_update(2), 8), [[8]]);
}

#[test]
fn a_heartbeat_is_acknowledged_during_the_pause() {
    let mut bench = after_update(1);
    assign(&mut bench, 8);
    let out = bench.give(Input::Heartbeat { session: SESSION, sequence: 1, heard: bench.now });
    assert_eq!(out.sends, [(SESSION, Message::HeartbeatAck)]);
}

#[test]
fn a_waiting_commit_is_sent_when_leases_are_confirmed() {
    let mut bench = after_update(1);
    assign(&mut bench, 8);
    assert_eq!(updates(&bench.give(Input::Confirmed { leads: true })), [[8]]);
}

#[test]
fn a_node_that_joins_during_the_pause_is_not_dismissed() {
    let mut bench = after_update(1);
    bench.commit(vec![Change::Create(node(NodeId(3)))]);
    let (session, addr) = (SessionId(11), IpAddr::from([192, 0, 2, 3]));
    let (source, description) = (SocketAddr::new(addr, 2377), NodeDescription::default());
    bench.give(Input::Opened { session, node: NodeId(3), source, addr, description });
    assert_eq!(bench.dispatch.session_of(NodeId(3)), Some(session));
}

#[test]
fn a_write_is_acknowledged_with_the_commit_that_contains_it() {
    let mut bench = after_update(1);
    let reports = vec![(TaskId(5), running())];
    bench.give(Input::Reported { session: SESSION, heard: bench.now, sequence: 1, reports });
    let write = bench.pass(REPORT_DELAY).write.expect("the report");
    assert!(bench.commit(write).sends.is_empty());
    let out = bench.pass(PAUSE);
    assert!(out.sends.contains(&(SESSION, Message::ReportsAck { sequence: 1 })) && out.write.is_none());
}

#[test]
fn the_time_that_an_update_takes_does_not_shorten_the_pause() {
    let mut bench = after_update(1);
    assign(&mut bench, 8);
    assert_eq!(updates(&bench.pass(PAUSE)), [[8]]);
    bench.now = bench.now + PAUSE * 2;
    assert!(assign(&mut bench, 9).is_empty());
    assert_eq!(bench.dispatch.wake_at, Some(bench.now + PAUSE));
}
