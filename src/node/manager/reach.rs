//! Which managers answer now: what store and gossip say of one that has just died is some seconds old.

use super::addresses::Addresses;
use super::write::Writer;
use crate::transport::{CONTROL, Expect};
use futures_util::future::join_all;
use std::collections::BTreeSet;
use std::time::Duration;
use swarm_core::NodeId;
use wire::{Message, Wire, pb};

/// For one answer, dialling included. A person waits for it.
const ANSWER: Duration = Duration::from_millis(1500);

impl Writer {
    /// Asks all managers of the store at once. This one counts as answering.
    pub async fn answering(&self, addresses: &Addresses) -> BTreeSet<NodeId> {
        let view = self.feed.view();
        let own = addresses.own.0;
        let managers = view.nodes().filter(|node| node.raft.is_some()).map(|node| node.id);
        let asked = managers.map(|node| {
            let address = addresses.of(&view, node);
            async move { (node == own || self.ask_who_leads(node, address?).await.is_some()).then_some(node) }
        });
        join_all(asked).await.into_iter().flatten().collect()
    }

    /// The managers whose Raft log keeps up with the leader's, as the leader sees it. Without a leader that can tell:
    /// those whose Raft task answers.
    pub async fn replicating(&self, addresses: &Addresses) -> BTreeSet<NodeId> {
        let told = match self.raft.leader() {
            Some((_, true)) => self.replicating_here().await,
            Some((leader, false)) => self.replicating_at(leader, addresses).await,
            None => None,
        };
        match told {
            Some(nodes) => nodes,
            None => self.answering(addresses).await,
        }
    }

    /// `None` unless this manager is the leader.
    pub(super) async fn replicating_here(&self) -> Option<BTreeSet<NodeId>> {
        let members = self.raft.members().await;
        let own = self.raft.log().identity().node;
        let leads = members.iter().any(|member| member.leader && member.node == own);
        leads.then(|| members.iter().filter(|member| member.replicating).map(|member| member.node).collect())
    }

    async fn replicating_at(&self, leader: NodeId, addresses: &Addresses) -> Option<BTreeSet<NodeId>> {
        let reply = self.ask_who_leads(leader, addresses.of(&self.feed.view(), leader)?).await?;
        let pb::control::reply::Reply::Leader(told) = pb::control::Reply::decode(reply).ok()?.reply? else {
            return None;
        };
        let nodes: Result<BTreeSet<_>, _> = told.replicating.into_iter().map(NodeId::from_wire).collect();
        nodes.ok().filter(|nodes| !nodes.is_empty())
    }

    async fn ask_who_leads(&self, node: NodeId, address: std::net::SocketAddr) -> Option<bytes::Bytes> {
        let question = pb::control::request::Request::Leader(pb::control::LeaderQuery {});
        let question = pb::control::Request { request: Some(question) }.encode_to_vec();
        self.endpoint.call(address, Expect::Node(node), &CONTROL, question, ANSWER).await.ok()
    }
}
