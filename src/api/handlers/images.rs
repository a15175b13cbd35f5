//! `/images` and `/distribution`.

mod contents;
pub mod filter;

pub use contents::Contents;

use crate::backend::{ImageRecord, ImportRequest, Progress, ProgressStream, PullRequest, PushRequest, Upload};
use crate::handlers::registry::auth;
use crate::json::{Fields, rfc3339_ns};
use crate::server::compat::Answer;
use crate::server::error::ApiError;
use crate::server::request::{Call, Outcome, empty, ok};
use axum::body::Body;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse as _;
use futures_util::{StreamExt as _, stream};
use serde_json::{Value, json};
use std::convert::Infallible;

/// API `ImageSummary`; `shared_bytes` where they were counted.
pub fn write_summary(image: &ImageRecord, shared_bytes: Option<i64>) -> Fields {
    Fields::new()
        .set("Id", image.id.as_str())
        .set("ParentId", "")
        .set("RepoTags", image.repo_tags.clone())
        .set("RepoDigests", image.repo_digests.clone())
        .set("Created", image.created_s)
        .set("Size", image.size_bytes)
        .set("SharedSize", shared_bytes.unwrap_or(-1))
        .set("Labels", crate::json::strings(&filter::labels(image)))
        .set("Containers", image.containers)
}

/// The parameter `name`, each value an OCI platform in JSON, as `os/architecture[/variant]`.
fn platforms(call: &Call, name: &str) -> Result<Vec<String>, ApiError> {
    let values = call.query.all(name).into_iter().filter(|text| !text.is_empty());
    let read = |text: String| {
        let platform: Value = serde_json::from_str(&text).unwrap_or_default();
        let part = |name: &str| platform[name].as_str().filter(|part| !part.is_empty());
        let (Some(os), Some(architecture)) = (part("os"), part("architecture")) else {
            return Err(ApiError::bad(format!("failed to parse platform: {text}")));
        };
        Ok(written(os, architecture, part("variant").unwrap_or_default()))
    };
    values.map(read).collect()
}

/// Of 64-bit ARM there is one kind, whether it is said or not.
fn written(os: &str, architecture: &str, variant: &str) -> String {
    match variant {
        "" => format!("{os}/{architecture}"),
        "v8" if architecture == "arm64" => format!("{os}/{architecture}"),
        variant => format!("{os}/{architecture}/{variant}"),
    }
}

/// An image, of the platforms that are asked for: an image here has one.
async fn find(call: &Call, name: &str, wanted: Vec<String>) -> Result<ImageRecord, ApiError> {
    let image = call.ports.local.image(name).await?;
    let text = |name: &str| image.configuration[name].as_str().unwrap_or_default();
    let own = written(text("os"), text("architecture"), text("variant"));
    match wanted.into_iter().find(|wanted| !format!("{own}/").starts_with(&format!("{wanted}/"))) {
        Some(wanted) => Err(ApiError::not_found(format!(
            "image with reference {name} was found but does not provide the specified platform ({wanted})"
        ))),
        None => Ok(image),
    }
}

/// `GET /images/get`: an archive that `docker load` reads.
pub async fn save_many(call: Call) -> Outcome {
    save(&call, call.query.all("names")).await
}

pub async fn save_one(call: Call, name: &str) -> Outcome {
    save(&call, vec![name.to_owned()]).await
}

async fn save(call: &Call, names: Vec<String>) -> Outcome {
    if names.iter().all(String::is_empty) {
        return Err(ApiError::bad("names: is required"));
    }
    let archive = call.ports.local.save(names, platforms(call, "platform")?).await?;
    Ok(([(CONTENT_TYPE, "application/x-tar")], Body::from_stream(archive)).into_response())
}

pub async fn inspect(call: Call, name: &str) -> Outcome {
    let (wanted, manifests) = (platforms(&call, "platform")?, call.query.flag("manifests"));
    if manifests && !wanted.is_empty() {
        return Err(ApiError::bad("conflicting options: manifests and platform options cannot both be set"));
    }
    let image = find(&call, name, wanted).await?;
    let configuration = &image.configuration;
    let text = |name: &str| configuration[name].as_str().unwrap_or_default().to_owned();
    let created = match text("created") {
        text if text.is_empty() => rfc3339_ns(image.created_s.saturating_mul(1_000_000_000)),
        text => text,
    };
    let layers = configuration["rootfs"]["diff_ids"].as_array().cloned().unwrap_or_default();
    let answer = Fields::new()
        .set("Id", image.id.as_str())
        .set("RepoTags", image.repo_tags.clone())
        .set("RepoDigests", image.repo_digests.clone())
        .set("Parent", "")
        .set("Comment", last_comment(configuration))
        .set("Created", created)
        .set("DockerVersion", "")
        .set("Author", text("author"))
        .set("Config", configuration["config"].clone())
        .set("Architecture", text("architecture"))
        .filled("Variant", text("variant"))
        .set("Os", text("os"))
        .set("Size", image.size_bytes)
        .set("GraphDriver", json!({ "Name": "overlayfs", "Data": {} }))
        .set("RootFS", json!({ "Type": "layers", "Layers": layers }))
        .set("Metadata", json!({ "LastTagTime": crate::json::ZERO_TIME }));
    let answer = match manifests {
        true => Contents::read(&call, false, true).await?.add(&image, answer),
        false => answer,
    };
    ok(call.write(Answer::Image, answer))
}

fn last_comment(configuration: &Value) -> String {
    let history = configuration["history"].as_array();
    let comment = history.and_then(|history| history.last()?["comment"].as_str().map(str::to_owned));
    comment.unwrap_or_default()
}

pub async fn history(call: Call, name: &str) -> Outcome {
    let image = find(&call, name, platforms(&call, "platform")?).await?;
    let steps = image.configuration["history"].as_array().cloned().unwrap_or_default();
    let last = steps.len().saturating_sub(1);
    let mut layers = image.layer_bytes.iter();
    let written = steps.iter().enumerate().map(|(index, step)| {
        let created_ns =
            step["created"].as_str().and_then(|text| crate::json::parse_timestamp_ns("created", text).ok());
        let newest = index == last;
        // A step that changed no file has no layer.
        let size = if step["empty_layer"] == true { None } else { layers.next() };
        json!({
            "Id": if newest { image.id.as_str() } else { "<missing>" },
            "Created": created_ns.flatten().unwrap_or_default() / 1_000_000_000,
            "CreatedBy": step["created_by"].as_str().unwrap_or_default(),
            "Tags": if newest { json!(image.repo_tags) } else { Value::Null },
            "Size": size.copied().unwrap_or_default(),
            "Comment": step["comment"].as_str().unwrap_or_default(),
        })
    });
    let mut written: Vec<Value> = written.collect();
    written.reverse();
    ok(written)
}

/// `name` with a tag or digest, from the two parameters Docker has for them.
pub fn reference(name: &str, tag: &str) -> String {
    let last = name.rsplit('/').next().unwrap_or(name);
    if name.contains('@') || (tag.is_empty() && last.contains(':')) {
        return name.to_owned();
    }
    match tag {
        "" => format!("{name}:latest"),
        digest if digest.contains(':') => format!("{name}@{digest}"),
        tag => format!("{name}:{tag}"),
    }
}

pub async fn create(mut call: Call) -> Outcome {
    let (image, source) = (call.query.text("fromImage").to_owned(), call.query.text("fromSrc").to_owned());
    if !image.is_empty() {
        let request = PullRequest {
            reference: match call.query.text("tag") {
                // Without any tag all are meant.
                "" => image,
                tag => reference(&image, tag),
            },
            auth: auth(&call),
            platform: call.query.text("platform").to_owned(),
        };
        return stream_progress(call.ports.local.pull(request).await?).await;
    }
    if source.is_empty() {
        return Err(ApiError::bad("fromImage or fromSrc is required"));
    }
    let repo = call.query.text("repo");
    let request = ImportRequest {
        reference: if repo.is_empty() { String::new() } else { reference(repo, call.query.text("tag")) },
        changes: call.query.all("changes"),
        message: call.query.text("message").to_owned(),
        platform: call.query.text("platform").to_owned(),
    };
    if source == "-" {
        let body = upload(&mut call);
        return stream_progress(call.ports.local.import(body, request).await?).await;
    }
    // As Docker has it, an address without a scheme is one of http.
    let source = if source.contains("://") { source } else { format!("http://{source}") };
    let archive = call.ports.local.fetch(&source).await?;
    let status = format!("Downloading from {source}");
    let begun = stream::iter([Ok(Progress { status, ..Progress::default() })]);
    let progress = call.ports.local.import(archive, request).await?;
    stream_progress(begun.chain(progress).boxed()).await
}

/// `POST /images/{name}/push`; a tag in the name is ignored, and without one in the query all are pushed.
pub async fn push(call: Call, name: &str) -> Outcome {
    let slash = name.rfind('/').map_or(0, |at| at + 1);
    let name = name[slash..].find(':').map_or(name, |colon| &name[..slash + colon]);
    let tag = Some(call.query.text("tag")).filter(|tag| !tag.is_empty()).map(str::to_owned);
    let request =
        PushRequest { name: name.to_owned(), tag, auth: auth(&call), platforms: platforms(&call, "platform")? };
    stream_progress(call.ports.local.push(request).await?).await
}

pub fn upload(call: &mut Call) -> Upload {
    call.take_body().into_data_stream().map(|chunk| chunk.map_err(std::io::Error::other)).boxed()
}

pub async fn load(mut call: Call) -> Outcome {
    let platforms = platforms(&call, "platform")?;
    let platform = match platforms.as_slice() {
        [] => "",
        [one] => one,
        _ => return Err(ApiError::bad("platform: only one platform per image is supported")),
    };
    let body = upload(&mut call);
    stream_progress(call.ports.local.load(body, platform.to_owned()).await?).await
}

/// An operation that fails before it says anything fails with its HTTP status; later, in a line of the stream.
async fn stream_progress(mut progress: ProgressStream) -> Outcome {
    let first = match progress.next().await {
        Some(Err(failure)) => return Err(failure.into()),
        first => first,
    };
    let lines = stream::iter(first).chain(progress).map(|item| {
        let line = match item {
            Ok(progress) => write_progress(&progress),
            Err(failure) => {
                let message = failure.to_string();
                json!({ "errorDetail": { "message": message }, "error": message })
            }
        };
        Ok::<_, Infallible>(format!("{line}\r\n"))
    });
    Ok(([(CONTENT_TYPE, "application/json")], Body::from_stream(lines)).into_response())
}

fn write_progress(progress: &Progress) -> Value {
    let detail = Fields::new().opt("current", progress.current).opt("total", progress.total);
    let has_detail = !detail.is_empty() || progress.result.is_some();
    let fields = Fields::new()
        .filled("status", progress.status.as_str())
        .filled("id", progress.id.as_str())
        .filled("stream", progress.stream.as_str());
    let fields = if has_detail || !progress.id.is_empty() { fields.set("progressDetail", detail) } else { fields };
    let result = progress.result.as_ref();
    fields.opt("aux", result.map(|(tag, digest, size)| json!({ "Tag": tag, "Digest": digest, "Size": size }))).into()
}

pub async fn tag(call: Call, name: &str) -> Outcome {
    let repo = call.query.text("repo");
    if repo.is_empty() {
        return Err(ApiError::bad("repo: is required"));
    }
    call.ports.local.tag(name, &reference(repo, call.query.text("tag"))).await?;
    empty(StatusCode::CREATED)
}

/// `noprune` changes nothing: no image is the parent of another here.
pub async fn remove(call: Call, name: &str) -> Outcome {
    let wanted = platforms(&call, "platforms")?;
    if !wanted.is_empty() {
        find(&call, name, wanted).await?;
    }
    let removed = call.ports.local.remove_image(name, call.query.flag("force")).await?;
    ok(filter::write_removed(removed))
}

pub async fn distribution(call: Call, name: &str) -> Outcome {
    let info = resolve(&call, name).await?;
    let platforms = info.platforms.iter().map(|(os, architecture, variant)| {
        Value::from(
            Fields::new()
                .set("architecture", architecture.as_str())
                .set("os", os.as_str())
                .filled("variant", variant.as_str()),
        )
    });
    let descriptor = json!({ "mediaType": info.media_type, "digest": info.digest, "size": info.size_bytes });
    ok(Fields::new().set("Descriptor", descriptor).set("Platforms", platforms.collect::<Vec<_>>()))
}

/// The digest and platforms of a cluster image of this name, or else those that its registry reports.
pub async fn resolve(call: &Call, name: &str) -> Result<crate::backend::DistributionInfo, ApiError> {
    match super::cluster_images::distribution(call, name).await {
        Some(info) => Ok(info),
        None => in_registry(call, name).await,
    }
}

/// A tag's index changes whenever any architecture is rebuilt. With `pinned=DIGEST`, that digest is the result for as long
/// as the tag has the same image for each node, so that the services which run it are not restarted.
async fn in_registry(call: &Call, name: &str) -> Result<crate::backend::DistributionInfo, ApiError> {
    let local = &call.ports.local;
    let newest = local.distribution(name, auth(call)).await?;
    let pinned = call.query.text("pinned");
    if pinned.is_empty() || pinned == newest.digest {
        return Ok(newest);
    }
    let view = call.unscoped.cluster.known().unwrap_or_default();
    let architectures = Vec::from_iter(swarm_core::image::outdated::architectures(&view));
    match local.moved_tag(name, pinned, &architectures, call.registry_auth().as_ref()).await? {
        Some(_) => Ok(newest),
        None => Ok(local.distribution(&format!("{name}@{pinned}"), auth(call)).await?),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_and_tag_make_one_reference() {
        assert_eq!(reference("redis", "7"), "redis:7");
        assert_eq!(reference("redis", ""), "redis:latest");
        assert_eq!(reference("redis:7", ""), "redis:7");
        assert_eq!(reference("localhost:5000/redis", ""), "localhost:5000/redis:latest");
        assert_eq!(reference("redis", "sha256:ab"), "redis@sha256:ab");
    }
}
