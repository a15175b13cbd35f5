//! The store and the disks disagree about a volume.

use super::Scenario;
use super::controllers::{VOLUME, at_rest, create_database, prune, scale, start_move};
use crate::controllers::backups;
use crate::recovery::Method;
use crate::script::*;
use crate::world::World;
use swarm_core::model::{RestoreOrder, RestoreScope};

fn checkpoint() -> Step {
    act("a checkpoint", |world| {
        world.check.take_checkpoint();
        true
    })
}

fn recover(method: Method) -> Step {
    act(format!("back to the checkpoint by {method:?}"), move |world| {
        let Some(old) = world.check.recovery.checkpoints.pop() else { return false };
        world.recover(&old, method);
        true
    })
}

/// Does something to the hosts that have the newest data, once there are any.
fn on_holders(words: &str, action: impl Fn(&mut World, usize) + 'static) -> Step {
    act(words, move |world| {
        let holders = world.check.volumes.newest_holders(VOLUME);
        holders.iter().for_each(|host| action(world, *host));
        !holders.is_empty()
    })
}

fn runs() -> Step {
    act("the database runs", |world| world.hosts.iter().any(|host| host.engine.all_running().next().is_some()))
}

fn started() -> Vec<Step> {
    let is_reported = until("its copy is recorded", |view| {
        view.volumes().filter_map(|it| it.current.as_ref()).any(|current| current.generation > 0)
    });
    vec![create_database(), all_run(&[("runs:1", 1)]), is_reported]
}

pub const MISSED_MOVE: Scenario = Scenario {
    name: "a-forced-recovery-misses-a-move",
    story: "The surviving manager has missed a move, and the node with the newest data is down. The database does \
            not start on the sealed old copy, and the record follows the newest copy when its node returns.",
    managers: 3,
    workers: 2,
    script: || {
        let rest = [
            checkpoint(),
            start_move(),
            at_rest(),
            all_run(&[("runs:1", 1)]),
            on_holders("the holder loses power", World::crash_host),
            recover(Method::ForceNewCluster),
            pass(40),
            on_holders("the holder returns", World::start_host),
            runs(),
        ];
        started().into_iter().chain(rest).collect()
    },
};

pub const PRUNE_AFTER_RESTORE: Scenario = Scenario {
    name: "a-prune-follows-a-restore",
    story: "A restore points the record of an idle volume at its old node, which is down. Every copy that may be the \
            newest stays reserved, so a prune deletes none.",
    managers: 3,
    workers: 2,
    script: || {
        let rest = [
            scale(0),
            pass(15),
            checkpoint(),
            start_move(),
            at_rest(),
            scale(1),
            all_run(&[("runs:1", 1)]),
            scale(0),
            pass(15),
            act("the old copy's host loses power", |world| {
                let old = world.check.newest().volume_by_name(VOLUME).and_then(|it| it.stale.first().copied());
                old.map(|node| world.crash_host(world.nodes[&node])).is_some()
            }),
            recover(Method::Restore),
            pass(30),
            prune(),
        ];
        started().into_iter().chain(rest).collect()
    },
};

pub const LOST_DIRECTORY: Scenario = Scenario {
    name: "a-host-returns-without-its-volumes",
    story: "A host comes back without the disk of its volumes. The database waits for the disk, and does not start \
            empty.",
    managers: 3,
    workers: 2,
    script: || {
        let rest = [
            on_holders("the holder loses its volumes", World::lose_directories),
            pass(30),
            on_holders("the disk is back", World::return_directories),
            runs(),
        ];
        started().into_iter().chain(rest).collect()
    },
};

pub const UNREADABLE_DISK: Scenario = Scenario {
    name: "a-user-restores-what-a-host-cannot-read",
    story: "A volume that cannot be read does not count as absent, so a restore of lost data does not replace it \
            with an older backup.",
    managers: 3,
    workers: 2,
    script: || {
        let set_unreadable = |is_unreadable| {
            move |world: &mut World, host| {
                world.check.disks.set_unreadable(host, is_unreadable);
                world.volumes_changed(host);
            }
        };
        let rest = [
            wish("create the backup target", |asked| {
                swarm_core::control::backup::create_target(asked.view, backups::target(), asked.now)
            }),
            update("it gets backups", |spec| spec.backups.push(backups::policy(VOLUME, 1))),
            pass(80),
            on_holders("the holder cannot read its volumes", set_unreadable(true)),
            pass(5),
            request("restore what is lost", |world, leader, view| {
                let order = RestoreOrder { scope: RestoreScope::Lost, ..RestoreOrder::default() };
                world.start_restore(view, order, world.wall(leader))
            }),
            pass(30),
            on_holders("the holder can read them again", set_unreadable(false)),
            runs(),
        ];
        started().into_iter().chain(rest).collect()
    },
};

pub const REJOINED_HOST: Scenario = Scenario {
    name: "a-host-joins-again-with-its-volume",
    story: "A host leaves and joins again as a new node. The record follows the copy, and the database starts there.",
    managers: 3,
    workers: 2,
    script: || {
        let rest = [
            on_holders("the holder joins again", World::begin_rejoin),
            act("it has joined", World::complete_rejoins),
            runs(),
        ];
        started().into_iter().chain(rest).collect()
    },
};

pub const EXISTING_DATA: Scenario = Scenario {
    name: "data-exists-before-its-service",
    story: "A volume is filled on one node before its service first runs. The service starts on that node.",
    managers: 3,
    workers: 4,
    script: || {
        vec![
            act("a user fills the volume on host5", |world| {
                world.fill_volume(5, VOLUME);
                true
            }),
            pass(5),
            create_database(),
            all_run(&[("runs:1", 1)]),
        ]
    },
};

pub const RESTORED_ELSEWHERE: Scenario = Scenario {
    name: "a-lost-host-returns-after-its-volume-was-restored",
    story: "A volume is restored from a backup on another node while its own is down. When that node returns, its copy \
            must not take the place of the restored one.",
    managers: 3,
    workers: 2,
    script: || {
        let restore = wish("restore the volume on the other worker", |asked| {
            let home = swarm_core::control::volume::find(asked.view, VOLUME)?.node;
            let other = asked.view.nodes().find(|node| node.raft.is_none() && node.id != home);
            crate::volumes::restore(asked.view, VOLUME, other.map_or(home, |node| node.id), asked.now)
        });
        let returns = act("the first holder returns", |world| {
            let off: Vec<usize> = (0..world.hosts.len()).filter(|host| world.hosts[*host].daemon.is_none()).collect();
            off.into_iter().for_each(|host| world.start_host(host));
            true
        });
        let crash = on_holders("the holder loses power", World::crash_host);
        let rest =
            [crash, pass(30), restore, at_rest(), runs(), returns, pass(30), scale(0), pass(15), scale(1), runs()];
        started().into_iter().chain(rest).collect()
    },
};
