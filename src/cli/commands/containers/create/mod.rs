//! `swarm create`: a container of an image, which is pulled when it is not here. `swarm run` begins with the same.

mod host;
pub mod limits;
mod network;
mod process;

pub use host::restart_policy;

use crate::client::Client;
use crate::commands::image::transfer;
use crate::error::{CliError, EXIT_USAGE, Result};
use crate::json::{flag, set, text, texts};
use crate::output::table::write_out;
use crate::output::terminal;
use clap::{ArgAction, Args};
use serde_json::{Value, json};
use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};

/// What `create` and `run` share.
#[derive(Debug, Args)]
pub struct CreateOptions {
    /// Write the container's ID to this file, which must not exist
    #[arg(long, value_name = "FILE")]
    cidfile: Option<PathBuf>,
    /// Accepted for compatibility; image signatures are never verified
    #[arg(long, hide = true, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    disable_content_trust: Option<bool>,
    /// Print help
    #[arg(long, action = ArgAction::Help)]
    help: Option<bool>,
    /// Container name [default: generated]
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// Image platform, such as linux/arm64
    #[arg(long, value_name = "PLATFORM", env = "DOCKER_DEFAULT_PLATFORM", hide_env = true)]
    platform: Option<String>,
    /// When to pull the image
    #[arg(long, value_name = "WHEN", value_parser = ["always", "missing", "never"], default_value = "missing")]
    pull: String,
    /// Do not print pull progress
    #[arg(short, long)]
    quiet: bool,
    #[command(flatten)]
    program: process::ProgramOptions,
    #[command(flatten)]
    host: host::HostOptions,
    #[command(flatten)]
    limits: limits::LimitOptions,
    #[command(flatten)]
    devices: limits::DeviceOptions,
    #[command(flatten)]
    network: network::NetworkOptions,
}

#[derive(Debug, Args)]
pub struct CreateArgs {
    #[command(flatten)]
    options: CreateOptions,
    /// Image, followed by an optional command and its arguments
    #[arg(required = true, num_args = 1.., trailing_var_arg = true, value_names = ["IMAGE", "COMMAND"])]
    words: Vec<String>,
}

/// What the daemon is asked for.
pub struct Wanted {
    /// API `ContainerCreateRequest`.
    pub body: Value,
    image: String,
}

impl Wanted {
    /// Whether a flag of API `ContainerConfig` is set.
    pub fn has(&self, field: &str) -> bool {
        flag(&self.body, field)
    }
}

pub async fn run(client: &Client, args: CreateArgs) -> Result<()> {
    let wanted = args.options.wanted(client, &args.words)?;
    let id = args.options.create(client, &wanted).await?;
    write_out(&format!("{id}\n"));
    Ok(())
}

impl CreateOptions {
    /// Whether the container goes when it ends.
    pub fn is_removed(&self) -> bool {
        self.host.remove
    }

    /// Whether streams were named.
    pub fn names_streams(&self) -> bool {
        !self.program.attach.is_empty()
    }

    /// Reads the flags. What is wrong with them has the exit code of wrong flags.
    pub fn wanted(&self, client: &Client, words: &[String]) -> Result<Wanted> {
        self.read(&client.host().to_string(), words).map_err(|error| match error {
            CliError::Usage(message) => CliError::Coded { message, code: EXIT_USAGE },
            CliError::Hinted { message, hint } => {
                CliError::Coded { message: format!("{message}\nhint: {hint}"), code: EXIT_USAGE }
            }
            error @ (CliError::Daemon { .. }
            | CliError::Hazards(_)
            | CliError::Connect { .. }
            | CliError::Denied { .. }
            | CliError::Broken { .. }
            | CliError::Coded { .. }
            | CliError::Exit(_)) => error,
        })
    }

    fn read(&self, daemon: &str, words: &[String]) -> Result<Wanted> {
        if self.disable_content_trust == Some(false) {
            return Err(CliError::usage(
                "--disable-content-trust=false: Docker Content Trust is not supported; see \"swarm image-policy\"",
            ));
        }
        let (image, command) = words.split_first().ok_or_else(|| CliError::usage("no image specified"))?;
        let mut body = self.program.config(daemon, image, command)?;
        let mut host = json!({});
        self.host.apply(&mut body, &mut host)?;
        self.limits.apply(&mut host);
        self.devices.apply(&mut host)?;
        let networking = self.network.apply(&mut body, &mut host)?;
        if let Some(terminal::Size { rows, columns }) = terminal::size() {
            set(&mut host, "/ConsoleSize", json!([rows, columns]));
        }
        set(&mut body, "/HostConfig", host);
        set(&mut body, "/NetworkingConfig", networking);
        Ok(Wanted { body, image: image.clone() })
    }

    /// Makes the container. Its id.
    pub async fn create(&self, client: &Client, wanted: &Wanted) -> Result<String> {
        let id_file = self.cidfile.as_deref().map(IdFile::new).transpose()?;
        if self.pull == "always" {
            self.pull(client, &wanted.image).await?;
        }
        let query = [("name", self.name.as_deref()), ("platform", self.platform.as_deref())];
        let ask = async || client.post("/containers/create", &query, Some(&wanted.body)).await;
        let created = match ask().await {
            Err(error) if error.is_not_found() && self.pull == "missing" => {
                if !self.quiet {
                    eprintln!("Unable to find image '{}' locally", transfer::tagged(&wanted.image));
                }
                self.pull(client, &wanted.image).await?;
                ask().await?
            }
            created => created?,
        };
        for warning in texts(&created, "/Warnings") {
            eprintln!("WARNING: {warning}");
        }
        let id = text(&created, "/Id").to_owned();
        if let Some(file) = id_file {
            file.write(&id)?;
        }
        Ok(id)
    }

    async fn pull(&self, client: &Client, image: &str) -> Result<()> {
        transfer::download(client, image, self.platform.as_deref(), self.quiet).await
    }
}

/// The file for an id: made first, so that no container is made whose id is lost, and gone when there is none.
struct IdFile<'a> {
    path: &'a Path,
    file: File,
    is_written: bool,
}

impl<'a> IdFile<'a> {
    fn new(path: &'a Path) -> Result<Self> {
        match File::create_new(path) {
            Ok(file) => Ok(Self { path, file, is_written: false }),
            Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists => Err(CliError::usage(format!(
                "container ID file found, make sure the other container isn't running or delete {}",
                path.display()
            ))),
            Err(error) => Err(CliError::file("write", path, &error)),
        }
    }

    fn write(mut self, id: &str) -> Result<()> {
        self.file.write_all(id.as_bytes()).map_err(|error| CliError::file("write", self.path, &error))?;
        self.is_written = true;
        Ok(())
    }
}

impl Drop for IdFile<'_> {
    fn drop(&mut self) {
        if !self.is_written {
            // It is empty: nothing is lost when it stays.
            let _ = std::fs::remove_file(self.path);
        }
    }
}
