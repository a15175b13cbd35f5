//! Finds a project on Docker's hosts, under Compose or Docker Swarm. Nothing here changes them.

use crate::client::endpoint::EndpointArgs;
use crate::client::{Client, filter};
use crate::commands::containers::copy;
use crate::commands::stack::images;
use crate::error::{CliError, Result};
use crate::json::{flag, int, list, text, texts};
use crate::output::logs::{Output, Reader};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use swarm_model::model::{LABEL_NAMESPACE, clean_path};

pub const LABEL_PROJECT: &str = "com.docker.compose.project";
const OUTPUT_BYTES_MAX: usize = 1 << 20;

pub struct Docker {
    pub project: String,
    /// Other types refer to a host by its position here.
    pub hosts: Vec<Client>,
    /// A manager of Docker Swarm among them.
    pub manager: Option<Client>,
    /// Has the sockets of the shared SSH logins.
    control: Option<tempfile::TempDir>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Survey {
    pub containers: Vec<Container>,
    /// Under Docker Swarm.
    pub services: Vec<SwarmService>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SwarmService {
    pub id: String,
    pub key: String,
    /// `None` if it is global.
    pub replicas: Option<i64>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Container {
    pub host: usize,
    pub id: String,
    pub key: String,
    /// 0 for a global task.
    pub slot: u64,
    pub is_task: bool,
    pub is_running: bool,
    pub has_never_run: bool,
    pub restart_policy: Value,
    pub image: String,
    pub image_id: String,
    /// Docker's default; `None` if the user has set one.
    pub hostname: Option<String>,
    pub mounts: Vec<Mounted>,
    /// It is exempt from the daemon's `userns-remap`.
    #[serde(default)]
    pub has_host_ids: bool,
    /// Written outside its mounts.
    pub layer_bytes: i64,
    /// It may hold passwords.
    #[serde(skip)]
    pub env: Option<Vec<String>>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Mounted {
    pub target: String,
    pub source: Source,
    pub is_anonymous: bool,
    pub is_file: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Source {
    pub host: usize,
    /// A volume's name, or else a path of the host.
    pub name: String,
    pub is_volume: bool,
}

impl Source {
    /// Of an API `MountPoint`.
    pub fn of(host: usize, mount: &Value) -> Option<Self> {
        match text(mount, "/Type") {
            "volume" => Some(Self { host, name: text(mount, "/Name").to_owned(), is_volume: true }),
            "bind" => Some(Self { host, name: text(mount, "/Source").to_owned(), is_volume: false }),
            _ => None,
        }
    }
}

/// Says which of the two daemons has failed.
pub fn failed(client: &Client, doing: &str) -> impl Fn(CliError) -> CliError + use<> {
    let what = format!("cannot {doing} on Docker at {}", client.host());
    move |error| match error {
        CliError::Connect { cause, .. } => CliError::usage(format!("{what}: {cause}")),
        CliError::Denied { remedy, .. } => CliError::hinted(format!("{what}: permission denied"), remedy),
        CliError::Daemon { message: cause, .. } | CliError::Broken { cause, .. } => {
            CliError::usage(format!("{what}: {cause}"))
        }
        other => other,
    }
}

/// Running or not. An empty label lists all.
pub async fn containers(client: &Client, label: &str) -> Result<Vec<Value>> {
    let filters = filter::with(&[], &[("label", label)])?.filter(|_| !label.is_empty());
    client
        .list("/containers/json", &[("all", Some("1")), ("filters", filters.as_deref())])
        .await
        .map_err(failed(client, "list the containers"))
}

/// Of a listed container.
pub fn is_live(container: &Value) -> bool {
    matches!(text(container, "/State"), "running" | "restarting" | "paused")
}

impl Docker {
    pub async fn connect(project: &str, addresses: &[String]) -> Result<Self> {
        let control = crate::client::ssh::control_directory()?;
        let mut docker = Self { project: project.to_owned(), hosts: Vec::new(), manager: None, control };
        for (index, address) in addresses.iter().enumerate() {
            let socket = docker.control.as_ref().map(|directory| directory.path().join(index.to_string()));
            let unreachable = |error: CliError| {
                let cause = match error {
                    CliError::Connect { cause, .. } => cause.to_string(),
                    CliError::Denied { .. } => "permission denied".to_owned(),
                    other => other.to_string(),
                };
                CliError::hinted(
                    format!("cannot reach Docker at {address}: {cause}"),
                    format!("check that \"docker -H {address} ps\" works"),
                )
            };
            let client =
                Client::connect(EndpointArgs::docker(address, socket.as_deref())?).await.map_err(unreachable)?;
            if flag(&client.get("/info").await.map_err(unreachable)?, "/Swarm/ControlAvailable") {
                docker.manager = Some(client.clone());
            }
            docker.hosts.push(client);
        }
        Ok(docker)
    }

    pub async fn swarm_services(&self) -> Result<Vec<Value>> {
        let Some(manager) = &self.manager else { return Ok(Vec::new()) };
        images::services(manager, &self.project).await.map_err(failed(manager, "list the services"))
    }

    fn key_of(&self, service: &str) -> String {
        service.strip_prefix(&format!("{}_", self.project)).unwrap_or(service).to_owned()
    }

    /// The service's key and the slot of a listed container, and whether it is a task. `None` unless it is the project's.
    pub fn identify(&self, container: &Value) -> Option<(String, u64, bool)> {
        let label = |name: &str| container["Labels"][name].as_str();
        if let Some(service) = label("com.docker.swarm.service.name") {
            let slot = label("com.docker.swarm.task.name")?.rsplit('.').nth(1)?.parse().unwrap_or(0);
            return (label(LABEL_NAMESPACE)? == self.project).then(|| (self.key_of(service), slot, true));
        }
        // The images that Compose builds have the labels of the project and the service too.
        let slot = label("com.docker.compose.container-number")?.parse().ok()?;
        let is_own = label(LABEL_PROJECT)? == self.project && label("com.docker.compose.oneoff")? == "False";
        is_own.then_some((label("com.docker.compose.service")?.to_owned(), slot, false))
    }

    /// The names of all projects and stacks that have a container.
    pub async fn projects(&self) -> Result<BTreeSet<String>> {
        let mut names = BTreeSet::new();
        for client in &self.hosts {
            for listed in containers(client, "").await? {
                let label = |name: &str| listed["Labels"][name].as_str();
                names.extend(label(LABEL_NAMESPACE).or(label(LABEL_PROJECT)).map(str::to_owned));
            }
        }
        Ok(names)
    }

    pub async fn survey(&self) -> Result<Survey> {
        let mut survey = Survey::default();
        for (host, client) in self.hosts.iter().enumerate() {
            for listed in containers(client, "").await? {
                // An ended task may have left an older volume of the same name on its host.
                let Some((key, slot, is_task)) = self.identify(&listed).filter(|it| !it.2 || is_live(&listed)) else {
                    continue;
                };
                let inspected =
                    inspect(client, host, text(&listed, "/Id")).await.map_err(failed(client, "inspect a container"))?;
                let (is_running, has_never_run) = (is_live(&listed), listed["State"] == "created");
                survey.containers.push(Container { key, slot, is_task, is_running, has_never_run, ..inspected });
            }
        }
        if self.manager.is_none() && survey.containers.iter().any(|it| it.is_task) {
            return Err(CliError::hinted(
                "only a manager of Docker Swarm can stop this stack",
                "add one with another --from",
            ));
        }
        for service in self.swarm_services().await? {
            let (id, key) = (text(&service, "/ID").to_owned(), self.key_of(text(&service, "/Spec/Name")));
            self.check_tasks_found(&id, &key, &survey.containers).await?;
            let mode = &service["Spec"]["Mode"];
            if mode["Replicated"].is_object() || mode["Global"].is_object() {
                survey.services.push(SwarmService { id, key, replicas: mode["Replicated"]["Replicas"].as_i64() });
            }
        }
        survey.containers.sort_by_key(|it| (it.key.clone(), it.slot));
        Ok(survey)
    }

    /// Only a container shows its anonymous volumes, and only its host can send them.
    async fn check_tasks_found(&self, service: &str, key: &str, found: &[Container]) -> Result<()> {
        let Some(manager) = &self.manager else { return Ok(()) };
        let filters = filter::with(&[], &[("service", service), ("desired-state", "running")])?;
        for task in manager.list("/tasks", &[("filters", filters.as_deref())]).await? {
            let is_found = found.iter().any(|it| it.id == text(&task, "/Status/ContainerStatus/ContainerID"));
            let is_stateless = found.iter().any(|it| it.key == key && it.mounts.is_empty());
            if let Some(node) = task["NodeID"].as_str().filter(|_| !is_found && !is_stateless) {
                let node = manager.get(&format!("/nodes/{node}")).await?;
                return Err(CliError::hinted(
                    format!(
                        "a task of {key} on {} is not among the running containers",
                        text(&node, "/Description/Hostname")
                    ),
                    "add that host with another --from, or wait until the task runs",
                ));
            }
        }
        Ok(())
    }

    /// The standard output of a command that succeeds in a running container.
    pub async fn exec(&self, container: &Container, command: &[&str]) -> Result<Vec<u8>> {
        let mut output = Vec::new();
        let collect = |part: &[u8]| {
            output.extend_from_slice(part);
            output.len() <= OUTPUT_BYTES_MAX
        };
        self.exec_with(container, command, collect).await?;
        Ok(output)
    }

    /// As [`Self::exec`], for output of any length. It fails as soon as `accept` rejects a part.
    pub async fn exec_with(
        &self,
        container: &Container,
        command: &[&str],
        mut accept: impl FnMut(&[u8]) -> bool,
    ) -> Result<()> {
        let client = &self.hosts[container.host];
        let failure = || CliError::usage(format!("{} failed in the container of {}", command[0], container.key));
        let request = json!({ "Cmd": command, "User": "0", "AttachStdout": true, "AttachStderr": true });
        let path = format!(
            "/exec/{}",
            text(&client.post(&format!("/containers/{}/exec", container.id), &[], Some(&request)).await?, "/Id")
        );
        let streams = client.streams(&format!("{path}/start"), &[], Some(&json!({}))).await?;
        let mut reader = Reader::new(streams.output, false);
        while let Some(record) = reader.next().await? {
            if record.output == Output::Stdout && !accept(&record.bytes) {
                return Err(failure());
            }
        }
        match client.get(&format!("{path}/json")).await?["ExitCode"].as_i64() {
            Some(0) => Ok(()),
            _ => Err(failure()),
        }
    }
}

async fn inspect(client: &Client, host: usize, id: &str) -> Result<Container> {
    let (found, mut mounts) =
        (client.get_with(&format!("/containers/{id}/json"), &[("size", Some("1"))]).await?, Vec::new());
    for mount in list(&found, "/Mounts") {
        let Some(source) = Source::of(host, mount) else { continue };
        let target = clean_path(text(mount, "/Destination"));
        // Docker before 23 has no label for that.
        let is_anonymous = source.is_volume && source.name.len() == 64 && hex::decode(&source.name).is_ok();
        let is_file = !source.is_volume && !copy::is_directory(client, id, &target).await?;
        mounts.push(Mounted { target, source, is_anonymous, is_file });
    }
    mounts.sort_by(|one, other| one.target.cmp(&other.target));
    Ok(Container {
        host,
        id: id.to_owned(),
        restart_policy: found["HostConfig"]["RestartPolicy"].clone(),
        image: text(&found, "/Config/Image").to_owned(),
        image_id: image_of(client, &found).await?,
        hostname: Some(text(&found, "/Config/Hostname").to_owned()).filter(|it| it == crate::units::short_id(id)),
        mounts,
        has_host_ids: found["HostConfig"]["UsernsMode"] == "host",
        layer_bytes: int(&found, "/SizeRw"),
        env: Some(texts(&found, "/Config/Env")),
        ..Container::default()
    })
}

/// The ID under which Docker has the image of an inspected container.
///
/// In the containerd store, an unchanged build gets a new ID for its new provenance. Docker then deletes the old record, and
/// Compose keeps the container. The tag's image is the same one if it has the container's manifest.
async fn image_of(client: &Client, container: &Value) -> Result<String> {
    let id = text(container, "/Image");
    let manifest = text(container, "/ImageManifestDescriptor/digest");
    if manifest.is_empty() {
        return Ok(id.to_owned());
    }
    match client.get(&format!("/images/{id}/json")).await {
        Err(error) if error.is_not_found() => {}
        found => return found.map(|_| id.to_owned()),
    }
    let images = client.list("/images/json", &[("manifests", Some("1"))]).await?;
    let is_manifest = |entry: &Value| text(entry, "/ID") == manifest && flag(entry, "/Available");
    let same = images.iter().find(|image| list(image, "/Manifests").iter().any(is_manifest));
    same.map(|image| text(image, "/Id").to_owned()).ok_or_else(|| {
        CliError::hinted(
            format!("Docker no longer has the image of container {}", text(container, "/Name").trim_start_matches('/')),
            "run \"docker compose up -d --force-recreate\" there, and move again",
        )
    })
}

impl Survey {
    pub fn mounts_of<'a>(&'a self, source: &'a Source) -> impl Iterator<Item = (&'a Container, &'a Mounted)> {
        let all =
            self.containers.iter().flat_map(|container| container.mounts.iter().map(move |mount| (container, mount)));
        all.filter(move |(_, mount)| mount.source == *source)
    }

    /// Adds what an earlier attempt has hidden by stopping it: restart policies, replica counts and the containers of tasks.
    pub fn after(mut self, earlier: &Self) -> Self {
        for old in &earlier.containers {
            if let Some(same) = self.containers.iter_mut().find(|it| it.id == old.id) {
                (same.is_running, same.restart_policy) =
                    (same.is_running || old.is_running, old.restart_policy.clone());
            } else if let Some(new) = self
                .containers
                .iter_mut()
                .find(|it| (&it.key, it.slot) == (&old.key, old.slot) && (it.slot > 0 || it.host == old.host))
            {
                new.is_running |= old.is_running;
            } else {
                self.containers.push(old.clone());
            }
        }
        for service in self.services.iter_mut().filter(|it| it.replicas == Some(0)) {
            service.replicas =
                earlier.services.iter().find(|old| old.id == service.id).map_or(Some(0), |old| old.replicas);
        }
        self
    }
}
