//! Digests of images: asked of their registries when a service is written, so that all its tasks run the same content.
//!
//! As docker's client does, through the daemon. Where the registry cannot be asked, the service is written with the name
//! alone and the user is told: a cluster without a way to a registry runs what its hosts have.

use crate::client::{Client, image_segment, registry_auth};
use crate::error::{CliError, Result};
use crate::json::{list, text};
use crate::output::warnings;
use api_types::json::Pinned;
use serde_json::Value;
use swarm_model::warning::WarningCode;

/// Asks for an image; none when there is no answer, which is told.
pub async fn ask(client: &Client, image: &str) -> Option<Pinned> {
    ask_again(client, image, false, "").await.ok().flatten()
}

/// As [`ask`]. If a service [runs this tag by digest](is_pinned) already, no answer is an error: the tag may have moved,
/// and the nodes would go on with the old image. `option` is the one with which the user can skip the look-up.
pub async fn ask_again(client: &Client, image: &str, was_pinned: bool, option: &str) -> Result<Option<Pinned>> {
    Ok(resolve(client, image, was_pinned, option).await?.inspect_err(|error| warn(image, error)).ok())
}

/// `images` could not be pinned.
pub fn warn(images: &str, error: &CliError) {
    let message = format!("cannot pin {images} to a digest, so nodes may run different versions of it: {error}");
    warnings::warn(WarningCode::ImageAvailability, message);
}

/// As [`ask_again`], but leaves the warning to the caller.
pub async fn resolve(client: &Client, image: &str, was_pinned: bool, option: &str) -> Result<Result<Pinned>> {
    let headers = registry_auth::auth_header(image).await;
    let found = client.get_with_headers(&format!("/distribution/{}/json", image_segment(image)), &headers).await;
    match found
        .and_then(|found| pinned(image, &found).ok_or_else(|| CliError::usage("the response contains no digest")))
    {
        Err(error) if was_pinned => Err(CliError::hinted(
            format!("cannot find out whether {image} has changed, so nothing was deployed: {error}"),
            format!("try again or log in; to go on without asking the registry, add {option}"),
        )),
        result => Ok(result),
    }
}

/// Whether the service runs a digest that was found for the tag `image`.
pub fn is_pinned(service: &Value, image: &str) -> bool {
    is_digest_of(text(service, "/Spec/TaskTemplate/ContainerSpec/Image"), image)
}

/// Whether the reference `running` is the tag `image` with a digest.
pub fn is_digest_of(running: &str, image: &str) -> bool {
    let tagged = Pinned::new(image, "", &[]).image;
    !image.contains('@') && running.starts_with(&tagged)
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
            ["redis:7", "redis", "redis:7@sha256:ab"].map(|image| is_pinned(&service, image)),
            [true, false, false]
        );
    }
}
