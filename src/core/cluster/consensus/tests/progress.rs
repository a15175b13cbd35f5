//! Which members the leader reports as replicating.

use super::harness::{Cluster, node};
use crate::consensus::Input;
use crate::consensus::codec;
use crate::consensus::limits::{STALLED_TICKS, TICK_MS};
use raft::eraftpb::{Message, MessageType};

/// A group of three, its leader, and one follower.
fn group(seed: u64) -> (Cluster, u64, u64) {
    let mut cluster = Cluster::of(3, seed);
    cluster.write("a");
    let leader = cluster.leader().unwrap();
    (cluster, leader, leader % 3 + 1)
}

fn not_replicating(cluster: &Cluster, leader: u64) -> Vec<u64> {
    cluster.status(leader).members.iter().filter(|member| !member.replicating).map(|member| member.raft_id).collect()
}

#[test]
fn an_idle_group_is_replicating() {
    let (mut cluster, leader, _) = group(71);
    cluster.run(3 * STALLED_TICKS * TICK_MS);
    assert_eq!(not_replicating(&cluster, leader), [0; 0]);
}

#[test]
fn a_follower_whose_disk_hangs_is_not_replicating_until_it_recovers() {
    let (mut cluster, leader, follower) = group(72);
    cluster.members.get_mut(&follower).unwrap().disk_works = false;
    cluster.write("b");
    cluster.run_until("it is noticed", 6000, |cluster| not_replicating(cluster, leader) == [follower]);
    cluster.members.get_mut(&follower).unwrap().disk_works = true;
    cluster.run_until("it recovers", 2000, |cluster| not_replicating(cluster, leader).is_empty());
}

#[test]
fn a_follower_that_only_answers_heartbeats_is_not_replicating() {
    let (mut cluster, leader, follower) = group(73);
    cluster.cut.insert(follower);
    cluster.write("b");
    let term = cluster.status(leader).role.term;
    let mut response = Message { from: follower, to: leader, term, ..Default::default() };
    response.set_msg_type(MessageType::MsgHeartbeatResponse);
    for _ in 0..=STALLED_TICKS {
        cluster.input(leader, Input::Message { from: node(follower), bytes: codec::encode_frame(&response) });
        cluster.run(TICK_MS);
    }
    assert!(cluster.status(leader).members.iter().all(|member| member.reachable));
    assert_eq!(not_replicating(&cluster, leader), [follower]);
}
