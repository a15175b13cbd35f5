//! restic's snapshots, and what their tags say.
//!
//! Retention applies only to the cluster's [own](super::writer) snapshots, so a new cluster never expires those of a lost
//! one. An image is stored once, without a cluster's tag, and stays while a snapshot of some cluster's state needs it.

use super::writer::Writer;
use crate::model::{CopyContent, HeldCopy};
use crate::{ClusterId, WallTime};
use serde::{Deserialize, Serialize};

/// The snapshot has the output of a command, in the file [`DUMP_FILE`].
pub const DUMP: &str = "dump";
pub const DUMP_FILE: &str = "dump";
/// No user asked for the snapshot. Those of format version 3 have no such tag, and count as made by hand.
pub const SCHEDULED: &str = "scheduled";
/// The volume was not due, and was only frozen together with one that was. Its own retention ignores the snapshot.
pub const INCIDENTAL: &str = "incidental";
/// No earlier snapshot is continued by the same log, because the volume was new or restored, or the archive has a gap.
pub const BEGINS_CHAIN: &str = "begins-chain";
/// In place of a state, its [`STATE_FILE`] has the target's [earlier passphrases](super::passphrase), one on each line.
pub const PASSPHRASES: &str = "passphrases";
/// The files of the cluster's snapshots.
pub const STATE_FILE: &str = "cluster.backup";
pub const IMAGE_FILE: &str = "image.tar";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Snapshot {
    pub id: String,
    pub time: WallTime,
    pub size_bytes: u64,
    pub tags: Vec<String>,
}

pub fn cluster_tag(cluster: ClusterId) -> String {
    format!("cluster={cluster}")
}

/// Of a snapshot of this copy. `origin=new` says that it did not take over from an earlier copy.
pub fn copy_tags(copy: &HeldCopy) -> Vec<String> {
    let facts = [(copy.stamp.parent == 0, "origin=new"), (copy.content != CopyContent::Data, "content=empty")];
    let facts = facts.into_iter().filter(|(holds, _)| *holds).map(|(_, tag)| tag.to_owned());
    facts.chain([format!("lineage={}", copy.stamp.lineage)]).collect()
}

/// Of a volume's snapshot or a manifest that was started while the stack had this revision.
pub fn stack_tags(stack: &str, revision: u64) -> [String; 2] {
    [format!("stack={stack}"), format!("revision={revision}")]
}

/// Of a snapshot whose files took this much space on their disk.
pub fn allocated_tag(bytes: u64) -> String {
    format!("allocated={bytes}")
}

/// Of a volume's snapshot that the log of this history continues, from no earlier than the offset `start`.
pub fn base_tags(history: &str, start: u64) -> [String; 2] {
    [format!("log={history}"), format!("log-start={start}")]
}

/// Of a snapshot of the log.
pub fn log_tags(archived: &super::Archived) -> Vec<String> {
    base_tags(&archived.history, archived.start).into_iter().chain([format!("log-end={}", archived.end)]).collect()
}

/// Of the snapshot that has this image.
pub fn image_tag(id: &str) -> String {
    format!("image={id}")
}

/// All tags of that snapshot. A registry may give one image several digests, and a kept copy proves only those it knew.
pub fn image_tags(name: &str, id: &str) -> Vec<String> {
    [image_tag(id)].into_iter().chain(name.split_once('@').map(|(_, digest)| format!("manifest={digest}"))).collect()
}

/// Of a snapshot of the state, which was written to the target of this name.
pub fn state_tags<'a>(cluster: ClusterId, target: &str, images: impl Iterator<Item = &'a str>) -> Vec<String> {
    [cluster_tag(cluster), format!("target={target}")]
        .into_iter()
        .chain(images.map(|id| format!("needs={id}")))
        .collect()
}

impl Snapshot {
    pub fn is_dump(&self) -> bool {
        self.tags.iter().any(|tag| tag == DUMP)
    }

    pub fn has_passphrases(&self) -> bool {
        self.tags.iter().any(|tag| tag == PASSPHRASES)
    }

    /// Whether it has a volume's data or the cluster's state.
    pub fn is_data(&self) -> bool {
        self.image().is_none() && !self.has_passphrases()
    }

    pub fn is_scheduled(&self) -> bool {
        self.tags.iter().any(|tag| tag == SCHEDULED)
    }

    pub fn is_incidental(&self) -> bool {
        self.tags.iter().any(|tag| tag == INCIDENTAL)
    }

    pub fn begins_chain(&self) -> bool {
        self.tags.iter().any(|tag| tag == BEGINS_CHAIN)
    }

    /// The stack whose manifests name it, if its backup was completed.
    pub fn stack(&self) -> Option<&str> {
        self.values("stack=").next()
    }

    pub(super) fn set_stack(&mut self, stack: &str) {
        for tag in self.tags.iter_mut().filter(|tag| tag.starts_with("stack=")) {
            *tag = format!("stack={stack}");
        }
    }

    /// The name of the repository that has this snapshot of `volume`. It differs if the volume was [renamed](super::former).
    pub fn repository<'a>(&'a self, volume: &'a str) -> &'a str {
        self.values("repository=").next().unwrap_or(volume)
    }

    pub(super) fn set_repository(&mut self, volume: &str) {
        self.tags.push(format!("repository={volume}"));
    }

    /// See [`copy_tags`].
    pub fn lineage(&self) -> Option<u64> {
        self.number("lineage=")
    }

    /// For this and the next two, see [`base_tags`] and [`log_tags`].
    pub fn log_history(&self) -> Option<&str> {
        self.values("log=").next()
    }

    pub fn log_start(&self) -> Option<u64> {
        self.number("log-start=")
    }

    pub fn log_end(&self) -> Option<u64> {
        self.number("log-end=")
    }

    /// Makes it stand for its data after a replay of the log up to `until`.
    pub(super) fn set_replay(&mut self, until: WallTime, index: Option<u64>, revision: Option<u64>) {
        self.time = until;
        self.tags.retain(|tag| !tag.starts_with("index=") && !tag.starts_with("revision="));
        self.tags.extend(index.map(|index| format!("index={index}")));
        self.tags.extend(revision.map(|revision| format!("revision={revision}")));
        self.tags.push(format!("replay={}", until.0));
    }

    pub fn replay_until(&self) -> Option<WallTime> {
        self.number("replay=").map(WallTime)
    }

    pub fn is_of_new_copy(&self) -> bool {
        self.values("origin=").any(|origin| origin == "new")
    }

    pub fn is_empty(&self) -> bool {
        self.values("content=").any(|content| content == "empty")
    }

    pub fn revision(&self) -> Option<u64> {
        self.number("revision=")
    }

    pub fn writer(&self) -> Option<Writer> {
        Some(Writer { cluster: self.number("cluster=")?, epoch: WallTime(self.number("epoch=").unwrap_or(0)) })
    }

    /// The store's log index when it was started. Format version 3 does not say.
    pub fn index(&self) -> Option<u64> {
        self.number("index=")
    }

    /// Orders one cluster's snapshots, even if a host's clock was wrong.
    pub fn order(&self) -> impl Ord + use<> {
        (self.writer().map(|writer| writer.epoch), self.index(), self.time)
    }

    /// Whether it is from no later than the end of the second `at`.
    pub fn is_up_to(&self, at: Option<WallTime>) -> bool {
        at.is_none_or(|at| self.time.0.div_euclid(1000) <= at.0.div_euclid(1000))
    }

    /// The space that a restored copy takes, which holes make less than its size. Format version 3 does not say.
    pub fn allocated_bytes(&self) -> Option<u64> {
        self.number("allocated=")
    }

    fn number<T: std::str::FromStr>(&self, prefix: &'static str) -> Option<T> {
        self.values(prefix).next()?.parse().ok()
    }

    /// Whether it has the image `id` of the record `name`.
    pub fn has_image(&self, name: &str, id: &str) -> bool {
        image_tags(name, id).iter().all(|tag| self.tags.contains(tag))
    }

    /// The ID of the image that it has.
    pub fn image(&self) -> Option<&str> {
        self.values("image=").next()
    }

    /// For a snapshot of the state, the name that the cluster gave the target.
    pub fn target(&self) -> Option<&str> {
        self.values("target=").next()
    }

    fn values(&self, prefix: &'static str) -> impl Iterator<Item = &str> {
        self.tags.iter().filter_map(move |tag| tag.strip_prefix(prefix))
    }
}

/// The newest snapshot of a volume or of the state, up to the end of the second `at`.
pub fn latest(snapshots: &[Snapshot], at: Option<WallTime>) -> Option<&Snapshot> {
    snapshots.iter().filter(|one| one.is_data() && one.is_up_to(at)).max_by_key(|one| one.order())
}

/// The IDs of the snapshots whose image no snapshot of a state needs.
pub fn unneeded_images(snapshots: &[Snapshot]) -> Vec<String> {
    let needed: std::collections::BTreeSet<&str> = snapshots.iter().flat_map(|one| one.values("needs=")).collect();
    snapshots
        .iter()
        .filter(|one| one.image().is_some_and(|id| !needed.contains(id)))
        .map(|one| one.id.clone())
        .collect()
}
