//! Downloads snapshots: for a restore, for a verification, and the files of the cluster.

use super::helper;
use super::restic::Restic;
use super::trial::{Trial, mounts_of};
use super::{BoundBackups, Turn};
use crate::backend::internal;
use api::backend::{Archive, Failure};
use runtime::volumes::transfer::{Restored, Scratch};
use swarm_core::backup::snapshot::Snapshot;
use swarm_core::backup::{Location, Stage, Verify};
use swarm_core::database::{UNVERIFIABLE, Version};
use swarm_core::volume_move::Pass;
use tokio_util::io::ReaderStream;

/// Where a verification finds the output of a backup command.
const DUMP_DIR: &str = "/backup";

impl BoundBackups {
    async fn download(&self, location: Location, id: &str, turn: &Turn) -> Result<(Scratch, Snapshot), Failure> {
        turn.report("connecting", 0, 0);
        let restic = Restic::new(self, location).await?;
        let snapshot = restic.snapshots().await?.into_iter().find(|snapshot| snapshot.id == id);
        let snapshot = snapshot.ok_or_else(|| Failure::NotFound(format!("snapshot {id:.8} no longer exists")))?;
        // The download stops by itself if it would use up the reserve.
        self.check_space(snapshot.allocated_bytes().unwrap_or(0), "the restored copy")?;
        let scratch = self.on_disk(|transfers| transfers.scratch()).await?;
        // Otherwise a snapshot with another layout would pass for an empty volume.
        std::fs::remove_dir(scratch.data()).map_err(|error| internal(&error))?;
        restic.restore(id, scratch.path(), turn).await?;
        match std::fs::symlink_metadata(scratch.data()).is_ok_and(|found| found.is_dir()) {
            true => Ok((scratch, snapshot)),
            false => {
                Err(Failure::Invalid(format!("snapshot {id:.8} has no directory _data, so swarm did not create it")))
            }
        }
    }

    pub(super) async fn stage(&self, stage: &Stage) -> Result<Option<Pass>, Failure> {
        let download = async {
            let turn = self.turn(&stage.name).await;
            let (copy, base) = self.download(stage.location.clone(), &stage.snapshot, &turn).await?;
            self.check_version(stage, &copy.data()).await?;
            if let Some(replay) = &stage.replay {
                Box::pin(self.replay_log(replay, (&stage.location, &base), &copy.data(), &turn)).await?;
            }
            let (name, move_id) = (stage.name.clone(), stage.move_id.clone());
            self.on_disk(move |transfers| transfers.stage_restored(&name, &move_id, &copy)).await
        };
        self.stage_once(&stage.name, &stage.move_id, download).await
    }

    /// The pass of the restore `move_id`. Only the first call runs `stage`, so the one at the cutover is quick.
    pub(super) async fn stage_once(
        &self,
        name: &str,
        move_id: &str,
        stage: impl Future<Output = Result<(), Failure>>,
    ) -> Result<Option<Pass>, Failure> {
        let state = || {
            let (name, move_id) = (name.to_owned(), move_id.to_owned());
            self.on_disk(move |transfers| transfers.restored(&name, &move_id))
        };
        if state().await? == Restored::Nothing {
            stage.await?;
        }
        match state().await? {
            Restored::Nothing => Err(Failure::Unavailable("the restored copy was discarded".to_owned())),
            Restored::Staged(ticket) => Ok(Some(Pass { ticket: ticket.to_string(), ..Pass::default() })),
            Restored::Installed => Ok(None),
        }
    }

    /// Returns why the database's recipe cannot verify the snapshot, if that is so.
    pub(super) async fn verify(&self, verify: &Verify) -> Result<Option<String>, Failure> {
        let turn = self.turn(&verify.location.volume).await;
        let image = helper::image(&self.engine, &verify.image).await?;
        if verify.is_recipe && Version::of_image(&image.config.env).is_none() {
            return Ok(Some("its image is not built on an official one; set verify in its x-backup".to_owned()));
        }
        let (copy, snapshot) = self.download(verify.location.clone(), &verify.snapshot, &turn).await?;
        turn.report("verifying", 0, 0);
        let mounts = match snapshot.is_dump() {
            true => vec![helper::bind(copy.data(), DUMP_DIR, false)],
            false => mounts_of(&verify.task, &turn.volume, &copy.data(), false),
        };
        let command = verify.policy.verify.clone();
        let trial = Trial::start(&self.engine, &verify.task, (&image, &verify.image), command, mounts).await?;
        let message = match trial.finish().await? {
            (0, _) => return Ok(None),
            (UNVERIFIABLE, why) if verify.is_recipe => return Ok(Some(why)),
            (_, output) if verify.is_recipe => {
                format!("the database cannot read snapshot {:.8}: {output}", snapshot.id)
            }
            (code, output) => format!("the verify command exited with {code} on snapshot {:.8}: {output}", snapshot.id),
        };
        Err(Failure::Internal(message.trim_end_matches([':', ' ']).to_owned()))
    }

    pub(super) async fn fetch_file(
        &self,
        location: Location,
        snapshot: String,
        name: &str,
    ) -> Result<Archive, Failure> {
        let turn = self.turn(&location.volume).await;
        let (copy, _) = self.download(location, &snapshot, &turn).await?;
        let file =
            tokio::fs::File::options().read(true).custom_flags(libc::O_NOFOLLOW).open(copy.data().join(name)).await;
        let file =
            file.map_err(|error| Failure::Invalid(format!("cannot read {name} of snapshot {snapshot:.8}: {error}")))?;
        Ok(Box::pin(ReaderStream::with_capacity(file, 256 << 10)))
    }
}
