//! Digests of images: asked of their registries when a service is written, so that all its tasks run the same content.
//!
//! As docker's client does, through the daemon. Where the registry cannot be asked, the service is written with the name
//! alone and the user is told: a cluster without a way to a registry runs what its hosts have.

use crate::client::{Client, image_segment, registry_auth};
use crate::error::{CliError, Result};
use crate::json::{list, text};
use crate::output::warnings;
use api_types::json::Pinned;
use hyper::Method;
use serde_json::Value;
use swarm_model::warning::WarningCode;

/// Asks for an image; none when there is no answer, which is told.
pub async fn ask(client: &Client, image: &str) -> Option<Pinned> {
    ask_again(client, image, None, "").await.ok().flatten()
}

/// As [`ask`]. If a service [runs this tag by a digest](running_digest) already, no answer is an error: the tag may have
/// moved, and the nodes would go on with the old image. `option` is the one with which the user can skip the look-up.
pub async fn ask_again(client: &Client, image: &str, running: Option<&str>, option: &str) -> Result<Option<Pinned>> {
    Ok(resolve(client, image, running, option).await?.inspect_err(|error| warn(image, error)).ok())
}

/// `images` could not be pinned.
pub fn warn(images: &str, error: &CliError) {
    let message = format!("cannot pin {images} to a digest, so nodes may run different versions of it: {error}");
    warnings::warn(WarningCode::ImageAvailability, message);
}

/// As [`ask_again`], but leaves the warning to the caller.
pub async fn resolve(client: &Client, image: &str, running: Option<&str>, option: &str) -> Result<Result<Pinned>> {
    match look_up(client, image, running).await {
        Err(error) if running.is_some() => Err(CliError::hinted(
            format!("cannot find out whether {image} has changed, so nothing was deployed: {error}"),
            format!("try again or log in; to go on without asking the registry, add {option}"),
        )),
        result => Ok(result),
    }
}

/// The digest `running` stays unless the tag has another image for some node.
pub async fn look_up(client: &Client, image: &str, running: Option<&str>) -> Result<Pinned> {
    let headers = registry_auth::auth_header(image).await;
    let path = format!("/distribution/{}/json", image_segment(image));
    let found = client.json(Method::GET, &path, &[("pinned", running)], &headers, None).await?;
    pinned(image, &found).ok_or_else(|| CliError::usage("the response contains no digest"))
}

/// The digest that the service runs, if that was found for the tag `image`.
pub fn running_digest<'a>(service: &'a Value, image: &str) -> Option<&'a str> {
    digest_of(text(service, "/Spec/TaskTemplate/ContainerSpec/Image"), image)
}

/// The digest of the reference `running`, if that is the tag `image` with a digest.
pub fn digest_of<'a>(running: &'a str, image: &str) -> Option<&'a str> {
    let tagged = Pinned::new(image, "", &[]).image;
    running.strip_prefix(&tagged).filter(|_| !image.contains('@'))
}

fn pinned(image: &str, found: &Value) -> Option<Pinned> {
    let digest = Some(text(found, "/Descriptor/digest")).filter(|digest| !digest.is_empty())?;
    let platforms = list(found, "/Platforms").iter().map(|one| (text(one, "/os"), text(one, "/architecture")));
    Some(Pinned::new(image, digest, &platforms.collect::<Vec<_>>()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn an_image_is_pinned_by_its_digest_and_to_its_platforms() {
        let found =
            json!({"Descriptor": {"digest": "sha256:ab"}, "Platforms": [{"architecture": "amd64", "os": "linux"}]});
        let name = |image: &str| pinned(image, &found).map(|pinned| pinned.image);
        assert_eq!(name("redis:7").as_deref(), Some("redis:7@sha256:ab"));
        assert_eq!(name("host:5000/redis").as_deref(), Some("host:5000/redis:latest@sha256:ab"));
        assert_eq!(name("redis@sha256:cd").as_deref(), Some("redis@sha256:cd"), "the user's own digest stays");
        let mut spec = json!({"TaskTemplate": {"ContainerSpec": {"Image": "redis:7"}}});
        pinned("redis:7", &found).expect("it has a digest").put(&mut spec);
        assert_eq!(
            spec,
            json!({"TaskTemplate": {"ContainerSpec": {"Image": "redis:7@sha256:ab"},
            "Placement": {"Platforms": [{"Architecture": "amd64", "OS": "linux"}]}}})
        );
        assert_eq!(pinned("redis:7", &json!({})), None);
        let service = json!({ "Spec": spec });
        assert_eq!(
            ["redis:7", "redis", "redis:7@sha256:ab"].map(|image| running_digest(&service, image)),
            [Some("sha256:ab"), None, None]
        );
    }
}
