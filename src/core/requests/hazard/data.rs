//! Identifies the data behind a mount, and finds external volumes that do not exist.

use super::{Harm, Hazard, Proposal, written_services};
use crate::model::{Mount, MountSource, ServiceSpec, stack_of};
use crate::store::{Txn, View};
use crate::template::task::is_template;
use crate::{copies, spec};
use std::collections::BTreeSet;
use std::fmt;

/// A name that means the same data to every service.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Data {
    Volume(String),
    /// Of a host, or of a file server.
    Path(String),
}

impl Data {
    pub(super) fn name(&self) -> &str {
        let (Self::Volume(name) | Self::Path(name)) = self;
        name
    }
}

impl fmt::Display for Data {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Volume(name) => write!(f, "volume {name}"),
            Self::Path(path) => f.write_str(path),
        }
    }
}

/// A volume with a device has two names. One that is private to its service or task has none.
pub fn data_of(mount: &Mount) -> Vec<Data> {
    let mut names = match &mount.source {
        MountSource::Bind { .. } => Vec::from_iter(spec::host_path(mount).map(Data::Path)),
        MountSource::Volume { name, driver_options, .. } => {
            let device = driver_options.get("device").filter(|device| device.contains('/'));
            [Data::Volume(name.clone())].into_iter().chain(device.cloned().map(Data::Path)).collect()
        }
        MountSource::Tmpfs { .. } => Vec::new(),
    };
    let is_private = |name: &str| [".Service.", ".Task.ID", ".Task.Name"].iter().any(|field| name.contains(field));
    names.retain(|data| !data.name().is_empty() && !is_private(data.name()));
    names
}

/// A stack labels the volumes that it declares, and not the external ones.
pub(super) fn is_external(mount: &Mount) -> bool {
    matches!(&mount.source, MountSource::Volume { labels, .. } if stack_of(labels).is_none())
}

/// Whether the volume has data, or may have. Nodes report with a delay, so one that has a record counts unless it is
/// known to be empty and no task could be writing to it.
pub(super) fn may_have_data(view: &View, name: &str) -> bool {
    let is_unknown = view.volume_by_name(name).filter(|record| !copies::is_gone(view, record)).is_some_and(|record| {
        let is_empty = record.current.as_ref().is_some_and(|current| current.is_empty);
        !is_empty || !crate::volume::is_idle(view, name)
    });
    is_unknown || copies::with_data(view, name).next().is_some()
}

/// Compose refuses a missing external volume, and `docker stack` creates it.
fn external_volumes(spec: &ServiceSpec) -> impl Iterator<Item = &str> {
    let mounts = spec.task.container.mounts.iter().filter(|mount| spec.compose.is_some() && is_external(mount));
    mounts.filter_map(|mount| mount.source.volume_name()).filter(|name| !is_template(name))
}

/// The external volumes that `txns` begin to mount and that the state does not know. A volume that was just created is
/// not reported yet, so the caller asks the nodes about these.
pub fn unknown_volumes(view: &View, txns: &[Txn]) -> BTreeSet<String> {
    let mut unknown = BTreeSet::new();
    for new in written_services(txns).filter(|new| !new.removing) {
        let old_mounts = view.service(new.id).map_or(&[][..], |old| &old.spec.task.container.mounts);
        let is_known = |name: &str| {
            old_mounts.iter().any(|mount| mount.source.volume_name() == Some(name)) || may_have_data(view, name)
        };
        unknown.extend(external_volumes(&new.spec).filter(|name| !is_known(name)).map(str::to_owned));
    }
    unknown
}

pub(super) fn missing_volumes(proposal: &Proposal<'_>, absent: &BTreeSet<String>) -> Vec<Hazard> {
    let missing = |volume: &String| {
        let user =
            proposal.written.iter().find(|service| external_volumes(&service.spec).any(|name| name == volume))?;
        Some(Hazard::of(&user.spec, Harm::VolumeMissing { volume: volume.clone() }))
    };
    absent.iter().filter_map(missing).collect()
}
