//! Found in changes of the Raft membership.

use super::Scenario;
use crate::script::*;
use swarm_core::model::{NodeRole, ServiceMode};
use swarm_core::store::View;

pub const PROMOTED_AGAIN: Scenario = Scenario {
    name: "a-demoted-manager-is-promoted-at-once",
    story: "A manager is removed from the Raft group, and promoted again before the store records the removal. The \
            simulator loses voters only while the store and every Raft configuration agree, so a quorum remains.",
    managers: 5,
    workers: 0,
    script: || {
        vec![
            set_node("host4 to a worker", host(4), |node| node.role = NodeRole::Worker),
            until_removed_from_raft(host(4)),
            set_node("host4 to a manager", host(4), |node| node.role = NodeRole::Manager),
            lose_minority(host(4)),
            create(web(ServiceMode::Replicated { replicas: 1 }, "runs:1")),
            all_run(&[("runs:1", 1)]),
            give_back(),
        ]
    },
};

pub const LEARNER_PROMOTED_AGAIN: Scenario = Scenario {
    name: "a-learner-misses-its-demotion-and-promotion",
    story: "A new manager is cut off before it has the log, and is then demoted and promoted again. Its log names no \
            member, so it finds the leader through the managers that its session names.",
    managers: 3,
    workers: 1,
    script: || {
        let votes = |view: &View| host(3)(view).and_then(|node| view.node(node)?.raft).is_some_and(|raft| raft.voter);
        vec![
            set_node("host3 to a manager", host(3), |node| node.role = NodeRole::Manager),
            act("host3 has joined, and loses the log that it was sent", |world| {
                let has_joined = world.hosts[3].joined;
                if has_joined {
                    world.crash_host(3);
                    world.hosts[3].disk.wipe();
                }
                has_joined
            }),
            set_node("host3 to a worker", host(3), |node| node.role = NodeRole::Worker),
            pass(10),
            set_node("host3 to a manager", host(3), |node| node.role = NodeRole::Manager),
            act("host3 returns", |world| {
                world.start_host(3);
                true
            }),
            until("host3 votes", votes),
        ]
    },
};
