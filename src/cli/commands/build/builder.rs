//! Finds a working builder on this machine, and has it hand over one platform's image.

use super::arguments::{Arguments, csv_field};
use super::receiver::Receiver;
use super::siblings::Reference;
use super::{platforms, process, short_names};
use crate::error::{CliError, Result};
use crate::output::warnings::warn;
use crate::platform;
use clap::ValueEnum;
use std::fmt;
use std::fs::File;
use std::io::Seek as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use swarm_model::constraint::architecture;
use swarm_model::platform::ImagePlatform;
use swarm_model::warning::WarningCode;
use tokio::process::Command;

/// Names the builder when `--builder` does not.
const BUILDER_VARIABLE: &str = "SWARM_BUILDER";
const REWRITE_FLAG: &str = "--rewrite-timestamp";
const EPOCH_VARIABLE: &str = "SOURCE_DATE_EPOCH";
/// What makes the docker CLI use another daemon than that of its current context.
const DOCKER_HOST_VARIABLES: [&str; 4] = ["DOCKER_HOST", "DOCKER_TLS", "DOCKER_TLS_VERIFY", "DOCKER_CERT_PATH"];
const PODMAN_HOST_VARIABLES: [&str; 2] = ["CONTAINER_HOST", "CONTAINER_CONNECTION"];

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Tool {
    Buildx,
    Podman,
    Buildah,
}

impl fmt::Display for Tool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Buildx => "docker buildx",
            Self::Podman => "podman",
            Self::Buildah => "buildah",
        })
    }
}

/// The daemon that the docker CLI talks to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Daemon {
    Inherited,
    CurrentContext,
    DefaultContext,
}

/// What `docker buildx inspect` describes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Driver {
    /// Docker's own BuildKit with the classic image store, which cannot export an OCI layout.
    Classic,
    Exporting,
    /// The daemon has no BuildKit, as ours has none, so buildx would start a privileged container on it unasked.
    Implicit,
}

/// Of what `docker buildx inspect` prints.
fn field<'a>(description: &'a str, name: &str) -> Option<&'a str> {
    description.lines().find_map(|line| line.strip_prefix(name)).map(str::trim)
}

impl Driver {
    fn parse(description: &str) -> std::result::Result<Self, String> {
        let field = |name: &str| field(description, name);
        if let Some(error) = field("Error:") {
            return Err(error.to_owned());
        }
        match field("Driver:").ok_or("the docker command has no buildx plugin")? {
            // The package podman-docker. Its "buildx build" cannot export an archive.
            "podman" => Err("the docker command is Podman".to_owned()),
            "docker" if !description.contains("org.mobyproject.buildkit.worker.snapshotter") => Ok(Self::Classic),
            "docker-container" if field("Name:") == field("Endpoint:") => Ok(Self::Implicit),
            _ => Ok(Self::Exporting),
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub struct Builder {
    pub tool: Tool,
    daemon: Daemon,
    /// Only for buildx.
    driver: Option<Driver>,
    /// Its store is on this host. From another one, a push to loopback would reach whoever listens there.
    is_local: bool,
}

/// One run of a builder.
pub struct Request<'a> {
    pub arguments: &'a Arguments,
    pub context: &'a str,
    pub platform: &'a ImagePlatform,
    /// The Dockerfile or the context.
    pub stdin: Option<&'a File>,
    /// Takes the builder's output in place of standard error.
    pub log: Option<&'a File>,
    pub progress: Option<&'a str>,
    /// An OCI layout for the image, with placeholders for the layers that are not needed. Other files go beside it.
    pub layout: &'a Path,
    /// Another build uses the image.
    pub is_base: bool,
}

impl Builder {
    /// The builder that is named, else the first that works.
    pub async fn find(named: Option<Tool>) -> Result<Self> {
        let named = match (named, std::env::var(BUILDER_VARIABLE)) {
            (None, Ok(name)) if !name.is_empty() => Some(Tool::from_str(&name, true).map_err(|_| {
                CliError::usage(format!("{BUILDER_VARIABLE} must be buildx, podman or buildah, got \"{name}\""))
            })?),
            _ => named,
        };
        let (mut reasons, mut last_resort) = (String::new(), None);
        for &tool in Tool::value_variants().iter().filter(|tool| named.is_none_or(|named| named == **tool)) {
            match Self::probe(tool, Daemon::Inherited).await {
                Ok(found) if found.is_implicit() => {
                    for daemon in [Daemon::CurrentContext, Daemon::DefaultContext] {
                        if let Some(local) = Self::probe(tool, daemon).await.ok().filter(|local| !local.is_implicit()) {
                            return Ok(local);
                        }
                    }
                    last_resort = Some(found);
                }
                Ok(found) => return Ok(found),
                Err(why) => reasons += &format!("\n  {tool}: {why}"),
            }
        }
        if let Some(found) = last_resort {
            warn(
                WarningCode::ClientSetup,
                "no Docker daemon was found, so buildx runs BuildKit in a privileged container on the swarm host",
            );
            return Ok(found);
        }
        Err(CliError::hinted(
            format!("cannot build: no working builder on this machine{reasons}"),
            match named {
                Some(tool) => format!("install or repair {tool}, or choose another builder with --builder"),
                None => {
                    "install Docker with its buildx plugin, Podman or Buildah, for example with \"apt install buildah\""
                        .to_owned()
                }
            },
        ))
    }

    async fn probe(tool: Tool, daemon: Daemon) -> std::result::Result<Self, String> {
        let mut builder = Self { tool, daemon, driver: None, is_local: cfg!(target_os = "linux") };
        if tool == Tool::Buildx {
            let description = process::query(&mut builder.command(&["buildx", "inspect"])).await?;
            builder.driver = Some(Driver::parse(&description)?);
            let host = std::env::var("DOCKER_HOST").ok().filter(|host| daemon == Daemon::Inherited && !host.is_empty());
            builder.is_local &= field(&description, "Endpoint:") == Some("default")
                && host.is_none_or(|host| host.starts_with("unix://"));
        } else {
            process::query(&mut builder.command(&["info"])).await?;
            builder.is_local &= PODMAN_HOST_VARIABLES.iter().all(|name| std::env::var_os(name).is_none());
        }
        Ok(builder)
    }

    fn is_implicit(&self) -> bool {
        self.driver == Some(Driver::Implicit)
    }

    fn command(&self, words: &[&str]) -> Command {
        let mut command = Command::new(match self.tool {
            Tool::Buildx => "docker",
            Tool::Podman => "podman",
            Tool::Buildah => "buildah",
        });
        command.args(words).env_remove("SWARM_TOKEN");
        if self.daemon != Daemon::Inherited {
            DOCKER_HOST_VARIABLES.iter().for_each(|name| _ = command.env_remove(name));
        }
        if self.daemon == Daemon::DefaultContext {
            command.env("DOCKER_CONTEXT", "default");
        }
        command
    }

    /// Builds an image, and returns the layout or the archive that has it. The error says why not.
    pub async fn build(&self, request: &Request<'_>) -> std::result::Result<PathBuf, String> {
        let layout = request.layout.to_str().ok_or("the temporary directory's name is not valid UTF-8")?;
        let epoch = std::env::var(EPOCH_VARIABLE).ok().filter(|epoch| !epoch.is_empty());
        if !self.has_local_store() {
            let rewrite = if epoch.is_some() { ",rewrite-timestamp=true" } else { "" };
            let output = format!("--output=type=oci,tar=false,{}{rewrite}", csv_field(&format!("dest={layout}")));
            return self.run_build(request, &[output]).await.map(|()| request.layout.to_owned());
        }
        let receiver = match self.is_local {
            true => Receiver::start(request.layout).await.ok(),
            false => None,
        };
        // Docker pushes only what has a tag. The port makes this one unique.
        let tag = receiver.as_ref().filter(|_| self.tool == Tool::Buildx).map(Receiver::image_name);
        let id = match self.tool {
            Tool::Buildx => {
                let flags = tag.iter().map(|tag| format!("--tag={tag}")).chain(["--load".to_owned()]);
                self.build_in_store(request, flags.collect()).await?
            }
            Tool::Podman | Tool::Buildah => self.build_with_buildah(request, epoch).await?,
        };
        let _untag = tag.map(|tag| process::Finally(self.command(&["rmi", "--no-prune", &tag])));
        if request.is_base && self.tool == Tool::Buildx {
            process::query(&mut self.command(&["tag", &id, &base_tag(&id)])).await?;
        }
        match receiver {
            Some(receiver) if self.push(&id, &receiver).await => Ok(request.layout.to_owned()),
            // A builder in a virtual machine or in another network namespace has a loopback of its own.
            Some(_) | None => self.export(&id, &format!("{layout}.tar"), request).await,
        }
    }

    /// Whether the builder has pushed the image.
    async fn push(&self, id: &str, receiver: &Receiver) -> bool {
        let name = receiver.image_name();
        let mut push = self.command(&["push", "--quiet"]);
        if self.tool == Tool::Buildx {
            push.arg(name).env_remove("DOCKER_AUTH_CONFIG");
            push.envs(receiver.auth_file.parent().map(|directory| ("DOCKER_CONFIG", directory)));
        } else {
            // Another format would drop HEALTHCHECK and SHELL.
            push.args(["--format=v2s2", "--tls-verify=false", "--authfile"]).arg(&receiver.auth_file);
            push.args([id, &format!("docker://{name}")]);
        }
        let pushed = process::run(push.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null())).await;
        pushed.is_ok_and(|status| status.success())
    }

    /// Writes the whole image to `archive`, and returns that.
    async fn export(&self, id: &str, archive: &str, request: &Request<'_>) -> std::result::Result<PathBuf, String> {
        let mut export = match self.tool {
            Tool::Buildx => self.command(&["save", "--output", archive, id]),
            Tool::Podman => self.command(&["save", "--quiet", "--format=docker-archive", "--output", archive, id]),
            Tool::Buildah => self.command(&["push", "--quiet", id, &format!("docker-archive:{archive}")]),
        };
        if self.tool == Tool::Buildah {
            // It needs no credentials here, but fails if these name a file that does not exist.
            export.env_remove("DOCKER_CONFIG").env_remove("REGISTRY_AUTH_FILE");
        }
        self.run(export.stdin(Stdio::null()), request)
            .await
            .map_err(|why| format!("cannot export the image: {why}"))?;
        Ok(archive.into())
    }

    /// Whether it builds into a store of its own, and would try to pull what is only there.
    pub fn has_local_store(&self) -> bool {
        matches!(self.driver, None | Some(Driver::Classic))
    }

    /// The flags that make `reference` mean the image that [`Self::build`] has built for `layout`.
    pub fn context_flags(&self, reference: &Reference, layout: &Path) -> std::result::Result<Vec<String>, String> {
        let place = match self.driver {
            None => format!("container-image://{}", self.built_id(layout)?),
            Some(Driver::Classic) => format!("docker-image://{}", base_tag(&self.built_id(layout)?)),
            Some(Driver::Exporting | Driver::Implicit) => oci_layout(layout).map_err(|error| error.to_string())?,
        };
        let written = Some(&reference.written).filter(|it| self.driver.is_none() && **it != reference.name);
        Ok(written.into_iter().chain([&reference.name]).map(|name| format!("--build-context={name}={place}")).collect())
    }

    async fn build_with_buildah(
        &self,
        request: &Request<'_>,
        epoch: Option<String>,
    ) -> std::result::Result<String, String> {
        let timestamp = |seconds: &str| format!("--timestamp={seconds}");
        let mut flags = Vec::new();
        if let Some(epoch) = epoch {
            // Since Buildah 1.41 and Podman 5.6, which read the variable themselves and pass it to the Dockerfile.
            let has_rewrite = process::query(&mut self.command(&["build", "--help"])).await?.contains(REWRITE_FLAG);
            flags.push(if has_rewrite { REWRITE_FLAG.to_owned() } else { timestamp(&epoch) });
        }
        let id = self.build_in_store(request, flags).await?;
        let (found, created) = self.inspect(&id).await?;
        if found == request.platform.architecture {
            return Ok(id);
        }
        // Buildah 1.28 answers `FROM scratch` from the cache of any platform. The cached image's time stays the same
        // until the sources change, which makes a build that bypasses the cache reproducible.
        let id = self.build_in_store(request, vec!["--layers=false".to_owned(), timestamp(&created)]).await?;
        match self.inspect(&id).await?.0 {
            found if found == request.platform.architecture => Ok(id),
            found => Err(format!("{} made an image for {found}; the base image may lack this platform", self.tool)),
        }
    }

    /// An image's architecture, and its creation time in seconds.
    async fn inspect(&self, id: &str) -> std::result::Result<(String, String), String> {
        let format = match self.tool {
            Tool::Buildah => "--format={{.OCIv1.Architecture}} {{.OCIv1.Created.Unix}}",
            Tool::Podman | Tool::Buildx => "--format={{.Architecture}} {{.Created.Unix}}",
        };
        let text = process::query(&mut self.command(&["inspect", "--type=image", format, id])).await?;
        let (found, created) = text.trim().split_once(' ').ok_or_else(|| format!("cannot inspect the image {id}"))?;
        Ok((architecture(found), created.to_owned()))
    }

    /// Builds into the builder's own store, and returns the image ID. The image's own name is not set there, so
    /// concurrent builds cannot be confused.
    async fn build_in_store(
        &self,
        request: &Request<'_>,
        mut flags: Vec<String>,
    ) -> std::result::Result<String, String> {
        let file = request.layout.with_extension("id");
        flags.push(format!("--iidfile={}", file.display()));
        self.run_build(request, &flags).await?;
        self.built_id(request.layout)
    }

    fn built_id(&self, layout: &Path) -> std::result::Result<String, String> {
        let id = std::fs::read_to_string(layout.with_extension("id")).unwrap_or_default();
        let id = id.trim().trim_start_matches("sha256:");
        match !id.is_empty() && id.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            true => Ok(id.to_owned()),
            false => Err(format!("{} reported no image ID", self.tool)),
        }
    }

    async fn run_build(&self, request: &Request<'_>, flags: &[String]) -> std::result::Result<(), String> {
        let mut command = self.command(if self.tool == Tool::Buildx { &["buildx", "build"] } else { &["build"] });
        command.args(&request.arguments.flags).args(flags);
        if flags.iter().any(|flag| flag.starts_with("--timestamp=")) {
            // Newer versions of Buildah reject the two together.
            command.env_remove(EPOCH_VARIABLE);
        }
        if let Some(scratch) = request.layout.parent().filter(|_| self.tool != Tool::Buildx) {
            let written = short_names::write_configuration(scratch);
            let written = written.map_err(|error| format!("cannot copy the configuration of registries: {error}"))?;
            command.envs(written.map(|path| (short_names::VARIABLE, path)));
        }
        command.arg(format!("--platform={}", platforms::name(request.platform))).args(["--", request.context]);
        command.envs(request.arguments.env.iter().map(|(name, value)| (name, value.expose())));
        // An attestation records the time of the build, so the result would differ each time.
        command
            .env("BUILDX_NO_DEFAULT_ATTESTATIONS", "1")
            .envs(request.progress.map(|mode| ("BUILDKIT_PROGRESS", mode)));
        let rewound = |mut file: &File| file.rewind().and_then(|()| file.try_clone());
        let stdin = request.stdin.map(rewound).transpose().map_err(|error| error.to_string())?;
        self.run(command.stdin(stdin.map_or_else(Stdio::null, Stdio::from)), request).await
    }

    /// Runs a command with all its output in the log or on standard error: standard output is for our result.
    async fn run(&self, command: &mut Command, request: &Request<'_>) -> std::result::Result<(), String> {
        let output = || request.log.map_or_else(|| platform::duplicate(&std::io::stderr()), File::try_clone);
        let status = async { process::run(command.stdout(output()?).stderr(output()?)).await };
        match status.await {
            Ok(status) if status.success() => Ok(()),
            Ok(status) => Err(format!("{} failed ({status})", self.tool)),
            Err(error) => Err(format!("cannot run {}: {error}", self.tool)),
        }
    }
}

/// BuildKit takes no image ID. This tag cannot be confused with that of a concurrent build.
fn base_tag(id: &str) -> String {
    format!("localhost/swarm-base:{id}")
}

/// buildx's address of the image in a layout.
fn oci_layout(directory: &Path) -> std::io::Result<String> {
    let index = serde_json::from_slice(&std::fs::read(directory.join("index.json"))?)?;
    Ok(format!("oci-layout://{}@{}", directory.display(), crate::json::text(&index, "/manifests/0/digest")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_driver_is_read_from_what_buildx_prints() {
        let driver = |name: &str, driver: &str, more: &str| {
            Driver::parse(&format!("Name:   {name}\nDriver: {driver}\n\nNodes:\nName:     n\nEndpoint: prod\n{more}"))
        };
        assert_eq!(driver("prod", "docker", ""), Ok(Driver::Classic));
        let containerd = "Labels:\n org.mobyproject.buildkit.worker.snapshotter: overlayfs\n";
        assert_eq!(driver("prod", "docker", containerd), Ok(Driver::Exporting));
        assert_eq!(driver("prod", "docker-container", ""), Ok(Driver::Implicit));
        assert_eq!(driver("mine", "docker-container", ""), Ok(Driver::Exporting));
        assert_eq!(driver("prod", "", "Error:  Cannot connect\n"), Err("Cannot connect".to_owned()));
        assert_eq!(driver("default", "podman", ""), Err("the docker command is Podman".to_owned()));
        assert!(Driver::parse("Usage: docker\n").is_err());
    }
}
