//! Beyond the Engine API: stacks as objects with a history, each deployed and brought back as a whole.
//!
//! `GET /stacks/{name}`, `POST /stacks/{name}/deploy`, `POST /stacks/{name}/rollback?to=REVISION`, `DELETE
//! /stacks/{name}`, which forgets the history and leaves the rest. Docker's clients make and remove stacks by the parts
//! that have their label; what they made is found here as well once it is deployed.
//!
//! With `?dryRun=1` nothing is written, and what would come of it is told.

pub mod file;
mod fill;
pub mod host_paths;
pub mod lifecycle;
pub mod private_images;
pub mod removal;
mod summary;
pub mod trial;
mod upgrade;

use crate::backend::SubmitError;
use crate::handlers::backup::checkpoints::Taken;
use crate::handlers::image_policy::{self, Admitted};
use crate::handlers::services::{WRITE_TRIES, decide_and_submit};
use crate::handlers::{dry_run, gate};
use crate::json::{Fields, Object, read_content, read_network_spec, read_service_spec, rfc3339_ms, write_service_spec};
use crate::server::error::ApiError;
use crate::server::request::{Call, Outcome, credentials, empty, ok};
use api_types::stacks::{self, Action, DeployedObject, ObjectKind, StackVolume};
use api_types::warnings::Warnings;
use axum::http::StatusCode;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use swarm_core::backup::checkpoint;
use swarm_core::control::{self, Deed, Deployed, Deployment, Done, Refusal};
use swarm_core::hazard::{Evidence, ProjectDeploy, SourceReport};
use swarm_core::model::{
    ConfigSpec, ContentId, NetworkSpec, SecretSpec, ServiceMode, Stack, StackContent, StackRevision,
};
use swarm_core::progress::Finding;
use swarm_core::store::{Conflict, ObjectRef, View};
use swarm_core::warning::{Warning, WarningCode};
use swarm_core::{ConfigId, NetworkId, SecretId, Sensitive, StackId, WallTime, copies};

/// Bytes of a stack as JSON: as many secrets and configs as the cluster holds (48 MiB), in base64.
const STACK_BODY_BYTES_MAX: usize = 72 * 1024 * 1024;

pub async fn inspect(call: Call, name: &str) -> Outcome {
    let brief = call.query.strict_flag("brief")?;
    let view = call.view().await?;
    if let Some(notice) = view.rename_notice(name) {
        return Err(ApiError::not_found(notice).coded(api_types::ErrorCode::StackRenamed));
    }
    ok(json!(write_stack(control::find_stack(&view, name)?, brief)))
}

/// The volumes that belong to the stack, which outlive it.
pub async fn volumes(call: Call, name: &str) -> Outcome {
    if !call.scope.has(Some(name)) {
        return Err(call.scope.outside(&format!("stack {name}")).into());
    }
    let view = call.unscoped.cluster.read().await?;
    let volumes = volumes_of(&view, name).into_iter();
    ok(volumes.map(|(name, has_data)| json!(StackVolume { name, has_data })).collect::<Vec<_>>())
}

/// The stack's volumes, each with whether it has data.
fn volumes_of(view: &View, stack: &str) -> BTreeMap<String, bool> {
    let reported = view.disks().flat_map(|disk| disk.copies.keys());
    let all: BTreeSet<&String> = reported.chain(view.volumes().map(|volume| &volume.name)).collect();
    // Without a report, as after a restore, a record is taken for data.
    let has_data =
        |volume: &str| copies::with_data(view, volume).next().is_some() || view.copies(volume).next().is_none();
    let is_own =
        |volume: &&String| view.volume_owner(volume).map_or(volume.starts_with(&format!("{stack}_")), |it| it == stack);
    all.into_iter().filter(is_own).map(|volume| (volume.clone(), has_data(volume))).collect()
}

pub async fn forget(call: Call, name: &str) -> Outcome {
    decide_and_submit(&call, |view, now| Ok(control::forget_stack(view, name, now)?)).await?;
    empty(StatusCode::NO_CONTENT)
}

/// What the body of a deployment asks for.
struct Wish {
    author: String,
    /// The version of the stack that it is based on; `None`: whatever there is.
    expected: Option<u64>,
    prune: bool,
    untouched: Vec<String>,
    recreated: Vec<String>,
    /// The time after which the stack is removed.
    ttl: Option<std::time::Duration>,
    /// The time without progress after which the release fails. Zero is no limit.
    timeout: Option<std::time::Duration>,
    networks: Vec<NetworkSpec>,
    secrets: Vec<SecretSpec>,
    configs: Vec<ConfigSpec>,
    /// API `ServiceSpec`s. What they name may be made by the same deployment: they are read when that is there.
    services: Vec<Object>,
    /// Credentials for images, by the name of the service.
    auths: BTreeMap<String, Sensitive<String>>,
    /// By service and slot.
    hostnames: BTreeMap<String, BTreeMap<String, String>>,
    /// Only of a project.
    source: Option<SourceReport>,
    /// The stack whose data it gets.
    data_from: Option<String>,
    /// The service whose data is converted for its new image.
    upgrade_data: Option<String>,
}

impl Wish {
    fn read(mut body: Object) -> Result<Self, ApiError> {
        let networks = body.objects("Networks")?.into_iter().map(read_network_spec).collect::<Result<_, _>>()?;
        let secret = |object| {
            let content = read_content(object)?;
            let data = Sensitive::new(content.data.unwrap_or_default());
            let templated = content.templated.unwrap_or(false);
            Ok(SecretSpec { name: content.name, labels: content.labels, data, templated })
        };
        let config = |object| {
            let content = read_content(object)?;
            let (data, templated) = (content.data.unwrap_or_default(), content.templated.unwrap_or(false));
            Ok(ConfigSpec { name: content.name, labels: content.labels, data, templated })
        };
        let mut auths = BTreeMap::new();
        for (service, text) in body.map("RegistryAuth")? {
            auths.extend(credentials(&text).map(|auth| (service, auth)));
        }
        let hostnames: Option<_> = serde_json::from_value(body.take("Hostnames")?)
            .map_err(|error| ApiError::bad(format!("Hostnames: {error}")))?;
        let source =
            serde_json::from_value(body.take("Source")?).map_err(|error| ApiError::bad(format!("Source: {error}")))?;
        let wish = Self {
            source,
            data_from: Some(body.string("DataFrom")?).filter(|name| !name.is_empty()),
            upgrade_data: Some(body.string("UpgradeData")?).filter(|name| !name.is_empty()),
            hostnames: hostnames.unwrap_or_default(),
            author: body.string("Author")?,
            expected: body.opt_u64("Version")?,
            prune: body.bool("Prune")?,
            untouched: body.strings("Untouched")?,
            recreated: body.strings("Recreate")?,
            ttl: body.duration("TTL")?,
            timeout: body.opt_u64("Timeout")?.map(std::time::Duration::from_nanos),
            networks,
            secrets: body.objects("Secrets")?.into_iter().map(secret).collect::<Result<_, ApiError>>()?,
            configs: body.objects("Configs")?.into_iter().map(config).collect::<Result<_, ApiError>>()?,
            services: body.objects("Services")?,
            auths,
        };
        body.finish()?;
        if wish.upgrade_data.is_some() && (wish.data_from.is_some() || wish.source.is_none()) {
            return Err(ApiError::bad("UpgradeData needs Source, and cannot be combined with DataFrom"));
        }
        Ok(wish)
    }

    fn decide(&self, mut deployment: Deployment, pins: &Admitted, id: &mut dyn FnMut() -> u128) -> Decided {
        // Copied one at a time: all at once would double the memory of a large stack.
        let services = || self.services.iter().cloned();
        deployment.expire_after(self.ttl)?;
        self.timeout.into_iter().for_each(|timeout| deployment.time_out_after(timeout));
        if let Some(report) = &self.source {
            deployment.record_source(&report.source)?;
        }
        deployment.untouched.extend(self.untouched.clone());
        deployment.recreated.extend(self.recreated.clone());
        if let Some(from) = &self.data_from {
            deployment.take_data_from(from, false)?;
            // New versions make the fill a release, whose migrations run.
            for mut service in services() {
                deployment.recreated.insert(service.string("Name")?);
            }
        }
        for (service, by_slot) in &self.hostnames {
            deployment.adopt_hostnames(service, by_slot.clone())?;
        }
        if self.prune {
            let names = services().map(|mut service| service.string("Name"));
            let names = names.collect::<Result<Vec<String>, _>>()?;
            deployment.prune(&names.iter().map(String::as_str).collect::<BTreeSet<_>>())?;
        }
        for network in &self.networks {
            deployment.network(network.clone(), NetworkId(id()))?;
        }
        for secret in &self.secrets {
            deployment.secret(secret.clone(), SecretId(id()))?;
        }
        for config in &self.configs {
            deployment.config(config.clone(), ConfigId(id()))?;
        }
        let view = deployment.view();
        let (mut specs, mut warnings) = (Vec::new(), Vec::new());
        for service in services() {
            let name = service.clone().string("Name")?;
            let is_counted = has_replicas(service.clone());
            let reading = read_service_spec(service, &view).map_err(|mut error| {
                error.message = format!("invalid service {name}: {}", error.message);
                error
            })?;
            let mut spec = reading.spec;
            if !is_counted {
                deployment.keep_replicas(&mut spec);
                let is_stopped = spec.mode == ServiceMode::Replicated { replicas: 0 };
                warnings.extend(is_stopped.then(|| {
                    WarningCode::LeftUnchanged.with(format!(
                        "service {name}: stays at 0 replicas, because the stack gives no count; scale it to start it"
                    ))
                }));
            }
            warnings.extend(
                reading.warnings.into_iter().map(|warning| warning.about(format_args!("service {}", spec.name))),
            );
            spec.task.container.pull_auth = self.auths.get(&spec.name).cloned();
            pins.pin(&mut spec);
            specs.push(spec);
        }
        let level = swarm_core::feature::level(&view);
        specs.iter_mut().for_each(|spec| spec.limit_compose_to(level));
        deployment.require_source(&specs)?;
        deployment.services(specs, id)?;
        Ok((deployment.finish(&self.author, StackId(id()))?, warnings))
    }

    fn terms(&self, stack: &str) -> Terms<'_> {
        Terms {
            expected: self.expected,
            project: self.project(stack),
            data_from: self.data_from.as_deref(),
            upgrade_data: self.upgrade_data.as_deref(),
        }
    }

    /// What the gate must know of it. The rest is known once it is decided.
    fn project(&self, stack: &str) -> Option<ProjectDeploy> {
        // `compose up` lists all services of the files as untouched, also those that it deploys.
        let is_partial = self.untouched.len() > self.services.len();
        Some(ProjectDeploy {
            stack: stack.to_owned(),
            report: self.source.clone()?,
            is_partial,
            ..ProjectDeploy::default()
        })
    }
}

/// Whether an API `ServiceSpec` gives a replica count. In a stack, one that does not keeps the count that it has.
fn has_replicas(mut service: Object) -> bool {
    let mode = service.object("Mode").ok().flatten();
    let replicated = mode.and_then(|mut mode| mode.object("Replicated").ok().flatten());
    replicated.is_some_and(|mut replicated| matches!(replicated.opt_u64("Replicas"), Ok(Some(_))))
}

pub async fn deploy(mut call: Call, name: &str) -> Outcome {
    let wish = Wish::read(Object::root(call.value_within(STACK_BODY_BYTES_MAX).await?)?)?;
    let terms = wish.terms(name);
    write(&call, name, &terms, &|deployment, pins, id| wish.decide(deployment, pins, id)).await
}

pub async fn rollback(mut call: Call, name: &str) -> Outcome {
    let mut body = call.object().await?;
    let (author, expected) = (body.string("Author")?, body.opt_u64("Version")?);
    body.finish()?;
    let to = crate::handlers::service_history::revision(&call)?;
    let guards = gate::rollback_guards(&call)?;
    write(&call, name, &Terms { expected, ..Terms::default() }, &|deployment, _, id| {
        let deployed = deployment.restore(to, guards, &author, id)?;
        let notices = deployed.skipped_one_shots();
        Ok((deployed, notices))
    })
    .await
}

/// What a write needs to know beside its decision. The fields are as in [`Wish`].
#[derive(Default)]
struct Terms<'a> {
    expected: Option<u64>,
    project: Option<ProjectDeploy>,
    data_from: Option<&'a str>,
    upgrade_data: Option<&'a str>,
}

/// What is to be written, and what to tell the user about it.
type Decided = Result<(Deployed, Vec<Warning>), ApiError>;
type Decide<'a> = dyn Fn(Deployment, &Admitted, &mut dyn FnMut() -> u128) -> Decided + Sync + 'a;

/// Decides, checks the images against the policy, decides again if that has pinned any, and passes the gate. The second
/// list of warnings is about images and data, and is also part of a dry run.
async fn decide_and_admit(
    call: &Call,
    view: &View,
    begin: impl Fn() -> Result<Deployment, Refusal>,
    terms: &Terms<'_>,
    decide: &Decide<'_>,
) -> Result<(Deployed, Vec<Warning>, Vec<Warning>), ApiError> {
    let begin = || begin().map(|begun| if call.scope.stacks().is_some() { begun.inheriting_backups() } else { begun });
    let decide = |pins: &Admitted| decide(begin()?, pins, &mut || call.ports.cluster.random());
    let first = decide(&Admitted::default())?;
    let admitted = image_policy::admit(call, view, &first.0.txns).await?;
    let (mut deployed, warnings) = if admitted.has_pins() { decide(&admitted)? } else { first };
    let host_paths = host_paths::locate(call, view, &mut deployed).await;
    let is_by_token = call.scope.stacks().is_some();
    let deploy = terms.project.clone().map(|project| ProjectDeploy {
        orphans: deployed.orphans.clone(),
        is_by_token,
        ..project
    });
    let upgraded = terms.upgrade_data.map(str::to_owned);
    gate::pass(call, view, &deployed.txns, Evidence { deploy, host_paths, upgraded, ..Evidence::default() }).await?;
    let notices = std::mem::take(&mut deployed.notices);
    let of_data = dry_run::data_warnings(call, view, &deployed.txns);
    let of_space = super::volumes::standby::space_warnings(call, view, &deployed.txns).await;
    let of_trash = super::volumes::trash::reminders(call, view, &deployed.txns).await?;
    Ok((deployed, warnings, [admitted.warnings, notices, of_data, of_space, of_trash].concat()))
}

/// Decides on a fresh snapshot and writes; when others wrote some of it in between, decides again. Whoever deployed the
/// same stack in between comes first.
async fn write(call: &Call, name: &str, terms: &Terms<'_>, decide: &Decide<'_>) -> Outcome {
    let mut begun = Begun::default();
    for _ in 0..WRITE_TRIES {
        match attempt(call, name, terms, decide, &mut begun).await {
            Ok(Some(response)) => return Ok(response),
            Ok(None) => {}
            Err(error) => return Err(begun.tell(error)),
        }
    }
    Err(begun.tell(ApiError::unavailable(format!("stack {name} is being modified concurrently: try again"))))
}

/// What earlier attempts at the same deployment left.
#[derive(Default)]
struct Begun {
    /// What the stack was before the first.
    before: StackRevision,
    /// Contents were written that did not fit beside the rest.
    is_written: bool,
    /// The store refused an earlier attempt.
    was_refused: bool,
    checkpoint: Option<Taken>,
    /// Of the data that the stack gets.
    copies: Option<Taken>,
}

impl Begun {
    fn tell(&self, mut error: ApiError) -> ApiError {
        if self.is_written {
            error.message += "; some of its secrets and configs were already written, everything else is unchanged";
        }
        error
    }
}

/// `None`: to be decided again.
async fn attempt(
    call: &Call,
    name: &str,
    terms: &Terms<'_>,
    decide: &Decide<'_>,
    begun: &mut Begun,
) -> Result<Option<axum::response::Response>, ApiError> {
    let view = call.view().await?;
    swarm_core::backup::restore::undo::check_idle(&view, name)?;
    if !begun.is_written {
        begun.before = Deployment::begin(&view, name, terms.expected, call.ports.cluster.now())?.before().clone();
    }
    let begin = || {
        let mut deployment = Deployment::begin(&view, name, terms.expected, call.ports.cluster.now())?;
        deployment.again_after(begun.before.clone());
        deployment.checkpoint = begun.checkpoint.as_ref().and_then(Taken::checkpoint);
        deployment.attribute(&call.audit.caller(), call.query.text("commit"))?;
        Ok(deployment)
    };
    let (mut deployed, mut warnings, mut of_policy) = decide_and_admit(call, &view, begin, terms, decide).await?;
    let fill = match terms.data_from {
        Some(from) => Some(fill::plan(call, from, name, &mut deployed.txns).await?),
        None => None,
    };
    if let Some(planned) = &fill {
        // These are about volumes that start empty.
        of_policy.retain(|warning| warning.code != WarningCode::Trash);
        of_policy.extend(planned.fill.warnings.clone());
    }
    let calls_for_checkpoint =
        fill.is_some() || deployed.restores.is_none() && checkpoint::is_called_for(&view, &deployed.txns);
    // Before the checkpoint, so that an upgrade that is refused copies nothing.
    let mut upgraded = None;
    if let Some(service) = terms.upgrade_data {
        upgraded = upgrade::add(call, name, service, &mut deployed.txns).await?.then(|| service.to_owned());
    }
    if dry_run::is_wanted(call) {
        let mut report = dry_run::requested_report(call, &view, &deployed.txns).await?;
        report.takes_checkpoint = calls_for_checkpoint && Taken::is_planned(call, name, &deployed.txns).await?;
        return dry_run::with_warnings(report, of_policy).map(Some);
    }
    if let Some(taken) = &begun.checkpoint {
        taken.check_current(&call.unscoped.cluster.read().await?, name)?;
    } else if calls_for_checkpoint {
        begun.checkpoint = Taken::for_deploy(call, name, &deployed.txns).await?;
        // The deploy is decided again, on a fresh state and with the checkpoint.
        if begun.checkpoint.is_some() {
            return Ok(None);
        }
    }
    if let Some(planned) = &fill {
        let Some(copies) = &begun.copies else {
            begun.copies = Some(Taken::for_fill(call, &planned.view, &planned.fill).await?);
            return Ok(None);
        };
        planned.start(call, copies, &mut deployed.txns)?;
    }
    warnings.extend(of_policy);
    let last = deployed.txns.len().saturating_sub(1);
    for (at, txn) in deployed.txns.iter().enumerate() {
        let submitted = match fill.is_some() || upgraded.is_some() {
            true => call.try_submit_unscoped(txn.clone()).await,
            false => call.try_submit(txn.clone()).await,
        };
        match submitted {
            Ok(()) => begun.is_written |= at < last,
            // A retry does not help a caller that is not allowed, or a change that is too large for the store.
            Err(error @ SubmitError::Conflict(Conflict::Refused(Refusal::Forbidden(_) | Refusal::NotNow(_)))) => {
                return Err(error.into());
            }
            // What is in the way is hidden from this caller, as another stack's host name is from a stack's token.
            Err(error @ SubmitError::Conflict(Conflict::Refused(_))) if begun.was_refused => return Err(error.into()),
            // The next decision finds what is in the way, and words it.
            Err(SubmitError::Conflict(conflict)) => {
                begun.was_refused = matches!(conflict, Conflict::Refused(_));
                return Ok(None);
            }
            Err(error) => return Err(error.into()),
        }
    }
    let mut response = write_deployed(&deployed, &view, call.ports.cluster.now(), warnings);
    if let Some(taken) = &begun.checkpoint {
        let kept = taken.keep(call, checkpoint::next_number(&view, name)).await;
        match taken.checkpoint() {
            Some(_) => response.checkpoint = Some(kept),
            None => response.warnings.0.extend(taken.notices()),
        }
    }
    response.upgraded = upgraded;
    response.filled = fill.map(|planned| planned.fill.volumes.into_values().collect()).unwrap_or_default();
    ok(json!(response)).map(Some)
}

/// `view` is the state that it was decided on.
fn write_deployed(deployed: &Deployed, view: &View, now: WallTime, warnings: Vec<Warning>) -> stacks::Deployed {
    let write = |done: &Done| {
        let kind = match done.object {
            ObjectRef::Service(_) => ObjectKind::Service,
            ObjectRef::Network(_) => ObjectKind::Network,
            ObjectRef::Secret(_) => ObjectKind::Secret,
            ObjectRef::Config(_) => ObjectKind::Config,
            _ => return None,
        };
        let action = match done.deed {
            Deed::Create => Action::Create,
            Deed::Update => Action::Update,
            Deed::Keep => Action::Keep,
            Deed::Remove => Action::Remove,
        };
        Some(DeployedObject { action, kind, id: done.object.words().1, name: done.name.clone() })
    };
    stacks::Deployed {
        revision: deployed.revision,
        restores: deployed.restores,
        expires_at: deployed.expires.map(rfc3339_ms),
        objects: deployed.done.iter().filter_map(write).collect(),
        time: rfc3339_ms(now),
        since: view.index(),
        is_partial: deployed.is_partial,
        upgraded: None,
        checkpoint: None,
        filled: Vec::new(),
        warnings: Warnings(warnings),
    }
}

/// `brief` leaves out the objects of each revision.
fn write_stack(stack: &Stack, brief: bool) -> stacks::StackRecord {
    let write = if brief { write_revision_header } else { write_revision };
    let with_file = |revision: &StackRevision| stacks::Revision {
        has_file: stack.file_of(revision.number).is_some(),
        ..write(revision)
    };
    stacks::StackRecord {
        id: stack.id.to_string(),
        version: stacks::ObjectVersion { index: stack.meta.version },
        created_at: rfc3339_ms(stack.meta.created.wall),
        updated_at: rfc3339_ms(stack.meta.updated.wall),
        name: stack.name.clone(),
        expires_at: stack.expires.map(rfc3339_ms),
        revisions: stack.revisions.iter().map(with_file).collect(),
    }
}

fn write_revision_header(revision: &StackRevision) -> stacks::Revision {
    stacks::Revision {
        revision: revision.number,
        written_at: rfc3339_ms(revision.written),
        author: revision.author.clone(),
        caller: revision.caller.clone(),
        commit: revision.commit.clone(),
        found: revision.found,
        restores: revision.restores,
        outcome: revision.outcome(),
        is_automatic: revision.release.as_ref().is_some_and(|release| release.is_automatic),
        failure: revision.release.as_ref().and_then(|release| release.failure.as_ref()).map(|failure| Finding {
            service: failure.service.clone(),
            reason: failure.reason.clone(),
            suspect: None,
        }),
        has_file: false,
        objects: None,
    }
}

fn write_revision(revision: &StackRevision) -> stacks::Revision {
    let networks = revision.networks.iter().map(|network| {
        let policy = network.own.as_ref().and_then(|spec| spec.policy.as_ref());
        let ours = policy.map(|policy| Fields::new().set("Policy", crate::json::write_policy(policy)));
        let fields = Fields::new().set("ID", network.id.to_string()).set("Name", network.name.as_str());
        fields.filled("External", network.own.is_none()).opt("Swarm", ours)
    });
    let is_secret = |own: &&StackContent| matches!(own.content.content, ContentId::Secret(_));
    let (secrets, configs): (Vec<_>, Vec<_>) = revision.contents.iter().partition(is_secret);
    let write =
        |own: &StackContent| Fields::new().set("Name", own.name.as_str()).set("ContentVersion", own.content.version);
    let objects = stacks::RevisionObjects {
        services: revision.services.iter().map(|spec| write_service_spec(spec)).collect(),
        networks: networks.map(Into::into).collect(),
        secrets: secrets.into_iter().map(write).map(Into::into).collect(),
        configs: configs.into_iter().map(write).map(Into::into).collect(),
    };
    stacks::Revision { objects: Some(objects), ..write_revision_header(revision) }
}
