//! What a project needs from Docker apart from its data: the images that run there, and external secrets and configs.

use super::docker::{Container, Docker, Survey, failed};
use super::matching::{secret_path, service_of};
use crate::client::{Client, image_segment, registry_auth, segment};
use crate::commands::build::process::scratch_directory;
use crate::commands::image::cluster;
use crate::commands::stack::deploy::DeployArgs;
use crate::error::{CliError, Result};
use crate::json::{list, text, texts};
use crate::output::warnings::warn;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use compose::Stack;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use swarm_model::Sensitive;
use swarm_model::model::{ConfigSpec, LABEL_NAMESPACE, Labels, SecretSpec};
use swarm_model::warning::WarningCode;

/// The `driver-type` in Docker's `DriverStatus`.
const CONTAINERD_STORE: &str = "io.containerd.snapshotter.v1";

/// What a tag's registry says about it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RegistryResponse {
    Found,
    NotFound,
    /// Docker Hub says so both of a private repository and of a missing one.
    Denied,
    Failed,
}

async fn ask_registry(client: &Client, tag: &str) -> RegistryResponse {
    // An expired login must not make a public image look like a missing one.
    let headers = if is_official(tag) { Vec::new() } else { registry_auth::auth_header(tag).await };
    match client.get_with_headers(&format!("/distribution/{}/json", image_segment(tag)), &headers).await {
        Ok(_) => RegistryResponse::Found,
        Err(CliError::Daemon { status: 404, .. }) => RegistryResponse::NotFound,
        Err(CliError::Daemon { status: 401 | 403, .. }) => RegistryResponse::Denied,
        Err(_) => RegistryResponse::Failed,
    }
}

/// Whether the tag is in Docker Hub's `library`, which has no private repositories.
fn is_official(tag: &str) -> bool {
    !tag.contains('/')
}

/// Whether an upload may take the tag. A cluster image hides a registry's tag from all stacks and from
/// `swarm deploy --pull`, so in doubt the service runs the upload by its digest and the tag stays the registry's.
fn has_no_registry(tag: &str, response: RegistryResponse, was_never_pulled: bool) -> bool {
    let names_registry = tag.split_once('/').is_some_and(|(host, _)| host.contains(['.', ':']) || host == "localhost");
    match response {
        RegistryResponse::Found => false,
        RegistryResponse::NotFound => true,
        RegistryResponse::Denied if is_official(tag) => true,
        RegistryResponse::Denied | RegistryResponse::Failed => was_never_pulled && !names_registry,
    }
}

fn tag_of(image: &str) -> String {
    compose::image_name(image.split('@').next().unwrap_or(image))
}

/// For each image name of the files, a container that runs it. The tag may have moved since, to a version that cannot open
/// the data.
pub fn images<'a>(stack: &Stack, survey: &'a Survey) -> Result<BTreeMap<String, &'a Container>> {
    let mut all: BTreeMap<String, &Container> = BTreeMap::new();
    for container in &survey.containers {
        let Some(service) = service_of(stack, &container.key) else { continue };
        let name = &service.spec.task.container.image;
        let known = all.entry(name.clone()).or_insert(container);
        let is_same = match name.split_once('@') {
            Some((_, digest)) => container.image.ends_with(digest),
            None => container.image.starts_with("sha256:") || tag_of(&container.image) == tag_of(name),
        };
        let problem = if service.build.is_none() && !is_same {
            format!("{} runs {} under Docker, but the compose files name {name}", container.key, container.image)
        } else if known.is_running && container.is_running && known.image_id != container.image_id {
            format!("{} and {} run different versions of {name}", known.key, container.key)
        } else {
            *known = if container.is_running { container } else { known };
            continue;
        };
        return Err(CliError::hinted(problem, "move the version that runs, or apply the files under Docker first"));
    }
    Ok(all)
}

/// Contents that the files declare as external, and that only Docker Swarm has.
#[derive(Default)]
pub struct Contents {
    pub secrets: Vec<SecretSpec>,
    pub configs: Vec<ConfigSpec>,
}

impl Contents {
    /// `stack` as if it declared them, for a dry run before they exist.
    pub fn declared_in(&self, stack: &Stack) -> Stack {
        let (mut stack, labels) = (stack.clone(), Labels::from([(LABEL_NAMESPACE.to_owned(), stack.name.clone())]));
        stack.external_secrets.retain(|name| self.secrets.iter().all(|it| it.name != *name));
        stack.external_configs.retain(|name| self.configs.iter().all(|it| it.name != *name));
        stack.secrets.extend(self.secrets.iter().map(|it| SecretSpec { labels: labels.clone(), ..it.clone() }));
        stack.configs.extend(self.configs.iter().map(|it| ConfigSpec { labels: labels.clone(), ..it.clone() }));
        stack
    }

    pub async fn create(self, client: &Client) -> Result<()> {
        let secrets = self.secrets.iter().map(|it| ("secret", &it.name, it.data.expose(), false));
        for (kind, name, data, templated) in
            secrets.chain(self.configs.iter().map(|it| ("config", &it.name, &it.data, it.templated)))
        {
            eprintln!("Creating {kind} {name}");
            let request = json!({ "Name": name, "Data": STANDARD.encode(data), "Templating": templated.then(|| json!({ "Name": "golang" })) });
            client.post(&format!("/{kind}s/create"), &[], Some(&request)).await?;
        }
        Ok(())
    }
}

impl Docker {
    /// The reference under which the cluster runs the container's image: its digest in a registry, or else an upload.
    pub async fn take_image(
        &self,
        name: &str,
        container: &Container,
        client: &Client,
        stack: &Stack,
        options: &DeployArgs,
    ) -> Result<String> {
        let (host, tag) = (&self.hosts[container.host], tag_of(name));
        let (path, failed) = (format!("/images/{}", container.image_id), failed(host, &format!("read image {name}")));
        let is_built = stack.services.iter().any(|it| it.build.is_some() && it.spec.task.container.image == name);
        let digests = texts(&host.get(&format!("{path}/json")).await.map_err(&failed)?, "/RepoDigests");
        let info = host.get("/info").await.map_err(&failed)?;
        let has_containerd_store = list(&info, "/DriverStatus").iter().any(|pair| pair[1] == CONTAINERD_STORE);
        // That store forgets where an image came from when its tag moves on, but the image's ID is its digest there.
        let own_digest = has_containerd_store.then_some(container.image_id.as_str());
        let recorded = digests.iter().filter_map(|name| name.split_once('@')).map(|(_, digest)| digest);
        let candidates: BTreeSet<&str> = recorded.chain(own_digest).filter(|_| !is_built).collect();
        // Only with the credentials that the nodes will have.
        let headers = if options.with_registry_auth { registry_auth::auth_header(name).await } else { Vec::new() };
        for digest in candidates {
            let reference = format!("{tag}@{digest}");
            if client
                .get_with_headers(&format!("/distribution/{}/json", image_segment(&reference)), &headers)
                .await
                .is_ok()
            {
                return Ok(reference);
            }
        }
        eprintln!("Copying image {name}");
        let directory = scratch_directory()?;
        let archive = directory.path().join("image.tar");
        crate::output::archive::write(
            host.take(&format!("{path}/get"), &[]).await.map_err(&failed)?.body,
            Some(&archive),
        )
        .await?;
        let uploaded = cluster::upload(client, &[archive], &tag, Some(&stack.name), |_| (), true).await?;
        let was_never_pulled = digests.is_empty() && !has_containerd_store;
        if is_built
            || cluster::lookup(client, &tag).await?.is_none()
                && has_no_registry(&tag, ask_registry(client, &tag).await, was_never_pulled)
        {
            cluster::publish(client, &uploaded).await?;
        }
        Ok(uploaded.reference)
    }

    /// Docker Swarm shows a secret only inside a running task.
    pub async fn contents(&self, stack: &Stack, survey: &Survey, client: &Client) -> Result<Contents> {
        let (mut contents, mut unread) = (Contents::default(), Vec::new());
        let Some(manager) = self.manager.as_ref().filter(|_| !survey.services.is_empty()) else { return Ok(contents) };
        let (secrets, configs, services) =
            tokio::try_join!(client.list("/secrets", &[]), client.list("/configs", &[]), self.swarm_services())?;
        let read = async |name: &str| {
            for container in &survey.containers {
                let service = services
                    .iter()
                    .filter(|it| text(it, "/Spec/Name") == format!("{}_{}", self.project, container.key));
                let used = service
                    .flat_map(|it| list(it, "/Spec/TaskTemplate/ContainerSpec/Secrets"))
                    .find(|it| it["SecretName"] == name);
                if let Some(used) = used
                    && let Ok(data) = self.exec(container, &["cat", &secret_path(text(used, "/File/Name"))]).await
                {
                    return Some(Sensitive::new(data));
                }
            }
            None
        };
        for name in stack.external_secrets.iter().filter(|name| secrets.iter().all(|it| it["Spec"]["Name"] != **name)) {
            match read(name).await {
                Some(data) => contents.secrets.push(SecretSpec {
                    name: name.clone(),
                    labels: Labels::new(),
                    data,
                    templated: false,
                }),
                None => unread.push(name.as_str()),
            }
        }
        if !unread.is_empty() {
            let message = format!("cannot read these secrets with cat in a running task: {}", unread.join(", "));
            return Err(CliError::hinted(message, "create them with \"swarm secret create\""));
        }
        for secret in stack.secrets.iter().filter(|secret| !secret.templated) {
            if read(&secret.name).await.is_some_and(|theirs| theirs != secret.data) {
                warn(
                    WarningCode::OtherMeaning,
                    format!("secret {} has another content here than under Docker", secret.name),
                );
            }
        }
        for name in stack.external_configs.iter().filter(|name| configs.iter().all(|it| it["Spec"]["Name"] != **name)) {
            let found = manager
                .get(&format!("/configs/{}", segment(name)))
                .await
                .map_err(failed(manager, &format!("read config {name}")))?;
            let data = STANDARD
                .decode(text(&found, "/Spec/Data"))
                .map_err(|error| CliError::usage(format!("config {name}: {error}")))?;
            contents.configs.push(ConfigSpec {
                name: name.clone(),
                labels: Labels::new(),
                data,
                templated: text(&found, "/Spec/Templating/Name") == "golang",
            });
        }
        Ok(contents)
    }
}

#[cfg(test)]
mod tests {
    use super::RegistryResponse::{Denied, Failed, Found, NotFound};
    use super::*;

    #[test]
    fn an_upload_takes_no_tag_that_a_registry_may_have() {
        for (name, response, was_never_pulled, takes_tag) in [
            ("postgres:17", Found, true, false),
            ("postgres:17", Failed, false, false),
            ("team/private:1", Denied, false, false),
            ("registry.example/app:1", Denied, true, false),
            ("localhost:5000/app:1", Failed, true, false),
            ("registry.example/app:1", NotFound, false, true),
            ("docker.io/library/handmade", Denied, false, true),
            ("team/handmade:1", Denied, true, true),
            ("handmade:1", Failed, true, true),
        ] {
            assert_eq!(has_no_registry(&tag_of(name), response, was_never_pulled), takes_tag, "{name} {response:?}");
        }
    }
}
