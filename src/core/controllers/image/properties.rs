//! Collections that overlap, on old and incomplete reports, never take the last copies.

use super::Stored;
use super::collect::Collector;
use super::tests::{World, content, id, spec};
use crate::NodeId;
use proptest::prelude::*;
use std::collections::BTreeMap;
use std::time::Duration;

const NODES: u128 = 5;
const IMAGES: u8 = 4;
/// A cluster image, and one that a service names. The others were loaded or pulled.
const CLUSTER: u8 = 0;
const DEPLOYED: u8 = 1;

#[derive(Clone, Debug)]
enum Op {
    /// The nodes in the mask report. The others are down.
    Report(u8),
    /// Decides for a node on one of the reports so far.
    Decide(usize, u128),
    /// Carries out one of the decisions so far, however old.
    Remove(usize),
    Arrive {
        node: u128,
        image: u8,
        fetched: bool,
    },
}

fn op() -> impl Strategy<Value = Op> {
    prop_oneof![
        1 => prop_oneof![Just(u8::MAX), any::<u8>()].prop_map(Op::Report),
        3 => (any::<usize>(), 1..=NODES).prop_map(|(report, node)| Op::Decide(report, node)),
        3 => any::<usize>().prop_map(Op::Remove),
        4 => (1..=NODES, 0..IMAGES, any::<bool>()).prop_map(|(node, image, fetched)| Op::Arrive { node, image, fetched }),
    ]
}

type Disks = BTreeMap<NodeId, Vec<Stored>>;

/// The copies that must not fall below two.
fn protected(disks: &Disks, image: u8) -> usize {
    disks.values().flatten().filter(|copy| copy.id == id(image) && (image == CLUSTER || !copy.fetched)).count()
}

proptest! {
    #[test]
    fn the_last_two_copies_and_named_images_stay(
        holders in proptest::sample::subsequence((1..=NODES).collect::<Vec<_>>(), 0..=3),
        ops in proptest::collection::vec(op(), 20..120),
    ) {
        let mut world = World::new(NODES);
        world.push("app:1", None, vec![content(CLUSTER, "amd64", &holders)]);
        world.deploy(spec(&id(DEPLOYED), None));
        let view = world.view();
        let held = Stored { id: id(CLUSTER), fetched: true, held: true, ..Stored::default() };
        let mut disks: Disks = holders.iter().map(|node| (NodeId(*node), vec![held.clone()])).collect();
        let (mut reports, mut decisions) = (vec![Disks::new()], Vec::new());
        for (time, op) in (1..).zip(ops) {
            match op {
                Op::Report(mask) => {
                    reports.push(disks.clone().into_iter().filter(|(node, _)| mask & (1 << node.0) != 0).collect());
                }
                Op::Decide(report, node) => {
                    let collector = Collector::new(&view, &reports[report % reports.len()]);
                    let removable = collector.removable(NodeId(node), Duration::ZERO);
                    decisions.extend(removable.into_iter().map(|image| (NodeId(node), image.clone())));
                }
                Op::Remove(at) if !decisions.is_empty() => {
                    let (node, image) = decisions.swap_remove(at % decisions.len());
                    prop_assert_ne!(&image.id, &id(DEPLOYED));
                    let before: Vec<usize> = (0..IMAGES).map(|image| protected(&disks, image)).collect();
                    // A node removes an image only if it has not been used since the report.
                    disks.entry(node).or_default().retain(|copy| *copy != image);
                    for (image, before) in (0..IMAGES).zip(before) {
                        prop_assert!(protected(&disks, image) >= before.min(2), "image {} on {}", image, node.0);
                    }
                }
                Op::Remove(_) => {}
                Op::Arrive { node, image, fetched } => {
                    let disk = disks.entry(NodeId(node)).or_default();
                    match disk.iter_mut().find(|copy| copy.id == id(image)) {
                        Some(copy) => (copy.last_used, copy.fetched) = (time, copy.fetched && fetched),
                        None => disk.push(Stored { id: id(image), last_used: time, fetched, ..Stored::default() }),
                    }
                }
            }
        }
    }
}
