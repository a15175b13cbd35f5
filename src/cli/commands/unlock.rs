//! `swarm unlock` and `swarm unlock-key`: of managers whose state is locked while they do not run.

use crate::Context;
use crate::client::Client;
use crate::error::{CliError, Result};
use crate::json::{flag, int, text};
use crate::output::table::write_out;
use crate::platform::{Input, InputMode};
use clap::Args;
use serde_json::json;
use std::io::IsTerminal as _;

#[derive(Debug, Args)]
pub struct UnlockKeyArgs {
    /// Print only the key
    #[arg(short, long)]
    quiet: bool,
    /// Replace the unlock key; the old one stops working
    #[arg(long)]
    rotate: bool,
}

pub async fn key(context: &Context, args: UnlockKeyArgs) -> Result<()> {
    let client = context.client().await?;
    if args.rotate {
        let swarm = client.get("/swarm").await?;
        if !flag(&swarm, "/Spec/EncryptionConfig/AutoLockManagers") {
            return Err(CliError::usage("cannot rotate because autolock is not turned on"));
        }
        let version = int(&swarm, "/Version/Index").to_string();
        let query = [("version", Some(version.as_str())), ("rotateManagerUnlockKey", Some("true"))];
        client.post("/swarm/update", &query, Some(&swarm["Spec"])).await?;
        if !args.quiet {
            write_out("Successfully rotated manager unlock key.\n\n");
        }
    }
    let key = fetch(&client).await?;
    write_out(&if args.quiet { format!("{key}\n") } else { advice(&key) });
    Ok(())
}

async fn fetch(client: &Client) -> Result<String> {
    let answer = client.get("/swarm/unlockkey").await?;
    match text(&answer, "/UnlockKey") {
        "" => Err(CliError::usage("no unlock key is set")),
        key => Ok(key.to_owned()),
    }
}

/// Prints the key of a cluster whose managers are locked from now on.
pub async fn tell(client: &Client) -> Result<()> {
    write_out(&advice(&fetch(client).await?));
    Ok(())
}

fn advice(key: &str) -> String {
    format!(
        "To unlock a manager after it restarts, run \"swarm unlock\" and enter this key:\n\n    {key}\n\nStore the key safely: without it, a restarted manager cannot be unlocked.\n"
    )
}

pub async fn unlock(context: &Context) -> Result<()> {
    let client = context.client().await?;
    let info = client.get("/info").await?;
    match text(&info, "/Swarm/LocalNodeState") {
        "inactive" => return Err(CliError::usage("Error: This node is not part of a swarm")),
        "locked" => {}
        _ => return Err(CliError::usage("Error: swarm is not locked")),
    }
    let key = read_key()?;
    client.post("/swarm/unlock", &[], Some(&json!({ "UnlockKey": key }))).await.map(drop)
}

/// A line of standard input; of a terminal without showing it.
fn read_key() -> Result<String> {
    let input = std::io::stdin();
    let hidden = input.is_terminal().then(|| InputMode::set(Input::Hidden)).transpose();
    let hidden = hidden.map_err(|error| CliError::usage(format!("cannot turn off terminal echo: {error}")))?;
    if hidden.is_some() {
        eprint!("Enter unlock key: ");
    }
    let key = crate::output::prompt::line("");
    if hidden.is_some() {
        eprintln!();
    }
    Ok(key?.trim().to_owned())
}
