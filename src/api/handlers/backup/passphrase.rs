//! `POST /backup-targets/{name}/passphrase`. [`swarm_core::backup::passphrase`] explains the order of the steps.

use crate::backend::{Failure, FileContent};
use crate::handlers::services::decide_and_submit;
use crate::peer::volumes::{run_backup, snapshots};
use crate::server::error::ApiError;
use crate::server::request::{Call, Outcome, empty};
use api_types::backups::PassphraseChange;
use axum::http::StatusCode;
use std::collections::BTreeSet;
use swarm_core::Sensitive;
use swarm_core::backup::manifest::Manifest;
use swarm_core::backup::snapshot::PASSPHRASES;
use swarm_core::backup::{Location, Operation, passphrase};
use swarm_core::model::TargetAccess;

pub async fn change(mut call: Call, name: &str) -> Outcome {
    // The parser's message could quote the passphrase.
    let body: PassphraseChange = serde_json::from_value(call.value().await?)
        .map_err(|_| ApiError::bad("the body must have only a Passphrase"))?;
    let new = Sensitive::new(body.passphrase);
    let access = passphrase::changed(&call.view().await?, name, &new)?.access;
    let unfinished = |state: &'static str| {
        move |error: ApiError| ApiError {
            message: format!("{}; {state}, so repeat the command", error.message),
            ..error
        }
    };
    let all = add_keys(&call, &access).await.map_err(unfinished("the passphrase has not changed"))?;
    decide_and_submit(&call, |view, now| Ok(passphrase::switch(view, name, &new, now)?)).await?;
    for location in all {
        passphrase::check_current(&call.view().await?, name, &new)?;
        // One node takes turns with a repository. On two, concurrent changes could each remove the other's key.
        let leader =
            call.ports.cluster.status().leader.ok_or_else(|| ApiError::unavailable("the cluster has no leader"));
        let replaced =
            run_backup(&call.ports, Some(leader?), Operation::ReplaceKeys(location)).await.map_err(ApiError::from);
        replaced.map_err(unfinished("the new passphrase is in use, but the old one still opens some backups"))?;
    }
    decide_and_submit(&call, |view, now| Ok(passphrase::finish(view, name, &new, now)?)).await?;
    empty(StatusCode::NO_CONTENT)
}

/// Step 1. Returns the repositories, the cluster's first.
async fn add_keys(call: &Call, access: &TargetAccess) -> Result<Vec<Location>, ApiError> {
    let all = repositories(call, access, passphrase::known_volumes(&call.view().await?)).await?;
    for location in &all {
        run_backup(&call.ports, None, Operation::AddKey(location.clone())).await?;
    }
    let lines: Vec<&str> = access.earlier_passphrases.iter().map(|earlier| earlier.expose().as_str()).collect();
    let list = FileContent::State(Sensitive::new(lines.join("\n").into_bytes()));
    call.ports.local.backups()?.save_file(Location::of_volume(access, ""), list, vec![PASSPHRASES.to_owned()]).await?;
    Ok(all)
}

/// Those of the cluster, of `volumes` and their logs, of the stacks that their snapshots name, and of those stacks' other volumes.
async fn repositories(call: &Call, access: &TargetAccess, volumes: BTreeSet<String>) -> Result<Vec<Location>, Failure> {
    let mut all = vec![Location::of_volume(access, "")];
    all.extend(volumes.iter().map(|name| Location::of_volume(access, name)));
    // A log may be archived before its volume's first backup.
    let view = call.ports.cluster.known().unwrap_or_default();
    let archived = view.repositories().filter(|record| record.log.is_some());
    let archived: BTreeSet<&String> = archived.map(|record| &record.volume).collect();
    all.extend(archived.into_iter().map(|name| Location::of_log(access, name)));
    let mut next = 1;
    while let Some(location) = all.get(next).cloned() {
        let listed = snapshots(&call.ports, location.clone()).await?;
        let stacks = listed.iter().filter_map(|one| one.stack()).map(|stack| Location::of_manifests(access, stack));
        let named = Manifest::all(&listed).into_iter().flat_map(|manifest| manifest.volumes.into_keys());
        let has_log = !location.is_log && listed.iter().any(|one| one.log_history().is_some());
        let log = has_log.then(|| Location::of_log(access, &location.volume));
        for found in stacks.chain(log).chain(named.map(|name| Location::of_volume(access, &name))) {
            if !all.contains(&found) {
                all.push(found);
            }
        }
        next += 1;
    }
    Ok(all)
}
