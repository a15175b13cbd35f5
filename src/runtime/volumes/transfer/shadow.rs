//! Shadow copies, `.transfer/shadow/NAME`, from which a backup or a standby is sent while the volume's containers run on.
//!
//! Backups and rounds share one [mirror](super::mirror) of a volume. A backup needs it unchanged for as long as it uploads,
//! so the rounds may get a second one.

use super::content::{BLOCK_BYTES, SpaceCheck, reflink};
use super::error::{Result, TransferError};
use super::index::Index;
use super::mirror::{Mirror, Stage};
use super::send::{Pass, SETTLE};
use super::{Transfers, entries, lock, staging, stream};
use crate::image::layer::in_root::open_host_dir;
use crate::pieces::Archive;
use crate::volumes::watch::Watch;
use crate::volumes::{DATA, failed};
use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use swarm_model::NodeId;

const SHADOWS: &str = "shadow";
/// In the directory of a volume's shadow copy: the second one, and a file that says that the volume has had a round.
const FOR_ROUNDS: &str = "rounds";
const HAS_STANDBY: &str = "has-standby";

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ShadowId {
    pub volume: String,
    /// It is the second one, which no backup reads.
    pub is_for_rounds: bool,
}

impl ShadowId {
    pub fn shared(volume: &str) -> Self {
        Self { volume: volume.to_owned(), is_for_rounds: false }
    }

    pub fn for_rounds(volume: &str) -> Self {
        Self { volume: volume.to_owned(), is_for_rounds: true }
    }
}

/// A shadow copy that is not being updated.
pub(super) struct Shadow {
    mirror: Mirror,
    /// The standby round whose freeze it shows, and the node that may fetch it.
    round: Option<(u64, Option<NodeId>)>,
}

/// Tells whether a container has been given the volume since this was created.
pub struct NewUsers(Watch);

impl NewUsers {
    pub fn exist(&self) -> bool {
        self.0.was_used()
    }
}

/// Whether a volume in the directory `volumes` may have a standby on another host.
pub fn has_standby_sources(volumes: &Path) -> bool {
    entries(&volumes.join(staging::TRANSFER).join(SHADOWS)).iter().any(|dir| dir.join(HAS_STANDBY).exists())
}

impl Transfers {
    /// The directory with the shadow copy's files.
    pub fn shadow_path(&self, id: &ShadowId) -> PathBuf {
        self.shadow_dir(id).join(DATA)
    }

    pub fn watch_users(&self, name: &str) -> NewUsers {
        NewUsers(self.volumes.watches.watch(name))
    }

    /// Whether a shadow copy shares its blocks with the volume.
    pub fn has_reflinks(&self) -> Result<bool> {
        let scratch = self.scratch()?;
        let create =
            |name: &str| File::options().read(true).write(true).create_new(true).open(scratch.path().join(name));
        let trial = create("from").and_then(|from| Ok(reflink(&from, &create("to")?)));
        Ok(trial.map_err(failed("write", scratch.path()))?)
    }

    /// Makes the shadow copy equal to the volume. It fails if that would leave less than `reserve_bytes` free.
    pub fn update_shadow(&self, id: &ShadowId, stage: Stage, reserve_bytes: u64) -> Result<()> {
        let mut mirror = lock(&self.shadows).remove(id).map(|shadow| shadow.mirror).unwrap_or_default();
        let check_space = || match self.free_bytes().map_err(io::Error::other)? {
            free if free < reserve_bytes => Err(io::ErrorKind::StorageFull.into()),
            _ => Ok(()),
        };
        self.mirror_volume(&id.volume, &self.shadow_dir(id), &mut mirror, stage, &check_space)?;
        lock(&self.shadows).insert(id.clone(), Shadow { mirror, round: None });
        Ok(())
    }

    /// As [`Mirror::update`], from a volume to the data directory in `dir`.
    pub(super) fn mirror_volume(
        &self,
        name: &str,
        dir: &Path,
        mirror: &mut Mirror,
        stage: Stage,
        check_space: SpaceCheck<'_>,
    ) -> Result<()> {
        let (volume, source) = self.open_source(name)?;
        mirror.update(&source, &staging::open_data(dir)?, stage, check_space)?;
        // A volume that is removed meanwhile would look like one whose files were all deleted.
        if self.volumes.read(name)? != volume {
            return Err(crate::volumes::VolumeError::NotFound(name.to_owned()).into());
        }
        Ok(())
    }

    /// The volume's size at the last update. `None` if the next update has to copy everything.
    pub fn shadow_bytes(&self, id: &ShadowId) -> Option<u64> {
        lock(&self.shadows).get(id).map(|shadow| shadow.mirror.disk_bytes())
    }

    /// Notes that the shadow copy is exact, and belongs to a standby's round until its next update. Returns the earlier rounds
    /// since which it knows what has changed.
    pub fn assign_shadow(&self, id: &ShadowId, round: u64, target: Option<NodeId>) -> Result<Vec<u64>> {
        let marker = self.shadow_dir(&ShadowId::shared(&id.volume)).join(HAS_STANDBY);
        if !marker.exists() {
            File::create(&marker).map_err(failed("create", &marker))?;
        }
        let mut mirror = lock(&self.shadows).remove(id).ok_or(TransferError::Superseded)?.mirror;
        mirror.compare_clones();
        let bases = mirror.journal.rounds();
        mirror.journal.begin(round);
        lock(&self.shadows).insert(id.clone(), Shadow { mirror, round: Some((round, target)) });
        Ok(bases)
    }

    /// Whether the leader has named `node` as the target of this round of the volume.
    pub fn is_round_target(&self, name: &str, round: u64, node: NodeId) -> bool {
        lock(&self.shadows).iter().any(|(id, shadow)| id.volume == name && shadow.round == Some((round, Some(node))))
    }

    /// On the source of a standby: what differs between the round's shadow copy and `index`. The stream fails if a backup
    /// or another round updates the shadow copy meanwhile.
    pub fn send_shadow(self: &Arc<Self>, name: &str, round: u64, index: impl io::Read) -> Result<Archive> {
        let index = Index::read(io::BufReader::new(index))?;
        let id = self.shadow_of(name, round)?;
        let since = |base| lock(&self.shadows).get(&id)?.mirror.journal.since(base).cloned();
        let changes = index.since.map(|base| since(base).ok_or(TransferError::Superseded)).transpose()?;
        let volume = self.volumes.read(name)?;
        let path = self.shadow_path(&id);
        let root = open_host_dir(&path).map_err(failed("open", &path))?;
        let this = Arc::clone(self);
        stream(move |out| {
            let pass = Pass { volume: &volume, root: &root, index: &index, last: false, settle: SETTLE };
            let confirm = || this.shadow_of(&volume.name, round).map(drop);
            match &changes {
                Some(changes) => pass.send_changes(changes, out, confirm),
                None => pass.send_in(BLOCK_BYTES, out, confirm),
            }
        })
    }

    fn shadow_of(&self, name: &str, round: u64) -> Result<ShadowId> {
        let is_assigned = |shadow: &Shadow| shadow.round.is_some_and(|(own, _)| own == round);
        let shadows = lock(&self.shadows);
        let found = shadows.iter().find(|(id, shadow)| id.volume == name && is_assigned(shadow));
        found.map(|(id, _)| id.clone()).ok_or(TransferError::Superseded)
    }

    pub fn has_standby_sources(&self) -> bool {
        has_standby_sources(&self.volumes.dir)
    }

    /// Deletes the shadow copies of all volumes but `wanted`, and of those that a backup is using.
    pub(super) fn discard_shadows_except(&self, wanted: &BTreeSet<String>) {
        let pinned = lock(&self.pinned_shadows);
        for path in entries(&self.shadows_dir()) {
            let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            if !wanted.contains(&name) && pinned.iter().all(|id| id.volume != name) {
                lock(&self.shadows).retain(|id, _| id.volume != name);
                self.volumes.discard(&path);
            }
        }
    }

    /// Deletes the volume's second shadow copy. The caller has its turn.
    pub fn discard_shadow_for_rounds(&self, name: &str) {
        let id = ShadowId::for_rounds(name);
        lock(&self.shadows).remove(&id);
        self.volumes.discard(&self.shadow_dir(&id));
    }

    /// While it is pinned, the shadow copy is not discarded.
    pub fn pin_shadow(&self, id: &ShadowId, is_pinned: bool) {
        let mut pinned = lock(&self.pinned_shadows);
        if is_pinned {
            pinned.insert(id.clone())
        } else {
            pinned.remove(id)
        };
    }

    fn shadow_dir(&self, id: &ShadowId) -> PathBuf {
        let shared = self.shadows_dir().join(&id.volume);
        if id.is_for_rounds { shared.join(FOR_ROUNDS) } else { shared }
    }

    fn shadows_dir(&self) -> PathBuf {
        self.volumes.transfer_dir().join(SHADOWS)
    }
}
