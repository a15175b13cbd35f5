//! Downloads snapshots: for a restore, for a verification, and the files of the cluster.

use super::helper::{self, Helper};
use super::restic::Restic;
use super::{BoundBackups, Turn};
use crate::backend::internal;
use crate::tasks::host::limits;
use crate::tasks::spec::environment;
use api::backend::{Archive, Failure};
use runtime::spec::{ContainerSpec, Mount, MountKind, ProcessSpec};
use runtime::volumes::transfer::{Restored, Scratch};
use std::collections::VecDeque;
use swarm_core::backup::snapshot::Snapshot;
use swarm_core::backup::{Location, Stage, Verify};
use swarm_core::model::{MountSource, clean_path};
use swarm_core::spec::local_volumes;
use swarm_core::volume_move::Pass;
use tokio_util::io::ReaderStream;

/// Where a verification finds the output of a backup command.
const DUMP_DIR: &str = "/backup";
/// Of a failed verification's output.
const LINES_SHOWN: usize = 7;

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
            let (copy, _) = self.download(stage.location.clone(), &stage.snapshot, &turn).await?;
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

    /// The command has only a loopback interface, no secrets and no other mounts, so it cannot harm the service.
    pub(super) async fn verify(&self, verify: &Verify) -> Result<(), Failure> {
        let (turn, container) = (self.turn(&verify.location.volume).await, &verify.task.spec.container);
        let image = helper::image(&self.engine, &verify.image).await?;
        let (copy, snapshot) = self.download(verify.location.clone(), &verify.snapshot, &turn).await?;
        turn.report("verifying", 0, 0);
        let sources: Vec<&str> =
            local_volumes(&verify.task).iter().filter(|it| it.name == turn.volume).map(|it| it.source).collect();
        let mounts = container.mounts.iter().filter_map(|mount| match &mount.source {
            MountSource::Volume { name, subpath, .. } if sources.contains(&name.as_str()) => {
                Some(match subpath.as_str() {
                    "" => helper::bind(copy.data(), clean_path(&mount.target), false),
                    below => {
                        let kind = MountKind::Within { directory: copy.data(), path: below.into() };
                        Mount { target: clean_path(&mount.target).into(), kind, read_only: false }
                    }
                })
            }
            _ => None,
        });
        let or = |own: &String, image: &String| if own.is_empty() { image.clone() } else { own.clone() };
        let mut spec = ContainerSpec {
            process: ProcessSpec {
                args: verify.policy.verify.clone(),
                env: environment(&image.config.env, &container.env, "verify"),
                cwd: or(&container.dir, &image.config.working_dir),
                user: or(&container.user, &image.config.user),
                additional_groups: container.groups.clone(),
                ..ProcessSpec::default()
            },
            mounts: if snapshot.is_dump() {
                vec![helper::bind(copy.data(), DUMP_DIR, false)]
            } else {
                mounts.collect()
            },
            resources: limits(&verify.task.spec.resources),
            shm_size: container.shm_size_bytes,
            init: true,
            ..ContainerSpec::default()
        };
        let (mut helper, mut said) = (Helper::new(&self.engine, "backup"), VecDeque::new());
        let files = helper.secrets(&[("hosts", "127.0.0.1 localhost\n::1 localhost\n")]);
        spec.mounts.push(helper::bind(files.map_err(|error| internal(&error))?.join("hosts"), "/etc/hosts", true));
        helper.start(spec, &image, &verify.image.name).await?;
        while let Some((_, line)) = helper.line().await? {
            said.push_back(line.chars().take(130).collect::<String>());
            said.drain(..said.len().saturating_sub(LINES_SHOWN));
        }
        match helper.finish().await? {
            0 => Ok(()),
            code => {
                let message = format!(
                    "the verify command exited with {code} on snapshot {:.8}: {}",
                    snapshot.id,
                    Vec::from(said).join(" ")
                );
                Err(Failure::Internal(message.trim_end_matches([':', ' ']).to_owned()))
            }
        }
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
