//! The distribution of secrets.

use super::Scenario;
use super::updates::on_workers;
use crate::script::*;
use std::time::Duration;
use swarm_core::dispatch::Pacing;
use swarm_core::model::*;
use swarm_core::{SecretId, Sensitive, control};

/// Long enough for a task to stop and its node to reconnect within one pause.
pub const SLOW_PACING: Pacing = Pacing { from_nodes: 1, pause_per_node: Duration::from_secs(3) };

pub const RECONNECT_DURING_PAUSE: Scenario = Scenario {
    name: "a-node-reconnects-while-commits-are-paced",
    story: "A task's node opens a new session while the dispatcher holds back the commit that ended the task. The \
            session gets the newest state, and so not the task's secret.",
    managers: 1,
    workers: 1,
    script: || {
        let (id, name) = (SecretId(1), "key");
        let mut spec = on_workers(web(ServiceMode::Replicated { replicas: 1 }, "runs:1"));
        let file = FileTarget { name: name.into(), uid: "0".into(), gid: "0".into(), mode: 0o400 };
        spec.task.container.secrets.push(SecretReference { id, name: name.into(), file, version: 0 });
        vec![
            wish("create a secret", move |asked| {
                let data = Sensitive::new(vec![1]);
                let spec = SecretSpec { name: name.into(), labels: Labels::new(), data, templated: false };
                control::create_secret(asked.view, spec, id, asked.now)
            }),
            create(spec),
            all_run(&[("runs:1", 1)]),
            pass(20),
            update("no replicas", |spec| spec.mode = ServiceMode::Replicated { replicas: 0 }),
            until("the task has ended", |view| view.tasks().all(|task| task.status.state.is_terminal())),
            act("the worker reconnects", |world| {
                world.reopen_session(1);
                true
            }),
            pass(5),
        ]
    },
};
