use super::mover::{Mover, Request, Response};
use super::reserver::Reserver;
use super::*;
use crate::controller::testing::Harness;
use crate::controller::{CallError, CallErrorKind, Controller};
use crate::model::{
    ContainerSpec, Disk, LABEL_PROJECT_PATH, Labels, Mount, MountSource, MovePhase, Node, Service, ServiceMode,
    ServiceSpec, Volume, VolumeMove,
};
use crate::store::Object;
use crate::{ClusterId, NodeId, ServiceId, WallTime};

const SOURCE: NodeId = NodeId(1);
const TARGET: NodeId = NodeId(2);

fn moving<C: Controller + Default>(phase: MovePhase) -> Harness<C> {
    let moving = Some(VolumeMove { phase, ..VolumeMove::new(TARGET, WallTime(1)) });
    Harness::new(C::default(), [Volume { moving, ..Volume::new("data", SOURCE) }.into()])
}

/// Nodes get their lists only once they have reported their volumes.
fn reserver(nodes: u128, objects: impl IntoIterator<Item = Object>) -> Harness<Reserver> {
    let disks = (1..=nodes).map(|id| Disk::new(NodeId(id)).into());
    Harness::new(Reserver::default(), disks.chain(objects))
}

fn record<C: Controller>(harness: &Harness<C>) -> Volume {
    (**harness.store.view().volume_by_name("data").unwrap()).clone()
}

fn respond(request: Request) -> Result<Response, CallError> {
    Ok(match request {
        Request::Inspect { name, .. } => {
            let copies = [(name.clone(), VolumeCopy { plain: true, ..VolumeCopy::default() })].into();
            Response::Inspected { name, inventory: Inventory { copies, ..Inventory::default() } }
        }
        Request::Pass { name, last, .. } => {
            Response::Copied { name, pass: Pass { ticket: if last { "7" } else { "" }.into(), ..Pass::default() } }
        }
        _ => Response::Done,
    })
}

fn failing_install(kind: CallErrorKind) -> impl Fn(Request) -> Result<Response, CallError> {
    move |request| match request {
        Request::Install { node, .. } => Err(CallError { node, kind, message: "the cause".into() }),
        other => respond(other),
    }
}

#[test]
fn a_move_reserves_copies_and_installs_with_the_ticket_of_the_last_pass() {
    let (mut harness, mut seen) = (moving::<Mover>(MovePhase::Copy), Vec::new());
    harness.run(5, |request| {
        seen.push(match &request {
            Request::Expect { node: TARGET, expected } if expected.reserved.contains("data") => "reserve",
            Request::Inspect { node: SOURCE, .. } => "inspect",
            Request::Pass { last: false, .. } => "live pass",
            Request::Pass { last: true, .. } => "last pass",
            Request::Install { node: TARGET, ticket, .. } if ticket == "7" => "install",
            other => panic!("{other:?}"),
        });
        respond(request)
    });
    assert_eq!(seen, ["reserve", "live pass", "inspect", "inspect", "last pass", "install"]);
    let Volume { node, stale, moving, .. } = record(&harness);
    assert_eq!((node, stale, moving), (TARGET, vec![SOURCE], None));
    assert_eq!(harness.driver.wake_at(), None, "an idle mover does not poll");
}

#[test]
fn a_cutover_that_keeps_failing_is_cancelled_after_30_seconds() {
    let mut harness = moving::<Mover>(MovePhase::Cutover);
    harness.run(28, failing_install(CallErrorKind::Unavailable));
    assert!(record(&harness).moving.is_some());
    harness.run(2, failing_install(CallErrorKind::Unavailable));
    let Volume { node, stale, moving, error, .. } = record(&harness);
    assert_eq!((node, stale, moving), (SOURCE, vec![TARGET], None));
    assert!(error.ends_with(": the cause"), "{error}");
}

#[test]
fn a_cutover_is_cancelled_if_a_container_outlives_the_tasks() {
    let in_use = |request| match request {
        Request::Inspect { name, .. } => {
            let copies = [(name.clone(), VolumeCopy { plain: true, in_use: true, ..VolumeCopy::default() })].into();
            Ok(Response::Inspected { name, inventory: Inventory { copies, ..Inventory::default() } })
        }
        other => respond(other),
    };
    let mut harness = moving::<Mover>(MovePhase::Cutover);
    harness.run(58, in_use);
    assert!(record(&harness).moving.is_some());
    harness.run(4, in_use);
    let Volume { node, moving, error, .. } = record(&harness);
    assert_eq!((node, moving), (SOURCE, None));
    assert!(error.contains("still mounts it"), "{error}");
}

#[test]
fn an_unrelated_volume_on_the_target_is_not_recorded_as_replaceable() {
    let mut harness = moving::<Mover>(MovePhase::Cutover);
    harness.run(0, failing_install(CallErrorKind::Conflict));
    let Volume { node, stale, moving, .. } = record(&harness);
    assert_eq!((node, stale, moving), (SOURCE, vec![], None));
}

#[test]
fn lists_are_retried_after_a_failure_and_refreshed_only_where_there_are_volumes() {
    let mut harness = reserver(3, [record(&moving::<Mover>(MovePhase::Copy)).into()]);
    let mut lists = [0; 3];
    harness.run(61, |request| {
        lists[request.node.0 as usize - 1] += 1;
        match request.node {
            TARGET => Err(CallError { node: TARGET, kind: CallErrorKind::Unavailable, message: String::new() }),
            _ => Ok(None),
        }
    });
    assert_eq!(lists, [2, 13, 1]);
}

#[test]
fn a_new_leader_of_many_nodes_delays_only_the_empty_lists() {
    let small = moving::<Reserver>(MovePhase::Copy);
    let ready = Node::clone(small.store.view().node(SOURCE).unwrap());
    let others = (4..=128).map(|id| Node { id: NodeId(id), ..ready.clone() }.into());
    let mut harness = reserver(128, others.chain([record(&small).into()]));
    for (seconds, expected) in [(1, 1..=2), (3, 3..=128)] {
        let mut nodes = Vec::new();
        harness.run(seconds, |request| {
            nodes.push(request.node.0);
            Ok(None)
        });
        assert_eq!(nodes, Vec::from_iter(expected));
    }
}

#[test]
fn a_stale_copy_is_forgotten_once_it_is_gone() {
    let volume = Volume { stale: vec![TARGET, NodeId(3)], ..Volume::new("data", SOURCE) };
    let mut harness = reserver(3, [volume.into()]);
    harness.run(1, |request| {
        let copies = (request.node == TARGET).then(|| ("data".into(), VolumeCopy::default())).into_iter().collect();
        Ok(request.inventory.then(|| Inventory { copies, ..Inventory::default() }))
    });
    assert_eq!(record(&harness).stale, [TARGET]);
}

#[test]
fn a_late_list_releases_nothing() {
    let mut reservations = Reservations::default();
    for (cluster, index, name, reserved) in [(1, 5, "a", "a"), (1, 4, "b", "ab"), (1, 5, "a", "a"), (2, 1, "c", "c")] {
        let version = Some(ListVersion { cluster: ClusterId(cluster), rewound: None, index });
        reservations.update(Expected { reserved: [name.into()].into(), version, ..Expected::default() }, |_| true);
        assert_eq!(reservations.names.iter().cloned().collect::<String>(), reserved);
    }
}

#[test]
fn a_volume_whose_disk_is_away_stays_reserved() {
    let mut reservations = Reservations { names: ["away".into(), "here".into()].into(), ..Reservations::default() };
    reservations.update(Expected::default(), |name| name == "here");
    assert_eq!(reservations.names, ["away".into()].into());
}

#[test]
fn a_list_has_the_version_of_the_view_that_it_was_read_from() {
    let harness = moving::<Mover>(MovePhase::Copy);
    let list = Expected::default().read_from(&harness.store.view());
    assert_eq!(list.version.map(|version| version.index), Some(1));
}

#[test]
fn a_ticket_is_valid_once_and_until_the_next_pass_or_use() {
    let mut slot = TicketSlot::default();
    slot.issue(1, ());
    slot.begin_pass();
    assert_eq!(slot.redeem(1, |()| false), Err(TicketError::Superseded));
    slot.issue(2, ());
    assert_eq!([1, 2, 2].map(|ticket| slot.redeem(ticket, |()| false).is_ok()), [false, true, false]);
    slot.issue(3, ());
    assert_eq!(slot.redeem(3, |()| true), Err(TicketError::VolumeUsed));
}

#[test]
fn the_leader_names_the_volumes_of_project_paths() {
    let mut spec = ServiceSpec::new("db", ServiceMode::Replicated { replicas: 0 }, ContainerSpec::default());
    let mut objects: Vec<Object> = Vec::new();
    for (name, own_labels) in
        [("dir-data", [(LABEL_PROJECT_PATH.to_owned(), "./data".to_owned())].into()), ("named", Labels::new())]
    {
        let mut source = MountSource::volume(name);
        if let MountSource::Volume { labels, .. } = &mut source {
            *labels = own_labels;
        }
        spec.task.container.mounts.push(Mount { target: format!("/{name}"), source, read_only: false });
        objects.push(Volume::new(name, NodeId(1)).into());
    }
    objects.push(Object::Service(Service::new(ServiceId(1), spec).into()));
    let view = crate::store::testing::cluster(objects).view();
    assert_eq!(
        super::plan::expected(&view)[&NodeId(1)].project_data,
        [("dir-data".to_owned(), super::project_data::Retention::Forever)].into()
    );
}
