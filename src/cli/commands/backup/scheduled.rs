//! Listing scheduled backups and their snapshots, and running them now.

use super::target::FormatArgs;
use super::watch::{Watch, describe};
use crate::client::decode;
use crate::client::{Client, Query};
use crate::commands::common::tell;
use crate::error::{CliError, Result};
use crate::output::escape;
use crate::output::table::{Table, write_out};
use crate::units::{ago, go_duration, human_size};
use api_types::backups::{Backup, Requested, Snapshot, Unprotected};
use serde_json::json;
use time::OffsetDateTime;

const BACKUPS: Table = Table {
    headers: &[
        ("Name", "NAME"),
        ("Target", "TARGET"),
        ("Mode", "MODE"),
        ("Backup", "LAST GOOD BACKUP"),
        ("Verified", "LAST VERIFIED"),
        ("Status", "STATUS"),
    ],
    template: "{{.Name}}\t{{.Target}}\t{{.Mode}}\t{{.Backup}}\t{{.Verified}}\t{{.Status}}",
    quiet: "Name",
    ..Table::OURS
};

const SNAPSHOTS: Table = Table {
    headers: &[("ID", "ID"), ("Time", "TIME"), ("Size", "SIZE"), ("Content", "CONTENT"), ("Cluster", "CLUSTER")],
    template: "{{.ID}}\t{{.Time}}\t{{.Size}}\t{{.Content}}\t{{.Cluster}}",
    quiet: "ID",
    ..Table::OURS
};

/// What a user can ask to be done now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work {
    Backup,
    Verification,
}

fn name(volume: &str) -> &str {
    if volume.is_empty() { "(cluster)" } else { volume }
}

fn age(time: Option<&str>) -> String {
    time.map_or_else(|| "never".to_owned(), |time| ago(time, OffsetDateTime::now_utc()))
}

/// A restored state is from before the backup that holds it, and its backups are paused.
fn last_good(backup: &Backup) -> String {
    match backup.backup.last_success.as_deref() {
        None if backup.paused => "unknown".to_owned(),
        time => age(time),
    }
}

pub async fn ls(client: &Client, args: &FormatArgs) -> Result<()> {
    let row = |backup: &Backup| {
        let verified = backup.verification.as_ref().map(|attempts| age(attempts.last_success.as_deref()));
        let verified = verified.or_else(|| (!backup.volume.is_empty()).then(|| "no check".to_owned()));
        let status = match (backup.problem.as_str(), &backup.backup.last_success) {
            _ if backup.paused => "paused",
            ("", None) => "waiting for the first backup",
            ("", Some(_)) => "ok",
            (problem, _) => problem,
        };
        let status = match (&backup.log_until, &backup.log_obstacle) {
            _ if !backup.problem.is_empty() => status.to_owned(),
            (Some(until), _) => format!("{status}; its log was archived {}", age(Some(until))),
            (None, Some(why)) => format!("{status}; its log is not archived, because {why}"),
            (None, None) => status.to_owned(),
        };
        json!({
            "Name": name(&backup.volume),
            "Target": backup.target,
            "Mode": backup.mode.as_deref().unwrap_or_default(),
            "Backup": last_good(backup),
            "Verified": verified.unwrap_or_default(),
            "Status": status,
        })
    };
    let backups: Vec<Backup> = decode(client.get("/backups").await?)?;
    BACKUPS.print(&backups.iter().map(row).collect::<Vec<_>>(), &args.output())?;
    if !args.is_default() {
        return Ok(());
    }
    let missing: Vec<Unprotected> = decode(client.get("/backups/missing").await?)?;
    if !missing.is_empty() {
        let line =
            |one: &Unprotected| format!("  {}\n", escape::line(&format!("{} (service {})", one.name, one.service)));
        write_out(&format!("\nData without a backup:\n{}", missing.iter().map(line).collect::<String>()));
        write_out("The default target covers each stack's volumes unless its files opt out, but no host directory.\n");
    }
    Ok(())
}

/// The line of `swarm status`; empty without backups.
pub fn summary(backups: &[Backup]) -> String {
    // RFC 3339 times in UTC sort as text, and "never" before them.
    let Some(backup) = backups.iter().min_by_key(|one| &one.backup.last_success).map(last_good) else {
        return String::new();
    };
    let verified = backups.iter().filter_map(|one| Some(one.verification.as_ref()?.last_success.as_deref())).min();
    let verified = verified.map(|time| format!(", oldest verification: {}", age(time))).unwrap_or_default();
    let volumes = backups.iter().filter(|one| !one.volume.is_empty()).count();
    format!(
        "Backups:   the cluster and {volumes} volume{}; oldest good backup: {backup}{verified}\n",
        if volumes == 1 { "" } else { "s" }
    )
}

pub async fn snapshots(client: &Client, path: &str, query: Query<'_>, args: &FormatArgs) -> Result<()> {
    let row = |one: &Snapshot| {
        json!({
            "ID": format!("{:.8}", one.id),
            "Time": seconds(&one.time),
            "Size": human_size(one.size.cast_signed(), 3),
            "Content": one.content,
            "Cluster": one.cluster.as_deref().unwrap_or_default(),
        })
    };
    let all: Vec<Snapshot> = decode(client.get_with(path, query).await?)?;
    SNAPSHOTS.print(&all.iter().map(row).collect::<Vec<_>>(), &args.output())
}

/// An RFC 3339 time in UTC without its fraction.
pub fn seconds(time: &str) -> String {
    time.split_once('.').map_or_else(|| time.to_owned(), |(whole, _)| format!("{whole}Z"))
}

/// Posts to `path`, and waits for the attempts that this starts.
pub async fn run(client: &Client, path: &str, work: Work, detach: bool) -> Result<()> {
    let mut pending: Vec<Requested> = decode(client.post(path, &[], None).await?)?;
    let (mut watch, mut failures) = (Watch::new("swarm backup ls"), Vec::new());
    let noun = if work == Work::Backup { "backup" } else { "verification" };
    while !detach && !pending.is_empty() {
        let Some(all) = watch.poll(client.get_with("/backups", &[("progress", Some("1"))])).await? else { continue };
        let all: Vec<Backup> = decode(all)?;
        pending.retain(|request| {
            let backup = all.iter().find(|one| one.target == request.target && one.volume == request.volume);
            let attempts =
                backup.and_then(|one| if work == Work::Backup { Some(&one.backup) } else { one.verification.as_ref() });
            let label = format!("{} on {}", name(&request.volume), request.target);
            let outcome = match backup.zip(attempts) {
                Some((backup, _)) if backup.paused => Err("the target was paused"),
                Some((backup, attempts)) if attempts.served >= request.request => match attempts.error.as_str() {
                    "" => Ok(success(backup, work)),
                    error => Err(error),
                },
                Some((backup, attempts)) if attempts.requested >= request.request => {
                    watch.progress(&label, &describe(backup.progress.as_ref()));
                    return true;
                }
                _ => Err("its settings were changed meanwhile"),
            };
            match outcome {
                Ok(result) => watch.end(&label, Some(&result)),
                Err(error) => {
                    watch.fail(&label, error);
                    failures.push(CliError::usage(format!("the {noun} of {label} failed: {error}")));
                }
            }
            false
        });
    }
    drop(watch);
    tell(failures)
}

fn success(backup: &Backup, work: Work) -> String {
    let snapshot = &backup.snapshot;
    match (work, backup.frozen) {
        (Work::Backup, 0) => format!("saved as snapshot {snapshot:.8}"),
        (Work::Backup, frozen) => {
            format!("saved as snapshot {snapshot:.8}, frozen for {}", go_duration(frozen / 1_000_000 * 1_000_000))
        }
        (Work::Verification, _) => format!("snapshot {snapshot:.8} is good"),
    }
}
