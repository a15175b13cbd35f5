//! This node's certificate, gossip and Raft state, for `/metrics`.

use api::backend::{MemberCounters, RaftCounters};
use node::manager::{Writer, ca_certificate};
use node::node::MemberStatus;
use std::time::Duration;

const RAFT_TIMEOUT: Duration = Duration::from_secs(1);

pub async fn member_counters(member: &MemberStatus) -> MemberCounters {
    let raft = match &member.writer {
        Some(writer) => raft_counters(writer).await,
        None => None,
    };
    let gossip = member.addresses.gossip.borrow();
    let gossip_alive = gossip.members.values().filter(|other| other.alive).count();
    MemberCounters {
        certificate: member.endpoint.identity().map(|own| own.validity),
        gossip_alive,
        gossip_unreachable: gossip.members.len() - gossip_alive,
        ca: member.feed().and_then(|feed| ca_certificate(&feed.view())).map(|ca| ca.validity),
        raft,
    }
}

async fn raft_counters(writer: &Writer) -> Option<RaftCounters> {
    let status = tokio::time::timeout(RAFT_TIMEOUT, writer.raft.log().status()).await.ok()??;
    let (term, usage) = (writer.raft.leadership().borrow().term, writer.feed.usage());
    Some(RaftCounters {
        status: status.consensus,
        term,
        disk_syncs: status.disk_batches,
        store_bytes: usage.used,
        quota_bytes: usage.limit,
    })
}
