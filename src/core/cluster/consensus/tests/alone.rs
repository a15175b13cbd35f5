//! A member goes on alone after the others are lost for good, and when they turn out not to be.

use super::harness::{Cluster, Disk, State, decode, encode, node};
use crate::consensus::*;

fn config(raft_id: u64) -> Config {
    Config { raft_id, node: node(raft_id), seed: 1 }
}

/// What a shell does: applies what there is, and stores it as the begin of a new group.
fn stand_alone(disk: &mut Disk, raft_id: u64) -> State {
    let inheritance = inherit(&disk.recovered(), config(raft_id)).unwrap();
    let mut state = State::new();
    for apply in &inheritance.apply {
        match apply {
            Apply::Restore { state: bytes, .. } => state = decode(bytes),
            Apply::Entry { index, data, .. } => {
                state.insert(*index, String::from_utf8(data.to_vec()).unwrap());
            }
        }
    }
    state.insert(inheritance.index, "alone".to_owned());
    disk.write(inheritance.found(encode(&state)));
    state
}

#[test]
fn the_one_that_is_left_keeps_all_it_has_and_others_that_return_are_members_no_more() {
    let mut cluster = Cluster::of(3, 71);
    cluster.write("a");
    let last = cluster.write("b");
    // One that was acknowledged and of which this member does not know that it was: it counts.
    let follower = if cluster.leader() == Some(2) { 3 } else { 2 };
    cluster.run_until("it has the entry", 1_000, |c| c.members[&follower].disk.log.contains_key(&last));
    for raft_id in 1..=3 {
        cluster.kill(raft_id);
    }
    let mut disk = cluster.members[&follower].disk.clone();
    let state = stand_alone(&mut disk, follower);
    assert!(state.values().map(String::as_str).eq(["a", "b", "alone"]), "{state:?}");
    cluster.start(follower, disk);
    cluster.run_until("it leads", 5_000, |c| c.leader() == Some(follower));
    cluster.write("c");

    // Two of three: they could go on without it.
    let others: Vec<u64> = (1..=3).filter(|id| *id != follower).collect();
    others.iter().for_each(|id| cluster.restart(*id));
    cluster.run_until("they know that they are out", 20_000, |c| {
        others.iter().all(|id| c.members[id].stopped == Some(Stop::Removed))
    });
    cluster.write("d");
    assert_eq!(cluster.leader(), Some(follower));
    cluster.join(4);
}

#[test]
fn a_member_without_any_state_has_nothing_to_go_on_with() {
    let error = inherit(&Recovered::default(), config(1)).unwrap_err();
    assert!(matches!(error, ConsensusError::Empty), "{error}");
}
