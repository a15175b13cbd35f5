//! `/cluster-images`: images that the cluster keeps itself, so that services can run them without a registry.

pub mod peer;
pub mod remove;
mod survey;
pub mod upload;

use crate::backend::DistributionInfo;
use crate::handlers::services::decide_and_submit;
use crate::json::rfc3339_ms;
use crate::server::request::{Call, Outcome, empty, ok};
use axum::http::StatusCode;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use swarm_core::image::{self, Named, copies::is_ready};
use swarm_core::model::{Image, ImageVersion, PlatformImage};
use swarm_core::store::View;

/// API `ClusterImage`, without its users.
fn write_version(view: &View, record: &Image, version: &ImageVersion) -> Value {
    let nodes = |image: &PlatformImage| -> Vec<String> {
        image.holders.iter().filter(|node| is_ready(view, **node)).map(|node| view.node_name(*node)).collect()
    };
    let write = |image: &PlatformImage| json!({ "Platform": image.platform_name(), "ID": image.id, "Size": image.size, "Nodes": nodes(image) });
    json!({
        "Name": record.name,
        "Digest": version.digest,
        "Current": record.current == version.digest,
        "UploadedAt": rfc3339_ms(version.uploaded),
        "Stacks": record.stacks,
        "Kept": record.is_kept(),
        "Copies": version.platforms.iter().map(|image| nodes(image).len()).min().unwrap_or(0),
        "Images": version.platforms.iter().map(write).collect::<Vec<_>>(),
    })
}

/// `GET /cluster-images`: all versions, or those of `?name=`. With `?builtFor=STACK`, `Current` marks that stack's last build.
pub async fn list(call: Call) -> Outcome {
    let view = call.view().await?;
    let name = Some(call.query.text("name")).filter(|name| !name.is_empty()).map(image::parse_name).transpose()?;
    let mut services: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for (reference, service) in image::users(&view) {
        services.entry(reference).or_default().push(&service.spec.name);
    }
    for service in view.services().filter(|service| !service.removing) {
        if let Some(record) = image::kept::find(&view, &service.spec.task.container.image) {
            services.entry(record.name.clone()).or_default().push(&service.spec.name);
        }
    }
    let (named, mut listed) = (Named::in_view(&view), Vec::new());
    for record in view.images().filter(|record| name.as_ref().is_none_or(|name| *name == record.name)) {
        let last_build = built_for(&call).map(|stack| image::last_build(&view, record, stack));
        for version in &record.versions {
            let mut written = write_version(&view, record, version);
            if let Some(last_build) = last_build {
                written["Current"] = (last_build == Some(version)).into();
            }
            written["Services"] = json!(services.get(&record.reference(version)).cloned().unwrap_or_default());
            // A node of an earlier release mounts only project files of one layer.
            if let ([only], true) = (&version.platforms[..], swarm_core::feature::level(&view) >= 5) {
                written["Layers"] = json!(only.layers);
            }
            written["InUse"] = named.has_version(record, version).into();
            listed.push(written);
        }
    }
    ok(listed)
}

fn built_for(call: &Call) -> Option<&str> {
    Some(call.query.text("builtFor")).filter(|stack| !stack.is_empty())
}

/// `POST /cluster-images/publish`: points a name at one of its versions.
pub async fn publish(call: Call) -> Outcome {
    let (name, digest) = (image::parse_name(call.query.text("name"))?, call.query.text("digest"));
    let stack = built_for(&call);
    if let Some(stack) = stack.filter(|stack| !call.scope.has(Some(stack))) {
        return Err(call.scope.outside(&format!("stack {stack}")).into());
    }
    decide_and_submit(&call, |view, now| Ok(image::publish(view, &name, digest, stack, now)?)).await?;
    empty(StatusCode::NO_CONTENT)
}

/// What a registry would say of `reference`, if that is a cluster image. Clients pin services to the answer.
pub async fn distribution(call: &Call, reference: &str) -> Option<DistributionInfo> {
    let known = call.ports.cluster.known().filter(|_| call.ports.cluster.status().manager)?;
    let view = call.ports.cluster.read().await.unwrap_or(known);
    let (_, version) = image::resolve(&view, reference)?;
    let platform =
        |image: &PlatformImage| (image.platform.os.clone(), image.platform.architecture.clone(), image.variant.clone());
    Some(DistributionInfo {
        media_type: "application/vnd.oci.image.index.v1+json".to_owned(),
        digest: version.digest.clone(),
        size_bytes: 0,
        platforms: version.platforms.iter().map(platform).collect(),
    })
}
