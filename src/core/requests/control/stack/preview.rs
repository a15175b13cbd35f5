//! A preview is deployed from the same files as production, so what they name without the project's prefix is
//! production's data.

use crate::control::Refusal;
use crate::hazard::data_of;
use crate::model::{MountSource, Service, ServiceSpec, stack_of};
use crate::store::View;

/// Rejects a service of a preview that could write to another stack's data, unless its file says that this is meant.
pub(super) fn check(view: &View, spec: &ServiceSpec) -> Result<(), Refusal> {
    let is_other = |stack: &&str| Some(*stack) != stack_of(&spec.labels);
    for mount in spec.task.container.mounts.iter().filter(|mount| !mount.read_only) {
        let owner = match &mount.source {
            // A stack labels the volumes that it declares, and not the external ones.
            MountSource::Volume { labels, .. } if stack_of(labels).is_none() => continue,
            MountSource::Volume { name, .. } => view.volume_owner(name),
            MountSource::Bind { .. } | MountSource::Tmpfs { .. } => None,
        };
        for data in data_of(mount) {
            let has_it =
                |other: &Service| other.spec.task.container.mounts.iter().any(|it| data_of(it).contains(&data));
            let users = view.services().filter(|other| has_it(other)).filter_map(|it| stack_of(&it.spec.labels));
            if let Some(stack) = owner.into_iter().chain(users).find(is_other) {
                return Err(Refusal::NotNow(format!(
                    "a preview must not write to {data}, which stack {stack} uses; take that name from a variable \
                     that you set for the preview, mount it with :ro, or share it on purpose as a volume with external: true"
                )));
            }
        }
    }
    Ok(())
}
