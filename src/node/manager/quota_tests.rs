use super::*;
use swarm_core::model::*;
use swarm_core::store::ObjectRef;
use swarm_core::{ServiceId, TaskId, WallTime, control};
use wire::encode_entry;

const WEB: ServiceId = ServiceId(1);

fn spec(name: &str, label_bytes: usize) -> ServiceSpec {
    let container = ContainerSpec { image: "busybox".to_owned(), ..ContainerSpec::default() };
    let mut spec = ServiceSpec::new(name, ServiceMode::Replicated { replicas: 3 }, container);
    spec.labels.insert("data".to_owned(), "x".repeat(label_bytes));
    spec
}

fn service(id: u128, label_bytes: usize) -> Object {
    Object::Service(Arc::new(Service::new(ServiceId(id), spec(&format!("s{id}"), label_bytes))))
}

fn task(label_bytes: usize) -> Change {
    let task = Task::new(TaskId(9), WEB, 1, Arc::default());
    Change::Create(Object::Task(Arc::new(Task { service_labels: spec("web", label_bytes).labels, ..task })))
}

fn by_user(change: Change) -> Txn {
    Txn { changes: vec![change], ..Txn::default() }
}

fn by_leader(change: Change) -> Txn {
    Txn { term: Some(1), ..by_user(change) }
}

/// Whether a store with one service of 1000 bytes admits `txn` when it is `percent` full.
fn admits(percent: u64, txn: &Txn) -> bool {
    let view = Store::restore(1, [service(WEB.0, 1000)]).view();
    let usage = Usage { used: QUOTA_BYTES * percent / 100, limit: QUOTA_BYTES };
    check(&view, txn, encode_entry(txn).len() as u64, usage).is_ok()
}

#[test]
fn each_kind_of_write_stops_at_its_own_limit() {
    let view = Store::restore(1, [service(WEB.0, 1000)]).view();
    let status = Change::TaskStatus { task: TaskId(9), status: TaskStatus::default() };
    for (what, txn, admitted) in [
        ("a new service", by_user(Change::Create(service(2, 0))), [true, false, false]),
        ("a large edit", by_user(Change::Replace(service(1, 100_000))), [true, false, false]),
        ("a large task", by_leader(task(100_000)), [true, false, false]),
        ("a small edit", by_user(Change::Replace(service(1, 2000))), [true, true, false]),
        ("a small task", by_leader(task(10)), [true, true, false]),
        ("an edit that shrinks", by_user(Change::Replace(service(1, 0))), [true; 3]),
        ("a status", by_leader(status), [true; 3]),
        ("a delete", by_user(Change::Delete(ObjectRef::Service(WEB))), [true; 3]),
        ("a service removal", control::remove_service(&view, WEB, WallTime(0)).unwrap(), [true; 3]),
    ] {
        assert_eq!([99, 100, 200].map(|percent| admits(percent, &txn)), admitted, "{what}");
    }
}

#[test]
fn a_delete_does_not_carry_a_create_past_the_quota() {
    let changes = vec![Change::Delete(ObjectRef::Service(WEB)), Change::Create(service(2, 5000))];
    assert!(!admits(100, &Txn { changes, ..Txn::default() }));
}

#[test]
fn concurrent_writes_cannot_share_the_last_free_bytes() {
    let (quota, view) = (Arc::new(Quota::default()), View::default());
    quota.stored.store(quota.usage().limit - 150_000, Relaxed);
    let txn = by_user(Change::Create(service(2, 100_000)));
    let admit = || quota.admit(&view, &txn, encode_entry(&txn).len());
    let first = admit().unwrap();
    assert!(admit().unwrap_err().to_string().starts_with("the cluster's store is full"));
    drop(first);
    admit().unwrap();
}

#[test]
fn the_tracked_size_is_the_size_of_the_snapshot() {
    let (quota, mut store) = (Quota::default(), Store::new());
    let changes = [
        Change::Create(service(1, 500)),
        Change::Create(service(2, 70_000)),
        task(30),
        Change::TaskDesired { task: TaskId(9), desired: TaskState::Shutdown },
        Change::Replace(service(2, 3)),
        Change::Delete(ObjectRef::Task(TaskId(9))),
    ];
    for (index, change) in (1..).zip(changes) {
        quota.applied(&store.apply(index, 1, &by_user(change)).unwrap());
        assert_eq!(quota.stored.load(Relaxed), wire::write_snapshot(&store, std::io::sink()).unwrap(), "{index}");
    }
}
