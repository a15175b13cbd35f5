//! A project that is adapted to one cluster, and the steps of its deploy.

use super::super::deploy::{self, DeployArgs, Request};
use super::super::{build, path};
use super::checkout::Checkout;
use super::commands::images::Remembered;
use super::deployed::Deployed;
use super::location::Project;
use super::mounts::{self, Plan};
use super::{source, summary, urls, warnings};
use crate::client::{Client, decode};
use crate::commands::dry_run::DRY_RUN;
use crate::error::{CliError, Result};
use crate::output::prompt::{confirm, is_possible};
use crate::output::table::write_out;
use crate::output::warnings::{show, show_all, warn};
use api_types::dry_run::Report;
use api_types::hazards::ACCEPT;
use api_types::stacks;
use compose::{Stack, StackService, defaults};
use futures_util::future::try_join_all;
use std::collections::BTreeSet;
use swarm_model::hazard::Code;
use swarm_model::warning::WarningCode;

/// Of ignored paths in one deploy. The rest draw a warning.
const QUESTIONS_MAX: usize = 10;

pub struct Rollout<'a> {
    pub client: &'a Client,
    pub project: &'a Project,
    pub options: DeployArgs,
    pub deployed: Deployed,
    pub checkout: Checkout,
    /// The results of [`Self::adapt`].
    pub stack: Stack,
    pub plan: Plan,
}

impl<'a> Rollout<'a> {
    pub async fn new(client: &'a Client, project: &'a Project, mut options: DeployArgs) -> Result<Self> {
        let mut deployed = Deployed::fetch(client, &project.stack.name).await?;
        deployed.has_default_target &= options.ttl.is_none();
        deployed.data_from = options.extras.data_from.clone().or(deployed.data_from);
        let mut checkout = Checkout::new(project.files.sources.disk.root());
        checkout.work_tree.clone_from(&project.files.sources.disk.fallback);
        options.extras.source = Some(source::report(project, &checkout.repository)?);
        options.extras.renamed_builds = build::renamed_builds(client, &project.stack, &deployed.services).await?;
        options.extras.planned_on = Some(deployed.version);
        Ok(Self { client, project, options, deployed, checkout, stack: project.stack.clone(), plan: Plan::default() })
    }

    /// Takes the digests that `compose pull` and `compose down` have noted.
    pub fn recall_images(&mut self) -> Result<()> {
        let remembered = Remembered::read(self.client, &self.stack.name)?;
        self.options.extras.noted = remembered.images(&self.stack, &self.deployed.services);
        Ok(())
    }

    /// Decides the mounts, packs their files and adds the defaults. If it `may_ask`, no signal handler must be installed
    /// yet, because Ctrl-C has to end a question at once.
    pub fn adapt(&mut self, may_ask: bool) -> Result<()> {
        let Self { stack, plan, deployed, checkout, project, .. } = self;
        stack.clone_from(&project.stack);
        *plan = mounts::plan(stack, checkout, deployed)?;
        if may_ask && is_possible() {
            checkout.accepted = ask_for_ignored(&plan.undecided)?;
            if !checkout.accepted.is_empty() {
                return self.adapt(false);
            }
        }
        plan.warnings.extend(defaults::complete(stack).map_err(CliError::usage)?);
        plan.warnings.extend(warnings::unreachable_addresses(stack));
        Ok(())
    }

    pub fn describe(&self, verbose: bool) -> Result<()> {
        let Self { stack, plan, deployed, options, .. } = self;
        show(&plan.warnings);
        show_all(
            self.project.warnings.iter().chain(&plan.warnings).filter(|warning| verbose && warning.code.is_verbose()),
        );
        let orphans = if options.prune { Vec::new() } else { deployed.orphans(stack, &options.extras.untouched) };
        for orphan in &orphans {
            warn(WarningCode::LeftUnchanged, api_types::summary::orphan_notice(orphan));
        }
        if deployed.expires.is_some() && options.ttl.is_none() {
            warn(
                WarningCode::LikelyMistake,
                format!("stack {} is a preview, and a deploy without --ttl makes it permanent", stack.name),
            );
        }
        let files = self.project.files.sources.disk.opened();
        write_out(&summary::page(files, stack, plan, deployed, &orphans, options.extras.data_from.is_some()));
        if verbose {
            write_out(&plan.table(stack)?);
        }
        Ok(())
    }

    /// Asks what a deploy of `stack` with the last builds would do. It builds and uploads nothing.
    pub async fn dry_run(&self, stack: &Stack) -> Result<Report> {
        let Self { client, options, .. } = self;
        let mut building = build::to_build(stack, options.build);
        building.retain(|service| !options.extras.pins.contains_key(&service.spec.task.container.image));
        if let Some((first, others)) = building.split_first() {
            let more = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
            write_out(&format!(
                "{}{more} would be built; a dry run does not show changes to the sources\n",
                first.spec.name
            ));
        }
        building.retain(|service| !options.extras.renamed_builds.contains_key(&service.spec.task.container.image));
        let never_built = build::never_built(client, building).await?;
        let pins = build::last_built(client, stack, &never_built, true, options.extras.known_builds()).await?;
        let mut body = options.body(client, stack, &pins).await?;
        build::keep_unchanged(&mut body, stack, &self.deployed.services);
        // A move checks its plan before it has copied the external volumes.
        let arriving = (ACCEPT, self.checkout.is_moving_in.then_some(Code::VolumeMissing.name()));
        let report = client.post(&path(&stack.name, "/deploy"), &[DRY_RUN, arriving], Some(&body)).await;
        decode(report.map_err(|error| deploy::explained(&self.project.places, error))?)
    }

    /// Builds images, and uploads the files that the stack mounts.
    pub async fn prepare(&self, building: &[&StackService]) -> Result<Request<'a>> {
        let Self { client, stack, .. } = self;
        let mounted = stack.services.iter().flat_map(|service| &service.spec.task.container.files);
        let mounted: BTreeSet<&String> = mounted.map(|files| &files.image).collect();
        let bundles = self.plan.bundles.iter().filter(|bundle| mounted.contains(&bundle.reference()));
        let uploads = try_join_all(bundles.map(|bundle| bundle.upload(client, &stack.name)));
        let (mut request, _) =
            tokio::try_join!(deploy::prepare(client, &self.options, stack, &self.project.places, building), uploads)?;
        build::keep_unchanged(&mut request.body, stack, &self.deployed.services);
        Ok(request)
    }

    /// Prints the changes, makes them, and returns the manager's response.
    pub async fn submit(&self, building: &[&StackService]) -> Result<stacks::Deployed> {
        let mut request = self.prepare(building).await?;
        write_out(&request.changes(self.client).await?);
        let response = request.submit(self.client).await?;
        if let Some(from) = &self.options.extras.data_from {
            write_out(&summary::section(&format!("From {from}"), response.filled.clone()));
        }
        if let Some(service) = &response.upgraded {
            write_out(&format!("Stopping the project to upgrade the data of {service}\n"));
        }
        // The image that `compose down` has noted may be too old for the data from now on.
        let created = self.stack.services.iter().filter(|it| self.deployed.service(&it.spec.name).is_none());
        if let Err(error) = Remembered::forget(self.client, &self.stack.name, created) {
            warn(WarningCode::Incomplete, error.to_string());
        }
        Ok(response)
    }

    /// Waits unless told otherwise, and says where the application is.
    pub async fn finish(&self, response: &stacks::Deployed) -> Result<()> {
        let Self { client, stack, options, .. } = self;
        if !options.detach {
            deploy::wait(client, options, stack, response).await?;
        }
        let hosts = async { if options.detach { Ok(String::new()) } else { summary::hosts(client, stack, &[]).await } };
        let (hosts, urls) = tokio::join!(hosts, urls::page(client, stack));
        match hosts {
            Ok(hosts) => write_out(&hosts),
            Err(error) => {
                warn(
                    WarningCode::Incomplete,
                    format!("the stack is deployed, but its hosts cannot be listed: {error}"),
                );
            }
        }
        write_out(&urls);
        if let Some(expires) = &response.expires_at {
            write_out(&format!("Stack {} will be removed at {expires}\n", stack.name));
        }
        Ok(())
    }
}

/// Returns the paths that the user wants uploaded.
fn ask_for_ignored(paths: &BTreeSet<String>) -> Result<Vec<String>> {
    let mut accepted = Vec::new();
    for path in paths.iter().take(QUESTIONS_MAX) {
        let question = format!("git ignores {}, which is inside a mount. Upload it?", path.escape_debug());
        accepted.extend(confirm(&question)?.then(|| path.clone()));
    }
    Ok(accepted)
}
