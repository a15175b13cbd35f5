use super::*;
use crate::audit::audit;
use crate::leader::Ledger;
use crate::{ClusterId, Stamp};
use rand::SeedableRng as _;

const BACKUP_INDEX: u64 = 100;
const WEB: ServiceId = ServiceId(1);
const NET: NetworkId = NetworkId(1);
const LOST: NodeId = NodeId(1);
const WORKER: NodeId = NodeId(2);
const NEW: NodeId = NodeId(3);
const NOW: WallTime = WallTime(1_800_000_000_000);

fn node(id: NodeId, role: NodeRole) -> Node {
    Node {
        id,
        meta: Meta::default(),
        spec: NodeSpec { role, ..NodeSpec::default() },
        description: Some(NodeDescription::default()),
        status: NodeStatus { state: NodeState::Ready, ..NodeStatus::default() },
        raft: (role == NodeRole::Manager).then_some(RaftMember { raft_id: id.0 as u64, voter: true }),
        certificate_role: role,
    }
}

fn web() -> Service {
    let container = ContainerSpec { image: "web:1".to_owned(), ..ContainerSpec::default() };
    let mut spec = ServiceSpec::new("web", ServiceMode::Replicated { replicas: 2 }, container);
    spec.task.networks = vec![NetworkTarget::on(NET)];
    Service::new(WEB, spec)
}

/// A running task, created at log index `id`, at 10.0.0.`host`.
fn task(id: u64, slot: u64, node: NodeId, host: u8) -> Task {
    let attachment = TaskAttachment { network: NET, addr: [10, 0, 0, host].into(), addr6: None, aliases: Vec::new() };
    Task {
        meta: Meta { created: Stamp { index: id, wall: NOW }, ..Meta::default() },
        node: Some(node),
        status: TaskStatus { state: TaskState::Running, ..TaskStatus::default() },
        attachments: vec![attachment],
        ..Task::new(TaskId(id.into()), WEB, slot, Arc::new(web().spec.task.clone()))
    }
}

/// Slot 1 runs on the lost manager, slot 2 on the worker.
fn backup() -> View {
    let mut cluster = Cluster::new(ClusterId(1), ClusterSpec::default(), ClusterCa::default());
    cluster.feature_level = crate::feature::LEVEL;
    cluster.gossip_keys = vec![GossipKey { id: 1, key: Sensitive::new([1; 32]) }];
    cluster.single_use_tokens.push(SingleUseToken {
        digest: [1; 32],
        role: NodeRole::Worker,
        expires: NOW,
        used_by: None,
    });
    let allocation = NetworkAllocation {
        subnet: "10.0.0.0/24".parse().unwrap(),
        gateway: [10, 0, 0, 1].into(),
        overlay_id: 9,
        further: Vec::new(),
    };
    let (meta, spec, pending_reason) = (Meta::default(), NetworkSpec::default(), String::new());
    let network = Network { id: NET, meta, spec, allocation: Some(allocation), pending_reason, removing: false };
    let objects = [
        Object::Cluster(cluster.into()),
        node(LOST, NodeRole::Manager).into(),
        node(WORKER, NodeRole::Worker).into(),
        Object::Network(network.into()),
        Object::Service(web().into()),
        Object::Task(task(11, 1, LOST, 11).into()),
        Object::Task(task(12, 2, WORKER, 12).into()),
    ];
    Store::restore(BACKUP_INDEX, objects).view()
}

fn restored(node_id: NodeId, tasks: Vec<Task>) -> Restored {
    let tasks = tasks.into_iter().map(Arc::new).collect();
    let survivors = [Survivor { node: node_id, hostname: "host".to_owned(), tasks }];
    let restored = restore(&backup(), node(NEW, NodeRole::Manager), &survivors, Sensitive::new([2; 32]), NOW).unwrap();
    assert_eq!(audit(&restored.store.view()), []);
    restored
}

fn wanted_ids(restored: &Restored) -> Vec<u128> {
    restored.store.view().tasks().filter(|task| task.is_wanted()).map(|task| task.id.0).collect()
}

#[test]
fn the_new_node_is_the_only_manager_and_no_version_is_used_again() {
    let view = restored(WORKER, vec![task(12, 2, WORKER, 12)]).store.view();
    let managers = view.nodes().filter(|node| node.spec.role == NodeRole::Manager || node.raft.is_some());
    assert_eq!(managers.map(|node| node.id).collect::<Vec<_>>(), [NEW]);
    assert_eq!(view.index(), BACKUP_INDEX + INDEX_GAP);
    assert_eq!(view.cluster().unwrap().gossip_keys.iter().map(|key| key.id).collect::<Vec<_>>(), [1, 2]);
    assert_eq!(view.cluster().unwrap().single_use_tokens, []);
    assert!(view.tasks().eq(backup().tasks()));
}

#[test]
fn newer_tasks_of_an_unchanged_service_replace_their_predecessors_and_keep_running() {
    // Both moved to the worker since, and each got the address that the other slot had.
    let restored = restored(WORKER, vec![task(201, 1, WORKER, 12), task(202, 2, WORKER, 11)]);
    assert_eq!((restored.adopted, &restored.displaced, wanted_ids(&restored)), (2, &Vec::new(), vec![201, 202]));
    let step = Ledger::default().step(&restored.store.view(), NOW, &mut rand::rngs::StdRng::seed_from_u64(1));
    let touches_task = |change: &&Change| {
        matches!(change, Change::TaskDesired { .. } | Change::Create(Object::Task(_)) | Change::Delete(_))
    };
    assert_eq!(step.txns.iter().flat_map(|txn| &txn.changes).find(touches_task), None);
}

#[test]
fn a_task_that_the_backup_cannot_have_is_reported() {
    let newer = || task(201, 1, WORKER, 20);
    let mut updated = newer();
    Arc::make_mut(&mut updated.spec).container.image = "web:2".to_owned();
    for (task_of_worker, reason) in [
        (Task { service: ServiceId(7), ..newer() }, Mismatch::UnknownService),
        (updated, Mismatch::OtherSpec),
        (Task { slot: 2, ..newer() }, Mismatch::NoSlot),
        (Task { slot: 3, ..newer() }, Mismatch::NoSlot),
        (task(201, 1, WORKER, 12), Mismatch::Address),
        (task(201, 1, WORKER, 1), Mismatch::Address),
    ] {
        let restored = restored(WORKER, vec![task(12, 2, WORKER, 12), task_of_worker]);
        assert_eq!(restored.displaced.iter().map(|one| one.reason).collect::<Vec<_>>(), [reason]);
        assert_eq!(wanted_ids(&restored), [11, 12], "{reason}");
    }
    assert_eq!(restored(NodeId(9), vec![newer()]).displaced[0].reason, Mismatch::UnknownNode);
}

#[test]
fn a_task_that_was_given_up_before_the_backup_does_not_come_back() {
    let restored = restored(WORKER, vec![task(12, 2, WORKER, 12), task(5, 1, WORKER, 20)]);
    assert_eq!((restored.adopted, restored.displaced.len(), wanted_ids(&restored)), (0, 0, vec![11, 12]));
}

#[test]
fn a_volume_that_moved_after_the_backup_stays_where_it_was_last_written() {
    let mut spec = (*web().spec).clone();
    spec.mode = ServiceMode::Replicated { replicas: 1 };
    let source = MountSource::volume("data");
    spec.task.container.mounts = vec![Mount { target: "/data".to_owned(), source, read_only: false }];
    let mut updated = spec.task.clone();
    updated.force_update += 1;
    let writer = |slot| Arc::new(Task { spec: updated.clone().into(), ..task(201, slot, WORKER, 20) });
    let moving = Some(VolumeMove { phase: MovePhase::Cutover, ..VolumeMove::new(WORKER, NOW) });
    let volume = Volume { moving, stale: vec![WORKER], ..Volume::new("data", LOST) };
    let changed = [Object::Service(Service::new(WEB, spec).into()), Object::Volume(volume.into())];
    let backup = Store::restore(BACKUP_INDEX, Store::from_view(backup()).objects().into_iter().chain(changed)).view();
    let record = |tasks: Vec<Arc<Task>>| {
        let survivors = [Survivor { node: WORKER, hostname: String::new(), tasks }];
        let restored =
            restore(&backup, node(NEW, NodeRole::Manager), &survivors, Sensitive::new([2; 32]), NOW).unwrap();
        let volume = restored.store.view().volumes().next().cloned().unwrap();
        (volume.node, volume.moving.is_some(), volume.stale.clone(), restored.displaced.len())
    };
    assert_eq!(record(Vec::new()), (LOST, false, Vec::new(), 0));
    // Neither a task that did not mount the volume nor a replica that was added later has its data.
    assert_eq!(record(vec![task(201, 1, WORKER, 20).into()]).0, LOST);
    assert_eq!(record(vec![writer(7)]).0, LOST);
    // Of another spec, so it is replaced: on the worker's data.
    assert_eq!(record(vec![writer(1)]), (WORKER, false, Vec::new(), 1));

    // The task ran on the data that an adoption has since replaced.
    let stamp = CopyStamp::new(7, CopyOrigin::Local);
    let adopted = Volume { current: Some(CurrentCopy::adopting(&stamp, 7, 1)), ..Volume::new("data", LOST) };
    let objects = Store::from_view(backup.clone()).objects().into_iter().filter(|it| !matches!(it, Object::Volume(_)));
    let backup = Store::restore(BACKUP_INDEX, objects.chain([adopted.into()])).view();
    let earlier = Task { volumes: [("data".to_owned(), CurrentCopy::of(&stamp))].into(), ..Task::clone(&writer(1)) };
    let survivors = [Survivor { node: WORKER, hostname: String::new(), tasks: vec![earlier.into()] }];
    let restored = restore(&backup, node(NEW, NodeRole::Manager), &survivors, Sensitive::new([2; 32]), NOW);
    assert_eq!(restored.unwrap().store.view().volume_by_name("data").map(|volume| volume.node), Some(LOST));

    // The backup knows neither the service nor its volume.
    let tasks = vec![Arc::new(Task { service: ServiceId(77), ..Task::clone(&writer(1)) })];
    let survivors = [Survivor { node: WORKER, hostname: String::new(), tasks }];
    let restored = restore(&self::backup(), node(NEW, NodeRole::Manager), &survivors, Sensitive::new([2; 32]), NOW);
    assert_eq!(restored.unwrap().store.view().volume_by_name("data").map(|volume| volume.node), Some(WORKER));
}
