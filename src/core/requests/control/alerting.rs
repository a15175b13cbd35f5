//! Adds and removes notification channels and mutes.

use super::cluster::replace;
use super::{Refusal, invalid};
use crate::model::{Alerting, Channel, ChannelKind, Cluster, Mute};
use crate::store::{Txn, View};
use crate::{WallTime, spec};
use std::sync::Arc;
use std::time::Duration;

const CHANNELS_MAX: usize = 16;
const RECIPIENTS_MAX: usize = 20;
const TEXT_BYTES_MAX: usize = 2048;
/// Short enough to leave room for the problem in a chat message.
const NAME_BYTES_MAX: usize = 64;
const LINK_BYTES_MAX: usize = 256;
const MUTES_MAX: usize = 100;
const MUTE_TIME_MAX: Duration = Duration::from_secs(90 * 24 * 3600);
const HEARTBEAT_INTERVALS: std::ops::RangeInclusive<Duration> = Duration::from_secs(5)..=Duration::from_secs(24 * 3600);

fn change(view: &View, now: WallTime, edit: impl FnOnce(&mut Alerting) -> Result<(), Refusal>) -> Result<Txn, Refusal> {
    let old = view.cluster().ok_or_else(|| Refusal::NotFound("cluster not found".to_owned()))?;
    let mut alerting = Alerting::clone(&old.alerting);
    alerting.mutes.retain(|mute| mute.until > now);
    edit(&mut alerting)?;
    Ok(replace(old, Cluster { alerting: Arc::new(alerting), ..(**old).clone() }, now))
}

/// The syntax of the addresses is checked by whoever sends to them.
pub fn add_channel(view: &View, channel: Channel, now: WallTime) -> Result<Txn, Refusal> {
    check(&channel)?;
    change(view, now, |alerting| {
        let Err(at) = alerting.channels.binary_search_by(|other| other.name.cmp(&channel.name)) else {
            return Err(Refusal::Exists(format!("notification channel {} already exists", channel.name)));
        };
        if alerting.channels.len() >= CHANNELS_MAX {
            return invalid(format!("a cluster has at most {CHANNELS_MAX} notification channels"));
        }
        alerting.channels.insert(at, Channel { created: now, ..channel });
        Ok(())
    })
}

fn check(channel: &Channel) -> Result<(), Refusal> {
    if !spec::name_pattern_holds(&channel.name, b"-_.", 64) {
        return invalid("Name: use at most 64 letters, digits, '-', '_' and '.', with a letter or digit at each end");
    }
    let mut texts = [channel.address.expose(), channel.secret.expose(), &channel.from].into_iter().chain(&channel.to);
    if texts.any(|text| text.len() > TEXT_BYTES_MAX || text.chars().any(char::is_control)) {
        return invalid(format!("an address or secret must be one line of at most {TEXT_BYTES_MAX} bytes"));
    }
    let has_mail_fields = !channel.from.is_empty() || !channel.to.is_empty();
    match channel.kind {
        ChannelKind::Email if channel.from.is_empty() || !(1..=RECIPIENTS_MAX).contains(&channel.to.len()) => {
            invalid(format!("e-mail needs a sender (--from) and 1 to {RECIPIENTS_MAX} recipients (--to)"))
        }
        ChannelKind::Email if !channel.secret.expose().is_empty() => {
            invalid("e-mail takes its password in the address: smtps://USER:PASSWORD@HOST")
        }
        ChannelKind::Email => Ok(()),
        _ if has_mail_fields => invalid("only e-mail has a sender and recipients"),
        ChannelKind::Alertmanager | ChannelKind::Heartbeat if channel.deploys => {
            invalid(format!("a channel of type {} cannot report deploys", channel.kind.as_str()))
        }
        ChannelKind::Heartbeat if !HEARTBEAT_INTERVALS.contains(&channel.interval) => {
            invalid("Interval: must be between 5s and 24h")
        }
        _ => Ok(()),
    }
}

pub fn find_channel<'a>(view: &'a View, name: &str) -> Result<&'a Channel, Refusal> {
    let found = view.cluster().and_then(|cluster| cluster.alerting.channel(name));
    found.ok_or_else(|| Refusal::NotFound(format!("no such notification channel: {name}; see \"swarm notify ls\"")))
}

pub fn remove_channel(view: &View, name: &str, now: WallTime) -> Result<Txn, Refusal> {
    find_channel(view, name)?;
    change(view, now, |alerting| {
        alerting.channels.retain(|channel| channel.name != name);
        Ok(())
    })
}

/// `None` keeps a value, and an empty text removes it.
pub fn set_settings(
    view: &View,
    name: Option<&str>,
    link: Option<&str>,
    outdated_images: Option<bool>,
    now: WallTime,
) -> Result<Txn, Refusal> {
    if name.is_some_and(|name| name.len() > NAME_BYTES_MAX || name.contains(char::is_control)) {
        return invalid(format!("ClusterName: must be one line of at most {NAME_BYTES_MAX} bytes"));
    }
    let is_url = |link: &str| {
        let rest = link.strip_prefix("https://").or_else(|| link.strip_prefix("http://")).unwrap_or_default();
        !rest.is_empty()
            && link.len() <= LINK_BYTES_MAX
            && rest.chars().all(|c| c.is_ascii_graphic() && !"<>|\"".contains(c))
    };
    if link.is_some_and(|link| !link.is_empty() && !is_url(link)) {
        return invalid(format!(
            "Link: must be an http:// or https:// URL of at most {LINK_BYTES_MAX} ASCII characters"
        ));
    }
    change(view, now, |alerting| {
        name.into_iter().for_each(|name| name.trim().clone_into(&mut alerting.cluster_name));
        link.into_iter().for_each(|link| link.clone_into(&mut alerting.link));
        if outdated_images == Some(true) && !alerting.channels.iter().any(Channel::wants_images) {
            return invalid(
                "no channel would hear of outdated images; add one with \"swarm notify add\", without --critical-only",
            );
        }
        alerting.outdated_images = outdated_images.unwrap_or(alerting.outdated_images);
        Ok(())
    })
}

/// Replaces an earlier mute of the same target.
pub fn mute(view: &View, target: &str, time: Duration, now: WallTime) -> Result<Txn, Refusal> {
    if time.is_zero() || time > MUTE_TIME_MAX {
        return invalid("a mute must last longer than 0s and at most 90 days (2160h)");
    }
    change(view, now, |alerting| {
        alerting.mutes.retain(|mute| mute.target != target);
        if alerting.mutes.len() >= MUTES_MAX || target.len() > TEXT_BYTES_MAX {
            return invalid(format!("a cluster has at most {MUTES_MAX} mutes, of at most {TEXT_BYTES_MAX} bytes"));
        }
        alerting.mutes.push(Mute { target: target.to_owned(), until: now + time });
        Ok(())
    })
}

pub fn unmute(view: &View, target: &str, now: WallTime) -> Result<Txn, Refusal> {
    change(view, now, |alerting| match alerting.mutes.iter().position(|mute| mute.target == target) {
        Some(at) => {
            alerting.mutes.remove(at);
            Ok(())
        }
        None => Err(Refusal::NotFound(format!("{target} is not muted; \"swarm status\" lists the mutes"))),
    })
}
