//! The JSON of backup policies, targets, repositories and snapshots.

use super::container::nanos;
use super::fields::Fields;
use super::object::Object;
use crate::backups::{Keep, Target};
use crate::error::ApiError;
use serde_json::{Value, json};

use swarm_model::Sensitive;
use swarm_model::model::{BackupMode, BackupPolicy, BackupTarget, Retention, TargetAccess};

type Read<T> = Result<T, ApiError>;

const KEEP: [&str; 6] = ["Last", "Hourly", "Daily", "Weekly", "Monthly", "Yearly"];

fn read_keep(object: &mut Object) -> Read<Option<Retention>> {
    let Some(mut keep) = object.object("Keep")? else { return Ok(None) };
    let mut counts = [0; 6];
    for (count, name) in counts.iter_mut().zip(KEEP) {
        *count = keep.number(name, "a count")?;
    }
    keep.finish().map(|()| Some(Retention::of(counts)))
}

pub(super) fn read_policy(mut object: Object) -> Read<BackupPolicy> {
    let default = BackupPolicy::new(&object.string("Volume")?, &object.string("Target")?);
    let policy = BackupPolicy {
        schedule: object.opt_string("Schedule")?.unwrap_or(default.schedule),
        timezone: object.string("Timezone")?,
        keep: read_keep(&mut object)?.unwrap_or(default.keep),
        mode: object.word("Mode", &BackupMode::NAMES)?,
        command: object.exec_strings("Command")?,
        before: object.exec_strings("Before")?,
        after: object.exec_strings("After")?,
        max_freeze: object.duration("MaxFreeze")?.unwrap_or(default.max_freeze),
        timeout: object.duration("Timeout")?.unwrap_or(default.timeout),
        verify: object.exec_strings("Verify")?,
        verify_schedule: object.opt_string("VerifySchedule")?.unwrap_or(default.verify_schedule),
        ..default
    };
    object.finish().map(|()| policy)
}

pub fn backup_mode_name(policy: &BackupPolicy) -> &'static str {
    BackupMode::NAMES.iter().find(|(_, mode)| *mode == policy.mode).map_or("", |(name, _)| name)
}

pub(super) fn write_policy(policy: &BackupPolicy) -> Value {
    Fields::new()
        .set("Volume", policy.volume.as_str())
        .set("Target", policy.target.as_str())
        .set("Schedule", policy.schedule.as_str())
        .filled("Timezone", policy.timezone.as_str())
        .set("Keep", json!(Keep::from(policy.keep)))
        .set("Mode", backup_mode_name(policy))
        .filled("Command", policy.command.clone())
        .filled("Before", policy.before.clone())
        .filled("After", policy.after.clone())
        .set("MaxFreeze", nanos(policy.max_freeze))
        .set("Timeout", nanos(policy.timeout))
        .filled("Verify", policy.verify.clone())
        .set("VerifySchedule", policy.verify_schedule.as_str())
        .into()
}

/// Sets the fields that `object` has.
pub fn merge_target_access(object: &mut Object, old: TargetAccess) -> Read<TargetAccess> {
    let address = |text: String| {
        let text = if text.len() > 1 { text.trim_end_matches('/') } else { &text };
        text.to_owned()
    };
    let secret_key = object.opt_string("SecretKey")?;
    // A token belongs to its keys.
    let old_token = if secret_key.is_some() { Sensitive::default() } else { old.session_token };
    Ok(TargetAccess {
        address: object.opt_string("Address")?.map_or(old.address, address),
        passphrase: object.opt_string("Passphrase")?.map_or(old.passphrase, Sensitive::new),
        earlier_passphrases: old.earlier_passphrases,
        access_key: object.opt_string("AccessKey")?.unwrap_or(old.access_key),
        secret_key: secret_key.map_or(old.secret_key, Sensitive::new),
        session_token: object.opt_string("SessionToken")?.map_or(old_token, Sensitive::new),
        region: object.opt_string("Region")?.unwrap_or(old.region),
        ca: object.opt_string("CA")?.unwrap_or(old.ca),
        image: object.opt_string("Image")?.unwrap_or(old.image),
    })
}

/// Sets the fields that `object` has.
pub fn merge_backup_target(mut object: Object, old: BackupTarget) -> Read<BackupTarget> {
    let mut target = BackupTarget {
        access: merge_target_access(&mut object, old.access)?,
        schedule: object.opt_string("Schedule")?.unwrap_or(old.schedule),
        keep: read_keep(&mut object)?.unwrap_or(old.keep),
        paused: object.opt_bool("Paused")?.unwrap_or(old.paused),
        ..old
    };
    if let Some(is_default) = object.opt_bool("Default")? {
        target.set_default(is_default);
    }
    object.finish().map(|()| target)
}

pub fn write_backup_target(target: &BackupTarget) -> Value {
    json!(Target {
        name: target.name.clone(),
        address: target.access.address.clone(),
        region: target.access.region.clone(),
        image: target.access.image().to_owned(),
        schedule: target.schedule.clone(),
        keep: target.keep.into(),
        paused: target.paused,
        default: target.default_policy.is_some(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backups::TargetSettings;

    #[test]
    fn a_target_takes_each_setting_that_a_client_gives_and_keeps_the_others() {
        let merge = |settings: TargetSettings, old| merge_backup_target(Object::root(json!(settings)).unwrap(), old);
        let text = |text: &str| Some(text.to_owned());
        let keep = Retention::of([1, 2, 3, 4, 5, 6]);
        let settings = TargetSettings {
            address: text("/backups"),
            passphrase: text("passphrase"),
            access_key: text("access"),
            secret_key: text("secret"),
            session_token: text("token"),
            region: text("region"),
            ca: text("ca"),
            image: text("image"),
            schedule: text("@daily"),
            keep: Some(keep.into()),
            paused: Some(true),
            default: Some(true),
        };
        let target = merge(settings, BackupTarget::new("main", TargetAccess::default())).unwrap();
        assert_eq!((target.keep, target.access.ca.as_str(), target.paused), (keep, "ca", true));
        assert_eq!(merge(TargetSettings::default(), target.clone()).unwrap(), target);
    }
}
