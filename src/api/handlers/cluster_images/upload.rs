//! Brings content into the cluster as a new version of a name. The name moves only when the version is published.

use super::{remove, write_version};
use crate::backend::{Failure, ImageData, ImageIntake, ImportRequest, Upload};
use crate::executors::{images, unfenced};
use crate::handlers::images::upload as body;
use crate::handlers::services::decide_and_submit;
use crate::server::error::ApiError;
use crate::server::request::{Call, Outcome, ok};
use api_types::warnings::Warnings;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use serde_json::json;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use swarm_core::image::copies::{COPIES, is_ready};
use swarm_core::image::replication::Replication;
use swarm_core::model::{ImageVersion, PlatformImage};
use swarm_core::store::View;
use swarm_core::warning::WarningCode;
use swarm_core::{ImageNameId, NodeId, access, image};

/// Layers in one request: 16 platforms of 127.
const LAYERS_MAX: usize = 2048;
/// Cluster images that are fetched from other nodes for their layers before one upload.
const FETCHES_MAX: usize = 16;
/// Longest pause of a client in the middle of an upload.
const PAUSE_MAX: Duration = Duration::from_secs(300);

/// An upload that the caller is allowed to make.
struct Admitted {
    upload: image::Upload,
    /// The whole store, whatever the caller's scope.
    view: View,
    node: NodeId,
    local: Arc<dyn ImageData>,
}

/// Refuses before any content is sent what would be refused after.
async fn admit(call: &Call) -> Result<Admitted, ApiError> {
    crate::server::role::require_manager(&call.ports.cluster.status())?;
    let view = call.unscoped.cluster.read().await?;
    let name = image::parse_name(call.query.text("name"))?;
    let stack = match (call.query.text("stack"), call.scope.stacks()) {
        ("", _) if let Some(stack) = call.scope.only_stack() => Some(stack.to_owned()),
        ("", Some(_)) if view.image(ImageNameId::of(&name)).is_none() => {
            return Err(ApiError::bad("this token is for several stacks: name the image's stack with --stack"));
        }
        ("", _) => None,
        (stack, _) => Some(stack.to_owned()),
    };
    let upload = image::Upload { name, stack, restricted: call.scope.stacks().is_some(), platforms: Vec::new() };
    let trial = image::stage(&view, upload.clone(), call.ports.cluster.now())?;
    access::check(&view, &call.scope, &trial).map_err(|denied| Failure::Forbidden(denied.0))?;
    let node = call.ports.cluster.status().node.ok_or_else(|| ApiError::unavailable("this node left the cluster"))?;
    Ok(Admitted { upload, view, node, local: call.ports.local.image_data()? })
}

/// The cluster images whose layers the caller may build on.
fn usable<'a>(call: &'a Call, view: &'a View) -> impl Iterator<Item = (&'a str, &'a PlatformImage)> {
    let records = view.images().filter(|record| image::is_usable(&call.scope, record));
    records.flat_map(|record| record.contents().map(|image| (record.name.as_str(), image)))
}

/// The layers that the caller need not send; `None`: any. Whatever else a node has is missing to a stack's token, which
/// would otherwise get a layer of another stack by naming its digest.
fn reusable(call: &Call, view: &View) -> Option<BTreeSet<String>> {
    call.scope.stacks()?;
    Some(usable(call, view).flat_map(|(_, image)| &image.layers).cloned().collect())
}

/// `POST /cluster-images/missing`: which layers an upload to this node must have.
pub async fn missing(mut call: Call) -> Outcome {
    let Admitted { view, node, local, .. } = admit(&call).await?;
    let layers: Vec<String> = serde_json::from_value(call.value().await?["Layers"].take())
        .ok()
        .filter(|layers: &Vec<String>| layers.len() <= LAYERS_MAX)
        .ok_or_else(|| ApiError::bad(format!("Layers: must be a list of at most {LAYERS_MAX} diff IDs")))?;
    let allowed = reusable(&call, &view);
    let mut missing: BTreeSet<String> = layers.into_iter().collect();
    let asked = missing.iter().filter(|layer| allowed.as_ref().is_none_or(|allowed| allowed.contains(*layer)));
    let asked = asked.cloned().collect();
    for layer in local.reusable(asked).await? {
        missing.remove(&layer);
    }
    // Another node of the cluster is nearer than the client.
    let mut elsewhere: Vec<_> = usable(&call, &view).collect();
    for _ in 0..FETCHES_MAX {
        let wanted = |image: &PlatformImage| image.layers.iter().filter(|layer| missing.contains(*layer)).count();
        elsewhere.retain(|(_, image)| wanted(image) > 0);
        elsewhere.sort_by_cached_key(|(_, image)| (wanted(image), std::cmp::Reverse(image.size)));
        let Some((name, image)) = elsewhere.pop() else { break };
        let sources: Vec<NodeId> =
            image.holders.iter().copied().filter(|holder| *holder != node && is_ready(&view, *holder)).collect();
        for source in sources {
            if images::copy(&call.unscoped, name, image, source, node).await.is_ok() {
                missing.retain(|layer| !image.layers.contains(layer));
                break;
            }
        }
    }
    ok(json!({ "Missing": missing }))
}

/// The request's body, which fails if the client falls silent.
fn archive(call: &mut Call) -> Upload {
    let next = |mut body: Upload| async move {
        let chunk = tokio::time::timeout(PAUSE_MAX, body.try_next()).await??;
        Ok(chunk.map(|chunk| (chunk, body)))
    };
    stream::try_unfold(body(call), next).boxed()
}

/// `POST /cluster-images/upload`.
pub async fn upload(mut call: Call) -> Outcome {
    let admitted = admit(&call).await?;
    let intake =
        ImageIntake { name: admitted.upload.name.clone(), id: None, reusable: reusable(&call, &admitted.view) };
    let images = admitted.local.receive(intake, archive(&mut call)).await?;
    finish(&call, admitted, images).await
}

/// `POST /cluster-images/import`.
pub async fn import(mut call: Call) -> Outcome {
    let admitted = admit(&call).await?;
    let request = ImportRequest {
        reference: String::new(),
        changes: call.query.all("changes"),
        message: call.query.text("message").to_owned(),
        platform: call.query.text("platform").to_owned(),
    };
    let source = call.query.text("fromSrc").to_owned();
    let archive = match source.as_str() {
        "" | "-" => archive(&mut call),
        _ if call.scope.stacks().is_some() => {
            return Err(Failure::Forbidden(call.scope.outside("a download by the daemon").0).into());
        }
        address => call.ports.local.fetch(address).await?,
    };
    let lines: Vec<_> = call.ports.local.import(archive, request).await?.try_collect().await?;
    let id = lines.last().map_or("", |line| line.status.as_str());
    let image = admitted.local.hold(id, Some(&admitted.upload.name)).await?;
    finish(&call, admitted, vec![image]).await
}

/// `POST /cluster-images/push`: takes an image of this node.
pub async fn push(call: Call) -> Outcome {
    let admitted = admit(&call).await?;
    let id = call.ports.local.image(&admitted.upload.name).await?.id;
    let image = admitted.local.hold(&id, None).await?;
    finish(&call, admitted, vec![image]).await
}

/// Records the images, which this node holds, and has them copied.
async fn finish(call: &Call, admitted: Admitted, mut platforms: Vec<PlatformImage>) -> Outcome {
    platforms.iter_mut().for_each(|image| image.holders.push(admitted.node));
    let ids: BTreeSet<String> = platforms.iter().map(|image| image.id.clone()).collect();
    let upload = image::Upload { platforms, ..admitted.upload };
    let stage = |view: &View, now| {
        // A scoped view lacks the services of others, which may use earlier versions.
        let whole = call.unscoped.cluster.known().filter(|whole| whole.index() >= view.index());
        Ok(image::stage(whole.as_ref().unwrap_or(view), upload.clone(), now)?)
    };
    if let Err(error) = decide_and_submit(call, stage).await {
        remove::delete_copies(&call.unscoped, ids).await;
        return Err(error);
    }
    let (name, mut warnings) = (&upload.name, BTreeSet::new());
    for id in &ids {
        let unmoved = |error| ApiError::unavailable(format!("{error}; the name {name} is unchanged"));
        let replication = unfenced::run(Replication::new(name, id), &call.unscoped, images::replicate).await;
        if replication.into_result().map_err(unmoved)? < COPIES && admitted.view.counts()[0] > 1 {
            warnings.insert(format!("{name} has one copy until another node is ready"));
        }
    }
    let view = call.view().await?;
    let reference = format!("{name}@{}", ImageVersion::digest_of(ids.iter().map(String::as_str).collect()));
    let removed = || Failure::Conflict(format!("cluster image {name} was removed meanwhile"));
    let (record, version) = image::resolve(&view, &reference).ok_or_else(removed)?;
    ok(Warnings::all(WarningCode::ImageAvailability, warnings).put_into(write_version(&view, record, version)))
}
