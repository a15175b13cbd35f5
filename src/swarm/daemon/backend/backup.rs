//! Binds the API's backup and restore to the node.

use super::addresses;
use super::cluster::node_error;
use api::backend::{Failure, RestoreReport, RestoreRequest};
use backup::{Backup, RestoreError};
use engine::backend::blocking;
use node::node::{MemberStatus, Node};
use swarm_core::{Sensitive, WallTime};

pub async fn take(member: &MemberStatus, now: WallTime) -> Result<Sensitive<Vec<u8>>, Failure> {
    let taken = node::backup::take(member, now).await;
    let taken = taken.ok_or_else(|| Failure::Unavailable("this node is no longer a manager".to_owned()))?;
    let backup = taken.map_err(|error| Failure::Unavailable(error.to_string()))?;
    tracing::info!(index = backup.store.view().index(), "backup requested by a client");
    blocking(move || Ok(Sensitive::new(backup.encode()))).await
}

pub async fn restore(node: &Node, request: RestoreRequest) -> Result<RestoreReport, Failure> {
    let RestoreRequest { listen_addr, advertise_addr, data_path_addr, availability, discard_newer, drill, state } =
        request;
    let (listen, advertise, data_path) = addresses::of_first_manager(&listen_addr, &advertise_addr, &data_path_addr)?;
    let decoded = blocking(move || Ok(Backup::decode(state.expose()))).await?;
    let backup = decoded.map_err(|error| Failure::Invalid(RestoreError::Malformed(error).to_string()))?;
    let request =
        node::node::RestoreRequest { listen, advertise, data_path, availability, discard_newer, drill, backup };
    let (node, report) = node.restore(request).await.map_err(node_error)?;
    let node::backup::RestoreReport { survivors, unreachable, unknown, adopted, discarded } = report;
    Ok(RestoreReport { node, survivors, unreachable, unknown, adopted, discarded })
}
