use super::*;
use crate::model::{Cluster, ClusterCa, ClusterSpec, Meta, Node, NodeSpec, NodeStatus};
use crate::store::{Object, ObjectRef, Precondition, Store};
use crate::{ClusterId, Mono};

const WORKER: NodeId = NodeId(1);

fn record(key: u64, class: Class) -> Record {
    Record { key, class, action: "service.update".into(), count: 1, ..Record::default() }
}

fn store(feature_level: u32) -> Store {
    let cluster = Cluster { feature_level, ..Cluster::new(ClusterId(1), ClusterSpec::default(), ClusterCa::default()) };
    let spec = NodeSpec { role: NodeRole::Worker, ..NodeSpec::default() };
    let (meta, status, certificate_role) = (Meta::default(), NodeStatus::default(), NodeRole::Worker);
    let node = Node { id: WORKER, meta, spec, description: None, status, raft: None, certificate_role };
    Store::restore(1, [Object::Cluster(cluster.into()), node.into()])
}

#[test]
fn a_class_is_bounded_by_count_and_bytes_and_evicts_only_its_own() {
    let mut log = Log::default();
    log.append(&record(0, Class::Cluster));
    (1..=3000).for_each(|key| log.append(&record(key, Class::Rejected)));
    let large = Record { fields: vec!["f".repeat(200); 5], ..record(0, Class::Access) };
    (3001..=5000).for_each(|key| log.append(&Record { key, ..large.clone() }));
    let of = |class| log.records().filter(move |record| record.class == class);
    assert_eq!(of(Class::Cluster).count(), 1);
    assert!(of(Class::Rejected).map(|record| record.key).eq(1001..=3000));
    assert_eq!(of(Class::Access).count(), Class::Access.limits().1 / large.bytes());
    assert_eq!(log.last_id(), 5001);
    assert!(log.between(4998, 5001).map(|record| record.id).eq([4999, 5000]));
    assert_eq!(log.between(7, 7).chain(log.between(u64::MAX, 3)).count(), 0);

    let mut copy = Log::default();
    log.records().for_each(|record| copy.insert(record.clone()));
    assert!(copy == log, "a snapshot restores the indexes too");
}

#[test]
fn a_record_is_kept_once_and_a_lost_reply_does_not_hide_a_commit() {
    let unknown = |key| Record { outcome: Outcome::Unknown, ..record(key, Class::Cluster) };
    let success = |key| record(key, Class::Cluster);
    let mut log = Log::default();
    [success(1), success(1), unknown(1), unknown(2), unknown(2), success(2)].iter().for_each(|one| log.append(one));
    let kept: Vec<_> = log.records().map(|record| (record.key, record.outcome)).collect();
    assert_eq!(kept, [(1, Outcome::Success), (2, Outcome::Unknown), (2, Outcome::Success)]);
}

#[test]
fn records_share_the_fate_of_their_transaction_and_cause_no_events() {
    let mut store = store(2);
    let mut txn = Txn { changes: vec![Change::Audit(vec![record(1, Class::Cluster)])], ..Txn::default() };
    txn.preconditions.push(Precondition::Absent(ObjectRef::Cluster));
    assert!(store.apply(2, 1, &txn).is_err());
    assert_eq!(store.view().audit().last_id(), 0);
    txn.preconditions.clear();
    assert_eq!(store.apply(3, 1, &txn), Ok(Vec::new()));
    assert_eq!(store.view().audit().last_id(), 1);
}

#[test]
fn the_leader_takes_records_from_members_at_level_2_and_in_their_own_name() {
    let accept = |level, sender, records| accept(&store(level).view(), sender, records, WallTime(0));
    let forged = Record { node: "manager".into(), ..record(1, Class::Cluster) };
    let honest = Record { node: store(2).view().node_name(WORKER), class: Class::Host, ..forged.clone() };
    assert_eq!(accept(2, WORKER, vec![forged.clone()]).unwrap().changes, [Change::Audit(vec![honest])]);
    assert!(accept(1, WORKER, vec![forged.clone()]).is_err());
    assert!(accept(2, NodeId(9), vec![forged.clone()]).is_err());
    assert!(accept(2, WORKER, vec![forged; BATCH_MAX + 1]).is_err());
    assert_eq!(departure(&store(1).view(), WORKER, 1, WallTime(0)), None);
}

#[test]
fn texts_are_bounded_and_lose_credentials_and_control_characters() {
    let clean = Record {
        object: "x/SWMAPI-1-id-secret".into(),
        detail: "a\n\u{1b}[2J".into(),
        stack: "é".repeat(1000),
        fields: vec!["Labels.a".into(); 1000],
        ..Record::default()
    }
    .sanitized();
    assert_eq!((clean.object.as_str(), clean.detail.as_str()), ("x/[redacted]", "a??[2J"));
    assert!(clean.stack.ends_with("é...") && clean.fields.last().unwrap() == "...");
    assert!(clean.bytes() < 1500, "{}", clean.bytes());
    assert_eq!(clean.clone().sanitized(), clean);
}

#[test]
fn a_flood_from_many_addresses_is_counted_in_few_records_and_hides_no_user() {
    let denied =
        |address: u64| Record { outcome: Outcome::Denied, address: address.to_string(), ..record(0, Class::Rejected) };
    let mut limiter = Limiter::default();
    let mut written = Vec::new();
    for request in 0..60_000 {
        written.extend(limiter.admit(denied(request % 1000), Mono(request)));
        if request % 10_000 == 9_999 {
            written.extend(limiter.flush(Mono(request)));
        }
    }
    assert_eq!(written.iter().map(|record| record.count).sum::<u64>(), 60_000);
    assert!(written.len() < 400, "{}", written.len());
    assert!(written.iter().any(|record| record.address == "*" && record.action == "service.update"));
    let user = User { kind: UserKind::Token, name: "ci".into(), login: String::new() };
    assert!(limiter.admit(Record { user, ..denied(5000) }, Mono(60_000)).is_some());
    assert_eq!(limiter.flush(Mono(1_000_000)), []);
    assert!(limiter.admit(denied(1), Mono(1_000_000)).is_some(), "the limit ends with the flood");
}

#[test]
fn a_full_backlog_drops_the_least_important_records_and_counts_them() {
    let mut backlog = Backlog::default();
    backlog.push(record(0, Class::Host));
    (1..Backlog::RECORDS_MAX as u64 + 5).for_each(|key| backlog.push(record(key, Class::Rejected)));
    assert_eq!((backlog.take_dropped(), backlog.take_dropped()), (5, 0));
    let batch = backlog.batch();
    assert_eq!((batch.len(), batch[0].key, batch[1].key), (BATCH_MAX, 0, 6));
    backlog.delivered(&batch);
    assert_eq!(backlog.records().len(), Backlog::RECORDS_MAX - BATCH_MAX);
}
