//! An image that cannot open its database's data. Only the node that has the data can tell, so the API asks it first.

use super::{Harm, Hazard, Proposal, outcome, written_services};
use crate::backup::{Inspect, Server};
use crate::database::{self, Fit, Versions};
use crate::model::{Service, ServiceSpec};
use crate::store::{Txn, View};
use crate::{NodeId, feature, spec};
use std::collections::BTreeMap;

/// By the name of the service.
pub type DatabaseVersions = BTreeMap<String, Versions>;

/// What to ask a node about one service.
#[derive(Clone, Debug)]
pub struct Inspection {
    pub service: String,
    pub node: NodeId,
    pub request: Inspect,
}

/// For each database of a project to which `txns` give an image that it does not have now, and that has data.
pub fn inspections(view: &View, txns: &[Txn]) -> Vec<Inspection> {
    let has_new_image = |new: &&Service| {
        let image = &new.spec.task.container.image;
        new.spec.recipe().is_some() && view.service(new.id).is_none_or(|old| old.spec.task.container.image != *image)
    };
    let changed: Vec<&Service> = written_services(txns).filter(has_new_image).collect();
    if changed.is_empty() || feature::level(view) < 5 {
        return Vec::new();
    }
    // The store adds the volumes that a service's image has declared.
    let Some(after) = outcome(view, txns) else { return Vec::new() };
    let stored = changed.iter().filter_map(|new| after.service(new.id)).filter(|new| !new.removing);
    stored.filter_map(|new| inspection(view, new)).collect()
}

fn inspection(view: &View, new: &Service) -> Option<Inspection> {
    let server = Server::of(new);
    let sources: Vec<&str> =
        database::directories(&server.task.spec.container).filter_map(|(it, _)| it.source.volume_name()).collect();
    let mounted = spec::local_volumes(&server.task).into_iter().filter(|volume| sources.contains(&volume.source));
    let records: Vec<_> = mounted.filter_map(|volume| view.volume(volume.id)).collect();
    let node = records.first().map(|record| record.node).filter(|node| !view.is_node_lost(*node))?;
    let beside = records.iter().filter(|record| record.node == node);
    let volumes: Vec<_> = beside.filter_map(|record| Some((record.name.clone(), record.current.clone()?))).collect();
    if volumes.is_empty() {
        return None;
    }
    let previous = view.service(new.id).map(|old| Server::of(old).image);
    let request = Inspect { recipe: new.spec.recipe()?, server, previous, volumes };
    Some(Inspection { service: new.spec.name.clone(), node, request })
}

/// `upgraded` is the service whose data the change converts, where that is needed.
pub(super) fn hazards(proposal: &Proposal<'_>, found: &DatabaseVersions, upgraded: Option<&str>) -> Vec<Hazard> {
    let harm = |spec: &ServiceSpec, old: Option<&ServiceSpec>| {
        let versions = found.get(&spec.name);
        let image = spec.task.container.image.split('@').next().unwrap_or_default().to_owned();
        let has_missed = old.is_some_and(|old| database::misses_data_directory(&old.task.container, None));
        if database::misses_data_directory(&spec.task.container, versions.map(|it| it.image)) && !has_missed {
            return Some(Harm::DataDirectoryNotMounted { image });
        }
        let (data, fit) = versions.map(|it| (it.written_by(), it.fit()))?;
        let key = spec.compose.as_ref()?.name.clone();
        let is_fine = fit == Fit::Opens || fit == Fit::NeedsUpgrade && upgraded == Some(&spec.name);
        (!is_fine).then_some(Harm::DatabaseVersion { data, image, fit, key })
    };
    let databases = proposal.written.iter().filter(|new| new.spec.recipe().is_some());
    let hazard = |new: &std::sync::Arc<Service>| {
        let old = proposal.before.service(new.id).map(|old| &*old.spec);
        Some(Hazard::of(&new.spec, harm(&new.spec, old)?))
    };
    databases.filter_map(hazard).collect()
}

/// Whether another version is the reason why a server would not find its data. An upgrade moves the data to where it looks.
pub(super) fn explains(found: &DatabaseVersions, hazard: &Hazard) -> bool {
    let is_other_version = found.get(&hazard.service).is_some_and(|versions| versions.fit() != Fit::Opens);
    is_other_version && matches!(hazard.harm, Harm::DatabaseMoved { .. })
}
