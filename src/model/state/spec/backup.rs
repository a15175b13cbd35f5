//! Validation of backup targets and of services' backup policies.

use super::{Refusal, invalid, is_opted_out};
use crate::model::{BackupMode, BackupPolicy, BackupTarget, Retention, ServiceSpec, TargetAccess};
use std::ops::RangeInclusive;
use std::time::Duration;

pub(super) const FREEZE: RangeInclusive<Duration> = Duration::from_millis(100)..=Duration::from_secs(600);
const TIMEOUT: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(7 * 24 * 3600);
const PASSPHRASE_BYTES: RangeInclusive<usize> = 12..=4096;
const TEXT_BYTES_MAX: usize = 1024;
const TOKEN_BYTES_MAX: usize = 16 << 10;
const CA_BYTES_MAX: usize = 64 << 10;
const NO_BACKUP_MAX: usize = 256;
const PATH_BYTES_MAX: usize = 4096;

/// Checks `Swarm.Backups`.
pub(super) fn policies(spec: &ServiceSpec) -> Result<(), Refusal> {
    if spec.no_backup.len() > NO_BACKUP_MAX || spec.no_backup.iter().any(|name| name.len() > PATH_BYTES_MAX) {
        return invalid(format!("Swarm.NoBackup: at most {NO_BACKUP_MAX} entries of {PATH_BYTES_MAX} bytes"));
    }
    for (at, one) in spec.backups.iter().enumerate() {
        let is_repeated = spec.backups[..at].iter().any(|other| other.volume == one.volume);
        let checked = if is_repeated { Err("it is listed twice".to_owned()) } else { backup_policy(spec, one) };
        checked.or_else(|why| invalid(format!("Swarm.Backups: volume {}: {why}", one.volume)))?;
    }
    Ok(())
}

/// What is wrong with one policy of the service. Its target and its schedules are checked elsewhere.
pub fn backup_policy(spec: &ServiceSpec, policy: &BackupPolicy) -> Result<(), String> {
    let is_for_image = spec.task.container.keep_data && policy.volume == BackupPolicy::image_volumes(&spec.name);
    match is_opted_out(&spec.task.container, &policy.volume).or(is_for_image.then_some(false)) {
        None => return Err("the service mounts no local volume of this name without driver options".to_owned()),
        Some(true) => return Err("with placement any it has no single copy to back up".to_owned()),
        Some(false) if spec.mode.is_global() => return Err("a global service has a copy on each node".to_owned()),
        Some(false) => {}
    }
    backup_terms(policy)
}

/// The part of [`backup_policy`] that does not depend on a service.
pub fn backup_terms(policy: &BackupPolicy) -> Result<(), String> {
    if policy.target.is_empty() {
        return Err("a target is required; see \"swarm backup target create\"".to_owned());
    }
    if (policy.mode == BackupMode::Command) == policy.command.is_empty() {
        return Err("the mode command needs a command, and the other modes take none".to_owned());
    }
    if !FREEZE.contains(&policy.max_freeze) {
        return Err("the longest freeze must be between 100ms and 10m".to_owned());
    }
    if !TIMEOUT.contains(&policy.timeout) {
        return Err("the timeout must be between 1s and 168h".to_owned());
    }
    keep(policy.keep)
}

fn keep(keep: Retention) -> Result<(), String> {
    if keep == Retention::NONE { Err("it would keep no snapshot".to_owned()) } else { Ok(()) }
}

/// Everything that must hold of a target.
pub fn backup_target(target: &BackupTarget) -> Result<(), Refusal> {
    let name = &target.name;
    let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-'));
    if !is_plain || name.len() > 63 || !name.starts_with(|first: char| first.is_ascii_alphanumeric()) {
        return invalid(format!("{name:?} is not a valid target name: use up to 63 letters, digits, _ and -"));
    }
    target_access(&target.access)?;
    keep(target.keep).or_else(|why| invalid(format!("backup target {name}: {why}")))
}

/// Checks the address and the credentials. No message repeats them.
pub fn target_access(access: &TargetAccess) -> Result<(), Refusal> {
    let TargetAccess { address, passphrase, access_key, secret_key, session_token, region, ca, image, .. } = access;
    let texts = [address, access_key, secret_key.expose(), region, image];
    if texts.iter().any(|text| text.len() > TEXT_BYTES_MAX || text.contains(char::is_control)) {
        return invalid(format!(
            "a target's address, keys, region and image must each be one line of at most {TEXT_BYTES_MAX} bytes"
        ));
    }
    if session_token.expose().len() > TOKEN_BYTES_MAX || session_token.expose().contains(char::is_control) {
        return invalid(format!("a session token must be one line of at most {TOKEN_BYTES_MAX} bytes"));
    }
    let passphrase = passphrase.expose();
    // restic trims what it reads.
    if !PASSPHRASE_BYTES.contains(&passphrase.len())
        || passphrase.trim() != passphrase
        || passphrase.contains(char::is_control)
    {
        return invalid("a target's passphrase must be one line of 12 to 4096 bytes, without spaces at its ends");
    }
    if ca.len() > CA_BYTES_MAX || !ca.is_empty() && !ca.contains("-----BEGIN CERTIFICATE-----") {
        return invalid("a target's CA must be PEM certificates of at most 64 KiB");
    }
    if access.is_directory() {
        return Ok(());
    }
    let url = address
        .strip_prefix("s3:")
        .map(|url| url.strip_prefix("https://").or(url.strip_prefix("http://")).unwrap_or(url));
    let has_bucket = |(host, path): (&str, &str)| !host.is_empty() && !path.is_empty() && !path.starts_with('/');
    if address.contains(['@', '?', ' ']) || !url.and_then(|url| url.split_once('/')).is_some_and(has_bucket) {
        return invalid(
            "a target's address must be s3:https://HOST/BUCKET[/PREFIX], without credentials, or an absolute path",
        );
    }
    // Without them restic would ask the cloud's metadata service.
    if access_key.is_empty() || secret_key.expose().is_empty() {
        return invalid(
            "an S3 target needs an access key and a secret key: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
        );
    }
    Ok(())
}
