//! Restoring from a backup target: `swarm volume restore`, `swarm backup restore` and `swarm init --restore-from`.

use super::runs::{self, Options};
use super::target::{self, AccessArgs};
use super::watch::{Watch, describe};
use super::{PassphraseArgs, check_private, checked, open, restore_state};
use crate::Context;
use crate::client::{Client, Query, autostart, decode};
use crate::commands::common::tell;
use crate::commands::volume::cluster;
use crate::error::{CliError, Result};
use crate::output::table::write_out;
use crate::output::warnings::show;
use crate::units::parse_moment;
use api_types::backups::TargetSettings;
use api_types::backups::{RestoreRequest, RestoredVolume};
use api_types::volumes::{Phase, StartedRestore};
use clap::Args;
use serde_json::json;
use std::path::Path;
use swarm_model::Sensitive;
use swarm_model::model::RestoreScope;
use time::OffsetDateTime;

#[derive(Debug, Args)]
pub struct VolumeArgs {
    /// Return to this time, such as 2h or 2026-01-02T13:00:00Z: PostgreSQL by its log, other data by its last snapshot before it [default: the latest snapshot]
    #[arg(long, value_name = "TIME")]
    at: Option<String>,
    /// Restore the snapshot with this ID
    #[arg(long, value_name = "ID", conflicts_with = "at")]
    snapshot: Option<String>,
    /// Restore a snapshot that this other cluster wrote, as "swarm volume snapshots" names it
    #[arg(long, value_name = "ID", conflicts_with = "snapshot")]
    from_cluster: Option<String>,
    /// Restore into the volume of this name, and leave the original alone
    #[arg(long = "as", value_name = "NAME")]
    renamed: Option<String>,
    /// Node to restore on [default: the volume's node if it is up, else one that can run its tasks]
    #[arg(long, value_name = "NODE")]
    node: Option<String>,
    /// Backup target to read [default: the volume's, else the only one]
    #[arg(long, value_name = "NAME")]
    target: Option<String>,
    /// Start the restore and do not wait for it
    #[arg(short, long)]
    detach: bool,
    #[arg(required = true, value_name = "VOLUME")]
    names: Vec<String>,
}

#[derive(Debug, Args)]
pub struct ClusterArgs {
    /// Restore the cluster, its images and its volumes from the backup target at this address
    #[arg(long, value_name = "ADDRESS", conflicts_with = "restore")]
    pub restore_from: Option<String>,
    /// With --restore-from: use the last backups up to this time [default: the latest]
    #[arg(long, value_name = "TIME", requires = "restore_from")]
    at: Option<String>,
    /// With --restore-from: the cluster to restore, if several have written to the target
    #[arg(long, value_name = "ID", requires = "restore_from")]
    from_cluster: Option<String>,
    /// With --restore-from: make a drill, which has no backups, notifications, schedules or outbound connections
    #[arg(long, requires = "restore_from")]
    trial: bool,
    /// With --trial: let the containers connect to the outside, although they have the original's secrets
    #[arg(long, requires = "trial")]
    allow_outbound: bool,
    #[command(flatten)]
    pub access: AccessArgs,
}

pub fn moment(at: Option<&str>) -> Result<Option<String>> {
    at.map(|text| parse_moment(text, OffsetDateTime::now_utc())).transpose()
}

pub async fn volumes(client: &Client, args: VolumeArgs) -> Result<()> {
    let at = moment(args.at.as_deref())?;
    let options = [
        ("at", &at),
        ("snapshot", &args.snapshot),
        ("fromCluster", &args.from_cluster),
        ("as", &args.renamed),
        ("node", &args.node),
        ("target", &args.target),
    ];
    let names = args.names.iter().map(|name| ("name", Some(name.as_str())));
    let query: Vec<_> = names.chain(options.map(|(key, value)| (key, value.as_deref()))).collect();
    let started: Vec<StartedRestore> = decode(client.post("/cluster-volumes/restore", &query, None).await?)?;
    wait_for_volumes(client, &started, args.detach).await
}

/// Shows the warnings of restores that have started and, unless `detach` is set, waits for their end.
pub async fn wait_for_volumes(client: &Client, started: &[StartedRestore], detach: bool) -> Result<()> {
    show(started.iter().flat_map(|volume| &volume.warnings.0));
    if let Some(id) = started.first().and_then(|volume| volume.restore).filter(|_| !detach) {
        return runs::follow(client, id, false).await;
    }
    tell(if detach { Vec::new() } else { follow(client, started).await? })
}

/// Waits for restores to end, and returns the failures.
async fn follow(client: &Client, started: &[StartedRestore]) -> Result<Vec<CliError>> {
    let (mut watch, mut failures, mut pending) =
        (Watch::new("swarm volume ls --cluster"), Vec::new(), started.to_vec());
    while let Some(volume) = pending.pop() {
        let StartedRestore { name, node, .. } = &volume;
        let state = watch.poll(cluster::inspect(client, name)).await?;
        match state.as_ref().map(|state| (&state.moving, state.error.as_str())) {
            Some((None, "")) => {
                watch.end(name, Some(&restored(&volume)));
                continue;
            }
            Some((None, error)) => {
                watch.fail(name, error);
                failures.push(CliError::usage(format!("volume {name} was not restored: {error}")));
                continue;
            }
            Some((Some(moving), _)) if moving.phase == Phase::Copy => {
                watch.progress(name, &describe(moving.progress.as_ref()))
            }
            Some(_) => watch.progress(name, &format!("stopping its tasks and putting the copy in place on {node}")),
            None => {}
        }
        pending.insert(0, volume);
    }
    Ok(failures)
}

fn restored(volume: &StartedRestore) -> String {
    runs::restored(&RestoredVolume {
        node: volume.node.clone(),
        snapshot: volume.snapshot.id.clone(),
        time: volume.snapshot.time.clone(),
        is_from_trash: volume.is_from_trash,
        is_replayed: volume.is_replayed,
        kept_as: volume.kept_as.clone().unwrap_or_default(),
        kept_on: volume.kept_on.clone().unwrap_or_default(),
        ..RestoredVolume::default()
    })
}

/// `swarm backup restore`. `target` may be empty.
pub async fn missing(client: &Client, target: String, options: &Options) -> Result<()> {
    let request = RestoreRequest { target, ..options.request(RestoreScope::Lost)? };
    options.mode.run(client, &request, false).await
}

/// Restores the state on this host. Returns what [`Recovery::finish`] needs for the rest.
pub async fn state(
    context: &Context,
    address: &str,
    args: &ClusterArgs,
    passphrase: &PassphraseArgs,
    query: Query<'_>,
) -> Result<Recovery> {
    check_private(context)?;
    let (at, access) = (moment(args.at.as_deref())?, args.access.complete(address, &passphrase.existing()?)?);
    let client = autostart::connect_or_start(context).await?;
    let choice = [("at", at.as_deref()), ("fromCluster", args.from_cluster.as_deref())];
    let (headers, file) = client.post_for_bytes("/swarm/backup/fetch", &choice, &json!(access)).await?;
    let target = headers.get("swarm-backup-target").and_then(|name| name.to_str().ok()).unwrap_or_default().to_owned();
    let state = open_state(&client, Path::new(address), &access, &file).await?;
    let backup = checked(Path::new(address), &state)?;
    let drill = [("drill", args.trial.then_some("true")), ("allowOutbound", args.allow_outbound.then_some("true"))];
    let query = [query, &drill].concat();
    let is_locked = restore_state(&client, &backup, state, &query, "").await?;
    Ok(Recovery { client, is_locked, target, access, at, is_trial: args.trial })
}

/// Decrypts a state, which may be from before a change of the target's passphrase.
async fn open_state(client: &Client, address: &Path, access: &TargetSettings, file: &[u8]) -> Result<Vec<u8>> {
    let passphrase = Sensitive::new(access.passphrase.clone().unwrap_or_default().into_bytes());
    let error = match open(address, file.to_vec(), &passphrase) {
        Ok(state) => return Ok(state),
        Err(error) => error,
    };
    // A change that was given up has left a list that another passphrase opens.
    for place in 0u32.. {
        let place = place.to_string();
        let query = [("earlierPassphrases", Some(place.as_str()))];
        let list = match client.post_for_bytes("/swarm/backup/fetch", &query, &json!(access)).await {
            Err(failure) if failure.is_not_found() => break,
            response => response?.1,
        };
        // A daemon of an earlier release ignores the parameter.
        if *list == *file {
            break;
        }
        let Ok(list) = open(address, list.into(), &passphrase) else { continue };
        let mut earlier = list.split(|byte| *byte == b'\n').map(|line| Sensitive::new(line.to_vec()));
        if let Some(state) = earlier.find_map(|earlier| open(address, file.to_vec(), &earlier).ok()) {
            return Ok(state);
        }
    }
    Err(error)
}

/// A cluster whose state has been restored.
pub struct Recovery {
    pub client: Client,
    pub is_locked: bool,
    target: String,
    access: TargetSettings,
    at: Option<String>,
    is_trial: bool,
}

impl Recovery {
    /// Restores images and volumes, waits for the services, and resumes the backups.
    pub async fn finish(mut self) -> Result<()> {
        let (client, name) = (&self.client, &self.target);
        let unfinished = |error: CliError| {
            CliError::hinted(
                error.to_string(),
                format!("the cluster's state is restored; continue with \"swarm backup restore {name}\""),
            )
        };
        // The bucket may have been copied to another address, or have new keys.
        self.access.paused = Some(true);
        let access = json!(self.access);
        let (mut watch, update) = (Watch::new("swarm status"), format!("{}/update", target::path(name)));
        while watch.poll(client.post(&update, &[], Some(&access))).await.map_err(unfinished)?.is_none() {}
        drop(watch);
        if self.is_trial {
            write_out("This is a drill: backups, notifications and schedules stay paused.\n");
        }
        let (target, at) = (name.clone(), self.at.clone().unwrap_or_default());
        let request = RestoreRequest { scope: RestoreScope::Cluster, target, at, ..RestoreRequest::default() };
        let started = runs::post(client, "/restores", &request).await.map_err(unfinished)?;
        runs::follow(client, started.id, false).await
    }
}
