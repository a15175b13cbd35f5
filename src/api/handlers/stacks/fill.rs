//! The steps that `DataFrom` adds to a deploy. [`fill`] decides.

use crate::handlers::backup::checkpoints::Taken;
use crate::handlers::gate;
use crate::server::error::ApiError;
use crate::server::request::Call;
use swarm_core::access;
use swarm_core::backup::restore::fill::{self, Fill};
use swarm_core::store::{Txn, View};

/// A fill, with the whole state on which it was planned. A stack token's view lacks the volumes.
pub(super) struct Planned {
    pub view: View,
    pub fill: Fill,
}

/// Refuses unless the caller may read the data of `from`, and may replace that of `to`.
pub(super) async fn plan(call: &Call, from: &str, to: &str, deploy: &mut [Txn]) -> Result<Planned, ApiError> {
    // Whoever may deploy a stack can read its data.
    if !call.scope.has(Some(from)) {
        return Err(call.scope.outside(&format!("the data of stack {from}")).into());
    }
    let view = call.unscoped.cluster.read().await?;
    apply_scope(call, &view, deploy)?;
    let fill = fill::plan(&view, from, to, deploy)?;
    gate::pass_hazards(call, fill.hazards(&view))?;
    Ok(Planned { view, fill })
}

/// Does to a deploy what the caller's own port would, for one that is written through the other.
pub(super) fn apply_scope(call: &Call, view: &View, deploy: &mut [Txn]) -> Result<(), ApiError> {
    let changes = deploy.iter().flat_map(|txn| txn.changes.clone()).collect();
    access::check(view, &call.scope, &Txn { changes, ..Txn::default() })?;
    deploy.iter_mut().for_each(|txn| access::mark_images(view, &call.scope, txn));
    Ok(())
}

impl Planned {
    /// Adds the restore of `copies` to the deploy.
    pub fn start(&self, call: &Call, copies: &Taken, deploy: &mut Vec<Txn>) -> Result<(), ApiError> {
        let last = deploy.pop().unwrap_or_default();
        deploy.push(copies.start_fill(&self.view, &self.fill, last, call.ports.cluster.now())?);
        Ok(())
    }
}
