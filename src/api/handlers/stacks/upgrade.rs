//! The steps that `UpgradeData` adds to a deploy. [`upgrade`] decides.

use crate::backend::Failure;
use crate::handlers::{databases, dry_run};
use crate::server::error::ApiError;
use crate::server::request::Call;
use swarm_core::backup::restore::upgrade;
use swarm_core::database::Fit;
use swarm_core::hazard;
use swarm_core::store::Txn;

/// Adds the upgrade of the service `name` to the deploy, and returns whether it has. Data that the image opens needs none, so
/// the request may be repeated.
pub(super) async fn add(call: &Call, stack: &str, name: &str, deploy: &mut Vec<Txn>) -> Result<bool, ApiError> {
    // A stack token's view lacks the volumes.
    let view = call.unscoped.cluster.read().await?;
    let mut inspections = hazard::inspections(&view, deploy).into_iter();
    let Some(inspection) = inspections.find(|inspection| inspection.service == name) else { return Ok(false) };
    let versions = match databases::inspect(call, inspection).await {
        // Its node may not have the image yet.
        Err(_) if dry_run::is_wanted(call) => None,
        found => found.map_err(|why| Failure::Conflict(format!("cannot upgrade the data of {name}: {why}")))?,
    };
    if versions.is_none_or(|versions| versions.fit() != Fit::NeedsUpgrade) {
        return Ok(false);
    }
    super::fill::apply_scope(call, &view, deploy)?;
    let mut with_upgrade = deploy.clone();
    upgrade::start(&view, stack, name, &mut with_upgrade, call.ports.cluster.now())?;
    if !dry_run::is_wanted(call) {
        *deploy = with_upgrade;
    }
    Ok(true)
}
