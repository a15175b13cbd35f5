//! Back to what a stack was: its services, networks that are gone, contents of its secrets and configs.

use super::outcome::Purpose;
use super::{Deed, Deployed, Deployment, Done, Refused, history, of};
use crate::control::rollback::go_back;
use crate::control::{Refusal, RollbackGuards, create_service, credentials};
use crate::dependency::release;
use crate::model::*;
use crate::store::{Change, Object, ObjectRef, Txn, View};
use crate::warning::{Warning, WarningCode};
use crate::{ConfigId, NetworkId, SecretId, ServiceId, StackId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// How the parts that a revision names are called now: networks that were made anew, contents that were written again.
#[derive(Debug, Default)]
pub(super) struct Renamed {
    networks: BTreeMap<NetworkId, NetworkId>,
    pub contents: BTreeMap<(ContentId, u64), u64>,
}

impl Deployment {
    /// Brings the stack back to the revision of the number `to`, else to the last good one that differs; what is not in it
    /// goes. Ids of what is made anew are drawn from `id`.
    pub fn restore(
        mut self,
        to: Option<u64>,
        guards: RollbackGuards,
        author: &str,
        id: &mut dyn FnMut() -> u128,
    ) -> Result<Deployed, Refused> {
        let revision = self.wanted(to)?;
        self.commit.clone_from(&revision.commit);
        self.purpose = Purpose::Rollback;
        let mut renamed = Renamed::default();
        let view = self.view();
        for service in history::services(&view, &self.name) {
            let same = revision.service(&service.spec.name);
            // The mode of a service can not be changed: it is made anew.
            let kind = |spec: &ServiceSpec| std::mem::discriminant(&spec.mode);
            if same.is_none_or(|spec| kind(spec) != kind(&service.spec)) {
                self.remove(&view, &service)?;
            }
        }
        for network in &revision.networks {
            let now = self.network_again(network, NetworkId(id()))?;
            renamed.networks.insert(network.id, now);
        }
        for content in &revision.contents {
            let version = self.content_again(content)?;
            renamed.contents.insert((content.content.content, content.content.version), version);
        }
        let number = revision.number;
        let view = self.view();
        let specs = revision.services.iter().map(|spec| renamed.apply(&view, spec)).collect();
        self.services_again(specs, &revision, guards, &mut || ServiceId(id()))?;
        self.end(author, Some(number), StackId(id()))
    }

    /// Writes these specs of the revision.
    pub(super) fn services_again(
        &mut self,
        mut specs: Vec<Arc<ServiceSpec>>,
        revision: &StackRevision,
        guards: RollbackGuards,
        id: &mut dyn FnMut() -> ServiceId,
    ) -> Result<(), Refused> {
        for spec in specs.iter_mut().filter(|spec| revision.has_free_replicas(&spec.name)) {
            // A count that a later deploy set is undone with it.
            match self.before.has_free_replicas(&spec.name) {
                true => self.keep_replicas(Arc::make_mut(spec)),
                false => self.free_replicas.push(spec.name.clone()),
            }
        }
        specs.iter_mut().for_each(|spec| self.confine_copy(Arc::make_mut(spec)));
        if !self.inherited_backups.is_empty() {
            // The revision's policies may be ones that an administrator has replaced since.
            specs.iter_mut().for_each(|spec| Arc::make_mut(spec).backups.clear());
            self.inherit_backups(specs.iter_mut().map(Arc::make_mut).collect());
        }
        specs.iter_mut().for_each(|spec| self.protect_earlier(Arc::make_mut(spec), guards));
        self.release_ports(&specs.iter().map(|spec| &**spec).collect::<Vec<_>>());
        self.in_any_order(specs, &mut |deployment, spec| deployment.service_again(spec, revision, id()))
    }

    /// The revision to go back to.
    fn wanted(&self, to: Option<u64>) -> Result<StackRevision, Refusal> {
        let name = &self.name;
        let stack = history::find_stack(&self.start, name)?;
        let (present, earlier) = stack.revisions.split_first().map_or((None, &[][..]), |(p, rest)| (Some(p), rest));
        let list = |revisions: &[StackRevision]| {
            let known: Vec<String> = revisions.iter().map(|revision| revision.number.to_string()).collect();
            if known.is_empty() { "none".to_owned() } else { known.join(", ") }
        };
        let Some(to) = to else {
            if earlier.is_empty() {
                return Err(Refusal::NotNow(format!("stack {name} has no previous revision")));
            }
            // What is left of a revision that has failed may be the last good one already, and that is the answer then.
            let has_failed = present.is_some_and(|present| present.outcome() == Some(Outcome::Failed));
            let is_other = |revision: &&StackRevision| has_failed || !revision.is_same_version(&self.before);
            // The code of a revision that was undone does not fit the data any more.
            let fitting = || earlier.iter().filter(|revision| !stack.was_undone(revision.number));
            let good = fitting().filter(|revision| revision.is_good()).find(is_other);
            // Without a good one, one that nothing is known against will do, even if it differs only in a scale.
            let usable = || fitting().filter(|revision| revision.outcome() != Some(Outcome::Failed));
            let Some(last) = good.or_else(|| usable().find(is_other)).or_else(|| usable().next()) else {
                return Err(Refusal::NotNow(format!(
                    "each earlier revision of stack {name} has failed; choose one with --to: {}",
                    list(earlier)
                )));
            };
            return match present.filter(|present| !has_failed && !present.is_same_version(&self.before)) {
                None => Ok(last.clone()),
                // Whether that is to be undone, or what was deployed before it, only a person can say.
                Some(present) => Err(Refusal::NotNow(format!(
                    "stack {name} was modified after revision {} was deployed: specify the revision to roll back to, \
                     {} to undo the modification or {} for the previous deploy",
                    present.number, present.number, last.number
                ))),
            };
        };
        let found = stack.revisions.iter().find(|revision| revision.number == to);
        found.cloned().ok_or_else(|| {
            Refusal::NotNow(format!(
                "stack {name} has no revision {to} to roll back to; available: {}",
                list(&stack.revisions)
            ))
        })
    }

    /// The network as it is there now, made anew where it is gone.
    fn network_again(&mut self, network: &StackNetwork, id: NetworkId) -> Result<NetworkId, Refused> {
        let view = self.view();
        let there = view.network(network.id).filter(|there| !there.removing);
        let there = there.or_else(|| view.network_by_name(&network.name));
        match (&network.own, there) {
            (None, Some(there)) => Ok(there.id),
            (None, None) => Err(gone("network", &network.name)),
            (Some(spec), _) => {
                self.network(spec.clone(), id)?;
                Ok(self.view().network_by_name(&network.name).map_or(id, |made| made.id))
            }
        }
    }

    /// The newest content becomes what it was. Its version.
    pub(super) fn content_again(&mut self, content: &StackContent) -> Result<u64, Refused> {
        let view = self.view();
        let (name, labels) = (content.name.clone(), content.labels.clone());
        let version = content.content.version;
        match content.content.content {
            ContentId::Secret(id) => {
                let old = view.secret(id).and_then(|secret| secret.at(version)).ok_or_else(|| gone("secret", &name))?;
                let (data, templated) = (old.spec.data.clone(), old.spec.templated);
                self.secret(SecretSpec { name, labels, data, templated }, SecretId(0))?;
            }
            ContentId::Config(id) => {
                let old = view.config(id).and_then(|config| config.at(version)).ok_or_else(|| gone("config", &name))?;
                let (data, templated) = (old.spec.data.clone(), old.spec.templated);
                self.config(ConfigSpec { name, labels, data, templated }, ConfigId(0))?;
            }
        }
        Ok(self.view().newest_content(content.content.content).unwrap_or(version))
    }

    fn service_again(
        &mut self,
        mut spec: Arc<ServiceSpec>,
        revision: &StackRevision,
        id: ServiceId,
    ) -> Result<(), Refused> {
        let view = self.view_for(&spec.name);
        let name = spec.name.clone();
        let Some(old) = view.service_by_name(&name) else {
            if let Some(lacking) = view.missing(&spec.task) {
                let words = format!(
                    "{lacking}, which that revision uses, no longer exists; roll back to another revision or deploy \
                     again"
                );
                return Err(of("create", "service", &name, Refusal::NotNow(words)));
            }
            let failed = |refusal| of("create", "service", &name, refusal);
            let mut txn = create_service(&view, (*spec).clone(), id, self.now).map_err(failed)?;
            if spec.runs_with_release() {
                skip_run(&mut txn);
            }
            let done = Done { object: ObjectRef::Service(id), name: name.clone(), deed: Deed::Create };
            return self.take(txn, done).map_err(failed);
        };
        self.check_own("service", &name, &old.spec.labels)?;
        credentials::renew(&mut spec, &old.spec);
        if spec.task.force_update != old.spec.task.force_update
            && spec.is_same_version(&old.spec)
            && old.held.is_empty()
        {
            // A restart since then is nothing to undo.
            Arc::make_mut(&mut spec).task.force_update = old.spec.task.force_update;
        }
        if old.spec == spec && !self.handover.is_giver(old.id) {
            self.keep(ObjectRef::Service(old.id), &name);
            return Ok(());
        }
        let message = format!("rollback of the stack to revision {}", revision.number);
        let done = Done { object: ObjectRef::Service(old.id), name: name.clone(), deed: Deed::Update };
        let version = known_version(old, &spec).unwrap_or_else(|| view.fresh_spec_version(old));
        let failed = |refusal| of("update", "service", &name, refusal);
        let mut txn = go_back(&view, old, &spec, version, message, self.now).map_err(failed)?;
        // As it was stored: a secret that goes back makes a new version of the same work.
        let earlier = revision.service(&name).and_then(|stored| known_version(old, stored));
        let recorded = Service { one_shot: release::next_record(&view, old), ..Service::clone(old) };
        if recorded.has_run_before(&spec, earlier) {
            skip_run(&mut txn);
        }
        if matches!(self.purpose, Purpose::Revert(_)) && version != old.spec_version {
            txn = super::with_service(txn, |service| service.note_outcome(old.spec_version, true));
        }
        let txn = self.handover.allocate(txn);
        self.take(txn, done).map_err(failed)
    }
}

fn skip_run(txn: &mut Txn) {
    for change in &mut txn.changes {
        if let Change::Create(Object::Service(new)) | Change::Replace(Object::Service(new)) = change {
            Arc::make_mut(new).one_shot.skipped = Some(new.spec_version);
        }
    }
}

/// Tasks that were made from the same are not replaced.
fn known_version(service: &Service, spec: &ServiceSpec) -> Option<u64> {
    if service.spec.task == spec.task {
        return Some(service.spec_version);
    }
    service.history.iter().find(|record| record.spec.task == spec.task).map(|record| record.spec_version)
}

impl Deployed {
    /// After a rollback: a notice for each one-shot that does not run again.
    pub fn skipped_one_shots(&self) -> Vec<Warning> {
        let notice = |change: &Change| {
            let (Change::Create(Object::Service(new)) | Change::Replace(Object::Service(new))) = change else {
                return None;
            };
            let name = new.one_shot.skipped.filter(|_| !new.removing).map(|_| &new.spec.name)?;
            Some(WarningCode::NotRunAgain.with(format!(
                "service {name}: its earlier version is not run again, and what the newer one did stays; to run it, use \
                 \"swarm service update --force {name}\""
            )))
        };
        self.txns.iter().flat_map(|txn| &txn.changes).filter_map(notice).collect()
    }
}

impl Renamed {
    pub(super) fn apply(&self, view: &View, spec: &Arc<ServiceSpec>) -> Arc<ServiceSpec> {
        let mut spec = Arc::clone(spec);
        let new = Arc::make_mut(&mut spec);
        for network in &mut new.task.networks {
            network.target = self.networks.get(&network.target).copied().unwrap_or(network.target);
        }
        for (content, version) in new.task.container.contents_mut() {
            *version = match *version {
                0 => view.newest_content(content).unwrap_or(0),
                then => self.contents.get(&(content, then)).copied().unwrap_or(then),
            };
        }
        spec
    }
}

fn gone(kind: &str, name: &str) -> Refused {
    let words = format!(
        "{kind} {name}, which that revision uses, no longer exists: roll back to another revision or deploy again"
    );
    Refusal::NotNow(words).into()
}
