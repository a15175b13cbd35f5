//! A host is lost in each phase of a switch-over, a move, a restore and an undo. The project must return with nobody acting,
//! and the invariants exclude a second writer.

use super::Scenario;
use super::controllers::{deliver_held, hold, until_held};
use super::updates::on_workers;
use crate::controllers::checkpoints::STACK;
use crate::controllers::{backups, standbys, volumes};
use crate::script::*;
use swarm_core::NodeId;
use swarm_core::control::{self, Refusal};
use swarm_core::model::*;
use swarm_core::standby::{self, Group};
use swarm_core::store::View;

pub const ALL: [Scenario; 5] = [SWITCH_OVER, SWITCH_OVER_TARGET, MOVE, RESTORE, UNDO];

const MANAGERS: usize = 3;
/// Each lost host keeps the data that was given up, which no move may replace.
const WORKERS: usize = 7;

/// When the host is lost.
#[derive(Clone, Copy)]
enum Phase {
    /// While this message is on its way.
    Before(&'static str),
    /// The tasks have just been told to stop.
    Stopping,
    /// As `Before`, for a message that is also sent before the cutover.
    InCutover(&'static str),
    /// The volumes have just come to rest.
    Finished,
}

const SWITCH_OVER_PHASES: [Phase; 8] = [
    Phase::Before("an inspection"),
    Phase::Before("a standby's data"),
    Phase::Stopping,
    Phase::InCutover("the rest of a standby's data"),
    Phase::Before("a promotion"),
    Phase::Before("an install"),
    Phase::Before("a seal"),
    Phase::Finished,
];

fn group(view: &View) -> Option<Group> {
    standby::groups(view).into_iter().find(|group| group.unit.names.len() == 2)
}

fn source(view: &View) -> Option<NodeId> {
    view.volumes().next().map(|record| record.node)
}

/// The other node of the switch-over that is under way or has just ended.
fn counterpart(view: &View) -> Option<NodeId> {
    view.volumes().next()?.standby_copy().map(|copy| copy.node)
}

/// Two services that share no volume, and have their data on one node.
fn project() -> Vec<Step> {
    let service = |name: &str| {
        let mut spec = on_workers(web(ServiceMode::Replicated { replicas: 1 }, "runs:1"));
        let volume = format!("{name}-data");
        spec.name = name.to_owned();
        spec.task.container.mounts.push(crate::volumes::mount(&volume));
        spec.backups.push(backups::policy(&volume, 2));
        standbys::ask_for_standby(&mut spec, true);
        spec
    };
    let set_others = |availability| {
        let others = MANAGERS + 1..MANAGERS + WORKERS;
        others.map(move |number| set_node("another worker", host(number), move |spec| spec.availability = availability))
    };
    let mut steps = vec![wish("create the backup target", |asked| {
        control::backup::create_target(asked.view, backups::target(), asked.now)
    })];
    steps.extend(set_others(Availability::Pause));
    steps.extend([create(service("db")), create(service("queue")), all_run(&[("runs:1", 2)])]);
    steps.extend(set_others(Availability::Active));
    // Until the first backup.
    steps.push(pass(60));
    steps
}

fn serves() -> Step {
    until("the project runs on a ready node", |view| {
        let is_ready = |task: &Task| task.node.is_some_and(|node| swarm_core::image::copies::is_ready(view, node));
        let is_at_rest = view.volumes().all(|record| record.moving.is_none());
        let has_restored = view.restores().iter().all(|run| run.ended.is_some());
        is_at_rest && has_restored && tasks(view).filter(|task| task.is_up() && is_ready(task)).count() == 2
    })
}

fn is_protected(view: &View) -> bool {
    let is_ready = view.nodes().all(|node| node.status.state == NodeState::Ready);
    is_ready && group(view).is_some_and(|group| group.is_healthy(view) && group.copy(view).is_some())
}

fn losses(start: fn() -> Vec<Step>, phases: &[Phase], lost: fn(&View) -> Option<NodeId>) -> Vec<Step> {
    let in_cutover = || until("the cutover", |view| view.volumes().any(|record| record.cutover().is_some()));
    let mut steps = project();
    for phase in phases {
        steps.extend([pass(25), until("the project has a standby", is_protected)]);
        steps.extend(start());
        match *phase {
            Phase::Before(message) => steps.extend([hold(Some(message)), until_held(1)]),
            Phase::Stopping => steps.push(in_cutover()),
            Phase::InCutover(message) => steps.extend([in_cutover(), hold(Some(message)), until_held(1)]),
            Phase::Finished => {
                let is_at_rest = |view: &View| view.volumes().all(|record| record.moving.is_none());
                steps.extend([in_cutover(), until("the volumes are at rest", is_at_rest)]);
            }
        }
        steps.extend([lose("a host with the data", lost), hold(None), deliver_held(usize::MAX)]);
        steps.extend([pass(standbys::FAILOVER_AFTER.as_secs()), serves(), give_back()]);
    }
    steps
}

fn start_move(is_to_standby: bool) -> Vec<Step> {
    vec![wish("move the project", move |asked| {
        let view = asked.view;
        let group = group(view).ok_or_else(|| Refusal::NotFound("the project's volumes".to_owned()))?;
        let standby = counterpart(view);
        let is_empty = |node: &NodeId| view.disk(*node).is_none_or(|disk| disk.copies.is_empty());
        let other = group.targets(view).into_iter().find(|node| Some(*node) != standby && is_empty(node));
        let to = if is_to_standby { standby } else { other };
        control::volume::start_moves(view, &group.unit.names, to.unwrap_or(group.unit.node), asked.now)
    })]
}

pub const SWITCH_OVER: Scenario = Scenario {
    name: "the-source-is-lost-during-a-switch-over",
    story: "The standby is promoted instead. After the last round, that gives up no write.",
    managers: MANAGERS,
    workers: WORKERS,
    script: || losses(|| start_move(true), &SWITCH_OVER_PHASES, source),
};

pub const SWITCH_OVER_TARGET: Scenario = Scenario {
    name: "the-target-is-lost-during-a-switch-over",
    story: "The switch-over is cancelled, and the tasks start again where they were.",
    managers: MANAGERS,
    workers: WORKERS,
    script: || losses(|| start_move(true), &SWITCH_OVER_PHASES, counterpart),
};

pub const MOVE: Scenario = Scenario {
    name: "the-source-is-lost-during-a-move",
    story: "The host of a volume that is being moved is lost. The promotion of its standby cancels the move.",
    managers: MANAGERS,
    workers: WORKERS,
    script: || {
        let phases = [
            Phase::Before("volume data"),
            Phase::Stopping,
            Phase::Before(volumes::LAST_PASS),
            Phase::Before("an install"),
            Phase::Before("a seal"),
        ];
        losses(|| start_move(false), &phases, source)
    },
};

pub const RESTORE: Scenario = Scenario {
    name: "the-host-is-lost-during-a-restore",
    story: "The standby has the data from before the restore. Its promotion ends the restore, and starts the stack again.",
    managers: MANAGERS,
    workers: WORKERS,
    script: || {
        let start = || {
            vec![request("restore the stack", |world, leader, view| {
                let order = RestoreOrder { stack: STACK.to_owned(), ..RestoreOrder::default() };
                world.start_restore(view, order, world.wall(leader))
            })]
        };
        losses(
            start,
            &[Phase::Before("a restore"), Phase::Stopping, Phase::Before("an install"), Phase::Finished],
            source,
        )
    },
};

pub const UNDO: Scenario = Scenario {
    name: "the-host-is-lost-during-an-undo",
    story: "The standby has the data from before the undo. Its promotion also returns the stack to the code from before.",
    managers: MANAGERS,
    workers: WORKERS,
    script: || {
        let start = || {
            vec![
                request("take a checkpoint", |world, leader, view| world.take_checkpoint(leader, view)),
                request("release a new version", |world, leader, view| world.release_after_checkpoint(leader, view)),
                pass(15),
                serves(),
                request("undo", |world, leader, view| world.start_undo(view, world.wall(leader))),
            ]
        };
        losses(
            start,
            &[Phase::Before("an undelete"), Phase::Stopping, Phase::Before("an install"), Phase::Finished],
            source,
        )
    },
};
