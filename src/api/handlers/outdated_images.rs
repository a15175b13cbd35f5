//! `GET /outdated-images`: asks registries about the tags of the services that the caller can see.

use crate::executors::images::look_up;
use crate::peer::client::to_json;
use crate::server::request::{Call, Outcome, ok};
use api_types::images::{CheckedTag, TagStatus};
use futures_util::{StreamExt as _, stream};
use std::time::Duration;
use swarm_core::image::outdated::{Lookup, Verdict, lookups};
use tokio::time::{Instant, timeout_at};

const CONCURRENT_LOOKUPS: usize = 16;
/// For all tags together, so that a client gets the other results while one registry hangs.
const TIMEOUT: Duration = Duration::from_secs(45);

pub async fn list(call: Call) -> Outcome {
    let (ports, deadline) = (&call.ports, Instant::now() + TIMEOUT);
    let checks = stream::iter(lookups(&call.view().await?)).map(|lookup| async move {
        let verdict = timeout_at(deadline, look_up(ports.clone(), lookup.clone())).await;
        let late = |_| Verdict::Unknown(format!("the lookups took more than {} s", TIMEOUT.as_secs()));
        checked_tag(lookup, verdict.unwrap_or_else(late))
    });
    let mut all: Vec<CheckedTag> = checks.buffer_unordered(CONCURRENT_LOOKUPS).collect().await;
    all.sort_by(|a, b| (&a.image, &a.services).cmp(&(&b.image, &b.services)));
    ok(to_json(&all)?)
}

fn checked_tag(Lookup { tag, digest, services, .. }: Lookup, verdict: Verdict) -> CheckedTag {
    let (status, new_digest, error) = match verdict {
        Verdict::Current => (TagStatus::Current, String::new(), String::new()),
        Verdict::Outdated(digest) => (TagStatus::Outdated, digest, String::new()),
        Verdict::Unknown(error) => (TagStatus::Unknown, String::new(), error),
    };
    CheckedTag { image: tag, status, digest: digest.unwrap_or_default(), new_digest, error, services }
}
