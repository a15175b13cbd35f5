//! Controllers under late requests and changes of leader. The mutation checks run these too.

use super::Scenario;
use super::updates::on_workers;
use crate::controllers::canaries::Release;
use crate::controllers::{certificates, images, volumes};
use crate::manager::ManagerWake;
use crate::script::*;
use std::cell::Cell;
use swarm_core::control::volume as control;
use swarm_core::image::{self, copies};
use swarm_core::model::{ImageVersion, NodeRole, ServiceMode};

pub(super) const VOLUME: &str = "data";
const IMAGE_ID: &str = "sha256:1";

pub(super) fn hold(kind: Option<&'static str>) -> Step {
    act(format!("messages that are held: {kind:?}"), move |world| {
        world.pending.holding = kind;
        true
    })
}

pub(super) fn until_held(count: usize) -> Step {
    act(format!("until {count} messages are held"), move |world| world.pending.held.len() >= count)
}

pub(super) fn deliver_held(count: usize) -> Step {
    act(format!("the first {count} held messages arrive"), move |world| {
        std::mem::take(&mut world.pending.held).into_iter().take(count).for_each(|arrival| world.push(0, arrival));
        true
    })
}

fn depose_leader() -> Step {
    let deposed = Cell::new(None);
    act("another manager takes over", move |world| {
        let Some(leader) = world.leader() else { return false };
        if deposed.get().is_none() {
            deposed.set(Some(leader));
            world.wake_manager(leader, 0, ManagerWake::Transfer);
        }
        deposed.get() != Some(leader)
    })
}

pub(super) fn create_database() -> Step {
    let mut spec = on_workers(web(ServiceMode::Replicated { replicas: 1 }, "runs:1"));
    spec.task.container.mounts.push(crate::volumes::mount(VOLUME));
    create(spec)
}

pub(super) fn scale(replicas: u64) -> Step {
    update("its replicas", move |spec| spec.mode = ServiceMode::Replicated { replicas })
}

pub(super) fn start_move() -> Step {
    wish("move the volume to the other worker", |asked| {
        let home = control::find(asked.view, VOLUME)?.node;
        let other = asked.view.nodes().find(|node| node.spec.role == NodeRole::Worker && node.id != home);
        control::start_move(asked.view, VOLUME, other.map_or(home, |node| node.id), asked.now)
    })
}

pub(super) fn at_rest() -> Step {
    until("the volume is at rest", |view| view.volumes().any(|it| it.moving.is_none() && it.error.is_empty()))
}

pub(super) fn prune() -> Step {
    act("volumes are pruned", |world| {
        world.prune_volumes();
        true
    })
}

pub const LATE_PASS: Scenario = Scenario {
    name: "a-deposed-leaders-last-pass-arrives-late",
    story: "The last pass of a cancelled move reaches the target after another move has made the copy there live. The \
            deposed leader gets a valid ticket for old data. It reads the store before it installs, and stops.",
    managers: 3,
    workers: 2,
    script: || {
        vec![
            create_database(),
            all_run(&[("runs:1", 1)]),
            at_rest(),
            start_move(),
            at_rest(),
            hold(Some(volumes::LAST_PASS)),
            start_move(),
            until_held(1),
            depose_leader(),
            until_held(2),
            wish("cancel the move", |asked| control::cancel_move(asked.view, VOLUME, "cancelled", asked.now)),
            hold(None),
            start_move(),
            at_rest(),
            all_run(&[("runs:1", 1)]),
            scale(0),
            pass(15),
            deliver_held(1),
            pass(1),
            scale(1),
            all_run(&[("runs:1", 1)]),
        ]
    },
};

pub const LATE_LIST: Scenario = Scenario {
    name: "a-list-of-volumes-arrives-late",
    story: "A list of reservations from before a move reaches the target after it. The outdated list releases \
            nothing, so a prune keeps the data of a service that is scaled to zero.",
    managers: 3,
    workers: 2,
    script: || {
        vec![
            create_database(),
            all_run(&[("runs:1", 1)]),
            at_rest(),
            scale(0),
            pass(15),
            hold(Some(volumes::LIST)),
            depose_leader(),
            until_held(5),
            start_move(),
            at_rest(),
            prune(),
            deliver_held(5),
            pass(1),
            prune(),
            scale(1),
            all_run(&[("runs:1", 1)]),
        ]
    },
};

pub const LOST_HOLDER: Scenario = Scenario {
    name: "a-holder-is-lost-while-disks-are-full",
    story: "Every node has a cluster image and a full disk. Collection leaves the copies of the two holders, and repair \
            replaces the holder that is lost.",
    managers: 3,
    workers: 1,
    script: || {
        vec![
            act("every node has the image", |world| {
                (0..4).for_each(|host| world.store_image(host, IMAGE_ID, host == 3));
                true
            }),
            wish("upload it", |asked| {
                let worker = host(3)(asked.view).expect("the scenario has a worker");
                images::stage(asked.view, "app:1", IMAGE_ID, worker, asked.now)
            }),
            wish("publish it", |asked| {
                image::publish(asked.view, "app:1", &ImageVersion::digest_of(vec![IMAGE_ID]), None, asked.now)
            }),
            pass(45),
            act("until two copies are left", |world| world.images.len() == 2),
            lose("the first holder", host(3)),
            until("a third node holds it", |view| copies::held(view).len() == 3),
            give_back(),
            act("until two copies are left", |world| world.images.len() == 2),
        ]
    },
};

pub const OPEN_ORDER: Scenario = Scenario {
    name: "the-leader-is-lost-during-a-certificate-order",
    story: "The leader loses power between placing an order and finalizing it. Its successor finalizes the same order, \
            so the CA's rate limit is charged once.",
    managers: 3,
    workers: 1,
    script: || {
        let mut spec = web(ServiceMode::Replicated { replicas: 1 }, "runs:1");
        spec.endpoint.routes.push(certificates::route("web"));
        vec![
            hold(Some(certificates::FINALIZATION)),
            create(spec),
            until_held(1),
            hold(None),
            lose_leader(),
            until("the route has its certificate", |view| view.certificates().any(|record| record.issued.is_some())),
            give_back(),
        ]
    },
};

pub const ANALYSED_RELEASES: Scenario = Scenario {
    name: "the-leader-is-lost-during-a-canary-analysis",
    story: "A release that fails a fifth of its requests is rolled back, and a good one is promoted, although the leader \
            loses power during each analysis. One without requests gets no verdict.",
    managers: 3,
    workers: 1,
    script: || {
        let mut spec = on_workers(web(ServiceMode::Replicated { replicas: 3 }, "runs:1"));
        spec.endpoint.routes.push(certificates::route("web"));
        let says = |words: &'static str| {
            let message =
                |view: &swarm_core::store::View| Some(the_service(view)?.update_status.as_ref()?.message.clone());
            until(format!("its update says {words:?}"), move |view| message(view).is_some_and(|it| it.contains(words)))
        };
        let release = |release: Release| update("its release", move |spec| release.apply(spec));
        vec![
            create(spec),
            all_run(&[("runs:1", 3)]),
            release(Release::Bad),
            says("step 1 of 2"),
            lose_leader(),
            says("rollback completed; update rolled back by the canary analysis: at a weight of 10%, 20.0% of"),
            give_back(),
            release(Release::Good),
            says("step 2 of 2"),
            lose_leader(),
            says("update completed; promoted by the canary analysis: at a weight of 50%, 0.0% of"),
            give_back(),
            release(Release::Unused),
            pass(60),
            says("step 1 of 2, 10%; no verdict yet"),
        ]
    },
};
