//! `swarm service run SERVICE COMMAND` and `swarm debug`: a command in a task of its own, which is then removed.

use super::stall::TimeoutOption;
use super::{parse, path};
use crate::client::stdio::{self, Ended, How};
use crate::client::{Client, filter, registry_auth, segment, signals};
use crate::commands::containers::attach::{self, Wanted};
use crate::commands::containers::exec;
use crate::commands::image::cluster;
use crate::error::{CliError, Result};
use crate::json::{set, text, texts};
use crate::output::table::write_out;
use crate::output::terminal;
use crate::output::warnings::{relay, warn};
use crate::platform::{Signal, Signals};
use clap::Args;
use serde_json::{Value, json};
use std::cell::Cell;
use std::io::IsTerminal as _;
use std::time::{Duration, Instant};
use swarm_model::progress::{Advance, Stall};
use swarm_model::warning::WarningCode;

/// A task is polled after a tenth of the time that it has taken so far, within these bounds.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(4);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(100);
/// Docker's exit code for a command that could not be run.
const EXIT_NOT_RUN: u8 = 125;

#[derive(Debug, Args)]
pub struct CommandOptions {
    /// Replace the image's entrypoint; "" removes it
    #[arg(long, value_name = "PROGRAM")]
    entrypoint: Option<String>,
    /// Set an environment variable, KEY=VALUE; KEY alone copies the value from your environment (repeatable)
    #[arg(short, long, value_name = "VARIABLE")]
    env: Vec<String>,
    /// Forward standard input, which is the default
    #[arg(short, long, default_value = "true")]
    interactive: bool,
    /// Allocate a terminal, which is the default if the command runs in one
    #[arg(short, long, conflicts_with = "no_tty")]
    tty: bool,
    /// Do not allocate a terminal
    #[arg(short = 'T', long, alias = "no-TTY")]
    no_tty: bool,
    /// User to run as, NAME|UID[:GROUP|GID]
    #[arg(short, long, value_name = "USER")]
    user: Option<String>,
    /// Working directory in the container
    #[arg(short, long, value_name = "DIR")]
    workdir: Option<String>,
}

#[derive(Debug, Args)]
pub struct DebugArgs {
    /// Image with the tools [default: busybox:1, or busybox:stable if that is a cluster image]
    #[arg(long, env = "SWARM_DEBUG_IMAGE", hide_env_values = true)]
    image: Option<String>,
    /// Send your registry credentials to the cluster so that the node can pull the image
    #[arg(long)]
    with_registry_auth: bool,
    #[command(flatten)]
    options: CommandOptions,
    #[command(flatten)]
    timeout: TimeoutOption,
    /// Service, or one of its tasks by slot (web.2) or by node
    #[arg(value_name = "SERVICE[.SLOT]")]
    service: String,
    /// Command and its arguments [default: sh]
    #[arg(trailing_var_arg = true, value_name = "COMMAND")]
    command: Vec<String>,
}

/// The default of 0.3.0, which a cluster without a registry may have loaded.
const EARLIER_DEBUG_IMAGE: &str = "busybox:stable";

pub async fn debug(client: &Client, args: DebugArgs) -> Result<()> {
    let (task, description) = exec::running_task(client, &args.service).await?;
    eprintln!("{description}; its files are in /proc/1/root");
    let command = if args.command.is_empty() { vec!["sh".to_owned()] } else { args.command };
    let mut request = args.options.request(&command, false)?;
    let image = match args.image {
        Some(image) => image,
        None if cluster::lookup(client, EARLIER_DEBUG_IMAGE).await?.is_some() => EARLIER_DEBUG_IMAGE.to_owned(),
        None => "busybox:1".to_owned(),
    };
    set(&mut request, "/Debug", json!({ "Image": compose::image_name(&image), "Task": task["ID"] }));
    let headers = if args.with_registry_auth { registry_auth::auth_header(&image).await } else { Vec::new() };
    Job::create(client, text(&task, "/ServiceID"), &request, &headers, args.timeout).await?.attend(&request).await
}

/// `swarm service run` with a command.
pub async fn run(
    client: &Client,
    service: &str,
    (options, command): (&CommandOptions, &[String]),
    detach: bool,
    timeout: TimeoutOption,
) -> Result<()> {
    let request = options.request(command, detach)?;
    Job::create(client, service, &request, &[], timeout).await?.launch(&request, detach).await
}

/// `swarm compose run`, for the API spec of a service that need not be deployed.
pub(crate) async fn run_spec(
    client: &Client,
    spec: Value,
    (options, command): (&CommandOptions, &[String]),
    headers: &[(&str, String)],
    detach: bool,
) -> Result<()> {
    let (name, own) = (text(&spec, "/Name").to_owned(), texts(&spec, "/TaskTemplate/ContainerSpec/Args"));
    let mut request =
        options.request(if command.is_empty() && !options.has_entrypoint() { &own } else { command }, detach)?;
    if let Some(line) = options.entrypoint.as_ref().filter(|line| !line.is_empty()) {
        let (words, _) =
            compose::split_like_compose(line).map_err(|why| CliError::flag(format!("invalid --entrypoint: {why}")))?;
        set(&mut request, "/Entrypoint", words);
    }
    set(&mut request, "/Spec", spec);
    Job::create(client, &name, &request, headers, TimeoutOption::default()).await?.launch(&request, detach).await
}

impl CommandOptions {
    /// Whether one of them is set.
    pub fn is_given(&self) -> bool {
        self.entrypoint.is_some() || !self.env.is_empty() || self.user.is_some() || self.workdir.is_some()
    }

    pub fn has_entrypoint(&self) -> bool {
        self.entrypoint.is_some()
    }

    fn request(&self, command: &[String], detach: bool) -> Result<Value> {
        let is_terminal = std::io::stdin().is_terminal() && std::io::stdout().is_terminal();
        let tty = self.tty || is_terminal && !self.no_tty && !detach;
        terminal::check_input(!detach, tty)?;
        Ok(json!({
            "Cmd": command,
            "Entrypoint": self.entrypoint.as_ref().map(|program| [program]),
            "Env": parse::environment(&[], &self.env)?,
            "User": self.user,
            "WorkingDir": self.workdir,
            "Tty": tty,
            "OpenStdin": !detach && self.interactive,
        }))
    }
}

struct Job<'a> {
    client: &'a Client,
    id: String,
    name: String,
    timeout: TimeoutOption,
    is_started: Cell<bool>,
}

pub(crate) fn has_ended(task: &Value) -> bool {
    matches!(text(task, "/Status/State"), "complete" | "failed" | "rejected" | "shutdown" | "orphaned" | "remove")
}

impl<'a> Job<'a> {
    async fn create(
        client: &'a Client,
        service: &str,
        request: &Value,
        headers: &[(&str, String)],
        timeout: TimeoutOption,
    ) -> Result<Self> {
        let route = format!("{}/one-off", path(service));
        let created = client.post_with_headers(&route, &[], headers, request).await?;
        relay(&created);
        let [id, name] = ["/ID", "/Name"].map(|field| text(&created, field).to_owned());
        Ok(Self { client, id, name, timeout, is_started: Cell::new(false) })
    }

    async fn start(&self) -> Result<()> {
        self.is_started.set(true);
        self.client.post(&format!("{}/run", path(&self.id)), &[], None).await.map(drop)
    }

    async fn launch(&self, request: &Value, detach: bool) -> Result<()> {
        if !detach {
            return self.attend(request).await;
        }
        self.start().await?;
        write_out(&format!("{}\n", self.name));
        Ok(())
    }

    /// Runs it to its end, and removes it. Its exit code becomes ours.
    async fn attend(&self, request: &Value) -> Result<()> {
        let result = self.run(request["Tty"] == true, request["OpenStdin"] == true).await;
        // A migration should not die with a laptop's connection, or with that between two nodes.
        let is_over = matches!(result, Ok(Ended::Output) | Err(CliError::Exit(_) | CliError::Coded { .. }));
        if self.is_started.get() && !is_over {
            eprintln!("the command may still be running; see \"swarm service logs {}\"", self.name);
        } else if let Err(error) = self.client.delete(&path(&self.id), &[]).await {
            warn(WarningCode::Incomplete, format!("cannot remove {}: {error}", self.name));
        }
        result.map(drop)
    }

    async fn run(&self, tty: bool, stdin: bool) -> Result<Ended> {
        let mut interrupts = Signals::listen(&[Signal::Int, Signal::Term])?;
        let task = tokio::select! {
            task = self.until(|task| text(task, "/Status/State") == "ready") => task?,
            signal = interrupts.next() => return Err(signal.exit()),
        };
        if !has_ended(&task) {
            let container = text(&task, "/Status/ContainerStatus/ContainerID");
            let (keys_text, keys) = stdio::keys(None)?;
            let wanted = Wanted { stdin, stdout: true, stderr: true };
            let streams = attach::open(self.client, container, wanted, &keys_text).await?;
            let attached = async {
                self.start().await?;
                // Only a running container's terminal can be resized.
                if tty {
                    self.until(|task| text(task, "/Status/State") == "running").await?;
                }
                let how = How { stdin, tty, keys, is_proxied: !tty };
                stdio::join_sized(self.client, &format!("/containers/{}", segment(container)), streams, how).await
            };
            if signals::proxied(self.client, container, !tty, attached).await? == Ended::Detached {
                return Ok(Ended::Detached);
            }
        }
        let task = tokio::select! {
            task = self.until(|_| false) => task?,
            // The output also ends when the node is lost, or when the command closes it.
            () = tokio::time::sleep(Duration::from_secs(30)) => {
                let cause = "the command's output ended, but its exit was not reported".to_owned();
                return Err(CliError::Broken { host: self.client.host().to_string(), cause });
            }
        };
        let code = task.pointer("/Status/ContainerStatus/ExitCode").and_then(Value::as_i64).filter(|code| *code != 0);
        let error = Some(text(&task, "/Status/Err")).filter(|error| !error.is_empty()).unwrap_or("it was stopped");
        match (text(&task, "/Status/State"), code) {
            ("complete", _) => Ok(Ended::Output),
            (_, Some(code)) if text(&task, "/Status/Cause") == swarm_model::Cause::Exited.name() => {
                Err(CliError::exit(code))
            }
            (_, code) => Err(CliError::Coded {
                message: format!("the command did not complete: {error}"),
                code: code.and_then(|code| u8::try_from(code).ok()).unwrap_or(EXIT_NOT_RUN),
            }),
        }
    }

    /// The job's task, once it is as wanted or has ended.
    async fn until(&self, is_wanted: impl Fn(&Value) -> bool) -> Result<Value> {
        let filters = filter::with(&[], &[("service", &self.id)])?;
        let began = Instant::now();
        let mut stall = Stall::default();
        loop {
            let tasks = self.client.list("/tasks", &[("filters", filters.as_deref())]).await?;
            let task = tasks.into_iter().max_by_key(|task| text(task, "/CreatedAt").to_owned()).unwrap_or_default();
            if is_wanted(&task) || has_ended(&task) {
                return Ok(task);
            }
            let status = ["/Status/State", "/Status/Message", "/Status/Err"].map(|at| text(&task, at));
            let advance = Advance { mark: Advance::mark_of(&status[..2]), ..Advance::default() };
            if stall.has_expired(advance, self.timeout.limit(), swarm_model::Mono::default() + began.elapsed()) {
                let reason = status.iter().rfind(|part| !part.is_empty()).unwrap_or(&"it has no task");
                let message = format!("the command does not start: {reason}");
                return Err(CliError::Coded { message, code: EXIT_NOT_RUN });
            }
            tokio::time::sleep((began.elapsed() / 10).clamp(POLL_INTERVAL_MIN, POLL_INTERVAL_MAX)).await;
        }
    }
}
