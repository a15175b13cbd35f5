//! The verdict for every state of three disks, and what the record remembers of a disk.

use super::*;
use crate::control::volume as control;
use crate::store::testing::cluster;
use crate::store::{Object, Store, Txn};
use crate::{DiskId, WallTime};

const NAME: &str = "data";
const HOLDER: NodeId = NodeId(1);

/// What a node has under the volume's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Has {
    Nothing,
    Unreadable,
    /// It had the recorded copy before a recovery, and has not reported since.
    Outdated,
    Recorded,
    Older,
    Newer,
    Unrelated,
    Sealed,
    Delivered,
    Snapshot,
    Released,
}
use Has::*;

const ALL: [Has; 11] =
    [Nothing, Unreadable, Outdated, Recorded, Older, Newer, Unrelated, Sealed, Delivered, Snapshot, Released];

fn recorded() -> CopyStamp {
    CopyStamp { generation: 4, ..CopyStamp::new(7, CopyOrigin::Local) }
}

fn held(stamp: CopyStamp) -> HeldCopy {
    HeldCopy { stamp, content: CopyContent::Data, disowned: false }
}

fn disk(node: NodeId, has: Has) -> Disk {
    let stamp = match has {
        Nothing | Unreadable => None,
        Recorded | Outdated | Released => Some(recorded()),
        Older => Some(CopyStamp { generation: 2, ..recorded() }),
        Newer => Some(CopyStamp { generation: 8, ..recorded() }),
        Unrelated => Some(CopyStamp { lineage: 9, ..recorded() }),
        Sealed => Some(CopyStamp { handover: Some(Handover { move_id: "m".into(), to: NodeId(2) }), ..recorded() }),
        Delivered => Some(recorded().delivered()),
        // It was moved once before its first use.
        Snapshot => {
            Some(CopyStamp { parent: 7, generation: 2, is_restored: true, ..CopyStamp::new(8, CopyOrigin::Move) })
        }
    };
    Disk {
        id: Some(DiskId(node.0)),
        is_outdated: has == Outdated,
        unreadable: Vec::from_iter((has == Unreadable).then(|| NAME.to_owned())),
        copies: stamp.map(|stamp| (NAME.to_owned(), held(stamp))).into_iter().collect(),
        ..Disk::new(node)
    }
}

/// Node 1 is the recorded one. A state of `None` is a removed node.
fn store(nodes: [(Option<NodeState>, Has); 3]) -> Store {
    store_at(nodes, |node| node.0 as u8)
}

/// `host` gives the last byte of a node's address.
fn store_at(nodes: [(Option<NodeState>, Has); 3], host: fn(NodeId) -> u8) -> Store {
    let mut objects = cluster([]).objects();
    let mut record =
        Volume { current: Some(CurrentCopy::of(&recorded())), disk: Some(DiskId(1)), ..Volume::new(NAME, HOLDER) };
    for (id, (state, has)) in (1..).map(NodeId).zip(nodes) {
        let at = objects.iter().position(|it| it.object_ref() == ObjectRef::Node(id)).unwrap();
        let (Object::Node(node), Some(state)) = (objects.remove(at), state) else { continue };
        let status = NodeStatus { state, addr: Some([10, 0, 0, host(id)].into()), ..NodeStatus::default() };
        let description = node.description.clone().map(crate::feature::advertise);
        objects.extend([Node { status, description, ..(*node).clone() }.into(), disk(id, has).into()]);
        let given_up = GivenUpCopy { disk: DiskId(id.0), lineage: 7, reason: GiveUpReason::Released };
        record.given_up.extend((has == Released).then_some(given_up));
    }
    Store::restore(1, objects.into_iter().chain([record.into()]))
}

fn apply(store: &mut Store, changes: Vec<Change>) {
    store.apply(store.view().index() + 1, 1, &Txn { changes, ..Txn::default() }).unwrap();
}

#[test]
fn every_state_of_three_disks_gets_a_safe_verdict() {
    let (up, down) = (Some(NodeState::Ready), Some(NodeState::Down));
    let others: Vec<_> = [up, down].into_iter().flat_map(|state| ALL.map(|has| (state, has))).collect();
    let holders = others.iter().copied().filter(|(_, has)| *has != Released).chain([(None, Nothing)]);
    let mut counts = [0; 4];
    for first in holders {
        for nodes in others.iter().flat_map(|second| others.iter().map(move |third| [first, *second, *third])) {
            let view = store(nodes).view();
            let record = view.volume_by_name(NAME).unwrap();
            let (verdict, kept) = (judge(&view, record), worth_keeping(&view, record));
            let is_up_with = |wanted: &[Has]| nodes.iter().any(|(state, has)| *state == up && wanted.contains(has));
            let has_good_copy = first.0 == up && [Recorded, Newer, Delivered, Snapshot].contains(&first.1);
            let is_right = match &verdict {
                Verdict::Use => has_good_copy && (first.1 == Snapshot || first.1 == Newer || !is_up_with(&[Newer])),
                Verdict::Follow(node, _) => {
                    let has = nodes[node.0 as usize - 1].1;
                    let has_none = [Nothing, Older, Unrelated, Sealed].contains(&first.1);
                    let has_yielded = has_none || first.0 == down && (has == Newer || first.1 == Unreadable);
                    let is_best = has == Newer || nodes[1..].iter().all(|(_, other)| *other != Newer);
                    [Recorded, Newer, Delivered].contains(&has) && has_yielded && is_best
                }
                Verdict::Wait(_) => !has_good_copy || nodes[1..].iter().any(|(_, has)| *has == Newer),
                Verdict::Lost(_) => !has_good_copy && !is_up_with(&[Unreadable, Outdated, Recorded, Newer, Delivered]),
            };
            assert!(is_right, "{verdict:?} for {nodes:?}");
            for (node, (_, has)) in (1..).map(NodeId).zip(nodes).skip(1) {
                let may_be_needed = [Newer, Unreadable].contains(&has) || verdict != Verdict::Use && has != Nothing;
                assert!(kept.contains(&node) || !may_be_needed, "{node} may be pruned in {nodes:?}");
            }
            let is_beyond_doubt =
                first.0 != up && nodes[1..].iter().all(|it| [Nothing, Sealed, Released, Snapshot].contains(&it.1));
            assert!(!is_beyond_doubt || matches!(verdict, Verdict::Lost(_)), "{verdict:?} for {nodes:?}");
            counts[match verdict {
                Verdict::Use => 0,
                Verdict::Follow(..) => 1,
                Verdict::Wait(_) => 2,
                Verdict::Lost(_) => 3,
            }] += 1;
        }
    }
    assert!(counts.iter().all(|count| *count > 500), "{counts:?}");
}

#[test]
fn a_released_copy_stays_released_on_any_node_until_a_user_removes_it() {
    let up = Some(NodeState::Ready);
    let mut store = store([(None, Nothing), (up, Nothing), (up, Nothing)]);
    let release = control::release(&store.view(), NAME, WallTime(0)).unwrap();
    apply(&mut store, release.changes);
    let mut report = |copy: Option<HeldCopy>| {
        let (node, gone) = (NodeId(2), Vec::from_iter(copy.is_none().then(|| NAME.to_owned())));
        let changed = copy.map(|copy| (NAME.to_owned(), copy)).into_iter().collect();
        let id = Change::NodeDisk { node, id: Some(DiskId(1)), unreadable: Vec::new() };
        apply(&mut store, vec![Change::NodeVolumes { node, changed, gone }, id]);
        let view = store.view();
        (with_data(&view, NAME).count(), crate::plan::reap_volumes(&view).len())
    };
    assert_eq!([report(Some(held(recorded()))), report(None), report(Some(held(recorded())))], [(0, 0); 3]);
    assert_eq!(report(Some(HeldCopy { content: CopyContent::Removed, ..held(recorded()) })), (0, 1));
    assert_eq!(report(Some(held(recorded()))), (1, 1));
}

#[test]
fn a_clone_of_the_disk_is_not_followed_while_the_original_may_run() {
    for (state, is_followed) in [(Some(NodeState::Down), false), (None, true)] {
        let mut store = store([(state, Recorded), (Some(NodeState::Ready), Recorded), (None, Nothing)]);
        apply(&mut store, vec![Change::NodeDisk { node: NodeId(2), id: Some(DiskId(1)), unreadable: Vec::new() }]);
        let view = store.view();
        assert_eq!(matches!(judge(&view, view.volume_by_name(NAME).unwrap()), Verdict::Follow(..)), is_followed);
    }
}

#[test]
fn an_adoption_holds_against_a_copy_that_is_reported_later() {
    let up = Some(NodeState::Ready);
    let mut store = store([(up, Nothing), (up, Sealed), (up, Nothing)]);
    let chosen = disk(NodeId(2), Sealed).copies.remove(NAME).unwrap().stamp;
    let adoption = control::adopt(&store.view(), NAME, NodeId(2), &chosen, WallTime(0)).unwrap();
    apply(&mut store, adoption.changes);
    let late = Change::NodeVolumes { node: NodeId(3), changed: disk(NodeId(3), Newer).copies, gone: Vec::new() };
    apply(&mut store, vec![late, Change::Delete(ObjectRef::Node(NodeId(2)))]);
    let view = store.view();
    let record = view.volume_by_name(NAME).unwrap();
    assert!(matches!(judge(&view, record), Verdict::Lost(_)) && record.disk == Some(DiskId(2)), "{record:?}");
    assert_eq!(worth_keeping(&view, record), [NodeId(3)]);
}

#[test]
fn the_remedy_for_a_missing_volume_names_a_copy_that_a_move_has_left() {
    let up = Some(NodeState::Ready);
    for (state, is_named) in [(up, true), (Some(NodeState::Down), false)] {
        let view = store([(up, Nothing), (state, Sealed), (up, Unrelated)]).view();
        let problem = problem(&view, view.volume_by_name(NAME).unwrap()).unwrap();
        let adoption = format!("swarm volume adopt data {}", view.node_name(NodeId(2)));
        assert_eq!(problem.contains(&adoption), is_named, "{problem}");
    }
}

#[test]
fn the_record_comes_to_rest_among_the_nodes_that_one_host_has_been() {
    let states = [NodeState::Ready, NodeState::Down].map(Some);
    let all: Vec<_> = states.into_iter().flat_map(|state| ALL.map(|has| (state, has))).collect();
    for nodes in all.iter().flat_map(|first| all.iter().map(|second| [*first, *second, (states[1], Recorded)])) {
        let mut store = store_at(nodes, |_| 1);
        let rests = (0..4).any(|_| {
            let view = store.view();
            let changes = follow(&view, view.volume_by_name(NAME).unwrap());
            changes.is_empty() || {
                apply(&mut store, changes);
                false
            }
        });
        assert!(rests, "{nodes:?}");
    }
}

#[test]
fn a_write_during_a_move_is_recorded() {
    let up = Some(NodeState::Ready);
    let view = store([(up, Recorded), (up, Nothing), (up, Nothing)]).view();
    let mut record = Volume::clone(view.volume_by_name(NAME).unwrap());
    record.moving = Some(VolumeMove::new(NodeId(2), WallTime(0)));
    assert_eq!(follow(&view, &record), []);
    let written = record.clone();
    record.current.iter_mut().for_each(|current| current.is_empty = true);
    assert_eq!(follow(&view, &record), [Change::Replace(written.into())]);
}

#[test]
fn a_copy_that_is_delivered_in_the_place_of_a_released_one_is_followed() {
    let (up, node) = (Some(NodeState::Ready), NodeId(2));
    for (has, is_followed) in [(Delivered, true), (Newer, false)] {
        let mut store = store([(up, Sealed), (up, Released), (up, Nothing)]);
        let report = Change::NodeVolumes { node, changed: disk(node, has).copies, gone: Vec::new() };
        apply(&mut store, vec![disown(node, NAME, &held(recorded())), report]);
        let view = store.view();
        assert_eq!(matches!(judge(&view, view.volume_by_name(NAME).unwrap()), Verdict::Follow(..)), is_followed);
    }
}

#[test]
fn the_remedy_names_other_data_on_a_host_that_has_joined_again() {
    for (has, disk, is_named) in [(Unrelated, 1, true), (Sealed, 1, true), (Nothing, 1, false), (Unrelated, 2, false)] {
        let mut store =
            store_at([(Some(NodeState::Down), Nothing), (Some(NodeState::Ready), has), (None, Nothing)], |_| 1);
        let rejoin = Change::NodeDisk { node: NodeId(2), id: Some(DiskId(disk)), unreadable: Vec::new() };
        apply(&mut store, vec![Change::Delete(ObjectRef::Disk(HOLDER)), rejoin]);
        let view = store.view();
        let problem = problem(&view, view.volume_by_name(NAME).unwrap()).unwrap_or_default();
        assert_eq!(problem.contains(&format!("swarm volume adopt data {}", NodeId(2))), is_named, "{has:?}: {problem}");
    }
}

#[test]
fn the_remedy_names_an_old_copy_if_the_host_has_joined_again_without_the_volume() {
    let (up, host) = (Some(NodeState::Ready), |node: NodeId| if node == NodeId(3) { 3 } else { 1 });
    let mut store = store_at([(Some(NodeState::Down), Recorded), (up, Nothing), (up, Sealed)], host);
    let problem = |store: &Store| problem(&store.view(), store.view().volume_by_name(NAME).unwrap());
    assert_eq!(problem(&store), None, "the disk may still come back");
    let rejoin = Change::NodeDisk { node: NodeId(2), id: Some(DiskId(1)), unreadable: Vec::new() };
    apply(&mut store, vec![Change::Delete(ObjectRef::Disk(HOLDER)), rejoin]);
    let problem = problem(&store).unwrap();
    assert!(problem.contains("which has joined again") && problem.contains("uses a copy from a move"), "{problem}");
}

#[test]
fn the_list_of_copies_tells_each_standing_apart() {
    let up = Some(NodeState::Ready);
    for (has, expected) in [
        (Recorded, CopyState::Equal),
        (Newer, CopyState::Newer),
        (Sealed, CopyState::Old),
        (Snapshot, CopyState::Restored),
        (Released, CopyState::GivenUp),
        (Unrelated, CopyState::Separate),
        (Unreadable, CopyState::Unknown),
    ] {
        let view = store([(up, Recorded), (up, has), (up, Nothing)]).view();
        let record = view.volume_by_name(NAME).unwrap();
        let state = |node: NodeId| listed_state(&view, record, node, view.disk(node).unwrap().copies.get(NAME));
        assert_eq!([HOLDER, NodeId(2)].map(state), [CopyState::Current, expected], "{has:?}");
    }
}

#[test]
fn a_cancelled_move_hides_no_copy_on_a_host_that_has_joined_again() {
    for has in [Snapshot, Delivered] {
        let nodes = [(Some(NodeState::Down), Nothing), (Some(NodeState::Ready), has), (None, Nothing)];
        let mut store = store_at(nodes, |_| 1);
        let mut record = Volume::clone(store.view().volume_by_name(NAME).unwrap());
        record.current.as_mut().unwrap().cancelled.push("m".into());
        let rejoin = Change::NodeDisk { node: NodeId(2), id: Some(DiskId(1)), unreadable: Vec::new() };
        apply(&mut store, vec![Change::Replace(record.into()), Change::Delete(ObjectRef::Disk(HOLDER)), rejoin]);
        let view = store.view();
        let record = view.volume_by_name(NAME).unwrap();
        let problem = problem(&view, record).unwrap();
        assert!(problem.contains("swarm volume adopt data"), "{has:?}: {problem}");
        // A restore has replaced the recorded copy, but a delivered one may be from the cancelled move.
        assert_eq!(matches!(judge(&view, record), Verdict::Follow(NodeId(2), _)), has == Snapshot);
    }
}

#[test]
fn a_volume_stays_reserved_on_a_host_that_has_joined_again_without_its_disk() {
    let up = Some(NodeState::Ready);
    let host = |node: NodeId| if node == NodeId(3) { 3 } else { 1 };
    let view = store_at([(Some(NodeState::Down), Nothing), (up, Nothing), (up, Nothing)], host).view();
    assert_eq!(worth_keeping(&view, view.volume_by_name(NAME).unwrap()), [NodeId(2)]);
}

#[test]
fn a_restore_gives_an_old_copy_up_only_if_the_current_one_was_not_intact() {
    let up = Some(NodeState::Ready);
    let given_up = Standing::GivenUp(Some(GiveUpReason::Restore));
    for (before, expected) in [(Newer, Standing::Old), (Nothing, given_up), (Older, given_up), (Outdated, given_up)] {
        let mut store = store([(up, before), (up, Sealed), (up, Unrelated)]);
        let source = [(NAME.to_owned(), RestoreSource::default())];
        let start = crate::control::backup::start_restore(&store.view(), &source, HOLDER, WallTime(1)).unwrap();
        apply(&mut store, start.changes);
        let cutover = control::begin_cutover(&store.view(), NAME, WallTime(2)).unwrap();
        apply(&mut store, cutover.changes);
        let restored = disk(HOLDER, Snapshot);
        let stamp = restored.copies[NAME].stamp.clone();
        apply(&mut store, vec![Change::Replace(restored.into())]);
        let finish = control::finish_move(&store.view(), NAME, Some(&stamp), WallTime(3)).unwrap();
        apply(&mut store, finish.changes);

        let view = store.view();
        let record = view.volume_by_name(NAME).unwrap();
        let found = Vec::from_iter(standings(&view, record).map(|(.., standing)| standing));
        assert_eq!(found, [Standing::Current, expected, given_up], "{before:?}");
        assert_eq!(record.stale.contains(&NodeId(2)), expected == Standing::Old);
    }
}
