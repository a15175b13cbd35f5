//! `swarm login` and `logout`: credentials for registries, kept where docker's client keeps them.

use crate::client::Client;
use crate::client::credentials::{self, DEFAULT_KEY};
use crate::error::{CliError, Result};
use crate::json::text;
use crate::output::prompt;
use crate::output::table::write_out;
use clap::Args;
use serde_json::{Value, json};
use std::io::{IsTerminal as _, Read as _};

/// Bytes of a password on standard input; tokens have a few KiB.
const PASSWORD_BYTES_MAX: u64 = 64 << 10;

#[derive(Debug, Args)]
pub struct LoginArgs {
    /// Password (visible to other users of this host; prefer --password-stdin)
    #[arg(short, long, value_name = "PASSWORD")]
    password: Option<String>,
    /// Read the password from standard input
    #[arg(long)]
    password_stdin: bool,
    /// Registry username
    #[arg(short, long, value_name = "USER")]
    username: Option<String>,
    /// Registry [default: docker.io]
    #[arg(value_name = "SERVER")]
    server: Option<String>,
}

#[derive(Debug, Args)]
pub struct LogoutArgs {
    /// Registry [default: docker.io]
    #[arg(value_name = "SERVER")]
    server: Option<String>,
}

pub async fn login(client: &Client, args: LoginArgs) -> Result<()> {
    let server = server(args.server.as_deref());
    let username = args.username.clone().filter(|name| !name.is_empty());
    let password = given_password(&args, username.is_some())?;
    if username.is_none() && password.is_none() {
        let kept = credentials::find(server).await?;
        if let Some(kept) = kept.filter(|kept| !text(kept, "/password").is_empty()) {
            write_out("Authenticating with existing credentials...\n");
            match check(client, server, &kept).await {
                Ok(status) => {
                    write_out(&format!("{status}\n"));
                    return Ok(());
                }
                Err(CliError::Daemon { message, .. }) => {
                    eprintln!("Login did not succeed, error: Error response from daemon: {message}");
                }
                Err(error) => return Err(error),
            }
        }
    }
    if (username.is_none() || password.is_none()) && !std::io::stdin().is_terminal() {
        return Err(CliError::hinted(
            "Error: Cannot perform an interactive login from a non TTY device",
            "use --username and --password-stdin",
        ));
    }
    let username = match username {
        Some(username) => username,
        None => prompt::line("Username: ")?,
    };
    let password = match password {
        Some(password) => password,
        None => prompt::secret("Password: ")?,
    };
    if username.is_empty() || password.is_empty() {
        return Err(CliError::usage(format!(
            "Error: {} required",
            if username.is_empty() { "username" } else { "password" }
        )));
    }
    let status = check(client, server, &json!({ "username": username, "password": password })).await?;
    write_out(&format!("{status}\n"));
    Ok(())
}

/// The password of the command line or of standard input.
fn given_password(args: &LoginArgs, has_user: bool) -> Result<Option<String>> {
    if !args.password_stdin {
        if args.password.is_some() {
            eprintln!("WARNING! Using --password via the CLI is insecure. Use --password-stdin.");
        }
        return Ok(args.password.clone().filter(|password| !password.is_empty()));
    }
    if args.password.is_some() {
        return Err(CliError::usage("--password and --password-stdin are mutually exclusive"));
    }
    if !has_user {
        return Err(CliError::usage("Must provide --username with --password-stdin"));
    }
    let mut password = Vec::new();
    let read = std::io::stdin().lock().take(PASSWORD_BYTES_MAX).read_to_end(&mut password);
    read.map_err(|error| CliError::usage(format!("cannot read the password: {error}")))?;
    crate::secret_text::password(&password, "standard input").map(Some)
}

/// Has the daemon ask the registry, and keeps what it took.
async fn check(client: &Client, server: &str, auth: &Value) -> Result<String> {
    let mut auth = auth.clone();
    auth["serveraddress"] = server.into();
    let answer = client.post("/auth", &[], Some(&auth)).await?;
    let identity = text(&answer, "/IdentityToken");
    if !identity.is_empty() {
        auth["password"] = "".into();
        auth["identitytoken"] = identity.into();
    }
    if let Some(file) = credentials::keep(server, &auth).await? {
        eprintln!(
            "the password is stored unencrypted in {}; configure a credential helper (credsStore) to protect it",
            file.display()
        );
    }
    Ok(text(&answer, "/Status").to_owned())
}

pub async fn logout(args: LogoutArgs) -> Result<()> {
    let server = server(args.server.as_deref());
    write_out(&format!("Removing login credentials for {server}\n"));
    credentials::forget(server).await
}

fn server(given: Option<&str>) -> &str {
    given.map_or(DEFAULT_KEY, credentials::key)
}
