//! `swarm token`: who may use the API from elsewhere, or for less than everything.

use crate::Context;
use crate::client::{Client, segment};
use crate::commands::common::each;
use crate::error::{CliError, Result};
use crate::json::{flag, set, text};
use crate::output::table::{Output, Table, write_out};
use crate::platform;
use crate::units::{ago, parse_long_duration_ns};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clap::{Args, Subcommand};
use pki::{NodeKey, pem, write_private_file};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use time::OffsetDateTime;

const TOKENS: Table = Table {
    headers: &[
        ("ID", "ID"),
        ("Name", "NAME"),
        ("Scope", "SCOPE"),
        ("Stacks", "STACKS"),
        ("CreatedAt", "CREATED"),
        ("ExpiresAt", "EXPIRES"),
    ],
    template: "{{.Name}}\t{{.Scope}}\t{{.Stacks}}\t{{.CreatedAt}}\t{{.ExpiresAt}}",
    quiet: "Name",
    ..Table::OURS
};

/// As docker looks for them in `DOCKER_CERT_PATH`.
const FILES: [&str; 3] = ["ca.pem", "cert.pem", "key.pem"];

#[derive(Debug, Subcommand)]
pub enum TokenCommand {
    /// Create an access token and print it (it is shown only once)
    Create(CreateArgs),
    /// Write a client certificate for a token, for tools such as docker that authenticate with TLS
    Cert(CertArgs),
    /// List access tokens
    #[command(visible_alias = "list")]
    Ls(LsArgs),
    /// Revoke access tokens
    #[command(visible_alias = "remove")]
    Rm(Names),
}

#[derive(Debug, Args)]
pub struct CreateArgs {
    /// Allow only read requests
    #[arg(long)]
    read_only: bool,
    /// Restrict the token to this stack, or to those that match a pattern such as shop-pr-* (repeatable) [default: the whole cluster]
    #[arg(long = "stack", value_name = "STACK")]
    stacks: Vec<String>,
    /// Allow only the requests of this external scheduler
    #[arg(long, value_name = "NAME", conflicts_with_all = ["read_only", "stacks"])]
    scheduler: Option<String>,
    /// Lifetime of the token, such as 30d or 12h [default: valid until removed]
    #[arg(long, value_name = "DURATION", value_parser = lifetime)]
    expires: Option<i64>,
    /// Write a client certificate (ca.pem, cert.pem, key.pem) to this directory instead of printing the token
    #[arg(long, value_name = "DIR")]
    cert: Option<PathBuf>,
    #[arg(value_name = "NAME")]
    name: String,
}

#[derive(Debug, Args)]
pub struct CertArgs {
    #[arg(value_name = "NAME")]
    name: String,
    /// Directory to write ca.pem, cert.pem and key.pem to
    #[arg(value_name = "DIR")]
    folder: PathBuf,
}

#[derive(Debug, Args)]
pub struct LsArgs {
    /// Output format: table, "table TEMPLATE", json, or a Go template
    #[arg(long, value_name = "TEMPLATE")]
    format: Option<String>,
    /// Print only names
    #[arg(short, long)]
    quiet: bool,
}

#[derive(Debug, Args)]
pub struct Names {
    #[arg(required = true, value_name = "NAME")]
    names: Vec<String>,
}

/// Nanoseconds.
pub(super) fn lifetime(text: &str) -> std::result::Result<i64, String> {
    let found = parse_long_duration_ns(text)?;
    if found > 0 { Ok(found) } else { Err("the duration must be greater than zero".to_owned()) }
}

pub async fn run(context: &Context, command: TokenCommand) -> Result<()> {
    let client = context.client().await?;
    match command {
        TokenCommand::Create(args) => create(&client, args).await,
        TokenCommand::Cert(args) => {
            prepare(&args.folder)?;
            write_certificate(&client, &args.name, &args.folder).await
        }
        TokenCommand::Ls(args) => ls(&client, &args).await,
        TokenCommand::Rm(args) => {
            each(&args.names, async |name| client.delete(&format!("/tokens/{}", segment(&name)), &[]).await.map(drop))
                .await
        }
    }
}

async fn create(client: &Client, args: CreateArgs) -> Result<()> {
    if let Some(folder) = &args.cert {
        prepare(folder)?;
    }
    let mut request = json!({ "Name": args.name, "ReadOnly": args.read_only, "Stacks": args.stacks });
    crate::json::set_some(&mut request, "/Scheduler", args.scheduler.clone());
    set(&mut request, "/ExpiresAfter", args.expires.unwrap_or(0));
    let made = client.post("/tokens/create", &[], Some(&request)).await?;
    let Some(folder) = &args.cert else {
        write_out(&format!("{}\n", text(&made, "/Token")));
        return Ok(());
    };
    let written = write_certificate(client, text(&made, "/ID"), folder).await;
    if written.is_err() {
        // Nobody has anything that shows it. That it stays is no harm, and the error says what is.
        let _ = client.delete(&format!("/tokens/{}", text(&made, "/ID")), &[]).await;
    }
    written
}

/// Makes the folder. What is in it already may be what another daemon is reached with.
fn prepare(folder: &Path) -> Result<()> {
    let made = platform::create_private_directory(folder);
    made.map_err(|error| CliError::file("create", folder, &error))?;
    match FILES.iter().map(|name| folder.join(name)).find(|path| path.exists()) {
        Some(path) => Err(CliError::hinted(
            format!("{} already exists", path.display()),
            "choose another directory, or remove the file if it is no longer needed",
        )),
        None => Ok(()),
    }
}

/// The key is made here and stays here.
async fn write_certificate(client: &Client, token: &str, folder: &Path) -> Result<()> {
    let failed = |error: pki::TrustError| CliError::usage(swarm_model::error::chain(&error));
    let key = NodeKey::generate().map_err(failed)?;
    let request = json!({ "Request": STANDARD.encode(key.client_request().map_err(failed)?) });
    let issued = client.post(&format!("/tokens/{}/certificate", segment(token)), &[], Some(&request)).await?;
    let key = pem("PRIVATE KEY", key.to_pkcs8().expose());
    for (name, contents) in FILES.into_iter().zip([text(&issued, "/Authority"), text(&issued, "/Certificate"), &key]) {
        let path = folder.join(name);
        write_private_file(&path, contents.as_bytes()).map_err(|error| CliError::file("write", &path, &error))?;
    }
    eprintln!(
        "Valid until {}. To use it with a manager whose daemon runs with -H tcp://0.0.0.0:2376:",
        text(&issued, "/ExpiresAt")
    );
    eprintln!();
    write_out(&format!("export DOCKER_TLS_VERIFY=1 DOCKER_CERT_PATH={}\n", shell_word(folder)));
    eprintln!("export DOCKER_HOST=tcp://MANAGER:2376");
    Ok(())
}

fn shell_word(path: &Path) -> String {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned()).display().to_string();
    let plain = |c: char| c.is_ascii_alphanumeric() || "/._-+@".contains(c);
    if path.chars().all(plain) { path } else { format!("'{}'", path.replace('\'', r"'\''")) }
}

async fn ls(client: &Client, args: &LsArgs) -> Result<()> {
    let tokens = client.list("/tokens", &[]).await?;
    let rows: Vec<Value> = tokens.iter().map(|token| row(token, OffsetDateTime::now_utc())).collect();
    TOKENS.print(&rows, &Output { quiet: args.quiet, format: args.format.as_deref() })
}

fn row(token: &Value, now: OffsetDateTime) -> Value {
    let stacks: Vec<&str> = token["Stacks"].as_array().into_iter().flatten().filter_map(Value::as_str).collect();
    json!({
        "ID": text(token, "/ID"),
        "Name": text(token, "/Name"),
        "Scope": match text(token, "/Scheduler") {
            "" => if flag(token, "/ReadOnly") { "read-only" } else { "all" }.to_owned(),
            name => format!("scheduler {name}"),
        },
        "Stacks": if stacks.is_empty() { "all".to_owned() } else { stacks.join(",") },
        "CreatedAt": ago(text(token, "/CreatedAt"), now),
        "ExpiresAt": match text(token, "/ExpiresAt") { "" => "never", at => at },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_lasts_for_days_or_as_go_writes_durations() {
        assert_eq!(lifetime("30d"), Ok(30 * 24 * 3_600_000_000_000));
        assert_eq!(lifetime("1h30m"), Ok(5_400_000_000_000));
        for wrong in ["0d", "0s", "d", "-1d", "30", "999999999999d"] {
            assert!(lifetime(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_folder_with_another_key_in_it_is_left_alone() {
        let dir = tempfile::tempdir().unwrap();
        let folder = dir.path().join("a b");
        prepare(&folder).unwrap();
        prepare(&folder).unwrap();
        std::fs::write(folder.join("key.pem"), "mine").unwrap();
        assert!(prepare(&folder).unwrap_err().to_string().ends_with("key.pem already exists"));
        assert_eq!(shell_word(Path::new("/a/b-c.d")), "/a/b-c.d");
        assert_eq!(shell_word(Path::new("/a b")), "'/a b'");
    }
}
