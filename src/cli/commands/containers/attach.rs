//! `swarm attach` and `swarm start`: the streams of a container's own program.

use crate::client::signals;
use crate::client::stdio::{self, Ended, How};
use crate::client::{Client, segment};
use crate::error::{CliError, Result};
use crate::json::{flag, int, text};
use crate::output::table::write_out;
use crate::output::terminal;
use clap::Args;
use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use hyper::Method;
use serde_json::Value;

/// Exit code when the end of a container cannot be learned (docker's).
const EXIT_UNKNOWN: u8 = 125;

#[derive(Debug, Args)]
pub struct AttachArgs {
    /// Key sequence that detaches and leaves the container running [default: ctrl-p,ctrl-q]
    #[arg(long, value_name = "KEYS")]
    detach_keys: Option<String>,
    /// Do not forward standard input to the container
    #[arg(long)]
    no_stdin: bool,
    /// Forward received signals to the container
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", default_value_t = true, action = clap::ArgAction::Set)]
    sig_proxy: bool,
    #[arg(value_name = "CONTAINER")]
    container: String,
}

/// Which streams of a container are wanted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Wanted {
    pub stdin: bool,
    pub stdout: bool,
    pub stderr: bool,
}

/// Asks for them. What is written from now on is kept until it is read.
pub async fn open(client: &Client, id: &str, wanted: Wanted, keys: &str) -> Result<crate::client::Streams> {
    let flag = |wanted: bool| wanted.then_some("1");
    let query = [
        ("detachKeys", Some(keys).filter(|keys| !keys.is_empty())),
        ("stderr", flag(wanted.stderr)),
        ("stdin", flag(wanted.stdin)),
        ("stdout", flag(wanted.stdout)),
        ("stream", Some("1")),
    ];
    client.streams(&format!("/containers/{}/attach", segment(id)), &query, None).await
}

/// The end of a container, waited for before it is started or attached to, so that it cannot be missed.
pub struct Waiting(BoxStream<'static, Result<Value>>);

impl Waiting {
    /// `condition`: API `ContainerWait`; none is "not running".
    pub async fn begin(client: &Client, id: &str, condition: Option<&str>) -> Result<Self> {
        let path = format!("/containers/{}/wait", segment(id));
        client.objects(Method::POST, &path, &[("condition", condition)], &[], None).await.map(Self)
    }

    /// Waits for it. The program's exit code becomes ours.
    pub async fn code(&mut self) -> Result<()> {
        let unknown =
            |why: &str| CliError::Coded { message: format!("error waiting for container: {why}"), code: EXIT_UNKNOWN };
        let ended = match self.0.next().await {
            Some(Ok(ended)) => ended,
            Some(Err(error)) => return Err(unknown(&error.to_string())),
            None => return Err(unknown("the daemon closed the connection before the container exited")),
        };
        match (text(&ended, "/Error/Message"), int(&ended, "/StatusCode")) {
            ("", 0) => Ok(()),
            ("", code) => Err(CliError::exit(code)),
            (why, _) => Err(unknown(why)),
        }
    }
}

/// The container, if it can be attached to.
async fn running(client: &Client, name: &str) -> Result<Value> {
    let container = client.get(&format!("/containers/{}/json", segment(name))).await?;
    let why = if !flag(&container, "/State/Running") {
        "cannot attach to a stopped container, start it first"
    } else if flag(&container, "/State/Paused") {
        "cannot attach to a paused container, unpause it first"
    } else if flag(&container, "/State/Restarting") {
        "cannot attach to a restarting container, wait until it is running"
    } else {
        return Ok(container);
    };
    Err(CliError::usage(why))
}

pub async fn attach(client: &Client, args: AttachArgs) -> Result<()> {
    let (keys_text, keys) = stdio::keys(args.detach_keys.as_deref())?;
    let mut end = Waiting::begin(client, &args.container, None).await?;
    let container = running(client, &args.container).await?;
    let tty = flag(&container, "/Config/Tty");
    terminal::check_input(!args.no_stdin, tty)?;
    let stdin = !args.no_stdin && flag(&container, "/Config/OpenStdin");
    let is_proxied = args.sig_proxy && !tty;
    let streams = open(client, &args.container, Wanted { stdin, stdout: true, stderr: true }, &keys_text).await?;
    // It may have ended in between, and then nobody would end the streams.
    running(client, &args.container).await?;
    let how = How { stdin, tty, keys, is_proxied };
    let path = format!("/containers/{}", segment(&args.container));
    if tty && let Some(terminal::Size { rows, columns }) = terminal::size() {
        // A program draws itself anew when its size changes: the right one follows.
        let (rows, columns) = (rows.saturating_add(1).to_string(), columns.saturating_add(1).to_string());
        let _ = client.post(&format!("{path}/resize"), &[("h", Some(&rows)), ("w", Some(&columns))], None).await;
    }
    let joined = stdio::join_sized(client, &path, streams, how);
    match signals::proxied(client, &args.container, is_proxied, joined).await? {
        Ended::Detached => Err(stdio::detached()),
        Ended::Output => end.code().await,
    }
}

#[derive(Debug, Args)]
pub struct StartArgs {
    /// Attach to the container's output and forward signals to it
    #[arg(short, long)]
    attach: bool,
    /// Key sequence that detaches and leaves the container running [default: ctrl-p,ctrl-q]
    #[arg(long, value_name = "KEYS")]
    detach_keys: Option<String>,
    /// Forward standard input to the container
    #[arg(short, long)]
    interactive: bool,
    #[arg(required = true, value_name = "CONTAINER")]
    containers: Vec<String>,
}

pub async fn start(client: &Client, args: StartArgs) -> Result<()> {
    let (keys_text, keys) = stdio::keys(args.detach_keys.as_deref())?;
    if !args.attach && !args.interactive {
        return start_all(client, &args.containers).await;
    }
    let [name] = args.containers.as_slice() else {
        return Err(CliError::usage("you cannot start and attach multiple containers at once"));
    };
    let container = client.get(&format!("/containers/{}/json", segment(name))).await?;
    let (id, tty) = (text(&container, "/Id"), flag(&container, "/Config/Tty"));
    let stdin = args.interactive && flag(&container, "/Config/OpenStdin");
    let streams = open(client, id, Wanted { stdin, stdout: true, stderr: true }, &keys_text).await?;
    let condition = if flag(&container, "/HostConfig/AutoRemove") { "removed" } else { "next-exit" };
    let mut end = Waiting::begin(client, id, Some(condition)).await?;
    let path = format!("/containers/{}", segment(id));
    let how = How { stdin, tty, keys, is_proxied: !tty };
    // The container starts only once signals are forwarded to it.
    let joined = async {
        client.post(&format!("{path}/start"), &[], None).await?;
        stdio::join_sized(client, &path, streams, how).await
    };
    match signals::proxied(client, id, !tty, joined).await? {
        Ended::Detached => Ok(()),
        Ended::Output => end.code().await,
    }
}

async fn start_all(client: &Client, names: &[String]) -> Result<()> {
    let mut failed = Vec::new();
    for name in names {
        match client.post(&format!("/containers/{}/start", segment(name)), &[], None).await {
            Ok(_) => write_out(&format!("{name}\n")),
            Err(error @ CliError::Connect { .. }) => return Err(error),
            Err(error) => {
                eprintln!("{error}");
                failed.push(name.as_str());
            }
        }
    }
    if failed.is_empty() {
        return Ok(());
    }
    Err(CliError::usage(format!("failed to start containers: {}", failed.join(", "))))
}
