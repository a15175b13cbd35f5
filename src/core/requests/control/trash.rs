//! Decides about entries of the nodes' [trash](crate::trash): which one a name means, and when a deploy should mention one.

use super::Refusal;
use crate::backup::checkpoint::Listings;
use crate::backup::coverage;
use crate::hazard::written_services;
use crate::model::{CopyContent, kept_volume_path};
use crate::store::{Txn, View};
use crate::trash::{Entry, RETENTION_DAYS, Reason};
use crate::warning::{Warning, WarningCode};
use crate::{NodeId, VolumeId, copies, volume};
use std::collections::{BTreeMap, BTreeSet};

const BY_ID: &str = "choose an ID from \"swarm volume ls --trash\"";

/// All entries that are known, each with its node.
pub fn entries(listings: &Listings) -> impl Iterator<Item = (NodeId, &Entry)> {
    listings.iter().flat_map(|(node, listed)| listed.iter().flatten().map(|entry| (*node, entry)))
}

/// The entry with the ID `wanted`, or else the only removed volume of that name.
pub fn choose<'a>(view: &View, listings: &'a Listings, wanted: &str) -> Result<(NodeId, &'a Entry), Refusal> {
    if let Some(found) = entries(listings).find(|(_, entry)| entry.id == wanted) {
        return Ok(found);
    }
    // A silent node that has had the volume may have a later copy. Any other must not block the name for as long as it is down.
    let has_had = |node: NodeId| view.copies(wanted).any(|(holder, _)| holder == node);
    if let Some((node, why)) =
        listings.iter().find_map(|(node, it)| Some((*node, it.as_ref().err().filter(|_| has_had(*node))?)))
    {
        let node = view.node_name(node);
        return Err(Refusal::NotNow(format!(
            "the trash of {node} may have volume {wanted}, and is unknown: {why}; {BY_ID}"
        )));
    }

    let removed = || entries(listings).filter(|(_, entry)| entry.volume == wanted && entry.reason == Reason::Removed);
    // The last one may be the empty volume of a deploy that came after the mistake.
    if removed().count() > 1 {
        let all: Vec<String> = removed()
            .map(|(node, entry)| format!("{} of {} on {}", entry.id, entry.time.rfc3339(), view.node_name(node)))
            .collect();
        return Err(Refusal::NotNow(format!("the trash has several volumes {wanted}: {}; {BY_ID}", all.join(", "))));
    }
    removed().next().ok_or_else(|| {
        Refusal::NotFound(match entries(listings).any(|(_, entry)| entry.volume == wanted) {
            true => format!("the trash has no removed volume {wanted}, only earlier copies of it; {BY_ID}"),
            false => format!("the trash has no volume {wanted}; it keeps a service's data for {RETENTION_DAYS} days, unless the disk is low"),
        })
    })
}

/// As [`choose`], for a deletion, which cannot be taken back. A name must not be able to mean anything else.
pub fn choose_to_delete<'a>(view: &View, listings: &'a Listings, wanted: &str) -> Result<(NodeId, &'a Entry), Refusal> {
    if let Some((node, _)) = view.copies(wanted).find(|(_, copy)| copy.content != CopyContent::Removed) {
        let node = view.node_name(node);
        return Err(Refusal::NotNow(format!(
            "volume {wanted} is on {node}; pass --node {node} to delete its data, or name an entry of the trash by its ID"
        )));
    }
    choose(view, listings, wanted)
}

/// The nodes whose trash may have one of the [`idle_volumes`].
pub fn nodes_to_ask(view: &View, txns: &[Txn]) -> BTreeSet<NodeId> {
    match new_keepers(view, txns).next() {
        Some(_) => live_nodes(view).collect(),
        None => idle_volumes(view, txns, &Listings::new()).into_values().flatten().collect(),
    }
}

fn live_nodes(view: &View) -> impl Iterator<Item = NodeId> {
    view.nodes().map(|node| node.id).filter(|node| !view.is_node_lost(*node))
}

/// The new services that keep the volumes which their images declare. Only a node that prepares a task learns the paths.
fn new_keepers<'a>(view: &'a View, txns: &'a [Txn]) -> impl Iterator<Item = &'a str> {
    let keepers = written_services(txns).filter(|service| service.spec.task.container.keep_data);
    keepers.filter(|service| view.service(service.id).is_none()).map(|service| service.spec.name.as_str())
}

/// The volumes that the services which `txns` write may create empty, each with the nodes to ask. Only the nodes know: their
/// reports lag behind a removal, and the store forgets a removed volume.
pub fn idle_volumes(view: &View, txns: &[Txn], listings: &Listings) -> BTreeMap<String, Vec<NodeId>> {
    let services = written_services(txns).filter(|service| !service.removing);
    let mounted = services.flat_map(|service| coverage::volumes_of(view, service).into_keys());
    let is_of_image = |name: &String| new_keepers(view, txns).any(|service| kept_volume_path(service, name).is_some());
    let of_images = entries(listings).map(|(_, entry)| entry.volume.clone()).filter(is_of_image);
    let holders = |name: String| {
        let is_in_use = view.tasks_of_volume(VolumeId::of(&name)).any(|task| task.is_wanted() && volume::is_live(task));
        if is_in_use {
            return None;
        }
        let mut nodes: Vec<NodeId> = copies::with_data(view, &name).map(|(node, _)| node).collect();
        if nodes.is_empty() {
            nodes = live_nodes(view).collect();
        }
        Some((name, nodes))
    };
    mounted.chain(of_images).filter_map(holders).collect()
}

/// For a volume that starts empty.
pub fn reminder(listings: &Listings, volume: &str) -> Option<Warning> {
    let removed = entries(listings).filter(|(_, entry)| entry.volume == volume && entry.reason == Reason::Removed);
    let removed: Vec<(NodeId, &Entry)> = removed.collect();
    let (_, Entry { id, time, .. }) = removed.iter().max_by_key(|(_, entry)| entry.time)?;
    if removed.len() > 1 {
        return Some(WarningCode::Trash.with(format!(
            "volume {volume} starts empty, and the trash has {} earlier volumes of that name, the last as {id}; \"swarm volume ls \
             --trash\" lists them, and \"swarm volume undelete ID\" brings one back",
            removed.len()
        )));
    }
    Some(WarningCode::Trash.with(format!(
        "volume {volume} starts empty, and the data that it had until {} is in the trash; \"swarm volume undelete {volume}\" \
         brings that back",
        time.rfc3339()
    )))
}

/// For an entry that has just been made.
pub fn notice(Entry { id, volume, reason, .. }: &Entry) -> Warning {
    let (subject, key) = match reason {
        Reason::Removed => (volume.clone(), volume),
        Reason::Replaced | Reason::Fill | Reason::GivenUp => (format!("that copy of {volume}"), id),
        Reason::Checkpoint => (format!("a copy of {volume} from before this deploy"), id),
    };
    WarningCode::Trash.with(format!(
        "{subject} is in the trash for {RETENTION_DAYS} days; \"swarm volume undelete {key}\" brings it back"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::WallTime;
    use crate::model::{ContainerSpec, Service, ServiceMode, ServiceSpec};
    use crate::store::{Change, Object};

    #[test]
    fn a_new_service_may_start_empty_on_a_volume_that_its_image_declares() {
        let view = crate::store::testing::cluster([]).view();
        let container = ContainerSpec { keep_data: true, ..ContainerSpec::default() };
        let spec = ServiceSpec::new("shop_db", ServiceMode::Replicated { replicas: 1 }, container);
        let create = Change::Create(Object::Service(Service::new(crate::ServiceId(1), spec).into()));
        let txns = [Txn { changes: vec![create], ..Txn::default() }];
        assert_eq!(nodes_to_ask(&view, &txns).len(), 3);

        let removed = |volume: &str| Entry {
            id: volume.to_owned(),
            volume: volume.to_owned(),
            reason: Reason::Removed,
            time: WallTime(1),
            size_bytes: None,
        };
        let listings = Listings::from([(NodeId(1), Ok(["shop_db.1-data", "shop_web.1-data"].map(removed).into()))]);
        assert_eq!(Vec::from_iter(idle_volumes(&view, &txns, &listings).into_keys()), ["shop_db.1-data"]);
    }

    #[test]
    fn a_name_means_the_only_removal_and_is_never_a_guess() {
        let entry = |id: &str, reason, time| Entry {
            id: id.to_owned(),
            volume: "db".to_owned(),
            reason,
            time: WallTime(time),
            size_bytes: None,
        };
        let first =
            vec![entry("a", Reason::Removed, 1), entry("b", Reason::Removed, 2), entry("c", Reason::Checkpoint, 3)];
        let mut listings =
            Listings::from([(NodeId(1), Ok(first)), (NodeId(2), Ok(vec![entry("d", Reason::Replaced, 4)]))]);
        let chosen =
            |listings: &Listings, wanted| choose(&View::default(), listings, wanted).map(|(_, it)| it.id.clone());
        assert_eq!(["a", "c", "d"].map(|wanted| chosen(&listings, wanted).unwrap()), ["a", "c", "d"]);
        assert!(chosen(&listings, "db").unwrap_err().to_string().contains("a of 1970"));
        let only =
            Listings::from([(NodeId(1), Ok(vec![entry("a", Reason::Removed, 1), entry("c", Reason::Checkpoint, 3)]))]);
        assert_eq!(chosen(&only, "db").unwrap(), "a");
        assert!(matches!(chosen(&listings, "other"), Err(Refusal::NotFound(_))));

        assert!(matches!(choose_to_delete(&View::default(), &listings, "db"), Err(Refusal::NotNow(_))));
        assert_eq!(choose_to_delete(&View::default(), &listings, "a").unwrap().1.id, "a");

        listings.insert(NodeId(2), Ok(vec![entry("d", Reason::Removed, 4)]));
        assert!(matches!(chosen(&listings, "db"), Err(Refusal::NotNow(_))));
    }
}
