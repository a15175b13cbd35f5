//! Digests of a stack's images, so that all tasks of a service run the same content.

use super::build::Pins;
use super::of_stack;
use crate::client::{Client, filter};
use crate::commands::service::options::CONTAINER;
use crate::commands::service::pin;
use crate::error::Result;
use crate::json::{flag, list, list_mut, object, text};
use api_types::json::Pinned;
use clap::{Args, ValueEnum};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use swarm_model::model::{LABEL_IMAGE, is_overridden_image, is_same_image_name};

/// For which images registries are asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum ResolveImage {
    /// For every service.
    Always,
    /// For services that are new or whose image name changed.
    Changed,
    /// For no service.
    Never,
}

#[derive(Clone, Copy, Debug, Args)]
pub struct ImageArgs {
    /// When to look up image digests and platforms in the registry: always, changed (only if the image name changed) or
    /// never. An image whose name is unchanged keeps its digest unless the lookup finds another
    #[arg(long, value_enum, value_name = "WHEN", default_value_t = ResolveImage::Always, hide_possible_values = true)]
    resolve_image: ResolveImage,
    /// A service's `pull_policy` decides instead, if it has one. A cluster image is always looked up.
    #[arg(skip)]
    follows_policy: bool,
}

impl ImageArgs {
    /// As under Compose, a tag that is deployed is looked up again only on request.
    pub fn as_compose(pull: bool) -> Self {
        Self { resolve_image: if pull { ResolveImage::Always } else { ResolveImage::Changed }, follows_policy: true }
    }

    /// Puts what the registries say into the services of `body`. Where one does not answer the name stands alone, and the
    /// user is told, unless a service runs a digest of that name: then it fails. The images of `built` are not asked for.
    pub async fn resolve(self, client: &Client, stack: &str, body: &mut Value, built: &Pins) -> Result<()> {
        let mut named = list(body, "/Services").iter().filter_map(|spec| wanted(spec, &BTreeMap::new()));
        if self.resolve_image == ResolveImage::Never || named.all(|image| built.contains_key(&image)) {
            return Ok(());
        }
        let uploaded = async {
            match self.follows_policy {
                true => client.list("/cluster-images", &[]).await,
                false => Ok(Vec::new()),
            }
        };
        let (running, uploaded) = &tokio::try_join!(services(client, stack), uploaded)?;
        let mut known = if self.resolve_image == ResolveImage::Changed {
            unchanged(running, list(body, "/Services"))
        } else {
            BTreeMap::new()
        };
        for spec in list(body, "/Services").iter().filter(|_| self.follows_policy) {
            let (name, image) = (text(spec, "/Name"), text(spec, &format!("{CONTAINER}/Image")));
            let is_uploaded = uploaded.iter().any(|it| flag(it, "/Current") && text(it, "/Name") == image);
            match text(spec, "/Swarm/PullPolicy") {
                policy if policy == "always" || is_uploaded => drop(known.remove(name)),
                "never" => drop(known.insert(name.to_owned(), image.to_owned())),
                _ => {}
            }
        }
        let images = list(body, "/Services").iter().filter_map(|spec| wanted(spec, &known));
        let images: BTreeSet<String> = images.filter(|image| !built.contains_key(image)).collect();
        let option = if self.follows_policy { "pull_policy: never" } else { "--resolve-image changed" };
        let ask = |image: String| async move {
            let digest = running.iter().find_map(|service| pin::running_digest(service, &image));
            pin::resolve(client, &image, digest, option).await.map(|pinned| (image, pinned))
        };
        let found = futures_util::future::try_join_all(images.into_iter().map(ask)).await?;
        let by_tag = found.iter().filter(|(image, _)| !self.follows_policy || !image.contains('@'));
        let failed: Vec<_> = by_tag.filter_map(|(image, result)| Some((image, result.as_ref().err()?))).collect();
        match &failed[..] {
            // Many failures have one cause as a rule, such as a registry that cannot be reached.
            [(first, error), others @ ..] if self.follows_policy && !others.is_empty() => {
                pin::warn(&format!("{first} (and {} more)", others.len()), error)
            }
            all => all.iter().for_each(|(image, error)| pin::warn(image, error)),
        }
        let found: BTreeMap<String, Pinned> =
            found.into_iter().filter_map(|(image, it)| Some((image, it.ok()?))).collect();
        for spec in list_mut(body, "/Services") {
            if let Some(pinned) = wanted(spec, &known).and_then(|image| found.get(&image)) {
                pinned.put_in_stack(spec);
            }
        }
        Ok(())
    }
}

/// The image that is to be asked for; `known` are those that stay.
fn wanted(spec: &Value, known: &BTreeMap<String, String>) -> Option<String> {
    let image = text(spec, &format!("{CONTAINER}/Image"));
    let is_known = known.get(text(spec, "/Name")).is_some_and(|known| known == image);
    (!is_known).then(|| image.to_owned())
}

pub async fn services(client: &Client, stack: &str) -> Result<Vec<Value>> {
    let filters = filter::with(&[], &[("label", of_stack(stack).as_str())])?;
    client.list("/services", &[("filters", filters.as_deref())]).await
}

/// The images of `specs` that are deployed under the same name, by the names of the services.
fn unchanged(services: &[Value], specs: &[Value]) -> BTreeMap<String, String> {
    let path = format!("{CONTAINER}/Image");
    let image = |spec: &Value| {
        let old = services.iter().map(|service| &service["Spec"]).find(|old| old["Name"] == spec["Name"])?;
        let (label, wanted) = (object(old, "/Labels")?.get(LABEL_IMAGE)?.as_str()?, text(spec, &path));
        let is_overridden = !old["Swarm"]["Compose"].is_null() && is_overridden_image(text(old, &path), wanted);
        (is_same_image_name(label, text(old, &path), wanted) && !is_overridden)
            .then(|| (text(spec, "/Name").to_owned(), wanted.to_owned()))
    };
    specs.iter().filter_map(image).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn an_image_name_is_unchanged_however_it_is_written() {
        for (label, running, wanted, expected) in [
            ("db", "db:latest@sha256:a", "db", true),
            ("docker.io/library/db:1", "db:1@sha256:a", "docker.io/library/db:1", true),
            ("db:1", "db:1@sha256:a", "db", false),
            ("db:1@sha256:a", "db:1@sha256:a", "db:1", false),
        ] {
            assert_eq!(is_same_image_name(label, running, &compose::image_name(wanted)), expected, "{label}");
        }
    }

    #[test]
    fn an_image_is_asked_for_unless_its_service_has_it_by_that_name() {
        let spec = json!({"Name": "shop_web", "TaskTemplate": {"ContainerSpec": {"Image": "web:2"}}});
        let known = |image: &str| BTreeMap::from([("shop_web".to_owned(), image.to_owned())]);
        assert_eq!(wanted(&spec, &known("web:1")).as_deref(), Some("web:2"));
        assert_eq!(wanted(&spec, &BTreeMap::new()).as_deref(), Some("web:2"));
        assert_eq!(wanted(&spec, &known("web:2")), None);
    }
}
