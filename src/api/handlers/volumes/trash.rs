//! `/trash`: the copies of volumes that the nodes have set aside. Only the nodes know them, so each request asks.

use crate::backend::Failure;
use crate::handlers::backup::restore::{self, Chosen};
use crate::json::rfc3339_ms;
use crate::peer::fan_out;
use crate::peer::volumes::{on_trash, volumes_of};
use crate::server::error::ApiError;
use crate::server::request::{Call, Outcome, no_content, ok};
use api_types::volumes::{Trash, TrashEntry};
use api_types::warnings::Warnings;
use serde_json::json;
use std::collections::BTreeSet;
use std::time::Duration;
use swarm_core::backup::checkpoint::Listings;
use swarm_core::control::trash as control;
use swarm_core::store::{Txn, View};
use swarm_core::trash::{Entry, Operation, Reply};
use swarm_core::warning::{Warning, WarningCode};
use swarm_core::{NodeId, copies, feature, spec};

const LIST_TIMEOUT: Duration = Duration::from_secs(10);
/// A node that has just died must not hold up a deploy.
const REMINDER_TIMEOUT: Duration = Duration::from_secs(1);
/// For a list with sizes, for which the node walks its entries.
const SIZES_TIMEOUT: Duration = Duration::from_secs(60);

/// Asks these nodes for their entries.
pub async fn listings(call: &Call, view: &View, nodes: BTreeSet<NodeId>, sizes: bool) -> Listings {
    listings_within(if sizes { SIZES_TIMEOUT } else { LIST_TIMEOUT }, call, view, nodes, sizes).await
}

async fn listings_within(limit: Duration, call: &Call, view: &View, nodes: BTreeSet<NodeId>, sizes: bool) -> Listings {
    let list = async |id: NodeId| {
        let node = view.node(id).ok_or_else(|| Failure::Unavailable("it was removed".to_owned()))?;
        if feature::supported_by(node) < 5 {
            return Ok(Vec::new());
        }
        if view.is_node_lost(id) {
            return Err(Failure::Unavailable("it is down".to_owned()));
        }
        match fan_out::within(limit, on_trash(&call.unscoped, id, Operation::List { sizes })).await? {
            Reply::Listed(entries) => Ok(entries),
            other => Err(Failure::Internal(format!("unexpected reply to a listing: {other:?}"))),
        }
    };
    let list = &list;
    let requests = fan_out::each(Vec::from_iter(nodes), |id| async move { (id, list(id).await) });
    requests.await.into_iter().map(|(id, listed)| (id, listed.map_err(|failure| failure.to_string()))).collect()
}

async fn all_listings(call: &Call, view: &View, sizes: bool) -> Listings {
    listings(call, view, view.nodes().map(|node| node.id).collect(), sizes).await
}

fn unlisted(view: &View, listings: &Listings) -> Vec<Warning> {
    let warning = |(node, listed): (&NodeId, &Result<Vec<Entry>, String>)| {
        let why = listed.as_ref().err()?;
        Some(WarningCode::Incomplete.with(format!("the trash of node {} is unknown: {why}", view.node_name(*node))))
    };
    listings.iter().filter_map(warning).collect()
}

/// `GET /trash`.
pub async fn list(call: Call) -> Outcome {
    let view = call.view().await?;
    let listings = all_listings(&call, &view, true).await;
    let mut found: Vec<(NodeId, &Entry)> = control::entries(&listings).collect();
    found.sort_by_key(|(_, entry)| entry.time);
    let write = |(node, entry): (NodeId, &Entry)| TrashEntry {
        id: entry.id.clone(),
        volume: entry.volume.clone(),
        node: view.node_name(node),
        reason: entry.reason,
        time: rfc3339_ms(entry.time),
        expires: entry.expiry().map(rfc3339_ms),
        size: entry.size_bytes.unwrap_or(0),
    };
    ok(json!(Trash { entries: found.into_iter().map(write).collect(), warnings: Warnings(unlisted(&view, &listings)) }))
}

/// `DELETE /trash/{key}`: deletes the entry with this ID, or the only removed volume of this name.
pub async fn delete(call: Call, key: &str) -> Outcome {
    let view = call.view().await?;
    let listings = all_listings(&call, &view, false).await;
    let (node, entry) = control::choose_to_delete(&view, &listings, key)?;
    on_trash(&call.ports, node, Operation::Delete { ids: vec![entry.id.clone()] }).await?;
    no_content([])
}

/// `POST /trash/undelete`: starts to restore the entries `name`, or one of them as the volume `as`.
pub async fn undelete(call: Call) -> Outcome {
    let view = call.view().await?;
    feature::require_level(&view, 5, "undeleting a volume")?;
    let keys: BTreeSet<String> = call.query.all("name").into_iter().collect();
    let renamed = Some(call.query.text("as")).filter(|name| !name.is_empty());
    if keys.is_empty() || keys.len() > 1 && renamed.is_some() {
        return Err(ApiError::bad("name one volume, or several without --as"));
    }
    if let Some(name) = renamed {
        spec::volume_name(name)?;
        restore::check_unused_name(&view, name)?;
    }

    let listings = all_listings(&call, &view, false).await;
    let mut names = BTreeSet::new();
    let mut nodes = BTreeSet::new();
    let mut chosen = Vec::new();
    for key in &keys {
        let (node, entry) = control::choose(&view, &listings, key)?;
        if !names.insert(&entry.volume) {
            return Err(ApiError::bad(format!("name only one copy of volume {}", entry.volume)));
        }
        nodes.insert(node);
        chosen.push(Chosen::of_trash(renamed.unwrap_or(&entry.volume), entry));
    }
    if nodes.len() > 1 {
        return Err(ApiError::bad("these volumes are on different nodes; undelete those of one node at a time"));
    }
    restore::respond(&call, &chosen, nodes.pop_first(), Vec::new()).await
}

/// For a deploy: the volumes that it would create empty although the trash has their data.
pub async fn reminders(call: &Call, view: &View, txns: &[Txn]) -> Result<Vec<Warning>, ApiError> {
    // A stack token's view lacks the nodes' reports.
    let view = match call.scope.stacks() {
        Some(_) => &call.unscoped.cluster.read().await?,
        None => view,
    };
    let asked = control::nodes_to_ask(view, txns);
    let listings = listings_within(REMINDER_TIMEOUT, call, view, asked, false).await;
    let idle = control::idle_volumes(view, txns, &listings);
    let mut reminders = Vec::new();
    for (volume, nodes) in &idle {
        let Some(reminder) = control::reminder(&listings, volume) else { continue };
        let holders = fan_out::each(nodes.clone(), |node| may_have_data(call, node, volume)).await;
        reminders.extend((!holders.contains(&true)).then_some(reminder));
    }
    Ok(reminders)
}

async fn may_have_data(call: &Call, node: NodeId, volume: &str) -> bool {
    let inventory = fan_out::within(REMINDER_TIMEOUT, async {
        volumes_of(&call.unscoped, node)?.inventory(Some(volume), false).await
    });
    let Ok(inventory) = inventory.await else { return true };
    inventory.copies.get(volume).is_some_and(|copy| copy.held.as_ref().is_none_or(copies::is_written))
}
