//! `swarm deploy --from DOCKER_HOST`: moves a running project with its data from Docker into the cluster.
//!
//! All that can be checked or copied while the project runs comes first. Then it is stopped, its data is copied, and it is
//! deployed. Docker's data is only read, so the way back stays open. A copy counts only while Docker's side has not run
//! since, and the only volumes that are ever replaced are this move's own copies that no container has had.

mod archive;
mod checks;
mod data;
mod docker;
mod drift;
mod journal;
mod matching;
mod measure;
mod old_side;
mod owners;
mod supplies;
mod undo;

pub use journal::check_none_unfinished;
pub use undo::undo;

use super::copies::{Inventory, Volume};
use super::rollout::Rollout;
use super::summary::section;
use crate::commands::build::images::publish_and_print;
use crate::commands::build::process::interruptible;
use crate::commands::node;
use crate::commands::stack::build;
use crate::error::{CliError, Result};
use crate::output::prompt;
use crate::output::table::write_out;
use clap::Args;
use docker::{Docker, Source};
use journal::{Journal, Phase, Stage, Store};
use matching::Matched;
use std::collections::BTreeSet;
use supplies::Contents;
use swarm_model::model::ServiceMode;
use swarm_model::warning::WarningCode;

#[derive(Debug, Args)]
#[command(next_help_heading = "Moving in from Docker")]
pub struct MoveArgs {
    /// Stop the project on this Docker host, and bring its data and images: ssh://USER@HOST or
    /// unix:///var/run/docker.sock (repeatable for Docker Swarm)
    #[arg(long, value_name = "DOCKER_HOST", conflicts_with_all = ["ttl", "pull"])]
    pub from: Vec<String>,
    /// Do not copy this mount (repeatable)
    #[arg(long, value_name = "SERVICE:PATH", requires = "from")]
    no_copy: Vec<String>,
    /// Remove the moved project from the cluster, and start it under Docker again
    #[arg(long, conflicts_with = "dry_run")]
    pub undo: bool,
    /// Do not ask before stopping either side
    #[arg(short, long)]
    yes: bool,
}

impl MoveArgs {
    /// In an order that the command line does not change, because the journal refers to them by position.
    fn hosts(&self) -> Vec<String> {
        BTreeSet::from_iter(self.from.clone()).into_iter().collect()
    }
}

struct Move<'a> {
    rollout: Rollout<'a>,
    args: &'a MoveArgs,
    docker: Docker,
    store: Store,
    journal: Journal,
}

pub async fn run<'a>(rollout: Rollout<'a>, args: &'a MoveArgs, dry_run: bool, verbose: bool) -> Result<()> {
    let (name, hosts) = (rollout.stack.name.clone(), args.hosts());
    let (store, mut journal) = Store::open(&name, &hosts)?;
    // Under another address, stopped containers would pass for the state to go back to.
    if let Some(other) =
        journal::all(&name)?.iter().find(|it| it.from != hosts && !matches!(it.phase, Phase::Starting | Phase::Done))
    {
        return Err(CliError::hinted(format!("another move of {name} has not finished"), other.remedy()));
    }
    journal.bind_to(rollout.client).await?;
    let mut work = Move { docker: Docker::connect(&name, &hosts).await?, rollout, args, store, journal };
    let Err(error) = work.run(dry_run, verbose).await else { return Ok(()) };
    if !matches!(error, CliError::Exit(_)) {
        eprintln!("{error}{}", error.hint().map(|hint| format!("\nhint: {hint}")).unwrap_or_default());
    }
    match work.journal.phase {
        Phase::Idle => eprintln!("Nothing was stopped under Docker."),
        Phase::Copying | Phase::Deploying | Phase::Starting | Phase::Undoing => {
            eprintln!("The move has not finished. {}.", work.journal.remedy())
        }
        Phase::Done => {}
    }
    Err(CliError::Exit(error.code()))
}

impl Move<'_> {
    async fn run(&mut self, dry_run: bool, verbose: bool) -> Result<()> {
        let name = &self.docker.project;
        if !self.rollout.deployed.services.is_empty() {
            if !matches!(self.journal.phase, Phase::Deploying | Phase::Starting) || dry_run {
                let hint = "update it with \"swarm deploy\", or remove it with \"swarm compose down\" to move in again";
                return Err(CliError::hinted(format!("{name} is deployed in this cluster already"), hint));
            }
            self.check_rested().await?;
            self.rollout.adapt(false)?;
            return interruptible(self.deploy()).await;
        }
        self.journal.before = self.docker.survey().await?.after(&self.journal.before);
        if self.journal.before.containers.is_empty() {
            let hint = "name the project with -p; after \"docker compose down\", run \"docker compose create\" there";
            let others = Vec::from_iter(self.docker.projects().await?.into_iter().filter(|other| *other != *name));
            let others = if others.is_empty() { String::new() } else { format!(", only of {}", others.join(", ")) };
            return Err(CliError::hinted(format!("Docker has no container of project {name}{others}"), hint));
        }
        self.adapt(!dry_run && !self.args.yes)?;
        let matched = self.match_mounts().await?;
        let (stack, before) = (&self.rollout.stack, &self.journal.before);
        self.rollout.options.extras.pins =
            supplies::images(stack, before)?.into_keys().map(|name| (name.clone(), name)).collect();
        let contents = self.docker.contents(stack, before, self.rollout.client).await?;
        self.place(&contents.declared_in(stack), &matched).await?;
        self.docker.check_no_writer(&self.sources(), false).await?;
        self.describe(&matched, &contents, verbose).await?;
        if dry_run {
            return Ok(());
        }
        if !self.args.yes
            && prompt::is_possible()
            && !prompt::confirm("The application is down while its data is copied. Go on?")?
        {
            return Err(CliError::Exit(1));
        }
        interruptible(async {
            self.take_images().await?;
            contents.create(self.rollout.client).await?;
            // The images' platforms can rule nodes out, and the images have taken space.
            let announced = self.destinations(&matched).await?;
            self.place(&self.rollout.stack.clone(), &matched).await?;
            let destinations = self.destinations(&matched).await?;
            if destinations != announced {
                write_out(&format!("The placement has changed since the plan:\n{destinations}"));
            }
            self.rollout.prepare(&[]).await?;
            self.copy(&matched).await?;
            self.deploy().await
        })
        .await
    }

    fn sources(&self) -> Vec<Source> {
        self.journal.transfers.values().map(|transfer| transfer.source.clone()).collect()
    }

    fn enter(&mut self, phase: Phase) -> Result<()> {
        self.journal.phase = phase;
        self.store.write(&self.journal)
    }

    fn advance(&mut self, volume: &str, stage: Stage) -> Result<()> {
        self.journal.transfers.get_mut(volume).into_iter().for_each(|transfer| transfer.stage = stage);
        self.store.write(&self.journal)
    }

    /// As for a first deploy, with the replica counts and hostnames that Docker has.
    fn adapt(&mut self, may_ask: bool) -> Result<()> {
        let Self { rollout, journal: Journal { before, .. }, .. } = self;
        rollout.checkout.is_moving_in = true;
        rollout.deployed.volumes.clear();
        rollout.adapt(may_ask)?;
        for service in &mut rollout.stack.services {
            let key = super::summary::key(&service.spec).to_owned();
            let own = || before.containers.iter().filter(|it| it.key == key && it.slot > 0);
            let hostnames = own().filter_map(|it| Some((it.slot, it.hostname.clone()?)));
            rollout.options.extras.hostnames.insert(service.spec.name.clone(), hostnames.collect());
            let ServiceMode::Replicated { replicas } = &mut service.spec.mode else { continue };
            let scaled = before.services.iter().find(|it| it.key == key).and_then(|it| it.replicas);
            let count = scaled.map_or(own().count() as u64, i64::unsigned_abs);
            if !service.has_replicas && count > 1 {
                (*replicas, service.has_replicas) = (count, true);
            }
            if let Some(beyond) = own().find(|it| it.slot > *replicas && !it.mounts.is_empty()) {
                rollout.plan.warnings.push(WarningCode::DataNotKept.with(format!(
                    "{key} gets {replicas} replicas, so no task will use data that only replica {} has",
                    beyond.slot
                )));
            }
        }
        Ok(())
    }

    async fn describe(&mut self, matched: &Matched, contents: &Contents, verbose: bool) -> Result<()> {
        let drift = self.drift_warnings(matched).await;
        self.rollout.plan.warnings.extend(matched.warnings.iter().cloned().chain(drift));
        self.rollout.deployed.volumes.extend(matched.copies.keys().map(|name| (name.clone(), true)));
        self.rollout.describe(verbose)?;
        write_out(&self.destinations(matched).await?);
        let secrets = contents.secrets.iter().map(|it| format!("secret {}", it.name));
        write_out(&section("Copies", secrets.chain(contents.configs.iter().map(|it| format!("config {}", it.name)))));
        write_out(&section("From here", matched.from_checkout.clone()));
        write_out(&section("Not copied", self.args.no_copy.clone()));
        write_out(&section("Images", self.rollout.options.extras.pins.keys().cloned()));
        Ok(())
    }

    async fn destinations(&self, matched: &Matched) -> Result<String> {
        let nodes = node::names(self.rollout.client).await?;
        let lines = matched.copies.iter().map(|(volume, wanted)| {
            let transfer = &self.journal.transfers[volume];
            let node = nodes.get(&transfer.node).unwrap_or(&transfer.node);
            let mut size = data::size(transfer.bytes);
            if transfer.sent_bytes() > transfer.bytes.saturating_mul(2) {
                size += &format!(", sent as {} because of sparse files", data::size(transfer.sent_bytes()));
            }
            section("Copies", [format!("{} ({size}) to volume {volume} on {node}", wanted.place)])
        });
        Ok(lines.collect())
    }

    async fn take_images(&mut self) -> Result<()> {
        let Rollout { client, stack, options, .. } = &mut self.rollout;
        for (name, container) in supplies::images(stack, &self.journal.before)? {
            let key = format!("{name} {}", container.image_id);
            // An upload that no service uses is removed after a while.
            let reference = match self.journal.images.get(&key) {
                Some(known) if crate::commands::service::pin::look_up(client, known, None).await.is_ok() => {
                    known.clone()
                }
                Some(_) | None => self.docker.take_image(&name, container, client, stack, options).await?,
            };
            self.journal.images.insert(key, reference.clone());
            options.extras.pins.insert(name, reference);
        }
        let mut building = build::to_build(stack, options.build);
        building.retain(|service| !options.extras.pins.contains_key(&service.spec.task.container.image));
        if !building.is_empty() {
            publish_and_print(
                client,
                &build::build(client, stack, &building, &options.build_options, options.quiet).await?,
            )
            .await?;
        }
        options.build = false;
        Ok(())
    }

    async fn copy(&mut self, matched: &Matched) -> Result<()> {
        let (client, mut readers) = (self.rollout.client, Vec::new());
        self.journal.order = old_side::order(&self.journal.before, &self.rollout.stack);
        self.enter(Phase::Copying)?;
        for name in matched.copies.keys() {
            readers.push((name, self.docker.create_reader(&self.journal.transfers[name], &self.journal.before).await?));
        }
        self.docker.stop(&self.journal.before, &self.journal.order).await?;
        let rest = self.docker.rest(&self.sources()).await?;
        if !self.docker.has_rested(&self.journal.rest, &rest).await? {
            for (name, transfer) in self.journal.transfers.iter_mut().filter(|(_, transfer)| transfer.is_done()) {
                eprintln!("Docker's side has run since {name} was copied, so it is copied again");
                transfer.stage = transfer.stage.outdated();
            }
        }
        self.journal.rest = rest;
        self.store.write(&self.journal)?;
        let inventory = Inventory::fetch(client, false).await?;
        let outdated =
            self.journal.transfers.iter().filter(|(name, it)| !it.is_done() || !matched.copies.contains_key(*name));
        for volume in
            outdated.filter_map(|(name, _)| inventory.get(name).filter(|volume| self.journal.owns_unused(volume)))
        {
            volume.delete_import(client, &self.journal.id).await?;
        }
        readers.retain(|(name, _)| !self.journal.transfers[*name].is_done());
        for (name, reader) in readers {
            self.advance(name, Stage::Sending)?;
            self.docker.copy(&reader, &self.journal, client, name, self.rollout.options.quiet).await?;
            let generation = Inventory::fetch(client, false).await?.get(name).and_then(Volume::idle_generation);
            let unconfirmed = || {
                CliError::usage(format!("volume {name} was copied, but its node does not confirm that it is unused"))
            };
            self.advance(name, Stage::Done(generation.ok_or_else(unconfirmed)?))?;
        }
        // On Docker's own host, the application has written to the checkout until it stopped.
        self.adapt(false)?;
        if self.match_mounts().await?.copies != matched.copies {
            return Err(CliError::usage("the project's mounts have changed during the move"));
        }
        self.check_rested().await
    }

    async fn check_rested(&self) -> Result<()> {
        match self.docker.has_rested(&self.journal.rest, &self.docker.rest(&self.sources()).await?).await? {
            true => Ok(()),
            false => Err(CliError::usage(
                "the project has run under Docker since its data was copied, so the copy may lack writes",
            )),
        }
    }

    async fn deploy(&mut self) -> Result<()> {
        self.enter(Phase::Deploying)?;
        let response = self.rollout.submit(&[]).await?;
        self.enter(Phase::Starting)?;
        self.docker.remove_readers().await;
        self.rollout.finish(&response).await?;
        self.enter(Phase::Done)?;
        write_out("Docker keeps its stopped side and its data; \"swarm deploy --undo\" goes back to them\n");
        Ok(())
    }
}
