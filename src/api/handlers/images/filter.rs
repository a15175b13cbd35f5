//! Which images are listed, and which are pruned.

use super::contents::Contents;
use crate::backend::{ImageRecord, ImageRemoval};
use crate::json::{parse_moment_ns, parse_timestamp_ns};
use crate::server::compat::Answer;
use crate::server::error::ApiError;
use crate::server::filters::{Filters, glob};
use crate::server::request::{Call, Outcome, ok};
use axum::http::StatusCode;
use serde_json::{Value, json};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use swarm_core::image::{Named, collect};

const LISTED: [&str; 7] = ["before", "dangling", "label", "label!", "reference", "since", "until"];
const PRUNED: [&str; 4] = ["dangling", "label", "label!", "until"];

/// When an image was made: from and until.
#[derive(Default)]
struct Age {
    after_ns: Option<i64>,
    before_ns: Option<i64>,
}

impl Age {
    fn read(call: &Call, filters: &Filters) -> Result<Self, ApiError> {
        let mut age = Self::default();
        for text in filters.values("until") {
            age.until(parse_moment_ns("until", text, call.ports.cluster.now())?);
        }
        Ok(age)
    }

    fn until(&mut self, time_ns: Option<i64>) {
        self.before_ns = self.before_ns.into_iter().chain(time_ns).min();
    }

    fn holds(&self, image: &ImageRecord) -> bool {
        let made = created_ns(image);
        self.after_ns.is_none_or(|after| made > after) && self.before_ns.is_none_or(|before| made < before)
    }
}

/// To the nanosecond where the image says so.
fn created_ns(image: &ImageRecord) -> i64 {
    let exact = image.configuration["created"].as_str().and_then(|text| parse_timestamp_ns("created", text).ok());
    exact.flatten().unwrap_or(image.created_s.saturating_mul(1_000_000_000))
}

/// `GET /images/json`.
pub async fn list(call: Call) -> Outcome {
    // Docker knows this parameter, so it is rejected instead of ignored.
    if call.query.flag("identity") {
        return Err(ApiError::new(StatusCode::NOT_IMPLEMENTED, "query parameter identity is not supported"));
    }
    let mut filters = Filters::read(&call.query, &LISTED)?;
    let dangling = filters.flag("dangling")?;
    // Before filters were many, a name had a parameter of its own.
    let name = call.query.text("filter");
    if !name.is_empty() && !call.version.has(41) {
        filters.put("reference", filters.values("reference").iter().cloned().chain([name.to_owned()]).collect());
    }
    let mut age = Age::read(&call, &filters)?;
    for name in filters.values("before") {
        age.until(Some(created_ns(&call.ports.local.image(name).await?)));
    }
    for name in filters.values("since") {
        age.after_ns = age.after_ns.max(Some(created_ns(&call.ports.local.image(name).await?)));
    }
    let contents = Contents::read(&call, call.query.flag("shared-size"), call.query.flag("manifests")).await?;
    let mut images = call.ports.local.images().await?;
    images.sort_by_cached_key(|image| Reverse(created_ns(image)));
    let found = images.into_iter().filter_map(|image| {
        let labels = labels(&image);
        let wanted = age.holds(&image)
            && filters.labels("label", &labels)
            && filters.no_labels("label!", &labels)
            && dangling.is_none_or(|wanted| image.repo_tags.is_empty() == wanted);
        if wanted { named(image, &filters) } else { None }
    });
    ok(found.map(|image| call.write(Answer::ImageSummary, contents.summary(&image))).collect::<Vec<_>>())
}

/// The image with those of its names that were asked for, if any is.
fn named(mut image: ImageRecord, filters: &Filters) -> Option<ImageRecord> {
    if filters.values("reference").is_empty() {
        return Some(image);
    }
    let asked = |name: &String| filters.any("reference", |pattern| matches_reference(pattern, name));
    image.repo_tags.retain(asked);
    image.repo_digests.retain(asked);
    (!image.repo_tags.is_empty() || !image.repo_digests.is_empty()).then_some(image)
}

/// A pattern without a tag is matched against the name alone, too.
fn matches_reference(pattern: &str, reference: &str) -> bool {
    let name = reference.split('@').next().unwrap_or(reference);
    let slash = name.rfind('/').map_or(0, |at| at + 1);
    let name = name[slash..].find(':').map_or(name, |colon| &name[..slash + colon]);
    glob(pattern, reference) || glob(pattern, name)
}

pub fn labels(image: &ImageRecord) -> BTreeMap<String, String> {
    let labels = image.configuration["config"]["Labels"].as_object();
    let pairs = labels.into_iter().flatten().filter_map(|(key, value)| Some((key.clone(), value.as_str()?.to_owned())));
    pairs.collect()
}

/// `POST /images/prune`: of what no container uses, images without a tag; with `dangling=false` all.
pub async fn prune(call: Call) -> Outcome {
    let filters = Filters::read(&call.query, &PRUNED)?;
    let all = filters.flag("dangling")? == Some(false);
    let age = Age::read(&call, &filters)?;
    let chosen = call.ports.local.images().await?.into_iter().filter(|image| {
        let labels = labels(image);
        age.holds(image) && filters.labels("label", &labels) && filters.no_labels("label!", &labels)
    });
    // No container uses restic's image between two backups. Only a manager knows its name.
    let view = call.ports.cluster.known().unwrap_or_default();
    let helpers = Named::only(&view, collect::helpers(&view));
    let is_helper =
        |image: &ImageRecord| helpers.has_image(&image.id, &[&image.repo_tags[..], &image.repo_digests].concat());
    let chosen: BTreeSet<String> = chosen.filter(|image| !is_helper(image)).map(|image| image.id).collect();
    let (removed, reclaimed) = call.ports.local.prune_images(all, chosen).await?;
    ok(json!({ "ImagesDeleted": write_removed(removed), "SpaceReclaimed": reclaimed }))
}

/// API `ImageDeleteResponseItem`.
pub fn write_removed(removed: Vec<ImageRemoval>) -> Vec<Value> {
    let one = |removal| match removal {
        ImageRemoval::Untagged(name) => json!({ "Untagged": name }),
        ImageRemoval::Deleted(id) => json!({ "Deleted": id }),
    };
    removed.into_iter().map(one).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reference_filter_matches_with_and_without_the_tag() {
        assert!(matches_reference("redis", "redis:7"));
        assert!(matches_reference("redis:*", "redis:7"));
        assert!(matches_reference("redis", "redis@sha256:ab"));
        assert!(matches_reference("localhost:5000/*", "localhost:5000/app:1"));
        assert!(!matches_reference("red", "redis:7"));
    }
}
