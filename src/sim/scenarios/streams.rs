//! The database's host, the standby's host and the leader are each lost in each state of a lossless standby's stream.

use super::Scenario;
use super::controllers::{deliver_held, hold, until_held};
use super::updates::on_workers;
use crate::controllers::{standbys, streams};
use crate::script::*;
use swarm_core::NodeId;
use swarm_core::database::POSTGRESQL_DEFAULT;
use swarm_core::image::copies::is_ready;
use swarm_core::model::*;
use swarm_core::standby::stream::loses_nothing;
use swarm_core::store::View;

pub const LOSSES: Scenario = Scenario {
    name: "a-host-is-lost-in-each-state-of-a-stream",
    story: "No commit is lost while the store says \"in sync\", also when a lost leader's request arrives after the next stream has begun.",
    managers: 3,
    // Each lost host keeps the data that was given up.
    workers: 5,
    script,
};

fn source(view: &View) -> Option<NodeId> {
    view.volumes().next().map(|record| record.node)
}

fn target(view: &View) -> Option<NodeId> {
    view.volumes().next()?.standby_copy().map(|copy| copy.node)
}

fn in_sync() -> Step {
    until("the standby loses nothing", |view| {
        let serves = tasks(view).any(|task| task.is_up() && task.node.is_some_and(|node| is_ready(view, node)));
        serves && view.volumes().any(|record| record.moving.is_none() && loses_nothing(view, record))
    })
}

fn set_lossless(lossless: bool) -> Step {
    update("change lossless", move |spec| spec.task.standby.iter_mut().for_each(|policy| policy.lossless = lossless))
}

/// Begins a new stream, and keeps it in the state in which it waits for this message.
fn stall_at(message: &'static str) -> [Step; 6] {
    let has_ended = until("the stream has ended", |view| view.volumes().all(|record| record.stream().is_none()));
    [set_lossless(false), has_ended, pass(5), hold(Some(message)), set_lossless(true), until_held(1)]
}

fn script() -> Vec<Step> {
    let mut spec = on_workers(web(ServiceMode::Replicated { replicas: 1 }, "runs:1"));
    spec.task.container.mounts.push(Mount { target: POSTGRESQL_DEFAULT.to_owned(), ..crate::volumes::mount("data") });
    standbys::ask_for_standby(&mut spec, true);
    let mut steps = vec![create(spec), all_run(&[("runs:1", 1)]), set_lossless(true), in_sync()];
    for message in [Some(streams::END), Some(streams::RECEIVE), None] {
        steps.extend(message.into_iter().flat_map(stall_at));
        steps.extend([
            hold(None),
            lose_leader(),
            pass(10),
            in_sync(),
            deliver_held(usize::MAX),
            pass(5),
            give_back(),
            pass(25),
        ]);
        for lost in [source, target] {
            steps.push(in_sync());
            steps.extend(message.into_iter().flat_map(stall_at));
            steps.extend([lose("a host with the data", lost), hold(None), deliver_held(usize::MAX)]);
            steps.extend([pass(2 * standbys::FAILOVER_AFTER.as_secs()), in_sync(), give_back(), pass(25)]);
        }
    }
    steps
}
