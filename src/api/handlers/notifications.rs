//! `/notifications`, beyond the Engine API: the channels that are told of problems. No response has an address.

use super::services::decide_and_submit;
use crate::backend::Failure;
use crate::json::{Fields, rfc3339_ms};
use crate::peer::client::{from_json, to_json};
use crate::server::error::ApiError;
use crate::server::request::{Call, Outcome, created, empty, ok};
use api_types::notifications::{Relayed, Settings};
use axum::http::StatusCode;
use base64::Engine as _;
use std::time::Duration;
use swarm_core::Sensitive;
use swarm_core::control::alerting;
use swarm_core::model::{Channel, ChannelKind, Cluster};
use swarm_core::notify::Message;
use swarm_core::store::View;

pub async fn list(call: Call) -> Outcome {
    let view = call.view().await?;
    let write = |channel: &Channel| {
        let record = view.monitor();
        let delivery = record.and_then(|record| record.delivery(channel));
        let sent = delivery.and_then(|delivery| delivery.sent).unwrap_or(0);
        let queued = record.into_iter().flat_map(|record| &record.notices);
        Fields::new()
            .set("Name", channel.name.as_str())
            .set("Type", channel.kind.as_str())
            .set("CreatedAt", rfc3339_ms(channel.created))
            .filled("To", channel.to.clone())
            .set("CriticalOnly", channel.critical_only)
            .set("Deploys", channel.deploys)
            .opt("Interval", (channel.kind == ChannelKind::Heartbeat).then_some(channel.interval.as_nanos() as u64))
            .set("Queued", queued.filter(|notice| notice.number > sent && channel.wants(notice)).count())
            .opt("FailingSince", delivery.and_then(|delivery| delivery.failing_since).map(rfc3339_ms))
            .filled("Error", delivery.map_or("", |delivery| &delivery.error))
    };
    ok(view.cluster().into_iter().flat_map(|cluster| &cluster.alerting.channels).map(write).collect::<Vec<_>>())
}

/// A webhook without a secret gets one, which only this response shows.
pub async fn create(mut call: Call, name: &str) -> Outcome {
    let mut body = call.object().await?;
    let kind = body.string("Type")?;
    let kind = ChannelKind::ALL.into_iter().find(|known| known.as_str() == kind).ok_or_else(|| {
        ApiError::bad(format!("Type: must be one of {}", ChannelKind::ALL.map(ChannelKind::as_str).join(", ")))
    })?;
    let default = Channel::new(name, kind, &body.string("Address")?);
    let given = body.string("Secret")?;
    let generated = (kind == ChannelKind::Webhook && given.is_empty()).then(|| {
        let key = [call.ports.cluster.random(), call.ports.cluster.random()].map(u128::to_le_bytes).concat();
        format!("whsec_{}", base64::engine::general_purpose::STANDARD.encode(key))
    });
    let channel = Channel {
        secret: Sensitive::new(generated.clone().unwrap_or(given)),
        from: body.string("From")?,
        to: body.strings("To")?,
        critical_only: body.bool("CriticalOnly")?,
        deploys: body.bool("Deploys")?,
        interval: body.opt_u64("Interval")?.map_or(default.interval, Duration::from_nanos),
        ..default
    };
    body.finish()?;
    alerting::add_channel(&call.view().await?, channel.clone(), call.ports.cluster.now())?;
    call.ports.local.check_channel(&channel)?;
    decide_and_submit(&call, |view, now| Ok(alerting::add_channel(view, channel.clone(), now)?)).await?;
    created(Fields::new().opt("Secret", generated))
}

pub async fn remove(call: Call, name: &str) -> Outcome {
    decide_and_submit(&call, |view, now| Ok(alerting::remove_channel(view, name, now)?)).await?;
    empty(StatusCode::NO_CONTENT)
}

/// Sends from this manager, and responds once the receiver has.
pub async fn test(call: Call, name: &str) -> Outcome {
    let view = call.view().await?;
    let channel = alerting::find_channel(&view, name)?.clone();
    let cluster = cluster_of(&view)?;
    let test = Message::test(channel, cluster.id, call.ports.cluster.now());
    let sent = call.ports.local.notify(Message::new(&test.channel, cluster, test.time, test.notices)).await;
    sent.map_err(|error| Failure::Internal(format!("cannot deliver to notification channel {name}: {error}")))?;
    empty(StatusCode::NO_CONTENT)
}

/// `POST /observation/notify`, for a leader that cannot reach the receiver.
pub async fn relay(mut call: Call) -> Outcome {
    let Relayed { channel, notices, dropped } = from_json(call.value().await?)?;
    let view = call.ports.cluster.known().unwrap_or_default();
    let message =
        Message::new(alerting::find_channel(&view, &channel)?, cluster_of(&view)?, call.ports.cluster.now(), notices);
    call.ports.local.notify(Message { dropped, ..message }).await?;
    ok(serde_json::Value::Null)
}

fn cluster_of(view: &View) -> Result<&Cluster, ApiError> {
    Ok(view.cluster().ok_or_else(|| ApiError::not_found("cluster not found"))?)
}

pub async fn settings(call: Call) -> Outcome {
    let view = call.view().await?;
    let alerting = &cluster_of(&view)?.alerting;
    ok(to_json(&Settings {
        cluster_name: Some(alerting.cluster_name.clone()),
        link: Some(alerting.link.clone()),
        outdated_images: Some(alerting.outdated_images),
    })?)
}

pub async fn update_settings(mut call: Call) -> Outcome {
    let Settings { cluster_name, link, outdated_images } = from_json(call.value().await?)?;
    let (name, link) = (cluster_name.as_deref(), link.as_deref());
    decide_and_submit(&call, |view, now| Ok(alerting::set_settings(view, name, link, outdated_images, now)?)).await?;
    empty(StatusCode::NO_CONTENT)
}
