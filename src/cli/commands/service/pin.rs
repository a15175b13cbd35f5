//! Digests of images: asked of their registries when a service is written, so that all its tasks run the same content.
//!
//! As docker's client does, through the daemon. Where the registry cannot be asked, the service is written with the name
//! alone and the user is told: a cluster without a way to a registry runs what its hosts have.

use crate::client::registry_auth;
use crate::client::{Client, image_segment};
use crate::error::CliError;
use crate::json::{list, text};
use api_types::json::Pinned;
use serde_json::Value;

/// Asks for an image; none when there is no answer, which is told.
pub async fn ask(client: &Client, image: &str) -> Option<Pinned> {
    let headers = registry_auth::auth_header(image).await;
    let found = client.get_with_headers(&format!("/distribution/{}/json", image_segment(image)), &headers).await;
    let pinned =
        found.and_then(|found| pinned(image, &found).ok_or_else(|| CliError::usage("the response contains no digest")));
    match pinned {
        Ok(pinned) => Some(pinned),
        Err(error) => {
            eprintln!("cannot pin {image} to a digest, so nodes may run different versions of it: {error}");
            None
        }
    }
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
    }
}
