//! The cluster as a scope has it. Handlers work on it as on the whole one.

use crate::backend::{
    Answer, Cluster, Dialled, DoctorRequest, Failure, InitRequest, IssuedClient, JoinRequest, JoinTokens, LogOptions,
    LogRecords, LogSelector, MemberCounters, RestoreReport, RestoreRequest, SigningCa, SubmitError, SwarmStatus,
    Unavailable, Watched,
};
use futures_util::future::BoxFuture;
use futures_util::stream::{BoxStream, StreamExt as _};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use swarm_core::access::{Scope, check, mark_images, visible};
use swarm_core::health::Measurements;
use swarm_core::model;
use swarm_core::store::{Conflict, Txn, View};
use swarm_core::{AccessId, NodeId, Sensitive, WallTime};

pub struct Narrowed {
    pub whole: Arc<dyn Cluster>,
    pub scope: Scope,
}

/// No route that a scoped token may use leads here; if one is added, this is the answer until somebody has thought about it.
fn denied<T: Send + 'static>() -> Answer<'static, T> {
    let words = "scoped token: this operation requires full access";
    Box::pin(async move { Err(Failure::Forbidden(words.to_owned())) })
}

impl Cluster for Narrowed {
    fn status(&self) -> SwarmStatus {
        self.whole.status()
    }

    fn answering(&self) -> BoxFuture<'_, BTreeSet<NodeId>> {
        self.whole.answering()
    }

    fn replicating(&self) -> BoxFuture<'_, BTreeSet<NodeId>> {
        self.whole.replicating()
    }

    fn read(&self) -> BoxFuture<'_, Result<View, Unavailable>> {
        Box::pin(async move { Ok(visible(&self.whole.read().await?, &self.scope)) })
    }

    fn known(&self) -> Option<View> {
        self.whole.known().map(|view| visible(&view, &self.scope))
    }

    /// To ask about containers that were found in the view.
    fn dial(&self, node: NodeId, within: Duration) -> Answer<'_, Dialled> {
        self.whole.dial(node, within)
    }

    fn submit(&self, mut txn: Txn) -> BoxFuture<'_, Result<(), SubmitError>> {
        Box::pin(async move {
            let view = self.whole.read().await.map_err(SubmitError::Unavailable)?;
            check(&view, &self.scope, &txn).map_err(|denied| {
                SubmitError::Conflict(Conflict::Refused(swarm_core::control::Refusal::Forbidden(denied.0)))
            })?;
            mark_images(&view, &self.scope, &mut txn);
            self.whole.submit(txn).await
        })
    }

    /// Events are told by the hub of the whole server, which looks at the scope itself.
    fn watch(&self) -> BoxStream<'static, Watched> {
        futures_util::stream::pending().boxed()
    }

    fn deliver_audit(&self, _: Vec<swarm_core::audit_log::Record>) -> Answer<'_, ()> {
        denied()
    }

    fn audit_changed(&self, seen: u64) -> BoxFuture<'_, u64> {
        self.whole.audit_changed(seen)
    }

    fn init(&self, _: InitRequest) -> Answer<'_, NodeId> {
        denied()
    }

    fn join(&self, _: JoinRequest) -> Answer<'_, ()> {
        denied()
    }

    fn leave(&self, _: bool) -> Answer<'_, ()> {
        denied()
    }

    /// None: with one of them a host of one's own joins, which is told every secret.
    fn join_tokens(&self, _: &model::Cluster) -> JoinTokens {
        JoinTokens { worker: Sensitive::new(String::new()), manager: Sensitive::new(String::new()) }
    }

    /// Of services and tasks that were found in the view.
    fn logs(&self, selector: LogSelector, options: LogOptions) -> Answer<'_, LogRecords> {
        self.whole.logs(selector, options)
    }

    fn issue_client(&self, _: AccessId, _: Vec<u8>) -> Answer<'_, IssuedClient> {
        denied()
    }

    fn binaries(&self) -> Result<Arc<dyn crate::backend::Binaries>, Failure> {
        Err(Failure::Forbidden("scoped token: an upgrade requires full access".to_owned()))
    }

    fn unlock_key(&self) -> Answer<'_, Sensitive<String>> {
        denied()
    }

    fn unlock(&self, _: Sensitive<String>) -> Answer<'_, ()> {
        denied()
    }

    fn next_authority(&self, _: Option<SigningCa>) -> Answer<'_, model::ClusterCa> {
        denied()
    }

    fn new_unlock_key(&self) -> Answer<'_, Sensitive<Vec<u8>>> {
        denied()
    }

    fn measure(&self) -> Answer<'_, Measurements> {
        self.whole.measure()
    }

    fn member_counters(&self) -> BoxFuture<'_, Option<MemberCounters>> {
        self.whole.member_counters()
    }

    fn doctor(&self, _: DoctorRequest) -> Answer<'_, serde_json::Value> {
        denied()
    }

    fn backup(&self) -> Answer<'_, Sensitive<Vec<u8>>> {
        denied()
    }

    fn restore(&self, _: RestoreRequest) -> Answer<'_, RestoreReport> {
        denied()
    }

    fn random(&self) -> u128 {
        self.whole.random()
    }

    fn now(&self) -> WallTime {
        self.whole.now()
    }
}
