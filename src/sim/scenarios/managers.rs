//! Found in changes of the Raft membership.

use super::Scenario;
use crate::script::*;
use swarm_core::model::{NodeRole, ServiceMode};

pub const PROMOTED_AGAIN: Scenario = Scenario {
    name: "a-demoted-manager-is-promoted-at-once",
    story: "A manager was removed from the Raft group and promoted again before the store had recorded the removal. The \
            simulator counted it as a voter, powered off half of the real voters for good, and then expected a leader. \
            The check was wrong: it now loses voters only while the store and every Raft configuration agree.",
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
