//! A stack as a whole: deployed, or brought back to what it was, in one write.
//!
//! A [`Deployment`] is made part by part on a copy of the store: each is decided by the function that decides about it
//! alone, on what those before it made. What was decided becomes one transaction with the preconditions of all, so that a
//! refusal of any part leaves nothing. Only contents of secrets and configs that do not fit beside the rest are
//! written before it, when all of it was found good.

mod copy;
mod data_origin;
mod handover;
mod history;
mod host_paths;
mod outcome;
mod pasted;
mod preview;
mod protect;
mod removal;
mod restore;
mod revert;

pub use copy::{STACK_LABELS, copied_name};
pub use data_origin::of_stack as data_origin;
pub(crate) use history::present_revision;
pub use history::{find_stack, has_recovered};
pub use host_paths::{PathContent, PathContents};
pub use removal::{StackPart, next_to_remove, remove_stack_parts, stack_parts};

use super::service::{HISTORY_BYTES_MAX, bound_history_to, spec_bytes};
use super::{
    ContentWish, Refusal, Refused, create_config, create_network, create_secret, create_service, remove_service,
    set_network_policy, txn, update_config, update_secret, update_service,
};
use crate::model::*;
use crate::store::{Change, Conflict, Object, ObjectRef, Precondition, Store, Txn, View};
use crate::warning::Warning;
use crate::{ConfigId, NetworkId, SecretId, Sensitive, ServiceId, WallTime, spec};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Estimated bytes of one transaction: a log entry takes 3 MiB, and the estimate may be wrong.
const TXN_BYTES_MAX: usize = 5 << 19;
/// Bytes of a change without its specs: ids, names and numbers.
const CHANGE_BYTES: usize = 500;
/// Longest name of who deploys, in bytes.
const AUTHOR_BYTES_MAX: usize = 256;
const COMMIT_BYTES_MAX: usize = 80;
const TTL_MAX: Duration = Duration::from_secs(365 * 24 * 3600);

/// What becomes of an object of the stack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deed {
    Create,
    Update,
    /// It is as it should be, or cannot be changed.
    Keep,
    Remove,
}

/// What becomes of one object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Done {
    pub object: ObjectRef,
    pub name: String,
    pub deed: Deed,
}

/// What is to be written.
#[derive(Clone, Debug)]
pub struct Deployed {
    /// In this order, as a rule one: contents of secrets and configs that are too large for the last go before it.
    pub txns: Vec<Txn>,
    /// In the order it was decided.
    pub done: Vec<Done>,
    /// The number of the revision that the stack has then.
    pub revision: u64,
    /// The one that it brings back.
    pub restores: Option<u64>,
    /// See [`Stack::expires`].
    pub expires: Option<WallTime>,
    /// What differs from the files or the revision, in order to keep the stack protected.
    pub notices: Vec<Warning>,
    /// The stack's services that are no longer in its files, and keep running.
    pub orphans: BTreeSet<String>,
    /// The stack has services that are not among `done`.
    pub is_partial: bool,
}

/// A deployment in the making.
#[derive(Debug)]
pub struct Deployment {
    name: String,
    store: Store,
    start: View,
    /// What the stack was before.
    before: StackRevision,
    now: WallTime,
    contents: Vec<Txn>,
    rest: Vec<Txn>,
    done: Vec<Done>,
    handover: handover::Handover,
    /// See [`StackRevision::free_replicas`].
    free_replicas: Vec<String>,
    /// The services that others of this deployment wait for to complete.
    awaited: BTreeSet<String>,
    /// See [`Self::inheriting_backups`].
    inherited_backups: Vec<BackupPolicy>,
    is_by_token: bool,
    /// Services that are in the files, but no part of this deployment.
    pub untouched: BTreeSet<String>,
    /// Services whose tasks are replaced even if they are unchanged.
    pub recreated: BTreeSet<String>,
    /// Of the stack as it was before. It is recorded with the deployment.
    pub checkpoint: Option<Checkpoint>,
    /// See [`Stack::data_origin`].
    pub data_origin: Option<DataOrigin>,
    /// See [`Self::adopt_hostnames`].
    hostnames: BTreeMap<String, BTreeMap<String, String>>,
    caller: String,
    pasted: pasted::Pasted,
    protection: protect::Protection,
    /// See [`Deployed::orphans`].
    orphans: BTreeSet<String>,
    commit: String,
    expires: Option<WallTime>,
    purpose: outcome::Purpose,
    /// See [`Release::timeout`].
    timeout: Duration,
}

impl Deployment {
    /// Begins with the state `view`. `expected` is the version of the stack that the user saw, 0 when there was none.
    pub fn begin(view: &View, name: &str, expected: Option<u64>, now: WallTime) -> Result<Self, Refusal> {
        spec::stack_name(name)?;
        if let Some(expected) = expected {
            history::check_seen(view, name, expected)?;
        }
        let before = history::present(view, name);
        let protection = protect::Protection::begin(view.stack_by_name(name).map(|stack| &**stack), &before.services);
        Ok(Self {
            protection,
            orphans: BTreeSet::new(),
            name: name.to_owned(),
            store: Store::from_view(view.clone()),
            start: view.clone(),
            before,
            now,
            contents: Vec::new(),
            rest: Vec::new(),
            done: Vec::new(),
            handover: handover::Handover::default(),
            free_replicas: Vec::new(),
            awaited: BTreeSet::new(),
            inherited_backups: Vec::new(),
            is_by_token: false,
            untouched: BTreeSet::new(),
            recreated: BTreeSet::new(),
            checkpoint: None,
            data_origin: data_origin::of_stack(view, name),
            hostnames: BTreeMap::new(),
            caller: String::new(),
            commit: String::new(),
            purpose: outcome::Purpose::Deploy,
            timeout: swarm_model::progress::TIMEOUT_DEFAULT,
            pasted: pasted::Pasted::No,
            expires: view.stack_by_name(name).and_then(|stack| stack.expires),
        })
    }

    /// Records who was authenticated, and the commit that the client names.
    pub fn attribute(&mut self, caller: &str, commit: &str) -> Result<(), Refusal> {
        if commit.len() > COMMIT_BYTES_MAX || !commit.bytes().all(|byte| byte.is_ascii_graphic()) {
            return spec::invalid(format!("commit: must be at most {COMMIT_BYTES_MAX} printable ASCII characters"));
        }
        caller[..caller.floor_char_boundary(AUTHOR_BYTES_MAX)].clone_into(&mut self.caller);
        commit.clone_into(&mut self.commit);
        Ok(())
    }

    /// Sets the time after which the stack is removed, or makes it permanent. A permanent stack never gets one, so that a
    /// preview under the wrong name does not remove production.
    pub fn expire_after(&mut self, ttl: Option<Duration>) -> Result<(), Refusal> {
        if let Some(ttl) = ttl {
            if ttl.is_zero() || ttl > TTL_MAX {
                return spec::invalid("TTL: must be more than 0 and at most 365 days");
            }
            if self.expires.is_none() && !self.before.is_empty() {
                return Err(Refusal::NotNow(format!(
                    "stack {} exists and does not expire, so it cannot become a preview: deploy under another name",
                    self.name
                )));
            }
        }
        self.expires = ttl.map(|ttl| self.now + ttl);
        Ok(())
    }

    /// If the service is new, its slots get these default hostnames, after which data from elsewhere may be named.
    pub fn adopt_hostnames(&mut self, service: &str, by_slot: BTreeMap<String, String>) -> Result<(), Refusal> {
        let is_valid = |(slot, name): (&String, &String)| {
            slot.parse::<u16>().is_ok_and(|it| it <= 1000 && it.to_string() == *slot)
                && name.len() == HOSTNAME_DIGITS
                && name.bytes().all(|it| it.is_ascii_hexdigit())
        };
        if !by_slot.iter().all(is_valid) {
            return spec::invalid(format!(
                "Hostnames: each must be {HOSTNAME_DIGITS} hexadecimal digits, for a slot up to 1000"
            ));
        }
        self.hostnames.insert(service.to_owned(), by_slot);
        Ok(())
    }

    /// For a stack token, whose files may lack the backups that an administrator has added: each volume keeps its policy
    /// unless the deployment gives it one.
    pub fn inheriting_backups(self) -> Self {
        let inherited_backups = self.before.services.iter().flat_map(|spec| spec.backups.clone()).collect();
        Self { inherited_backups, is_by_token: true, ..self }
    }

    /// A policy stays with the services that have it. If none of those is left, it goes to all that mount the volume.
    fn inherit_backups(&self, mut specs: Vec<&mut ServiceSpec>) {
        for policy in &self.inherited_backups {
            if specs.iter().flat_map(|spec| &spec.backups).any(|own| own.volume == policy.volume) {
                continue;
            }
            let had_it =
                |spec: &ServiceSpec| self.before.service(&spec.name).is_some_and(|old| old.backups.contains(policy));
            let mut heirs: Vec<_> = specs.iter_mut().filter(|spec| spec::backup_policy(spec, policy).is_ok()).collect();
            if heirs.iter().any(|spec| had_it(spec)) {
                heirs.retain(|spec| had_it(spec));
            }
            heirs.into_iter().for_each(|spec| spec.backups.push(policy.clone()));
        }
    }

    /// The state so far: the next part is decided on it.
    pub fn view(&self) -> View {
        self.store.view()
    }

    /// What the stack was before this deployment.
    pub fn before(&self) -> &StackRevision {
        &self.before
    }

    /// The same deployment was begun before, and some of its contents are written already.
    pub fn again_after(&mut self, before: StackRevision) {
        self.before = before;
    }

    /// Tries a part on what there is so far, and keeps it.
    fn take(&mut self, txn: Txn, done: Done) -> Result<(), Refusal> {
        let index = self.store.view().index() + 1;
        self.store.apply(index, 0, &txn).map_err(refusal_of)?;
        match done.object {
            ObjectRef::Secret(_) | ObjectRef::Config(_) => self.contents.push(txn),
            ObjectRef::Cluster
            | ObjectRef::Node(_)
            | ObjectRef::BackupTarget(_)
            | ObjectRef::Repository(_)
            | ObjectRef::Service(_)
            | ObjectRef::Task(_)
            | ObjectRef::Network(_)
            | ObjectRef::Stack(_)
            | ObjectRef::Attachment(_)
            | ObjectRef::Certificate(_)
            | ObjectRef::Maintenance
            | ObjectRef::Disk(_)
            | ObjectRef::Monitor
            | ObjectRef::Issuers
            | ObjectRef::Image(_)
            | ObjectRef::Volume(_) => self.rest.push(txn),
        }
        self.done.push(done);
        Ok(())
    }

    fn keep(&mut self, object: ObjectRef, name: &str) {
        self.done.push(Done { object, name: name.to_owned(), deed: Deed::Keep });
    }

    /// What has the name of a part of the stack and is not the stack's is not taken for it.
    fn check_own(&self, kind: &str, name: &str, labels: &Labels) -> Result<(), Refused> {
        if stack_of(labels) == Some(self.name.as_str()) {
            return Ok(());
        }
        let remedy = if kind == "service" { "" } else { "declare it with external: true, or " };
        Err(Refusal::Exists(format!(
            "{kind} {name} already exists and does not belong to stack {}: {remedy}give it another name",
            self.name
        ))
        .into())
    }

    /// Removes the services of the stack that are not among `wanted`.
    pub fn prune(&mut self, wanted: &BTreeSet<&str>) -> Result<(), Refused> {
        let view = self.view();
        for service in history::services(&view, &self.name) {
            if !wanted.contains(service.spec.name.as_str()) && !self.untouched.contains(&service.spec.name) {
                self.remove(&view, &service)?;
            }
        }
        Ok(())
    }

    fn remove(&mut self, view: &View, service: &Service) -> Result<(), Refused> {
        let name = &service.spec.name;
        let txn =
            remove_service(view, service.id, self.now).map_err(|refusal| of("remove", "service", name, refusal))?;
        let done = Done { object: ObjectRef::Service(service.id), name: name.clone(), deed: Deed::Remove };
        self.take(txn, done).map_err(|refusal| of("remove", "service", name, refusal))
    }

    /// Makes a network; one of the stack's that is there stays as it is, but for its policy.
    pub fn network(&mut self, spec: NetworkSpec, id: NetworkId) -> Result<(), Refused> {
        let view = self.view();
        let name = spec.name.clone();
        if let Some(old) = view.network_by_name(&name) {
            self.check_own("network", &name, &old.spec.labels)?;
            if old.spec.policy == spec.policy {
                self.keep(ObjectRef::Network(old.id), &name);
                return Ok(());
            }
            let done = Done { object: ObjectRef::Network(old.id), name: name.clone(), deed: Deed::Update };
            let made = set_network_policy(old, spec.policy, self.now).and_then(|txn| self.take(txn, done));
            return made.map_err(|refusal| of("update", "network", &name, refusal));
        }
        let done = Done { object: ObjectRef::Network(id), name: name.clone(), deed: Deed::Create };
        let made = create_network(&view, spec, id, self.now).and_then(|txn| self.take(txn, done));
        made.map_err(|refusal| of("create", "network", &name, refusal))
    }

    /// Makes a secret, or changes its labels and content.
    pub fn secret(&mut self, spec: SecretSpec, id: SecretId) -> Result<(), Refused> {
        let view = self.view();
        let name = spec.name.clone();
        let Some(old) = view.secret_by_name(&name) else {
            let done = Done { object: ObjectRef::Secret(id), name: name.clone(), deed: Deed::Create };
            let made = create_secret(&view, spec, id, self.now).and_then(|txn| self.take(txn, done));
            return made.map_err(|refusal| of("create", "secret", &name, refusal));
        };
        self.check_own("secret", &name, &old.spec.labels)?;
        if old.spec == spec {
            self.keep(ObjectRef::Secret(old.id), &name);
            return Ok(());
        }
        let done = Done { object: ObjectRef::Secret(old.id), name: name.clone(), deed: Deed::Update };
        let wish = wish(&name, spec.labels, spec.data, spec.templated);
        let made = update_secret(&view, old.id, old.meta.version, wish, self.now).and_then(|txn| self.take(txn, done));
        made.map_err(|refusal| of("update", "secret", &name, refusal))
    }

    /// Makes a config, or changes its labels and content.
    pub fn config(&mut self, spec: ConfigSpec, id: ConfigId) -> Result<(), Refused> {
        let view = self.view();
        let name = spec.name.clone();
        let Some(old) = view.config_by_name(&name) else {
            let done = Done { object: ObjectRef::Config(id), name: name.clone(), deed: Deed::Create };
            let made = create_config(&view, spec, id, self.now).and_then(|txn| self.take(txn, done));
            return made.map_err(|refusal| of("create", "config", &name, refusal));
        };
        self.check_own("config", &name, &old.spec.labels)?;
        if old.spec == spec {
            self.keep(ObjectRef::Config(old.id), &name);
            return Ok(());
        }
        let done = Done { object: ObjectRef::Config(old.id), name: name.clone(), deed: Deed::Update };
        let wish = wish(&name, spec.labels, Sensitive::new(spec.data), spec.templated);
        let made = update_config(&view, old.id, old.meta.version, wish, self.now).and_then(|txn| self.take(txn, done));
        made.map_err(|refusal| of("update", "config", &name, refusal))
    }

    /// For a spec that gives no replica count: sets the count that the service has now, if it exists. The write requires
    /// the service's version, so a concurrent scale is not undone.
    pub fn keep_replicas(&mut self, spec: &mut ServiceSpec) {
        let ServiceMode::Replicated { replicas } = &mut spec.mode else { return };
        self.free_replicas.push(spec.name.clone());
        let Some(old) = self.start.service_by_name(&spec.name).filter(|old| !old.removing) else { return };
        // The autoscaler starts again from a count that changes, so its own count is taken only when it is removed.
        match (&old.spec.mode, old.wanted_replicas()) {
            (_, Some(now)) if spec.autoscale.is_none() => *replicas = now.max(u64::from(old.wakes())),
            (ServiceMode::Replicated { replicas: base }, _) => *replicas = *base,
            (ServiceMode::Global | ServiceMode::ReplicatedJob { .. } | ServiceMode::GlobalJob, _) => {}
        }
    }

    /// Makes or changes services. One may take what another gives up, such as a port: their order does not matter.
    pub fn services(&mut self, mut wanted: Vec<ServiceSpec>, id: &mut dyn FnMut() -> u128) -> Result<(), Refused> {
        wanted.iter_mut().for_each(|spec| self.confine_copy(spec));
        self.inherit_backups(wanted.iter_mut().collect());
        wanted.iter_mut().for_each(|spec| self.protect(spec));
        let view = self.view();
        let mut left = history::services(&view, &self.name);
        left.retain(|old| {
            !self.untouched.contains(&old.spec.name) && wanted.iter().all(|spec| spec.name != old.spec.name)
        });
        self.orphans = left.iter().map(|old| old.spec.name.clone()).collect();
        for spec in wanted.iter().filter(|spec| view.service_by_name(&spec.name).is_none()) {
            super::conflicts::check_rename(spec, &left)
                .map_err(|refusal| of("create", "service", &spec.name, refusal))?;
        }
        for spec in wanted.iter().filter(|_| self.expires.is_some()) {
            preview::check(&view, spec).map_err(|refusal| of("deploy", "service", &spec.name, refusal))?;
        }
        let dependencies = wanted.iter().flat_map(|spec| &spec.depends_on);
        let awaited = dependencies.filter(|dependency| dependency.condition == DependencyCondition::Completed);
        self.awaited = awaited.map(|dependency| dependency.service.clone()).collect();
        self.release_ports(&wanted.iter().collect::<Vec<_>>());
        self.in_any_order(wanted, &mut |deployment, spec| deployment.service(spec, ServiceId(id())))
    }

    /// Tries each again for as long as others of them are taken.
    fn in_any_order<T: Clone>(
        &mut self,
        mut left: Vec<T>,
        act: &mut dyn FnMut(&mut Self, T) -> Result<(), Refused>,
    ) -> Result<(), Refused> {
        loop {
            let (count, mut refused, mut first) = (left.len(), Vec::new(), None);
            for part in left {
                if let Err(error) = act(self, part.clone()) {
                    first.get_or_insert(error);
                    refused.push(part);
                }
            }
            match first {
                None => return Ok(()),
                Some(error) if refused.len() == count => return Err(error),
                Some(_) => left = refused,
            }
        }
    }

    fn service(&mut self, mut spec: ServiceSpec, id: ServiceId) -> Result<(), Refused> {
        let view = self.view_for(&spec.name);
        let name = spec.name.clone();
        let Some(old) = view.service_by_name(&name) else {
            let done = Done { object: ObjectRef::Service(id), name: name.clone(), deed: Deed::Create };
            let hostnames = self.hostnames.get(&name).cloned().unwrap_or_default();
            let made = create_service(&view, spec, id, self.now)
                .map(|txn| with_service(txn, |it| it.hostnames.clone_from(&hostnames)));
            let made = made.and_then(|txn| self.take(txn, done));
            return made.map_err(|refusal| of("create", "service", &name, refusal));
        };
        self.check_own("service", &name, &old.spec.labels)?;
        keep(old, &mut spec);
        if old.is_rolling_back() {
            // It would take new contents only after its rollback, and that would count as a change since this deploy.
            for (content, version) in spec.task.container.contents_mut().filter(|(_, version)| **version == 0) {
                *version = view.newest_content(content).unwrap_or(0);
            }
        }
        // The write would be denied, although the files are those that an earlier release has deployed.
        if self.is_by_token && crate::group::gains_manager(&old.spec, &spec) {
            spec.compose = None;
        }
        // The deploy could not succeed without another attempt.
        let must_run = self.awaited.contains(&name) || spec.compose.is_some() && !spec.mode.is_job();
        // Only a new task can prove that the application listens on another port.
        let moves_port = spec.compose.as_ref().is_some_and(|compose| compose.awaits_port)
            && spec.endpoint.ports.iter().any(|port| port.earlier_target(&old.spec.endpoint.ports).is_some());
        if must_run && crate::dependency::release::has_failed(&view, old)
            || moves_port
            || crate::plan::has_quit(&view, old)
            || self.recreated.contains(&name)
        {
            spec.task.force_update = old.spec.task.force_update + 1;
        }
        let done = Done { object: ObjectRef::Service(old.id), name: name.clone(), deed: Deed::Update };
        let made = update_service(&view, old.id, old.meta.version, spec, self.now);
        let made = made.map(|txn| with_service(txn, |service| service.stopped = None));
        if made.as_ref().is_ok_and(|txn| leaves(old, txn)) && !self.handover.is_giver(old.id) {
            self.keep(ObjectRef::Service(old.id), &name);
            return Ok(());
        }
        let made = made.map(|txn| self.handover.allocate(txn));
        made.and_then(|txn| self.take(txn, done)).map_err(|refusal| of("update", "service", &name, refusal))
    }

    /// What is to be written for all of it. `id` is for the stack where it is new; `author` deploys it.
    pub fn finish(self, author: &str, id: crate::StackId) -> Result<Deployed, Refused> {
        self.end(author, None, id)
    }

    fn end(mut self, author: &str, restores: Option<u64>, id: crate::StackId) -> Result<Deployed, Refused> {
        if author.len() > AUTHOR_BYTES_MAX || author.chars().any(char::is_control) {
            let words = format!("Author: must be at most {AUTHOR_BYTES_MAX} bytes, without control characters");
            return Err(Refusal::Invalid(words).into());
        }
        let mut after = StackRevision {
            written: self.now,
            author: author.to_owned(),
            caller: self.caller.clone(),
            commit: self.commit.clone(),
            restores,
            ..history::present(&self.view(), &self.name)
        };
        // A service that this deployment does not name stays as it was deployed.
        let services = self.done.iter().filter(|done| matches!(done.object, ObjectRef::Service(_)));
        let named: BTreeSet<&String> = services.map(|done| &done.name).collect();
        let is_partial = after.services.iter().any(|spec| !named.contains(&spec.name));
        after.free_replicas.retain(|name| !named.contains(name));
        after.free_replicas.append(&mut self.free_replicas);
        after.free_replicas.sort();
        let (revision, change) = history::write(&self, after, id);
        let mut rest = joined(self.now, std::mem::take(&mut self.rest));
        share_histories(&mut rest.changes);
        if let Some((preconditions, change)) = change {
            rest.preconditions.extend(preconditions);
            rest.changes.push(change);
        }
        Ok(Deployed {
            txns: packed(self.now, self.contents, rest),
            done: self.done,
            revision,
            restores,
            expires: self.expires,
            notices: self.protection.notices,
            orphans: self.orphans,
            is_partial,
        })
    }
}

/// Removes what is known of a stack as a whole: its history. What belongs to it stays.
pub fn forget_stack(view: &View, name: &str, now: WallTime) -> Result<Txn, Refusal> {
    let stack = find_stack(view, name)?;
    let object = ObjectRef::Stack(stack.id);
    Ok(txn(now, vec![Precondition::Version(object, stack.meta.version)], vec![Change::Delete(object)]))
}

fn of(doing: &str, kind: &str, name: &str, refusal: Refusal) -> Refused {
    Refused { part: format!("failed to {doing} {kind} {name}: "), refusal }
}

fn wish(name: &str, labels: Labels, data: Sensitive<Vec<u8>>, templated: bool) -> ContentWish {
    ContentWish { name: name.to_owned(), labels, data: Some(data), templated: Some(templated) }
}

/// As the store words it where it is asked alone.
fn refusal_of(conflict: Conflict) -> Refusal {
    let words = conflict.to_string();
    match conflict {
        Conflict::Refused(refusal) => refusal,
        Conflict::NotFound { .. } => Refusal::NotFound(words),
        Conflict::Exists { .. } | Conflict::NameTaken { .. } => Refusal::Exists(words),
        Conflict::InUse { .. } | Conflict::Fenced { .. } => Refusal::NotNow(words),
        Conflict::OutOfSequence { expected, found, .. } => Refusal::OutOfSequence { given: expected, stored: found },
    }
}

/// Edits the service that the transaction writes.
fn with_service(mut txn: Txn, edit: impl Fn(&mut Service)) -> Txn {
    for change in &mut txn.changes {
        if let Change::Create(Object::Service(service)) | Change::Replace(Object::Service(service)) = change {
            edit(Arc::make_mut(service));
        }
    }
    txn
}

/// The update changes nothing. One that is under way is written all the same: where it is paused it goes on.
fn leaves(old: &Service, update: &Txn) -> bool {
    let is_over = old.update_status.as_ref().is_none_or(|status| status.completed.is_some());
    let same = |change: &Change| match change {
        Change::Replace(Object::Service(new)) => {
            new.spec == old.spec && new.update_status == old.update_status && new.stopped == old.stopped
        }
        _other => false,
    };
    is_over && update.changes.iter().all(same)
}

/// What a deployment does not decide is kept of the old specification: how often the tasks were replaced by force, the
/// credentials for its image, and the digest of an image whose name has not changed.
pub(super) fn keep(old: &Service, spec: &mut ServiceSpec) {
    let kept = &old.spec.task;
    // What runs is not what the files say, since it was rolled back from a content: that is tried again.
    spec.task.force_update = kept.force_update + u64::from(!old.held.is_empty());
    if spec.task.container.pull_auth.is_none() {
        spec.task.container.pull_auth.clone_from(&kept.container.pull_auth);
    }
    if old.spec.has_image_name(&spec.task.container.image) {
        spec.task.container.image.clone_from(&kept.container.image);
        if spec.task.placement.platforms.is_empty() {
            spec.task.placement.platforms.clone_from(&kept.placement.platforms);
        }
    }
}

/// One transaction of several, each of which was decided on what those before it made. Only a port handover
/// writes an object twice.
fn joined(now: WallTime, parts: Vec<Txn>) -> Txn {
    let mut whole = Txn { term: None, wall: now, preconditions: Vec::new(), changes: Vec::new() };
    let mut seen = BTreeSet::new();
    for part in parts {
        whole.preconditions.extend(part.preconditions.into_iter().filter(|precondition| seen.insert(*precondition)));
        whole.changes.extend(part.changes);
    }
    whole
}

/// Services that are written together share the room for what they were that one has alone.
fn share_histories(changes: &mut [Change]) {
    let is_service = |change: &&mut Change| matches!(change, Change::Replace(Object::Service(_)));
    let count = changes.iter_mut().filter(is_service).count();
    for change in changes.iter_mut() {
        if let Change::Replace(Object::Service(service)) = change {
            bound_history_to(Arc::make_mut(service), 2 * HISTORY_BYTES_MAX / count.max(2));
        }
    }
}

/// Contents go with the rest where they fit, else before it, as many at a time as fit.
fn packed(now: WallTime, contents: Vec<Txn>, rest: Txn) -> Vec<Txn> {
    let all: usize = contents.iter().map(bytes).sum();
    if contents.is_empty() || all + bytes(&rest) <= TXN_BYTES_MAX {
        let whole = joined(now, contents.into_iter().chain([rest]).collect());
        return if whole.changes.is_empty() { Vec::new() } else { vec![whole] };
    }
    let mut out: Vec<Vec<Txn>> = Vec::new();
    let mut room = 0;
    for content in contents {
        let size = bytes(&content);
        match out.last_mut().filter(|_| size <= room) {
            Some(last) => last.push(content),
            None => {
                out.push(vec![content]);
                room = TXN_BYTES_MAX;
            }
        }
        room = room.saturating_sub(size);
    }
    out.into_iter().map(|parts| joined(now, parts)).chain([rest]).collect()
}

/// Estimated.
fn bytes(txn: &Txn) -> usize {
    let of = |change: &Change| match change {
        Change::Create(object) | Change::Replace(object) => match object {
            Object::Secret(secret) => secret.spec.data.expose().len(),
            Object::Config(config) => config.spec.data.len(),
            Object::Service(service) => {
                let earlier = service.history.iter().map(|record| &record.spec).chain(&service.previous_spec);
                earlier.chain([&service.spec]).map(|spec| spec_bytes(spec)).sum()
            }
            Object::Stack(stack) => stack
                .revisions
                .iter()
                .flat_map(history::part_bytes)
                .chain(stack.pasted.iter().map(PastedFile::bytes))
                .sum(),
            Object::Cluster(_)
            | Object::Node(_)
            | Object::Image(_)
            | Object::Volume(_)
            | Object::Task(_)
            | Object::Network(_)
            | Object::Attachment(_)
            | Object::Certificate(_)
            | Object::Maintenance(_)
            | Object::Disk(_)
            | Object::BackupTarget(_)
            | Object::Repository(_)
            | Object::Monitor(_)
            | Object::Issuers(_) => 0,
        },
        Change::SecretSpec { spec, .. } => spec.data.expose().len(),
        Change::ConfigSpec { spec, .. } => spec.data.len(),
        _small => 0,
    };
    txn.changes.iter().map(|change| CHANGE_BYTES + of(change)).sum()
}

#[cfg(test)]
mod tests;
