//! Listing scheduled backups and their snapshots, and running them now.

use super::target::FormatArgs;
use super::watch::{Watch, describe};
use crate::client::decode;
use crate::client::{Client, Query};
use crate::commands::common::tell;
use crate::error::{CliError, Result};
use crate::json::{flag, int, text};
use crate::output::escape;
use crate::output::table::{Table, write_out};
use crate::units::{ago, go_duration, human_size};
use api_types::backups::Unprotected;
use serde_json::{Value, json};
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

fn name(backup: &Value) -> &str {
    Some(text(backup, "/Volume")).filter(|volume| !volume.is_empty()).unwrap_or("(cluster)")
}

fn age(time: &str) -> String {
    if time.is_empty() { "never".to_owned() } else { ago(time, OffsetDateTime::now_utc()) }
}

/// A restored state is from before the backup that holds it, and its backups are paused.
fn last_good(backup: &Value) -> String {
    match text(backup, "/Backup/LastSuccess") {
        "" if flag(backup, "/Paused") => "unknown".to_owned(),
        time => age(time),
    }
}

pub async fn ls(client: &Client, args: &FormatArgs) -> Result<()> {
    let row = |backup: &Value| {
        let verified = backup["Verification"].is_object().then(|| age(text(backup, "/Verification/LastSuccess")));
        let status = match (text(backup, "/Problem"), text(backup, "/Backup/LastSuccess")) {
            _ if flag(backup, "/Paused") => "paused",
            ("", "") => "waiting for the first backup",
            ("", _) => "ok",
            (problem, _) => problem,
        };
        json!({
            "Name": name(backup),
            "Target": text(backup, "/Target"),
            "Mode": text(backup, "/Mode"),
            "Backup": last_good(backup),
            "Verified": verified.unwrap_or_default(),
            "Status": status,
        })
    };
    let backups = client.list("/backups", &[]).await?;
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
pub fn summary(backups: &[Value]) -> String {
    // RFC 3339 times in UTC sort as text, and "never" before them.
    let oldest = |duty: &str| {
        let times = backups.iter().filter(|one| one[duty].is_object()).map(|one| text(&one[duty], "/LastSuccess"));
        times.min().map(age)
    };
    let all = backups.iter().filter(|one| one["Backup"].is_object());
    let Some(backup) = all.min_by_key(|one| text(one, "/Backup/LastSuccess")).map(last_good) else {
        return String::new();
    };
    let verified = oldest("Verification").map(|age| format!(", oldest verification: {age}")).unwrap_or_default();
    let volumes = backups.iter().filter(|one| !text(one, "/Volume").is_empty()).count();
    format!(
        "Backups:   the cluster and {volumes} volume{}; oldest good backup: {backup}{verified}\n",
        if volumes == 1 { "" } else { "s" }
    )
}

pub async fn snapshots(client: &Client, path: &str, query: Query<'_>, args: &FormatArgs) -> Result<()> {
    let row = |one: &Value| {
        let (id, size) = (format!("{:.8}", text(one, "/ID")), human_size(int(one, "/Size"), 3));
        let (time, content, cluster) = (seconds(text(one, "/Time")), text(one, "/Content"), text(one, "/Cluster"));
        json!({ "ID": id, "Time": time, "Size": size, "Content": content, "Cluster": cluster })
    };
    SNAPSHOTS.print(&client.list(path, query).await?.iter().map(row).collect::<Vec<_>>(), &args.output())
}

/// An RFC 3339 time in UTC without its fraction.
pub(super) fn seconds(time: &str) -> String {
    time.split_once('.').map_or_else(|| time.to_owned(), |(whole, _)| format!("{whole}Z"))
}

/// Posts to `path`, and waits for the attempts at `duty`, a field of the API's `Backup`.
pub async fn run(client: &Client, path: &str, duty: &str, detach: bool) -> Result<()> {
    let mut pending = client.post(path, &[], None).await?.as_array().filter(|_| !detach).cloned().unwrap_or_default();
    let (mut watch, mut failures) = (Watch::new("swarm backup ls"), Vec::new());
    while !pending.is_empty() {
        let Some(all) = watch.poll(client.list("/backups", &[("progress", Some("1"))])).await? else { continue };
        pending.retain(|request| {
            let is_it = |one: &&Value| one["Target"] == request["Target"] && one["Volume"] == request["Volume"];
            let label = format!("{} on {}", name(request), text(request, "/Target"));
            let outcome = match all.iter().find(is_it) {
                Some(backup) if flag(backup, "/Paused") => Err("the target was paused"),
                Some(backup) if int(&backup[duty], "/Served") >= int(request, "/Request") => {
                    match text(&backup[duty], "/Error") {
                        "" => Ok(success(backup, duty)),
                        error => Err(error),
                    }
                }
                Some(backup) if int(&backup[duty], "/Requested") >= int(request, "/Request") => {
                    watch.progress(&label, &describe(&backup["Progress"]));
                    return true;
                }
                _ => Err("its settings were changed meanwhile"),
            };
            match outcome {
                Ok(result) => watch.end(&label, Some(&result)),
                Err(error) => {
                    watch.fail(&label, error);
                    failures.push(CliError::usage(format!("the {} of {label} failed: {error}", duty.to_lowercase())));
                }
            }
            false
        });
    }
    drop(watch);
    tell(failures)
}

fn success(backup: &Value, duty: &str) -> String {
    let snapshot = text(backup, "/Snapshot");
    match (duty, int(backup, "/Frozen")) {
        ("Backup", 0) => format!("saved as snapshot {snapshot:.8}"),
        ("Backup", frozen) => {
            format!("saved as snapshot {snapshot:.8}, frozen for {}", go_duration(frozen / 1_000_000 * 1_000_000))
        }
        _ => format!("snapshot {snapshot:.8} is good"),
    }
}
