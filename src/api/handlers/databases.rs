//! Asks nodes whether the new images of databases can open their data.

use crate::backend::Failure;
use crate::peer::fan_out;
use crate::peer::volumes::run_backup;
use crate::server::request::Call;
use swarm_core::backup::{Operation, Reply};
use swarm_core::database::Versions;
use swarm_core::hazard::{self, DatabaseVersions, Inspection};
use swarm_core::store::{Txn, View};

/// A service whose node cannot tell is left out. Such a deploy still takes a checkpoint, and is rolled back if the server
/// refuses the data.
pub(super) async fn versions(call: &Call, view: &View, txns: &[Txn]) -> DatabaseVersions {
    let ask = async |inspection: Inspection| {
        let service = inspection.service.clone();
        let found = inspect(call, inspection).await;
        let found = found.inspect_err(|error| tracing::warn!(service, %error, "cannot read the version of a database"));
        Some((service, found.ok()??))
    };
    fan_out::each(hazard::inspections(view, txns), ask).await.into_iter().flatten().collect()
}

pub(super) async fn inspect(
    call: &Call,
    Inspection { node, mut request, .. }: Inspection,
) -> Result<Option<Versions>, Failure> {
    // A dry run leaves the nodes as they are.
    request.server.image.pull &= !super::dry_run::is_wanted(call);
    match run_backup(&call.unscoped, Some(node), Operation::Inspect(Box::new(request))).await? {
        Reply::Inspected(versions) => Ok(versions),
        other => Err(Failure::Internal(format!("unexpected reply to an inspection: {other:?}"))),
    }
}
