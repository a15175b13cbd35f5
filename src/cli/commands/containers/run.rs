//! `swarm run`: make a container, join its streams, start it, and end as it does.

use super::attach::{self, Waiting, Wanted};
use super::create::CreateOptions;
use crate::client::signals;
use crate::client::stdio::{self, Ended, How};
use crate::client::{Client, segment};
use crate::error::{CliError, EXIT_USAGE, Result};
use crate::output::table::write_out;
use crate::output::terminal;
use api_types::ErrorCode;
use clap::Args;
use serde_json::json;

/// Exit codes for a program that may not be run, and for one that is not there, as shells have them.
const EXIT_NOT_RUN: u8 = 126;
const EXIT_NOT_FOUND: u8 = 127;

#[derive(Debug, Args)]
pub struct RunArgs {
    /// Start the container in the background and print its ID
    #[arg(short, long)]
    detach: bool,
    /// Key sequence that detaches and leaves the container running [default: ctrl-p,ctrl-q]
    #[arg(long, value_name = "KEYS")]
    detach_keys: Option<String>,
    /// Forward received signals to the container
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", default_value_t = true, action = clap::ArgAction::Set)]
    sig_proxy: bool,
    #[command(flatten)]
    options: CreateOptions,
    /// Image, followed by an optional command and its arguments
    #[arg(required = true, num_args = 1.., trailing_var_arg = true, value_names = ["IMAGE", "COMMAND"])]
    words: Vec<String>,
}

pub async fn run(client: &Client, args: RunArgs) -> Result<()> {
    let mut wanted = args.options.wanted(client, &args.words)?;
    let tty = wanted.has("/Tty");
    if args.detach {
        if args.options.names_streams() {
            return Err(CliError::usage("conflicting options: cannot specify both --attach and --detach"));
        }
        for field in ["AttachStdin", "AttachStdout", "AttachStderr", "StdinOnce"] {
            wanted.body[field] = json!(false);
        }
    } else {
        terminal::check_input(wanted.has("/AttachStdin"), tty)?;
    }
    let streams = Wanted {
        stdin: wanted.has("/AttachStdin"),
        stdout: wanted.has("/AttachStdout"),
        stderr: wanted.has("/AttachStderr"),
    };
    let (keys_text, keys) = stdio::keys(args.detach_keys.as_deref())?;
    let id = args.options.create(client, &wanted).await.map_err(coded)?;
    let path = format!("/containers/{}", segment(&id));
    let is_removed = args.options.is_removed();
    let run = async {
        let is_joined = streams != Wanted { stdin: false, stdout: false, stderr: false };
        // In this order nothing that it writes is missed, nor its end.
        let joined = match is_joined {
            true => Some(attach::open(client, &id, streams, &keys_text).await?),
            false => None,
        };
        let condition = if is_removed { "removed" } else { "next-exit" };
        let mut end = Waiting::begin(client, &id, Some(condition)).await?;
        start(client, &path, is_removed.then_some(&mut end)).await?;
        let Some(joined) = joined else {
            write_out(&format!("{id}\n"));
            return Ok(());
        };
        let how = How { stdin: streams.stdin, tty, keys, is_proxied: args.sig_proxy };
        let joined = stdio::join_sized(client, &path, joined, how);
        if streams.stdout || streams.stderr {
            return match joined.await? {
                Ended::Detached => Ok(()),
                Ended::Output => end.code().await,
            };
        }
        // Nothing comes that could end.
        tokio::select! {
            ended = joined => match ended? {
                Ended::Detached => Ok(()),
                Ended::Output => end.code().await,
            },
            code = end.code() => code,
        }
    };
    signals::proxied(client, &id, args.sig_proxy, run).await
}

/// Starts it. One that cannot be started and is to be removed is gone when this returns.
async fn start(client: &Client, path: &str, removed: Option<&mut Waiting>) -> Result<()> {
    let Err(error) = client.post(&format!("{path}/start"), &[], None).await else { return Ok(()) };
    if let Some(removed) = removed {
        // Why it did not start is what counts.
        let _ = removed.code().await;
    }
    Err(coded(error))
}

/// Gives a program that cannot be run the exit code of a shell, as Docker's client does.
fn coded(error: CliError) -> CliError {
    let CliError::Daemon { code, .. } = &error else { return error };
    let code = match code {
        Some(ErrorCode::ProgramMissing) => EXIT_NOT_FOUND,
        Some(ErrorCode::ProgramNotExecutable) => EXIT_NOT_RUN,
        _ => EXIT_USAGE,
    };
    CliError::Coded { message: error.to_string(), code }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_that_cannot_be_run_has_the_exit_code_of_a_shell() {
        let exit_code = |code| coded(CliError::Daemon { status: 400, code, message: String::new() }).code();
        assert_eq!(exit_code(Some(ErrorCode::ProgramMissing)), 127);
        assert_eq!(exit_code(Some(ErrorCode::ProgramNotExecutable)), 126);
        assert_eq!(exit_code(None), 125);
    }
}
