//! Brings the archives of databases' logs up to the time of a restore.

use crate::peer::volumes::run_backup;
use crate::server::error::ApiError;
use crate::server::request::Call;
use axum::http::StatusCode;
use swarm_core::WallTime;
use swarm_core::backup::log::replay::{self, LastRound};
use swarm_core::backup::{Operation, Subject};

/// Fails if a database that is within reach has commits from before `at` that its archive may lack.
pub(super) async fn archive_up_to(
    call: &Call,
    at: Option<WallTime>,
    is_restored: impl Fn(&Subject<'_>) -> bool,
) -> Result<(), ApiError> {
    let Some(at) = at else { return Ok(()) };
    let view = call.view().await?;
    replay::check_time(&view, at, call.ports.cluster.now(), &is_restored).map_err(ApiError::bad)?;
    let rounds = replay::last_rounds(&view, at, is_restored);
    for LastRound { node, archive, ends_early } in rounds {
        let volume = archive.database.volume.clone();
        let result = run_backup(&call.ports, Some(node), Operation::Archive(Box::new(archive))).await;
        if let Some((error, end)) = result.err().zip(ends_early) {
            let end = end.rfc3339();
            let message = format!(
                "cannot archive the rest of the log of volume {volume}: {error}; --at {end} restores what is archived"
            );
            return Err(ApiError::new(StatusCode::CONFLICT, message));
        }
    }
    Ok(())
}
