//! `swarm exec`, `service exec` and `task exec`: a further process in a container, on whatever node it is.

use crate::client::stdio::{self, Ended, How};
use crate::client::{Client, filter, segment};
use crate::commands::service::{self, parse};
use crate::commands::tasks::Names;
use crate::error::{CliError, Result};
use crate::json::{int, set, text};
use crate::output::terminal::{self, Size};
use crate::output::warnings::warn;
use crate::units::short_id;
use clap::Args;
use serde_json::{Value, json};
use std::io::IsTerminal as _;
use std::path::PathBuf;
use swarm_model::warning::WarningCode;

#[derive(Debug, Default, Args)]
pub struct ExecOptions {
    /// Run the command in the background
    #[arg(short, long)]
    detach: bool,
    /// Key sequence that detaches and leaves the command running [default: ctrl-p,ctrl-q]
    #[arg(long, value_name = "KEYS")]
    detach_keys: Option<String>,
    /// Set an environment variable, KEY=VALUE; KEY alone copies the value from your environment (repeatable)
    #[arg(short, long, value_name = "VARIABLE")]
    env: Vec<String>,
    /// Read environment variables from a file (repeatable)
    #[arg(long, value_name = "FILE")]
    env_file: Vec<PathBuf>,
    /// Keep standard input open and forward it
    #[arg(short, long)]
    interactive: bool,
    /// Grant the command all capabilities
    #[arg(long)]
    privileged: bool,
    /// Allocate a terminal (TTY)
    #[arg(short, long)]
    tty: bool,
    /// Do not allocate a terminal
    #[arg(short = 'T', long, alias = "no-TTY", overrides_with = "tty")]
    no_tty: bool,
    /// User to run as, NAME|UID[:GROUP|GID]
    #[arg(short, long, value_name = "USER")]
    user: Option<String>,
    /// Working directory in the container
    #[arg(short, long, value_name = "DIR")]
    workdir: Option<String>,
    /// Sent in place of standard input.
    #[arg(skip)]
    input: Option<std::sync::Arc<std::fs::File>>,
}

#[derive(Debug, Args)]
pub struct ExecArgs {
    #[command(flatten)]
    options: ExecOptions,
    /// Container, followed by the command and its arguments
    #[arg(required = true, num_args = 2.., trailing_var_arg = true, value_names = ["CONTAINER", "COMMAND"])]
    words: Vec<String>,
}

#[derive(Debug, Args)]
pub struct ServiceExecArgs {
    #[command(flatten)]
    options: ExecOptions,
    /// Service, or one of its tasks by slot (web.2) or by node, followed by the command and its arguments
    #[arg(required = true, num_args = 2.., trailing_var_arg = true, value_names = ["SERVICE[.SLOT]", "COMMAND"])]
    words: Vec<String>,
}

#[derive(Debug, Args)]
pub struct TaskExecArgs {
    #[command(flatten)]
    options: ExecOptions,
    /// Task, followed by the command and its arguments
    #[arg(required = true, num_args = 2.., trailing_var_arg = true, value_names = ["TASK", "COMMAND"])]
    words: Vec<String>,
}

pub async fn run(client: &Client, args: ExecArgs) -> Result<()> {
    let (container, command) = parted(&args.words)?;
    args.options.run(client, container, command).await
}

/// In a running task of a service. Which one is told on standard error: the next call may find another.
pub async fn in_service(client: &Client, args: ServiceExecArgs) -> Result<()> {
    let (name, command) = parted(&args.words)?;
    let (task, description) = running_task(client, name).await?;
    eprintln!("{description}");
    let input = crate::platform::duplicate(&std::io::stdin()).and_then(|file| file.metadata());
    if !args.options.interactive && input.is_ok_and(|it| it.is_file() && it.len() > 0) {
        warn(WarningCode::LikelyMistake, "the command does not get the file on standard input; add -i to pass it");
    }
    args.options.run(client, container_of(&task)?, command).await
}

/// A running task of `SERVICE[.SLOT]`, and a line that says which one it is.
pub async fn running_task(client: &Client, name: &str) -> Result<(Value, String)> {
    let (service, slot) = match service::find(client, name).await {
        Ok(service) => (service, None),
        Err(error) => match name.rsplit_once('.') {
            Some((service, slot)) => (service::find(client, service).await.map_err(|_| error)?, Some(slot)),
            None => return Err(error),
        },
    };
    let names = Names::fetch(client).await?;
    let filters = filter::with(&[], &[("service", text(&service, "/ID")), ("desired-state", "running")])?;
    let tasks = client.list("/tasks", &[("filters", filters.as_deref())]).await?;
    let task = choose(&tasks, &names, slot).ok_or_else(|| {
        let name = text(&service, "/Spec/Name");
        CliError::hinted(
            format!("{} has no running task", slot.map_or_else(|| name.to_owned(), |slot| format!("{name}.{slot}"))),
            format!("\"swarm service ps {name}\" shows why"),
        )
    })?;
    let (container, node) = (container_of(task)?, names.node(text(task, "/NodeID")));
    Ok((task.clone(), format!("{} on {node}, container {}", names.task(task), short_id(container))))
}

pub async fn in_task(client: &Client, args: TaskExecArgs) -> Result<()> {
    let (name, command) = parted(&args.words)?;
    let task = client.get(&format!("/tasks/{}", segment(name))).await?;
    args.options.run(client, container_of(&task)?, command).await
}

pub(crate) fn parted(words: &[String]) -> Result<(&str, &[String])> {
    match words {
        [name, command @ ..] if !command.is_empty() => Ok((name, command)),
        [..] => Err(CliError::usage("no command specified")),
    }
}

/// The first running task in the order of names, of the slot or on the node that is asked for.
fn choose<'a>(tasks: &'a [Value], names: &Names, slot: Option<&str>) -> Option<&'a Value> {
    let is_meant = |task: &&Value| {
        let node = text(task, "/NodeID");
        let own = names.task(task);
        slot.is_none_or(|slot| {
            own.rsplit_once('.').is_some_and(|(_, own)| own == slot) || node == slot || names.node(node) == slot
        })
    };
    let running = tasks.iter().filter(|task| text(task, "/Status/State") == "running");
    running.filter(is_meant).min_by(|a, b| crate::commands::common::natural(&names.task(a), &names.task(b)))
}

fn container_of(task: &Value) -> Result<&str> {
    match text(task, "/Status/ContainerStatus/ContainerID") {
        "" => Err(CliError::usage(format!(
            "task {} has no container: it is {}",
            text(task, "/ID"),
            text(task, "/Status/State")
        ))),
        id => Ok(id),
    }
}

impl ExecOptions {
    pub(crate) fn interactive() -> Self {
        Self { interactive: true, ..Self::default() }
    }

    pub(crate) fn reading(file: std::fs::File) -> Self {
        Self { input: Some(file.into()), ..Self::interactive() }
    }

    /// Compose's default.
    pub(crate) fn with_terminal_if_in_one(self) -> Self {
        let is_terminal = std::io::stdin().is_terminal() && std::io::stdout().is_terminal();
        Self { tty: is_terminal && !self.no_tty && !self.detach, ..self }
    }

    /// Runs it to its end; its exit code becomes ours.
    pub(crate) async fn run(&self, client: &Client, container: &str, command: &[String]) -> Result<()> {
        let (keys_text, keys) = stdio::keys(self.detach_keys.as_deref())?;
        let path = format!("/containers/{}", segment(container));
        let request = self.request(command, &keys_text)?;
        // That the container is not there is told before what is wrong with our input.
        client.get(&format!("{path}/json")).await?;
        if !self.detach {
            terminal::check_input(self.interactive, self.tty)?;
        }
        let made = client.post(&format!("{path}/exec"), &[], Some(&request)).await?;
        let exec = format!("/exec/{}", segment(text(&made, "/Id")));
        let mut start = json!({ "Detach": self.detach, "Tty": self.tty });
        if self.tty {
            set(&mut start, "/ConsoleSize", console_size());
        }
        if self.detach {
            return client.post(&format!("{exec}/start"), &[], Some(&start)).await.map(drop);
        }
        let streams = client.streams(&format!("{exec}/start"), &[], Some(&start)).await?;
        let how = How { stdin: self.interactive, tty: self.tty, keys, is_proxied: false };
        let ended = match &self.input {
            Some(file) => {
                let input =
                    file.try_clone().map_err(|error| CliError::usage(format!("cannot read the input: {error}")))?;
                stdio::join_reading(streams, how, Some(input.into())).await?
            }
            None => stdio::join_sized(client, &exec, streams, how).await?,
        };
        match ended {
            Ended::Detached => return Err(stdio::detached()),
            Ended::Output => {}
        }
        match int(&client.get(&format!("{exec}/json")).await?, "/ExitCode") {
            0 => Ok(()),
            code => Err(CliError::exit(code)),
        }
    }

    /// API `ExecConfig`.
    fn request(&self, command: &[String], keys: &str) -> Result<Value> {
        let mut request = json!({
            "Cmd": command,
            "AttachStdin": self.interactive && !self.detach,
            "AttachStdout": !self.detach,
            "AttachStderr": !self.detach,
            "Detach": self.detach,
            "Tty": self.tty,
            "Privileged": self.privileged,
            "User": self.user.as_deref().unwrap_or(""),
            "WorkingDir": self.workdir.as_deref().unwrap_or(""),
            "DetachKeys": keys,
            "Env": parse::environment(&self.env_file, &self.env)?,
        });
        if self.tty {
            set(&mut request, "/ConsoleSize", console_size());
        }
        Ok(request)
    }
}

/// Rows and columns; zeros when they are not known.
fn console_size() -> Value {
    let Size { rows, columns } = terminal::size().unwrap_or(Size { rows: 0, columns: 0 });
    json!([rows, columns])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_running_task_is_chosen_by_its_slot_its_node_or_as_the_first() {
        let task = |slot: i64, node: &str, state: &str| json!({ "ID": format!("t{slot}"), "ServiceID": "web", "Slot": slot, "NodeID": node, "Status": { "State": state } });
        let tasks = [task(10, "n1", "running"), task(1, "n1", "starting"), task(2, "n2", "running")];
        let names = Names::default();
        let chosen = |slot| choose(&tasks, &names, slot).map(|task| text(task, "/ID"));
        assert_eq!(chosen(None), Some("t2"), "the first that runs");
        assert_eq!(chosen(Some("10")), Some("t10"));
        assert_eq!(chosen(Some("n1")), Some("t10"));
        assert_eq!(chosen(Some("1")), None, "it does not run yet");
    }
}
