//! The rules by which a node keeps its standbys whole. The runtime and the simulator share them.

use crate::WallTime;
use crate::model::Labels;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A node's standbys by the volume's name. It is replaced as a whole, which publishes all volumes of a round at once.
pub type Manifest = BTreeMap<String, Published>;

/// The generation of a volume that a promotion takes. Nothing writes to it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Published {
    pub round: u64,
    /// 0 or 1.
    pub generation: usize,
    /// Both as in [`crate::model::StandbyCopy`].
    pub lineage: u64,
    pub time: WallTime,
    /// The volume's labels.
    pub labels: Labels,
}

/// The open round of each volume. It is not stored, so a restart ends every round.
#[derive(Debug, Default)]
pub struct Generations(BTreeMap<String, Open>);

#[derive(Debug)]
struct Open {
    round: u64,
    /// The volume's labels, once the spare generation has this round's data on disk.
    received: Option<Labels>,
}

impl Published {
    /// Whether it is the copy that a promotion was decided on, or a later one.
    pub fn suits(&self, promotion: &crate::model::Promotion) -> bool {
        self.lineage == promotion.lineage && self.time >= promotion.copied
    }
}

impl Generations {
    /// Ends the volume's earlier round. `round` must differ from all earlier ones.
    pub fn open(&mut self, name: &str, round: u64) {
        self.0.insert(name.to_owned(), Open { round, received: None });
    }

    /// Ends the volume's round, which can then publish none of its volumes.
    pub fn close(&mut self, name: &str) {
        self.0.remove(name);
    }

    /// The generation that the round may write to. `None`, here and below, if the round has ended.
    pub fn begin_write(&mut self, manifest: &Manifest, name: &str, round: u64) -> Option<usize> {
        self.find(name, round)?.received = None;
        Some(spare(manifest, name))
    }

    /// Notes that the generation is complete and synced.
    pub fn end_write(&mut self, name: &str, round: u64, labels: Labels) -> Option<()> {
        self.find(name, round).map(|open| open.received = Some(labels))
    }

    /// Ends the round, and returns the manifest to store. `None` unless each of the volumes is complete.
    pub fn publish(
        &mut self,
        mut manifest: Manifest,
        round: u64,
        lineages: &BTreeMap<String, u64>,
        time: WallTime,
    ) -> Option<Manifest> {
        for (name, &lineage) in lineages {
            let labels = self.find(name, round)?.received.take()?;
            self.close(name);
            manifest
                .insert(name.clone(), Published { round, generation: spare(&manifest, name), lineage, time, labels });
        }
        Some(manifest)
    }

    fn find(&mut self, name: &str, round: u64) -> Option<&mut Open> {
        self.0.get_mut(name).filter(|open| open.round == round)
    }
}

fn spare(manifest: &Manifest, name: &str) -> usize {
    manifest.get(name).map_or(0, |published| usize::from(published.generation == 0))
}
