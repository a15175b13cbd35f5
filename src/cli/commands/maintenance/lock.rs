//! `swarm node lock`: runs a command while it holds the maintenance lock.
//!
//! The lock has no lease. If this process dies, the lock stays held until its node reboots or is removed, or an
//! operator releases it.

use super::follow::{self, retried};
use super::new_id;
use crate::client::endpoint::Host;
use crate::client::{Client, segment};
use crate::error::{CliError, EXIT_USAGE, Result};
use crate::json::text;
use crate::output::escape;
use crate::output::table::write_out;
use crate::output::warnings::{relay, warn};
use crate::platform::{self, Signal, Signals};
use crate::units::parse_duration_ns;
use clap::Args;
use serde_json::{Value, json};
use std::ffi::OsString;
use std::io::{self, IsTerminal as _};
use std::process::ExitStatus;
use std::time::Duration;
use swarm_model::warning::WarningCode;

/// Between attempts to take a lock that is held.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// For each phase of [`holding`]: the wait for a quorum, the work, and the recovery of the node.
const RESTART_TIMEOUT: Duration = Duration::from_secs(15 * 60);
/// For freeing the lock after a failure, which may have taken the only manager down.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(20);
/// Exit statuses as in a shell.
const EXIT_CANNOT_EXECUTE: u8 = 126;
const EXIT_NOT_FOUND: u8 = 127;

#[derive(Debug, Args)]
pub struct LockArgs {
    /// Node that the command works on [default: this host's node]
    #[arg(long, value_name = "NODE")]
    node: Option<String>,
    /// Drain the node first, and restore its availability afterwards
    #[arg(long)]
    drain: bool,
    /// Drain even without spare capacity
    #[arg(long, requires = "drain")]
    force: bool,
    /// Fail instead of waiting if the lock is held
    #[arg(long)]
    no_wait: bool,
    /// Give up if the node is not ready for the command in time, and report a command that takes longer [default: 30m]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration_ns)]
    timeout: Option<i64>,
    /// Free a lock whose holder is gone
    #[arg(long, conflicts_with_all = ["node", "drain", "no_wait", "timeout", "command"])]
    release: bool,
    /// Command to run on this host; its exit status is passed on
    #[arg(value_name = "COMMAND", last = true, required_unless_present = "release")]
    command: Vec<OsString>,
}

pub async fn run(client: &Client, args: LockArgs) -> Result<()> {
    let Some((program, arguments)) = args.command.split_first() else {
        client.post("/maintenance/release", &[], None).await?;
        write_out("lock released\n");
        return Ok(());
    };
    let (id, mut signals) = (new_id(), Signals::listen(&[Signal::Int, Signal::Term]).map_err(own_failure)?);
    let (request, is_local) = request(client, &args, &id).await.map_err(own_failure)?;
    let acquired = tokio::select! {
        acquired = acquire(client, &request, &id, args.no_wait) => acquired.map_err(own_failure),
        signal = signals.next() => Err(signal.exit()),
    };
    if let Err(error) = acquired {
        // Most likely it was never granted.
        let _ = client.post("/maintenance/release", &[("id", Some(&id))], None).await;
        return Err(error);
    }
    let ended = execute(tokio::process::Command::new(program).args(arguments), &mut signals).await;
    let (status, is_killed) = exit_status(program, ended);
    if is_local && systemctl::is_shutdown_pending().await {
        eprintln!("This host is shutting down. The lock is released when its node is back.");
    } else if is_killed {
        eprintln!(
            "The command was killed, so the lock stays held. Check the node and run \"swarm node lock --release\"."
        );
    } else {
        let released = tokio::select! {
            released = release(client, &id) => released,
            _ = signals.next() => Err(CliError::usage("interrupted")),
        };
        if let Err(error) = released {
            let message = format!("the lock may still be held (see \"swarm node maintain --status\"): {error}");
            return Err(CliError::Coded { message, code: status.err().map_or(EXIT_USAGE, |failure| failure.code()) });
        }
    }
    status
}

/// Does `work` on a node while it holds the lock, without a drain. Returns once the node has recovered.
///
/// Unlike a killed command, failed work frees the lock: the next holder still waits for a quorum.
pub async fn holding(client: &Client, node: &str, work: impl Future<Output = Result<()>>) -> Result<()> {
    let id = new_id();
    let mut signals = Signals::listen(&[Signal::Int, Signal::Term])?;
    let request = json!({ "ID": id, "Node": node, "Holder": holder(), "Timeout": RESTART_TIMEOUT.as_nanos() as u64 });
    let locked_work = async {
        acquire(client, &request, &id, false).await?;
        work.await?;
        release(client, &id).await
    };
    let outcome = tokio::select! {
        outcome = locked_work => outcome,
        signal = signals.next() => Err(signal.exit()),
    };
    if outcome.is_err() {
        let release = retried(async || client.post("/maintenance/release", &[("id", Some(&id))], None).await);
        let released = tokio::time::timeout(RELEASE_TIMEOUT, release).await;
        if !released.is_ok_and(|response| response.map_or_else(|error| error.is_not_found(), |_| true)) {
            eprintln!("The maintenance lock may still be held. To free it, run \"swarm node lock --release\".");
        }
    }
    outcome
}

/// The command's arguments may be secret, so they are not part of it.
fn holder() -> String {
    format!("process {} on {}", std::process::id(), platform::host_name().unwrap_or_default())
}

/// As in `docker run`, 125 tells a failure of swarm from one of the command.
fn own_failure(error: CliError) -> CliError {
    CliError::Coded { message: error.to_string(), code: EXIT_USAGE }
}

/// The request for the lock, and whether this process runs on the node that is locked.
async fn request(client: &Client, args: &LockArgs, id: &str) -> Result<(Value, bool)> {
    let host = platform::host_name().unwrap_or_default();
    let is_own_daemon = matches!(client.host(), Host::Unix(_));
    let name = args.node.as_deref().unwrap_or(if is_own_daemon { "self" } else { &host });
    // Not retried, so that a worker's daemon is an error at once.
    let node = client.get(&format!("/nodes/{}", segment(name))).await?;
    let is_local = is_own_daemon && name == "self" || text(&node, "/Description/Hostname") == host;
    let node = text(&node, "/ID");
    let request = json!({
        "ID": id, "Node": node, "Holder": holder(), "ReleaseOnReboot": is_local,
        "Drain": args.drain, "Force": args.force, "Timeout": args.timeout,
    });
    Ok((request, is_local))
}

async fn acquire(client: &Client, request: &Value, id: &str, no_wait: bool) -> Result<()> {
    let mut is_announced = false;
    let granted = loop {
        match retried(async || client.post("/maintenance/lock", &[], Some(request)).await).await {
            Err(CliError::Daemon { status: 409, message, .. }) if !no_wait => {
                if !std::mem::replace(&mut is_announced, true) {
                    eprintln!("Waiting: {}", escape::line(&message));
                }
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
            response => break response?,
        }
    };
    relay(&granted);
    let may_run = |run: &Value| text(run, "/Nodes/0/State") == "running";
    follow::until(client, id, progress, may_run).await.map(drop)
}

/// Returns once the node has recovered and the lock is free.
async fn release(client: &Client, id: &str) -> Result<()> {
    match retried(async || client.post("/maintenance/release", &[("id", Some(id))], None).await).await {
        Err(error) if error.is_not_found() => {
            warn(WarningCode::LikelyMistake, "the lock had been released already");
            Ok(())
        }
        Err(error) => Err(error),
        Ok(_) => {
            let is_free = |run: &Value| !matches!(text(run, "/State"), "running" | "paused");
            follow::until(client, id, progress, is_free).await.map(drop)
        }
    }
}

/// Standard output is the command's, and cron would mail anything on standard error.
fn progress(line: &str) {
    if io::stderr().is_terminal() {
        eprint!("{line}");
    }
}

async fn execute(command: &mut tokio::process::Command, signals: &mut Signals) -> io::Result<ExitStatus> {
    let mut child = command.spawn()?;
    loop {
        tokio::select! {
            status = child.wait() => return status,
            // A terminal sends SIGINT to the command too.
            signal = signals.next() => if signal == Signal::Term {
                platform::terminate(&mut child)?;
            },
        }
    }
}

/// This process's result, and whether the command was killed by a signal.
fn exit_status(program: &OsString, ended: io::Result<ExitStatus>) -> (Result<()>, bool) {
    match ended.map(|status| (status.code(), platform::killed_by(status))) {
        Ok((Some(0), _)) => (Ok(()), false),
        Ok((Some(code), _)) => (Err(CliError::exit(code.into())), false),
        Ok((None, signal)) => (Err(platform::exit_by_signal(signal.unwrap_or_default())), true),
        Err(error) => {
            let code = if error.kind() == io::ErrorKind::NotFound { EXIT_NOT_FOUND } else { EXIT_CANNOT_EXECUTE };
            (Err(CliError::Coded { message: format!("cannot run {}: {error}", program.display()), code }), false)
        }
    }
}
