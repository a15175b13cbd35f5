//! Decides what is copied to which node, and rejects a move that is known to fail. Nothing is changed here.

use super::super::copies::{Inventory, Volume};
use super::super::summary;
use super::Move;
use super::data::size;
use super::docker::Source;
use super::journal::{Stage, Transfer};
use super::matching::{self, Matched, Wanted};
use crate::commands::{common, node};
use crate::error::{CliError, Result};
use crate::json::{list, text};
use crate::output::escape;
use api_types::dry_run::TaskAction;
use compose::Stack;
use std::collections::{BTreeMap, BTreeSet};
use swarm_model::ServiceId;
use swarm_model::model::{LABEL_PROJECT_PATH, MountSource, Service, clean_path, is_docker_socket};
use swarm_model::spec::volumes_in_slot;
use swarm_model::warning::WarningCode;

/// Stays free on a node, so that the application can start.
const RESERVE_BYTES: u64 = 256 << 20;

impl Move<'_> {
    pub(super) async fn match_mounts(&self) -> Result<Matched> {
        let (stack, containers) = (&self.rollout.stack, &self.journal.before.containers);
        let theirs =
            containers.iter().flat_map(|it| it.mounts.iter().map(|mount| format!("{}:{}", it.key, mount.target)));
        let ours = stack.services.iter().flat_map(|it| {
            it.spec
                .task
                .container
                .mounts
                .iter()
                .map(|mount| format!("{}:{}", summary::key(&it.spec), clean_path(&mount.target)))
        });
        let places: BTreeSet<String> = theirs.chain(ours).collect();
        if let Some(unknown) = self.args.no_copy.iter().find(|place| !places.contains(*place)) {
            return Err(CliError::hinted(
                format!("--no-copy {unknown:?} names no mount"),
                "write the service and the path in its container, such as db:/data",
            ));
        }
        let mut matched = matching::matched(stack, containers, &self.args.no_copy);
        self.add_unmounted(&mut matched).await?;
        self.add_sockets(&mut matched).await?;
        if matched.unmatched.is_empty() {
            return Ok(matched);
        }
        let lines = matched
            .unmatched
            .iter()
            .map(|(place, why)| format!("\n  {}", escape::line(&format!("{place} from {why}"))));
        let flags = matched.unmatched.keys().map(|place| format!(" --no-copy '{}'", place.replace('\'', r"'\''")));
        Err(CliError::hinted(
            format!("these mounts cannot be copied:{}", String::from_iter(lines)),
            format!("correct the files, or go on without copying them:{}", escape::line(&String::from_iter(flags))),
        ))
    }

    /// On a host with both daemons, a proxy would go on asking Docker for containers, and find none.
    async fn add_sockets(&self, matched: &mut Matched) -> Result<()> {
        let (nodes, mut is_node) = (self.rollout.client.list("/nodes", &[]).await?, false);
        for client in &self.docker.hosts {
            let info = client.get("/info").await?;
            is_node |= nodes.iter().any(|node| node["Description"]["Hostname"] == info["Name"]);
        }
        for spec in self.rollout.stack.services.iter().map(|service| &service.spec).filter(|_| is_node) {
            for mount in &spec.task.container.mounts {
                let place = format!("{}:{}", summary::key(spec), clean_path(&mount.target));
                if let MountSource::Bind { path, .. } = &mount.source
                    && is_docker_socket(path)
                    && !self.args.no_copy.contains(&place)
                {
                    matched.unmatched.insert(
                        place,
                        format!("{path}: on that host it still leads to Docker; mount /run/swarm/swarm.sock there"),
                    );
                }
            }
        }
        Ok(())
    }

    /// Looks by name for the data of services that have no container, such as those at 0 replicas.
    async fn add_unmounted(&self, matched: &mut Matched) -> Result<()> {
        let mut volumes = Vec::new();
        for (host, client) in self.docker.hosts.iter().enumerate() {
            for volume in list(&client.get("/volumes").await?, "/Volumes") {
                let is_own = [super::docker::LABEL_PROJECT, swarm_model::model::LABEL_NAMESPACE]
                    .iter()
                    .any(|it| volume["Labels"][it] == self.docker.project);
                volumes.push((Source { host, name: text(volume, "/Name").to_owned(), is_volume: true }, is_own));
            }
        }
        let containers = &self.journal.before.containers;
        let mut seen: BTreeSet<&String> =
            containers.iter().flat_map(|it| &it.mounts).map(|it| &it.source.name).collect();
        for spec in self.rollout.stack.services.iter().map(|service| &service.spec) {
            let local = volumes_in_slot(&Service::new(ServiceId(0), spec.clone()), 1);
            for mount in
                spec.task.container.mounts.iter().filter(|it| spec.task.container.files_at(&it.target).is_none())
            {
                let MountSource::Volume { name: declared, labels, .. } = &mount.source else { continue };
                let Some((name, _)) = local.iter().find(|(_, source)| source == declared) else { continue };
                let place = format!("{}:{}", summary::key(spec), clean_path(&mount.target));
                if matched.copies.contains_key(name)
                    || matched.unmatched.contains_key(&place)
                    || self.args.no_copy.contains(&place)
                {
                    continue;
                }
                let why = match (
                    &Vec::from_iter(volumes.iter().filter(|(it, _)| it.name == *name))[..],
                    labels.get(LABEL_PROJECT_PATH),
                ) {
                    (_, Some(path)) => format!("{path}: no container mounts it; \"docker compose create\" makes one"),
                    ([], None) => continue,
                    ([(source, _)], None) => {
                        seen.insert(&source.name);
                        let users = [(spec.name.clone(), 1)].into();
                        matched
                            .copies
                            .insert(name.clone(), Wanted { source: source.clone(), file: String::new(), place, users });
                        continue;
                    }
                    (_, None) => format!("{name}: several hosts have it, and no running task shows which is current"),
                };
                matched.unmatched.insert(place, why);
            }
        }
        let left = volumes.iter().filter(|(source, is_own)| *is_own && !seen.contains(&source.name));
        matched.warnings.extend(left.map(|(source, _)| {
            WarningCode::DataNotKept
                .with(format!("Docker's volume {} is not copied, because no service uses it", source.name))
        }));
        Ok(())
    }

    /// Fills the journal's transfers. Each volume goes where a dry run of `stack` puts its tasks.
    pub(super) async fn place(&mut self, stack: &Stack, matched: &Matched) -> Result<()> {
        let client = self.rollout.client;
        let (report, inventory) = tokio::try_join!(self.rollout.dry_run(stack), Inventory::fetch(client, false))?;
        let steps = &report.tasks;
        // The dry run need not play a dependency to its end.
        if let Some(wait) = steps.iter().find(|step| step.action == TaskAction::Wait && !step.awaits_dependency) {
            return Err(CliError::usage(format!("{} would not start: {}", wait.service, wait.reason)));
        }
        let planned = |wanted: &Wanted| -> BTreeSet<&str> {
            let own =
                steps.iter().filter(|step| wanted.users.contains(&(step.service.clone(), step.slot.unwrap_or(0))));
            own.map(|step| step.to.as_str()).filter(|node| !node.is_empty()).collect()
        };
        let (own_node, mut needed) = (common::own_node(client).await?, BTreeMap::<String, u64>::new());
        let usual = matched
            .copies
            .values()
            .flat_map(planned)
            .chain(steps.iter().map(|step| step.to.as_str()).filter(|node| !node.is_empty()))
            .next()
            .unwrap_or(&own_node);
        for (name, wanted) in &matched.copies {
            let (known, existing, nodes) = (self.journal.transfers.get(name), inventory.get(name), planned(wanted));
            existing.map_or(Ok(()), Volume::check_reachable)?;
            if let Some(volume) = existing.filter(|volume| !self.journal.owns_unused(volume)) {
                let all = matched.copies.keys().filter(|name| inventory.get(name).is_some());
                return Err(CliError::hinted(
                    format!(
                        "the cluster has these volumes already, and a move overwrites no data: {}",
                        Vec::from_iter(all.cloned()).join(", ")
                    ),
                    format!(
                        "remove each that you do not need, as with \"swarm volume rm --node {} {name}\", which deletes its data",
                        volume.copies[0].node
                    ),
                ));
            }
            if nodes.len() > 1 {
                let message =
                    format!("the tasks that mount {name} would run on several nodes, and only one would have its data");
                return Err(CliError::hinted(message, "keep them on one node with a constraint"));
            }
            let stage = existing.and(known).map_or(Stage::Planned, |known| known.stage);
            let known = known.filter(|known| known.source == wanted.source);
            let stage = if known.is_some() { stage } else { stage.outdated() };
            let bytes = match known {
                Some(known) => known.bytes,
                None => self.docker.measure(&wanted.source, &self.journal.before).await?,
            };
            let apparent_bytes = match known {
                Some(known) => known.apparent_bytes,
                None => self.docker.apparent_size(&wanted.source, &self.journal.before).await,
            };
            let owners = match known.and_then(|known| known.owners.clone()) {
                Some(owners) => owners,
                None => self.docker.owners(&wanted.source, &self.journal.before).await?,
            };
            let node =
                existing.map(|it| it.copies[0].node_id.as_str()).or(nodes.first().copied()).unwrap_or(usual).to_owned();
            if existing.is_none() {
                *needed.entry(node.clone()).or_insert(RESERVE_BYTES) += bytes;
            }

            let transfer = Transfer {
                source: wanted.source.clone(),
                file: wanted.file.clone(),
                bytes,
                apparent_bytes,
                owners: Some(owners),
                node,
                stage,
            };
            self.journal.transfers.insert(name.clone(), transfer);
        }
        let Some((id, bytes)) =
            needed.iter().find(|(id, bytes)| inventory.free_bytes.get(*id).is_none_or(|free| free < bytes))
        else {
            return Ok(());
        };
        let free =
            inventory.free_bytes.get(id).map_or("does not respond".to_owned(), |free| format!("has {}", size(*free)));
        let message = format!(
            "the data needs {} of free space on node {}, which {free}",
            size(*bytes),
            node::names(client).await?.get(id).unwrap_or(id)
        );
        Err(CliError::hinted(message, "make room there, or choose another node with a constraint"))
    }
}
