//! Runs a database's [recipe](swarm_core::database::Recipe) on its volume: to read the data's version, and to convert a copy.

use super::BoundBackups;
use super::trial::{Trial, mounts_of};
use crate::backend::{helper, internal};
use crate::tasks::spec::environment;
use api::backend::Failure;
use runtime::spec::Mount;
use std::path::Path;
use swarm_core::backup::{Convert, Inspect, Server, Stage};
use swarm_core::database::{self, Action, Fit, Recipe, Version, Versions};
use swarm_core::volume_move::{NeededImage, Pass};

/// At the top of the copy, for what the two images of an upgrade exchange.
const WORK: &str = ".swarm-upgrade";

impl BoundBackups {
    pub(super) async fn inspect_data(&self, inspect: &Inspect) -> Result<Option<Versions>, Failure> {
        let Inspect { recipe, server, previous, volumes } = inspect;
        let directories = self.current_copies(volumes).await?;
        let mounts_at = |((name, _), directory): (&(String, _), _)| mounts_of(&server.task, name, directory, true);
        let mounts = volumes.iter().zip(directories.iter().map(AsRef::as_ref)).flat_map(mounts_at).collect();
        self.versions(*recipe, server, previous.as_ref(), mounts).await
    }

    /// Fails if the database could not open the downloaded snapshot in `data`. It may be the last copy, so a doubt stops nothing.
    pub(super) async fn check_version(&self, stage: &Stage, data: &Path) -> Result<(), Failure> {
        let Some((recipe, server)) = &stage.database else { return Ok(()) };
        let local = Server { image: NeededImage { pull: false, ..server.image.clone() }, task: server.task.clone() };
        let mounts = mounts_of(&server.task, &stage.name, data, true);
        match self.versions(*recipe, &local, Some(&local.image), mounts).await {
            Ok(Some(versions)) if versions.fit() != Fit::Opens => Err(Failure::Invalid(format!(
                "snapshot {:.8} has the data of {}, and service {} runs {}; restore it beside the stack with \"swarm stack \
                 restore --as\", and copy its data with \"swarm db dump\" and \"swarm db load\"",
                stage.snapshot,
                versions.written_by(),
                server.task.service_name,
                versions.image
            ))),
            Ok(_) => Ok(()),
            Err(error) => {
                tracing::info!(volume = stage.name, %error, "restoring a database whose version is unknown");
                Ok(())
            }
        }
    }

    /// `None` if the mounts have no data, or if the image is not built on an official one.
    async fn versions(
        &self,
        recipe: Recipe,
        server: &Server,
        previous: Option<&NeededImage>,
        mounts: Vec<Mount>,
    ) -> Result<Option<Versions>, Failure> {
        let image = helper::image(&self.engine, &server.image).await?;
        let Some(of_image) = Version::of_image(&image.config.env) else { return Ok(None) };
        let mount = mounts.first().map(|mount| mount.target.display().to_string()).unwrap_or_default();
        let command = recipe.command(Action::Version { mount: &mount });
        let mut trial = Trial::start(&self.engine, &server.task, (&image, &server.image), command, mounts).await?;
        let mut data = None;
        while let Some(line) = trial.line().await? {
            data = data.or(Version::of_data(&line));
        }
        trial.succeed("reading the data's version").await?;

        let mut of_previous = None;
        if let Some(previous) = previous {
            // A node that has not run that image has no need to fetch it.
            let local = helper::image(&self.engine, &NeededImage { pull: false, ..previous.clone() }).await;
            of_previous = local.ok().and_then(|previous| Version::of_image(&previous.config.env));
        }
        let variables = environment(&image.config.env, &server.task.spec.container.env, "");
        let upgrades_itself = database::upgrades_itself(&variables);
        Ok(data.map(|data| Versions { image: of_image, data, previous: of_previous, upgrades_itself }))
    }

    pub(super) async fn convert(&self, convert: &Convert) -> Result<Option<Pass>, Failure> {
        let conversion = async {
            let turn = self.turn(&convert.name).await;
            turn.report("upgrading", 0, 0);
            let directories = self.current_copies(&[(convert.name.clone(), convert.current.clone())]).await?;
            let size_bytes = self.size_of(directories.clone()).await?;
            self.check_space(size_bytes.saturating_mul(2), "an upgrade makes two copies of the database, and")?;
            let copy = self.on_disk(move |transfers| transfers.copy_to_scratch(&directories[0])).await?;
            let data = copy.data();
            tokio::select! {
                converted = self.convert_copy(convert, &data) => converted?,
                failure = self.until_disk_is_low("the upgrade") => return Err(failure),
            }
            fsutil::if_present(tokio::fs::remove_dir_all(data.join(WORK)).await).map_err(|error| internal(&error))?;
            let (name, move_id) = (convert.name.clone(), convert.move_id.clone());
            self.on_disk(move |transfers| transfers.stage_restored(&name, &move_id, &copy)).await
        };
        self.stage_once(&convert.name, &convert.move_id, conversion).await
    }

    async fn convert_copy(&self, convert: &Convert, data: &Path) -> Result<(), Failure> {
        let start = async |server: &Server, is_old: bool| {
            let image = helper::image(&self.engine, &server.image).await?;
            let mounts = mounts_of(&server.task, &convert.name, data, false);
            let work = mounts.first().map(|mount| mount.target.join(WORK).display().to_string()).unwrap_or_default();
            let (work, container) = (work.as_str(), &server.task.spec.container);
            let action = match is_old {
                true => Action::Export { work, server: container },
                false => Action::Import { work, server: container },
            };
            Trial::start(&self.engine, &server.task, (&image, &server.image), convert.recipe.command(action), mounts)
                .await
        };
        let mut old = start(&convert.old, true).await?;
        let mut is_exported = false;
        while !is_exported && let Some(line) = old.line().await? {
            is_exported = line == database::EXPORTED;
        }
        if !is_exported {
            old.succeed("the old image").await?;
            return Err(Failure::Internal("the old image has ended without exporting the data".to_owned()));
        }
        let new = start(&convert.new, false).await?;
        tokio::try_join!(new.succeed("the new image"), old.succeed("the old image")).map(drop)
    }
}
