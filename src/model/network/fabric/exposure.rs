//! A task's endpoint, derived once and then narrowed for each node without reading the store.
//!
//! The result equals that of `derive::visible_endpoint`, which `follow_tests` checks.

use super::FabricEndpoint;
use super::derive::{endpoint_node, ingress_of, is_published, visible_endpoint};
use crate::model::{Task, TaskAttachment};
use crate::store::View;
use crate::{NetworkId, NodeId};
use std::collections::BTreeSet;

/// All that determines a task's endpoint on any node, besides that node's networks.
#[derive(Debug, PartialEq)]
pub(super) struct Exposure {
    /// As the task's own node would see it, if that were on every network.
    whole: FabricEndpoint,
    is_node_down: bool,
    is_published: bool,
    ingress: Option<NetworkId>,
}

impl Exposure {
    pub fn of(view: &View, task: &Task) -> Option<Self> {
        let node = endpoint_node(view, task)?;
        Some(Self {
            whole: visible_endpoint(view, task, node, &|_| true)?,
            is_node_down: view.is_node_down(node),
            is_published: is_published(view, task.service),
            ingress: ingress_of(view),
        })
    }

    pub fn seen_by(&self, me: NodeId, networks: &BTreeSet<NetworkId>) -> Option<FabricEndpoint> {
        let is_own = self.whole.node == me;
        let is_ingress = |attachment: &TaskAttachment| self.ingress == Some(attachment.network);
        let is_reached = |attachment: &TaskAttachment| {
            networks.contains(&attachment.network) && (is_own || self.is_published || !is_ingress(attachment))
        };
        let has_address = self.whole.attachments.iter().any(is_reached);
        let is_visible =
            if is_own { has_address || !self.whole.host_ports.is_empty() } else { has_address && !self.is_node_down };
        let mut endpoint = is_visible.then(|| self.whole.clone())?;
        endpoint.attachments.retain(is_reached);
        if endpoint.attachments.iter().all(is_ingress) {
            endpoint.hostname.clear();
        }
        Some(endpoint)
    }
}
