//! Hazards: ways in which a change would lose data, expose something or give a wrong result.
//!
//! The API refuses a change that [adds](added) a hazard, unless the request accepts its [`Code`]. A hazard that exists
//! already blocks nothing, and is a [problem](problems) in the status. Where the user's intent is clear, the change does
//! the right thing and no hazard arises: see [`crate::guard`].

mod bypass;
mod data;
mod databases;
mod harm;
mod left_behind;
mod migrations;
mod passwords;
mod secrets;
mod source;
mod standing;

pub use data::{Data, data_of, unknown_volumes};
pub use databases::{DatabaseVersions, Inspection, inspections};
pub use harm::{Harm, PathDoubt};
pub use left_behind::anonymous_volumes;
pub(crate) use left_behind::{of_update as left_behind, volumes_with_data};
pub(crate) use source::last_source;
pub use source::other_project;
pub(crate) use standing::problems;
pub use swarm_model::hazard::*;

use crate::guard::{self, BackupLoss, Loss, Weakening};
use crate::model::{Retention, Service, ServiceSpec, stack_of};
use crate::store::{Change, Object, Store, Txn, View};
use std::collections::BTreeSet;
use std::fmt;

/// One harm to one service or stack.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hazard {
    /// Empty if the service belongs to none.
    pub stack: String,
    /// Empty if it concerns the whole stack.
    pub service: String,
    pub harm: Harm,
}

impl Hazard {
    pub(crate) fn of(spec: &ServiceSpec, harm: Harm) -> Self {
        Self { stack: stack_of(&spec.labels).unwrap_or_default().to_owned(), service: spec.name.clone(), harm }
    }

    fn of_stack(stack: &str, harm: Harm) -> Self {
        Self { stack: stack.to_owned(), service: String::new(), harm }
    }

    pub fn code(&self) -> Code {
        self.harm.code()
    }

    /// The name of its service, or else of its stack.
    pub fn object(&self) -> &str {
        if self.service.is_empty() { &self.stack } else { &self.service }
    }
}

impl fmt::Display for Hazard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = if self.service.is_empty() { "stack" } else { "service" };
        write!(f, "{kind} {}: {}", self.object(), self.harm)
    }
}

/// What neither the state nor the change tells.
#[derive(Clone, Debug, Default)]
pub struct Evidence {
    /// If the change is the deploy of a project.
    pub deploy: Option<ProjectDeploy>,
    /// Those of [`unknown_volumes`] that no node has.
    pub absent_volumes: BTreeSet<String>,
    pub host_paths: HostPaths,
    /// The change is the rollback of an undo.
    pub is_undo: bool,
    /// What the nodes have answered to the [`inspections`].
    pub versions: DatabaseVersions,
    /// The service whose data the change converts, if its new image needs that.
    pub upgraded: Option<String>,
}

/// What the nodes' answers about new host paths have shown.
#[derive(Clone, Debug, Default)]
pub struct HostPaths {
    pub hazards: Vec<Hazard>,
    /// No node that has answered has anything there.
    pub empty: BTreeSet<String>,
}

/// The deploy of a project, as far as its transactions do not show it.
#[derive(Clone, Debug, Default)]
pub struct ProjectDeploy {
    pub stack: String,
    pub report: SourceReport,
    /// The stack's services that are no longer in its files, and keep running.
    pub orphans: BTreeSet<String>,
    /// Only some services of the files are deployed.
    pub is_partial: bool,
    /// A stack token makes it.
    pub is_by_token: bool,
}

/// A change, with the states around it.
struct Proposal<'a> {
    before: &'a View,
    after: View,
    txns: &'a [Txn],
    /// The services that it creates or updates, as it leaves them.
    written: Vec<std::sync::Arc<Service>>,
}

impl<'a> Proposal<'a> {
    /// `None` if the store would refuse it, so that it does no harm.
    fn new(before: &'a View, txns: &'a [Txn]) -> Option<Self> {
        let after = outcome(before, txns)?;
        let ids: BTreeSet<_> = written_services(txns).map(|service| service.id).collect();
        let written = ids.into_iter().filter_map(|id| after.service(id)).filter(|service| !service.removing);
        let written = written.cloned().collect();
        Some(Self { before, after, txns, written })
    }

    /// Each written service that exists already, before and after.
    fn updates(&self) -> impl Iterator<Item = (&Service, &Service)> {
        self.written.iter().filter_map(|new| Some((&**self.before.service(new.id)?, &**new)))
    }

    fn created(&self) -> impl Iterator<Item = &Service> {
        self.written.iter().map(|new| &**new).filter(|new| self.before.service(new.id).is_none())
    }
}

/// The state that `txns` would leave, whatever their preconditions. `None` if the store would refuse one.
pub(crate) fn outcome(before: &View, txns: &[Txn]) -> Option<View> {
    let mut store = Store::from_view(before.clone());
    for txn in txns {
        store.apply(store.view().index() + 1, 0, &Txn { preconditions: Vec::new(), ..txn.clone() }).ok()?;
    }
    Some(store.view())
}

pub(crate) fn written_services(txns: &[Txn]) -> impl Iterator<Item = &Service> {
    txns.iter().flat_map(|txn| &txn.changes).filter_map(|change| match change {
        Change::Create(Object::Service(service)) | Change::Replace(Object::Service(service)) => Some(&**service),
        _other => None,
    })
}

/// The hazards that `txns` add to the state `before`.
pub fn added(before: &View, txns: &[Txn], evidence: &Evidence) -> Vec<Hazard> {
    let Some(proposal) = Proposal::new(before, txns) else { return Vec::new() };
    let deploy = evidence.deploy.as_ref();
    let mut found = deploy.map(|deploy| source::hazards(&proposal, deploy)).unwrap_or_default();
    found.extend(deploy.into_iter().flat_map(|deploy| migrations::undone(&proposal, &deploy.stack)));
    found.extend(standing::added(&proposal, deploy));
    found.extend(removed_guards(&proposal));
    found.extend(bypass::hazards(&proposal));
    found.extend(secrets::reverted(&proposal).into_iter().map(|hazard| match hazard.harm {
        Harm::SecretReverted { secret } if evidence.is_undo => {
            Hazard { harm: Harm::SecretOfCheckpoint { secret }, ..hazard }
        }
        _ => hazard,
    }));
    found.extend(left_behind::hazards(&proposal, deploy, &evidence.host_paths.empty));
    found.retain(|hazard| !databases::explains(&evidence.versions, hazard));
    if evidence.is_undo {
        // It brings the data back too, with the layout and the passwords that fit its services.
        found.retain(|hazard| !matches!(hazard.harm, Harm::DatabaseMoved { .. }));
    } else {
        found.extend(passwords::hazards(&proposal));
    }
    found.extend(databases::hazards(&proposal, &evidence.versions, evidence.upgraded.as_deref()));
    found.extend(data::missing_volumes(&proposal, &evidence.absent_volumes));
    found.extend(evidence.host_paths.hazards.iter().cloned());
    found
}

/// Another value of a guard is an edit that somebody has made on purpose. A guard that is gone may be an oversight, a
/// bad merge or an old checkout. So may a `keep` that is gone, and the snapshots that the default one deletes are lost.
fn removed_guards(proposal: &Proposal<'_>) -> Vec<Hazard> {
    let weakened = guard::weakened(proposal.before, proposal.txns).into_iter();
    let hazard = |Weakening { service, stack, loss, removed }: Weakening| {
        let harm = match loss {
            Loss::Backup { volume, how: BackupLoss::Retention } if has_default_retention(proposal, &volume) => {
                Harm::RetentionRemoved { volume }
            }
            Loss::Backup { volume, how: BackupLoss::Ended } if !needs_backup(&proposal.after, &service, &volume) => {
                return None;
            }
            Loss::Backup { how: BackupLoss::Ended, .. } if crate::feature::level(proposal.before) < 5 => {
                Harm::BackupEndedBeforeUpgrade(removed?)
            }
            Loss::Backup { .. } | Loss::Route { .. } => Harm::GuardRemoved(removed?),
        };
        Some(Hazard { stack, service, harm })
    };
    weakened.filter_map(hazard).collect()
}

fn has_default_retention(proposal: &Proposal<'_>, volume: &str) -> bool {
    let mut policies = proposal.written.iter().flat_map(|service| &service.spec.backups);
    policies.any(|policy| policy.volume == volume && policy.keep == Retention::default())
}

/// Whether a service can still write to what a backup policy of `service` covers, without having declined backups.
fn needs_backup(view: &View, service: &str, volume: &str) -> bool {
    let lasting = view.services().filter(|other| !other.removing && other.spec.task.one_off.is_none());
    let mut services = lasting.filter(|other| !other.spec.declines_backup(volume));
    if volume == crate::model::BackupPolicy::image_volumes(service) {
        return services.any(|other| other.spec.name == service);
    }
    let writes = |mount: &crate::model::Mount| !mount.read_only && mount.source.volume_name() == Some(volume);
    services.any(|other| other.task_spec().container.mounts.iter().any(writes))
}
