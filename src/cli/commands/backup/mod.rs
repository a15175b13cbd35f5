//! `swarm backup`, and backup files: `create`, `verify` and `swarm init --restore`. The client encrypts those.

mod passphrase;
mod passphrase_format;
pub(crate) mod recover;
pub(crate) mod rename;
pub(crate) mod runs;
pub(crate) mod scheduled;
pub(crate) mod target;
pub(crate) mod undo;
mod watch;

pub use passphrase::{PASSPHRASE_VARIABLE, PassphraseArgs};

use crate::Context;
use crate::client::{Client, Query, autostart};
use crate::error::{CliError, Result};
use crate::output::escape;
use crate::output::table::write_out;
use crate::units::local_rfc3339;
use api_types::backups::RestoredCluster;
use backup::envelope::{EnvelopeError, FILE_BYTES_MAX, FileKey, salt_of};
use backup::{Backup, RestoreError};
use clap::{Args, Subcommand};
use std::fs::File;
use std::io::{Read as _, Write as _};
use std::path::{Path, PathBuf};
use swarm_model::{Sensitive, WallTime};

const NOT_INCLUDED: &str = "Volumes and images are not included: back them up separately.\n";
/// Enough of a file to recognise a backup by.
const HEAD_BYTES: u64 = 64;

#[derive(Debug, Subcommand)]
pub enum BackupCommand {
    /// Write the cluster's state to an encrypted file (volumes and images are not included)
    ///
    /// The file contains all services, stacks, networks, secrets, configs, nodes and tokens, and the CA. "swarm init
    /// --restore" needs only this file and its passphrase.
    Create(BackupArgs),
    /// Check that a backup is complete and can be restored; needs no daemon
    Verify(BackupArgs),
    /// Manage the places that scheduled backups go to
    #[command(subcommand)]
    Target(target::TargetCommand),
    /// List scheduled backups with their last good backup and verification
    #[command(visible_alias = "list")]
    Ls(target::FormatArgs),
    /// Back up the cluster and all volumes of a target now
    Run(RunArgs),
    /// List a target's snapshots of the cluster's state
    Snapshots(SnapshotsArgs),
    /// Restore the volumes and cluster images that were lost with their nodes, and wait until their services run
    Restore(RestoreArgs),
    /// List the restores that are under way, and the last ones that have ended
    Restores(target::FormatArgs),
    /// Cancel a restore, or start the services that a failed one has left stopped
    Cancel {
        /// Its number, from "swarm backup restores"
        id: u64,
    },
    /// Turn a restore drill into the real cluster: resume backups, notifications and schedules
    EndDrill,
}

#[derive(Debug, Args)]
pub struct RunArgs {
    /// Start the backups and do not wait
    #[arg(short, long)]
    detach: bool,
    target: String,
}

#[derive(Debug, Args)]
pub struct SnapshotsArgs {
    #[command(flatten)]
    format: target::FormatArgs,
    target: String,
}

#[derive(Debug, Args)]
pub struct RestoreArgs {
    #[command(flatten)]
    options: runs::Options,
    /// Restore only what is backed up to this target [default: all targets]
    target: Option<String>,
}

#[derive(Debug, Args)]
pub struct BackupArgs {
    #[command(flatten)]
    passphrase: PassphraseArgs,
    /// The backup file
    file: PathBuf,
}

pub async fn run(context: &Context, command: BackupCommand) -> Result<()> {
    let backup = match command {
        BackupCommand::Create(args) => create(context, &args).await?,
        BackupCommand::Verify(args) => checked(&args.file, &decrypt(&args.file, &args.passphrase)?)?,
        BackupCommand::Target(command) => return target::run(context, command).await,
        BackupCommand::Ls(args) => return scheduled::ls(&context.client().await?, &args).await,
        BackupCommand::Run(args) => {
            let path = format!("{}/run", target::path(&args.target));
            return scheduled::run(&context.client().await?, &path, scheduled::Work::Backup, args.detach).await;
        }
        BackupCommand::Snapshots(args) => {
            let path = format!("{}/snapshots", target::path(&args.target));
            return scheduled::snapshots(&context.client().await?, &path, &[], &args.format).await;
        }
        BackupCommand::EndDrill => {
            context.client().await?.delete("/swarm/drill", &[]).await?;
            write_out("The drill has ended. Backups, notifications and schedules are running.\n");
            return Ok(());
        }
        BackupCommand::Restore(args) => {
            return recover::missing(&context.client().await?, args.target.unwrap_or_default(), &args.options).await;
        }
        BackupCommand::Restores(args) => return runs::ls(&context.client().await?, &args).await,
        BackupCommand::Cancel { id } => {
            return context.client().await?.delete(&format!("/restores/{id}"), &[]).await.map(drop);
        }
    };
    write_out(&(summary(&backup) + NOT_INCLUDED));
    Ok(())
}

async fn create(context: &Context, BackupArgs { passphrase, file: path }: &BackupArgs) -> Result<Backup> {
    let failed = |error: std::io::Error| CliError::file("write", path, &error);
    // A symbolic link stays, and its target is replaced.
    let target = path.canonicalize().unwrap_or_else(|_| path.clone());
    check_replaceable(&target)?;
    let directory = target.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    check_private(context)?;
    let client = context.client().await?;
    let key = FileKey::derive(passphrase.chosen()?.expose(), rand::random()).map_err(|error| unusable(path, error))?;
    let state = client.post_bytes("/swarm/backup", &[], Vec::new()).await?;
    let backup = checked(path, &state)?;
    let sealed = key.seal(state.into()).map_err(|error| unusable(path, error))?;
    // An earlier backup is replaced only by a complete one that is on disk.
    let mut draft = tempfile::NamedTempFile::new_in(directory).map_err(failed)?;
    draft.write_all(&sealed).and_then(|()| draft.as_file().sync_all()).map_err(failed)?;
    draft.persist(&target).map_err(|error| failed(error.error))?;
    File::open(directory).and_then(|directory| directory.sync_all()).map_err(failed)?;
    Ok(backup)
}

/// The plaintext of a backup travels between daemon and client.
fn check_private(context: &Context) -> Result<()> {
    let endpoint = &context.endpoint;
    if endpoint.tls.is_none() && endpoint.host.is_open() {
        let message =
            format!("the connection to {} is not encrypted, and a backup contains every secret", endpoint.host);
        return Err(CliError::hinted(message, "use TLS or ssh://, or run the command on the host"));
    }
    Ok(())
}

/// A mistyped name must not destroy another file, least of all the passphrase's.
fn check_replaceable(path: &Path) -> Result<()> {
    let Ok(found) = std::fs::metadata(path) else { return Ok(()) };
    if found.is_file() && (found.len() == 0 || salt_of(&read(path, HEAD_BYTES)?) != Err(EnvelopeError::NotABackup)) {
        return Ok(());
    }
    Err(CliError::hinted(format!("{} exists and is not a backup", path.display()), "choose another file name"))
}

fn read(path: &Path, bytes_max: u64) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(bytes_max).read_to_end(&mut bytes));
    read.map(|_| bytes).map_err(|error| CliError::file("read", path, &error))
}

fn unusable(path: &Path, reason: impl std::fmt::Display) -> CliError {
    CliError::usage(format!("backup {}: {reason}", path.display()))
}

fn decrypt(path: &Path, passphrase: &PassphraseArgs) -> Result<Vec<u8>> {
    if std::fs::metadata(path).is_ok_and(|found| found.len() > FILE_BYTES_MAX as u64) {
        return Err(unusable(path, EnvelopeError::TooLarge));
    }
    let file = read(path, FILE_BYTES_MAX as u64 + 1)?;
    // Before the passphrase is asked for.
    salt_of(&file).map_err(|error| unusable(path, error))?;
    let (passphrase, fallback) = passphrase.with_fallback()?;
    open(path, file, &passphrase).or_else(|error| {
        let raw = fallback.ok_or(error)?;
        // The first attempt has decrypted its copy in place.
        open(path, read(path, FILE_BYTES_MAX as u64 + 1)?, &raw)
    })
}

fn open(path: &Path, file: Vec<u8>, passphrase: &Sensitive<Vec<u8>>) -> Result<Vec<u8>> {
    let key = salt_of(&file).and_then(|salt| FileKey::derive(passphrase.expose(), salt));
    key.and_then(|key| key.open(file)).map_err(|error| unusable(path, error))
}

/// Decodes every object, and has the CA issue a certificate.
fn checked(path: &Path, state: &[u8]) -> Result<Backup> {
    let backup = Backup::decode(state).map_err(|error| unusable(path, RestoreError::Malformed(error)))?;
    let now = WallTime(time::OffsetDateTime::now_utc().unix_timestamp() * 1000);
    backup::check(&backup, now).map_err(|error| unusable(path, error))?;
    Ok(backup)
}

fn summary(backup: &Backup) -> String {
    let view = backup.store.view();
    let (cluster, tokens) = view.cluster().map(|one| (one.id.to_string(), one.access_tokens.len())).unwrap_or_default();
    let counts = [
        (view.nodes().count(), "node"),
        (view.services().count(), "service"),
        (view.stacks().count(), "stack"),
        (view.networks().count(), "network"),
        (view.secrets().count(), "secret"),
        (view.configs().count(), "config"),
        (tokens, "access token"),
    ];
    let counts = counts.map(|(count, kind)| format!("{count} {kind}{}", if count == 1 { "" } else { "s" }));
    format!(
        "Cluster:   {cluster}\nTaken:     {} at Raft index {} by swarm {}\nContents:  {}\n",
        local_rfc3339(backup.created.0 / 1000),
        view.index(),
        escape::line(&backup.version),
        counts.join(", "),
    )
}

/// Restores the backup at `path`, starting the daemon if need be. Returns its client, and whether managers are locked.
pub async fn restore(
    context: &Context,
    path: &Path,
    passphrase: &PassphraseArgs,
    query: Query<'_>,
) -> Result<(Client, bool)> {
    check_private(context)?;
    let state = decrypt(path, passphrase)?;
    let backup = checked(path, &state)?;
    let client = autostart::connect_or_start(context).await?;
    let is_locked = restore_state(&client, &backup, state, query, NOT_INCLUDED).await?;
    for target in backup.store.view().backup_targets() {
        let name = &target.name;
        write_out(&format!(
            "Backups to {name} are paused; \"swarm backup target update --resume {name}\" resumes them.\n"
        ));
    }
    Ok((client, is_locked))
}

/// Returns whether managers are locked. `note` follows the backup's summary.
async fn restore_state(client: &Client, backup: &Backup, state: Vec<u8>, query: Query<'_>, note: &str) -> Result<bool> {
    let answer = client.post_bytes("/swarm/restore", query, state).await?;
    let answer: RestoredCluster = serde_json::from_slice(&answer)
        .map_err(|error| CliError::usage(format!("the cluster was restored, but the report is not JSON: {error}")))?;
    write_out(&format!("{}{note}\n{}\n", summary(backup), report(&answer)));
    Ok(backup.store.view().cluster().is_some_and(|cluster| cluster.spec.autolock))
}

fn report(answer: &RestoredCluster) -> String {
    let mut out = format!("Swarm restored: current node ({}) is now its only manager.\n", answer.node_id);
    for (names, label) in [
        (&answer.survivors, "Rejoining"),
        (
            &answer.unreachable,
            "Not responding, or behind NAT (they rejoin when they return, and then stop containers that are newer than the \
             backup; \"swarm node rm\" removes lost ones once Down, and their volumes are lost unless restored)",
        ),
        (&answer.unknown, "Not in the backup (run \"swarm leave --force\" there and join again)"),
    ] {
        if !names.is_empty() {
            out += &format!("{label}: {}\n", escape::line(&names.join(", ")));
        }
    }
    let (kept, stopped) = (answer.adopted_tasks, answer.discarded_tasks);
    if kept + stopped > 0 {
        out += &format!("Containers newer than the backup: {kept} kept, {stopped} stopped\n");
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_passphrase_file_opens_backups_sealed_with_its_text_or_its_raw_bytes() {
        let dir = tempfile::tempdir().unwrap();
        let (backup, file) = (dir.path().join("backup"), dir.path().join("passphrase"));
        std::fs::write(&file, "\u{feff}correct horse \r\n").unwrap();
        let args = PassphraseArgs { passphrase_file: Some(file) };
        assert_eq!(args.chosen().unwrap().expose(), b"correct horse");
        for (sealed_with, opens) in
            [("correct horse", true), ("\u{feff}correct horse ", true), ("another horse", false)]
        {
            let key = FileKey::derive(sealed_with.as_bytes(), rand::random()).unwrap();
            std::fs::write(&backup, key.seal(b"state".to_vec()).unwrap()).unwrap();
            assert_eq!(decrypt(&backup, &args).ok(), opens.then(|| b"state".to_vec()), "{sealed_with}");
        }
    }
}
