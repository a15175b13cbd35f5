//! Certificates: for new nodes that show a token, and for members that renew theirs.

use super::control::{Answering, failure};
use super::machine::StoreFeed;
use super::write::{WriteError, Writer};
use crate::clock::Clock;
use pki::client::{ServerNames, server_config};
use pki::{
    ClientRequest, ClientSpec, ClusterCa, PeerIdentity, SealingKey, SigningRequest, TrustError, open_ca, pem, seal_ca,
};
use std::net::IpAddr;
use std::time::Duration;
use swarm_core::location::with_public_address;
use swarm_core::model::{
    self, AccessToken, Availability, Cluster, Meta, Node, NodeDescription, NodeRole, NodeSpec, NodeState, NodeStatus,
};
use swarm_core::store::{Change, Conflict, ObjectRef, Precondition, Txn, View};
use swarm_core::trust::{
    Admission, IssueRequest, KnownNode, Requester, TokenSecret, Validity, admit_join, authorities, check_skew,
    end_readmission, lasting_authority, may_issue,
};
use swarm_core::{NodeId, Sensitive, WallTime, feature};
use tokio::time::timeout;
use wire::pb::control::{FailureKind, reply::Reply};
use wire::{Wire, pb};

/// For a token that was just made to be known at this manager: a round or two of log messages.
const TOKEN_WAIT: Duration = Duration::from_millis(500);

/// Attempts to store a joining node. Of joins with single-use tokens that overlap, one succeeds in each round.
const JOIN_TRIES: usize = 64;

/// Life of a client's certificate, when its token does not expire.
const CLIENT_LIFETIME: Duration = Duration::from_secs(365 * 24 * 3600);

/// A certificate for a client of the Engine API. Both in PEM.
#[derive(Clone, Debug)]
pub struct IssuedClient {
    pub certificate: String,
    pub authority: String,
    pub expires: WallTime,
}

/// Why no certificate was given.
#[derive(Clone, Debug)]
pub struct Refusal {
    kind: FailureKind,
    pub message: String,
}

impl Refusal {
    /// The request itself is wrong.
    pub fn invalid(message: &str) -> Self {
        Self { kind: FailureKind::Invalid, message: message.to_owned() }
    }

    /// The same request may be granted later.
    #[must_use]
    pub fn is_for_now(&self) -> bool {
        self.kind == FailureKind::InUse
    }

    pub(super) fn denied(error: impl std::fmt::Display) -> Self {
        Self { kind: FailureKind::Denied, message: error.to_string() }
    }

    pub(super) fn into_reply(self) -> Reply {
        failure(self.kind, &self.message)
    }
}

impl From<WriteError> for Refusal {
    fn from(error: WriteError) -> Self {
        let kind = match error {
            WriteError::NoLeader | WriteError::Overloaded => FailureKind::NoLeader,
            WriteError::Uncertain => FailureKind::Uncertain,
            WriteError::Refused(_) | WriteError::TooLarge { .. } | WriteError::Full(_) => FailureKind::Conflict,
        };
        Self { kind, message: error.to_string() }
    }
}

/// Issues certificates with the CA in the store.
#[derive(Debug)]
pub struct Issuer {
    pub(super) sealing: SealingKey,
    pub(super) clock: Clock,
}

impl Issuer {
    /// An issuer that opens the CA's key with `sealing_key`.
    pub fn new(sealing_key: &Sensitive<[u8; 32]>, clock: Clock) -> Self {
        Self { sealing: SealingKey::new(sealing_key), clock }
    }

    pub(super) fn ca(&self, cluster: &Cluster) -> Result<ClusterCa, Refusal> {
        open_ca(cluster, &self.sealing).map_err(|error| Refusal::denied(crate::error::chain(&error)))
    }

    /// A certificate for the bearer of an access token, in PEM, and that of the authority.
    pub fn client(&self, cluster: &Cluster, token: &AccessToken, csr_der: &[u8]) -> Result<IssuedClient, Refusal> {
        // One made now would be of the authority that goes.
        if lasting_authority(cluster).certificate_der != cluster.ca.certificate_der {
            let message = "a CA rotation is in progress: try again when \"swarm ca --rotate\" has finished";
            return Err(Refusal { kind: FailureKind::InUse, message: message.to_owned() });
        }
        let request = ClientRequest::parse(csr_der).map_err(|error| Refusal::invalid(&crate::error::chain(&error)))?;
        let now = self.clock.wall();
        let lifetime = token.expires.map_or(CLIENT_LIFETIME, |expires| expires.since(now));
        let validity = Validity::issued(now, lifetime);
        let spec = ClientSpec { token: token.id, cluster: cluster.id, validity };
        let issued = self.ca(cluster)?.issue_client(&request, &spec);
        let certificate = issued.map_err(|error| Refusal::denied(crate::error::chain(&error)))?;
        Ok(IssuedClient {
            certificate: pem("CERTIFICATE", &certificate),
            authority: pem("CERTIFICATE", &cluster.ca.certificate_der),
            expires: validity.not_after,
        })
    }

    /// Another authority for this cluster, its key sealed for the store: the operator's, given as PEM, or a new one.
    pub fn next_authority(
        &self,
        cluster: &Cluster,
        given: Option<(&str, &Sensitive<String>)>,
    ) -> Result<model::ClusterCa, TrustError> {
        let now = self.clock.wall();
        let ca = match given {
            Some((certificate, key)) => ClusterCa::from_pem(certificate, key, now)?,
            None => ClusterCa::create(cluster.id, now)?,
        };
        // Once the cluster has it there is no way back: nodes get no certificate that they take.
        ca.try_out(cluster.id, cluster.spec.node_cert_expiry, now)?;
        let sealed_key = seal_ca(&ca, &self.sealing)?;
        Ok(model::ClusterCa { certificate_der: ca.certificate_der().to_vec(), sealed_key })
    }

    /// Settings for serving the Engine API under `names`.
    pub fn serving(&self, cluster: &Cluster, names: &ServerNames) -> Result<rustls::ServerConfig, Refusal> {
        let made = server_config(&self.ca(cluster)?, &authorities(cluster), names, self.clock.wall());
        made.map_err(|error| Refusal::denied(crate::error::chain(&error)))
    }

    /// A certificate for a node that asks for `request`.
    fn issue(
        &self,
        view: &View,
        requester: Requester,
        csr: &SigningRequest,
    ) -> Result<(pb::trust::Identity, NodeRole), Refusal> {
        let cluster = view.cluster().ok_or_else(|| Refusal::invalid("the cluster is not initialized yet"))?;
        let node = csr.node();
        let known = match view.node(node) {
            Some(member) => KnownNode::Member { role: member.spec.role },
            None => KnownNode::Absent,
        };
        let request = IssueRequest { requester, node };
        let spec = may_issue(cluster.id, request, known, cluster.spec.node_cert_expiry, self.clock.wall())
            .map_err(Refusal::denied)?;
        let certificate = self.ca(cluster)?.issue(csr, &spec).map_err(|e| Refusal::denied(crate::error::chain(&e)))?;
        let identity = pb::trust::Identity {
            cluster: cluster.id.to_wire(),
            node: node.to_wire(),
            role: spec.role.to_wire(),
            certificate_der: certificate,
            ca_certificate_der: cluster.ca.certificate_der.clone(),
        };
        Ok((identity, spec.role))
    }

    /// A member renews its certificate and gets the role it should have.
    pub async fn renew(
        &self,
        writer: &Writer,
        peer: PeerIdentity,
        csr_der: &[u8],
    ) -> Result<pb::trust::Identity, Refusal> {
        let csr = SigningRequest::parse(csr_der).map_err(Refusal::denied)?;
        let view = writer.read().await?;
        let requester = Requester::Node { node: peer.node, cluster: peer.cluster };
        let (identity, role) = self.issue(&view, requester, &csr)?;
        if view.node(peer.node).is_some_and(|node| node.certificate_role != role) {
            let changes = vec![Change::NodeCertificate { node: peer.node, role }];
            writer.submit(&Txn { wall: self.clock.wall(), changes, ..Txn::default() }).await?;
        }
        if let Some(txn) = end_readmission(&writer.feed.view(), peer.node, self.clock.wall())
            && let Err(error) = writer.submit(&txn).await
        {
            tracing::debug!(%error, "failed to remove a node's readmission; it ends with its time");
        }
        Ok(identity)
    }

    /// A new node with a token.
    pub async fn join(
        &self,
        answering: &Answering,
        from: IpAddr,
        request: pb::trust::JoinRequest,
    ) -> Result<pb::trust::JoinReply, Refusal> {
        if !request.expired_certificate_der.is_empty() {
            return self.readmit(&answering.writer, &request).await;
        }
        let now = self.clock.wall();
        check_skew(WallTime(request.wall), now).map_err(Refusal::denied)?;
        let secret: TokenSecret = request.secret.parse().map_err(Refusal::denied)?;
        admit_here(&answering.writer.feed, &secret, &request.csr_der, now).await?;
        for _ in 0..JOIN_TRIES {
            if let Some(reply) = self.register(answering, from, &request, &secret).await? {
                return Ok(reply);
            }
        }
        Err(Refusal {
            kind: FailureKind::Conflict,
            message: "too many hosts are joining at once: try again".to_owned(),
        })
    }

    /// Stores the joining node. `None`: the cluster object changed meanwhile, and nothing was written.
    async fn register(
        &self,
        answering: &Answering,
        from: IpAddr,
        request: &pb::trust::JoinRequest,
        secret: &TokenSecret,
    ) -> Result<Option<pb::trust::JoinReply>, Refusal> {
        let now = self.clock.wall();
        let view = answering.writer.read().await?;
        let cluster = view.cluster().ok_or_else(|| Refusal::invalid("the cluster is not initialized yet"))?;
        let Admission { role, is_retry, mut txn } =
            admit_join(cluster, secret, &request.csr_der, now).map_err(Refusal::denied)?;
        let (role, eligible) = swarm_core::managers::on_join(cluster, role);
        feature::admit(&view, request.feature_level).map_err(Refusal::denied)?;
        let csr = SigningRequest::parse(&request.csr_der).map_err(Refusal::denied)?;
        let requester = if is_retry {
            Requester::Node { node: csr.node(), cluster: cluster.id }
        } else {
            Requester::Token { role }
        };
        let (identity, role) = self.issue(&view, requester, &csr)?;
        let availability = Availability::from_wire(request.availability).map_err(Refusal::denied)?;
        let addr = match request.advertise_addr.as_str() {
            "" => from,
            given => given.parse().map_err(|_| Refusal::invalid("the advertise address is not an IP address"))?,
        };
        let mut node = new_node(csr.node(), role, availability, request.hostname.clone(), addr, now);
        node.spec.manager_eligible = eligible;
        txn.changes.push(Change::Create(node.into()));
        // Behind a cloud's NAT, this manager learns its public address from those who join by it.
        let (advertised, dialled) = (answering.addresses.own.1.borrow().ip(), request.dialled_addr.parse().ok());
        let own = view.node(answering.node).zip(dialled);
        let labelled = own.and_then(|(own, dialled)| with_public_address(own, advertised, dialled));
        if let Some(own) = &labelled {
            txn.preconditions.push(Precondition::Version(ObjectRef::Node(own.id), own.meta.version));
            txn.changes.push(Change::Replace(own.clone().into()));
        }
        // The feature level must not rise above an older joiner's in between.
        let unchanged = Precondition::Version(ObjectRef::Cluster, cluster.meta.version);
        txn.preconditions.extend((request.feature_level < feature::LEVEL).then_some(unchanged));
        if !is_retry {
            match answering.writer.submit(&Txn { wall: now, ..txn }).await {
                Err(WriteError::Refused(Conflict::OutOfSequence { .. })) => return Ok(None),
                written => written?,
            };
        }
        let managers = view.nodes().filter(|node| node.raft.is_some());
        let managers = managers.filter_map(|node| {
            let addr = answering.addresses.of(&view, node.id)?;
            Some(crate::managers::manager_address(
                labelled.as_ref().filter(|own| own.id == node.id).unwrap_or(node),
                addr,
            ))
        });
        Ok(Some(pb::trust::JoinReply {
            identity: Some(identity),
            managers: managers.collect(),
            gossip_keys: cluster.gossip_keys.to_wire(),
            advertise_addr: addr.to_string(),
            data_path_port: cluster.spec.data_path_port.into(),
            authorities: authorities(cluster),
        }))
    }
}

/// Whoever has no token makes no work for the other managers. A new token may be on its way to this one.
async fn admit_here(feed: &StoreFeed, secret: &TokenSecret, csr: &[u8], now: WallTime) -> Result<(), Refusal> {
    let admits = |view: &View| view.cluster().is_none_or(|cluster| admit_join(cluster, secret, csr, now).is_ok());
    let mut views = feed.views.clone();
    if timeout(TOKEN_WAIT, views.wait_for(admits)).await.is_ok() {
        return Ok(());
    }
    match feed.view().cluster() {
        Some(cluster) => admit_join(cluster, secret, csr, now).map(drop).map_err(Refusal::denied),
        None => Ok(()),
    }
}

/// A node as it enters the store.
pub fn new_node(
    id: NodeId,
    role: NodeRole,
    availability: Availability,
    hostname: String,
    addr: IpAddr,
    now: WallTime,
) -> Node {
    let message = "waiting for its first session".to_owned();
    Node {
        id,
        meta: Meta::default(),
        spec: NodeSpec { role, availability, ..NodeSpec::default() },
        description: Some(NodeDescription { hostname, ..NodeDescription::default() }),
        status: NodeStatus { state: NodeState::Unknown, message, addr: Some(addr), since: now },
        raft: None,
        certificate_role: role,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use pki::NodeKey;
    use swarm_core::model::{AccessScope, ClusterSpec};
    use swarm_core::trust::begin_ca_rotation;
    use swarm_core::{AccessId, ClusterId};

    #[test]
    fn no_client_gets_a_certificate_of_an_authority_that_goes() {
        let issuer = Issuer::new(&Sensitive::new([1; 32]), Clock::new());
        let mut cluster = Cluster::new(ClusterId(4), ClusterSpec::default(), model::ClusterCa::default());
        cluster.ca = issuer.next_authority(&cluster, None).unwrap();
        let token = AccessToken {
            id: AccessId(7),
            name: "ci".to_owned(),
            scope: AccessScope::default(),
            digest: [0; 32],
            created: WallTime(0),
            expires: None,
        };
        let request = NodeKey::generate().unwrap().client_request().unwrap();
        issuer.client(&cluster, &token, &request).unwrap();
        let next = issuer.next_authority(&cluster, None).unwrap();
        let refusal = issuer.client(&begin_ca_rotation(cluster, next), &token, &request).unwrap_err();
        assert!(refusal.is_for_now(), "{refusal:?}");
    }
}
