//! `swarm image-policy`: which images must be signed, and the scanner that may veto one.

use crate::Context;
use crate::client::{Client, registry_auth};
use crate::commands::common::each;
use crate::error::{CliError, Result};
use crate::json::{flag, int, list, text, texts};
use crate::output::table::{Output, Table, write_out};
use crate::units::{go_duration, parse_duration_ns, short_id};
use clap::{Args, Subcommand};
use serde_json::{Value, json};
use std::io::Read as _;
use std::path::{Path, PathBuf};
use swarm_model::image_policy::{KEY_FILE_BYTES_MAX, parse_keys};
use swarm_model::model::SigningKey;

const RULES: Table = Table {
    headers: &[("Pattern", "PATTERN"), ("Mode", "MODE"), ("Keys", "KEYS")],
    template: "{{.Pattern}}\t{{.Mode}}\t{{.Keys}}",
    quiet: "Pattern",
    ..Table::OURS
};

#[derive(Debug, Subcommand)]
pub enum ImagePolicyCommand {
    /// Add or replace the rule for an image name pattern
    Set(SetArgs),
    /// List the rules and the admission hook
    #[command(visible_alias = "list")]
    Ls(LsArgs),
    /// Show the whole policy, with its public keys, as JSON
    Inspect,
    /// Remove rules
    #[command(visible_alias = "remove")]
    Rm {
        #[arg(required = true, value_name = "PATTERN")]
        patterns: Vec<String>,
    },
    /// Check images against the policy; exit with 1 if one is rejected
    Check {
        /// Images to check [default: those of all services]
        #[arg(value_name = "IMAGE")]
        images: Vec<String>,
    },
    /// Manage the admission hook, through which a scanner can veto an image
    #[command(subcommand)]
    Hook(HookCommand),
}

#[derive(Debug, Args)]
pub struct SetArgs {
    /// What to do with matching images: require a signature (enforce), warn if there is none (warn), or allow or reject
    /// them all
    #[arg(long, value_name = "MODE", default_value = "enforce", value_parser = ["enforce", "warn", "allow", "reject"])]
    mode: String,
    /// File with a cosign public key, or - for standard input (repeatable). Replaces the rule's keys [default: keep them]
    #[arg(long = "key", value_name = "FILE")]
    keys: Vec<PathBuf>,
    /// A repository (registry.example/app), a prefix ('registry.example/team/*'), or '*' for all other images
    #[arg(value_name = "PATTERN")]
    pattern: String,
}

#[derive(Debug, Args)]
pub struct LsArgs {
    /// Output format: table, "table TEMPLATE", json, or a Go template
    #[arg(long, value_name = "TEMPLATE")]
    format: Option<String>,
    /// Print only patterns
    #[arg(short, long)]
    quiet: bool,
}

#[derive(Debug, Subcommand)]
pub enum HookCommand {
    /// Set or replace the admission hook
    Set(HookArgs),
    /// Remove the admission hook
    #[command(visible_alias = "remove")]
    Rm,
}

#[derive(Debug, Args)]
pub struct HookArgs {
    /// Ask only about images that match this pattern (repeatable) [default: all images]
    #[arg(long = "pattern", value_name = "PATTERN")]
    patterns: Vec<String>,
    /// File with a bearer token for the hook, or - for standard input
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// Time limit for a response, at most 60s
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = parse_duration_ns)]
    timeout: i64,
    /// Allow an image, with a warning, if the hook fails or times out [default: reject it]
    #[arg(long)]
    fail_open: bool,
    /// Where to POST the image's name and digest
    #[arg(value_name = "URL")]
    url: String,
}

pub async fn run(context: &Context, command: ImagePolicyCommand) -> Result<()> {
    let client = context.client().await?;
    match command {
        ImagePolicyCommand::Set(args) => set(&client, args).await,
        ImagePolicyCommand::Ls(args) => ls(&client, &args).await,
        ImagePolicyCommand::Inspect => {
            write_out(&format!("{:#}\n", client.get("/image-policy").await?));
            Ok(())
        }
        ImagePolicyCommand::Rm { patterns } => {
            let remove = async |pattern: String| {
                client.delete("/image-policy/rules", &[("pattern", Some(pattern.as_str()))]).await.map(drop)
            };
            each(&patterns, remove).await
        }
        ImagePolicyCommand::Check { images } => check(&client, &images).await,
        ImagePolicyCommand::Hook(HookCommand::Set(args)) => set_hook(&client, args).await,
        ImagePolicyCommand::Hook(HookCommand::Rm) => client.delete("/image-policy/hook", &[]).await.map(drop),
    }
}

/// Reads one byte more than a key or token may have, so that the parser can tell.
fn read(path: &Path) -> Result<Vec<u8>> {
    let (limit, mut bytes) = (KEY_FILE_BYTES_MAX as u64 + 1, Vec::new());
    let read = match path == Path::new("-") {
        true => std::io::stdin().take(limit).read_to_end(&mut bytes),
        false => std::fs::File::open(path).and_then(|file| file.take(limit).read_to_end(&mut bytes)),
    };
    read.map(|_| bytes).map_err(|error| CliError::file("read", path, &error))
}

async fn set(client: &Client, args: SetArgs) -> Result<()> {
    let mut keys = Vec::new();
    // Parsed here, so that a private key never leaves this machine.
    for path in &args.keys {
        let unusable = |error| CliError::usage(format!("cannot use the key file {}: {error}", path.display()));
        keys.extend(parse_keys(&read(path)?).map_err(unusable)?.iter().map(SigningKey::to_pem));
    }
    let rule = json!({ "Pattern": args.pattern, "Mode": args.mode, "Keys": keys });
    let written = client.post("/image-policy/rules", &[], Some(&rule)).await?;
    write_out(&format!("{}\n", text(&written, "/Pattern")));
    if matches!(args.mode.as_str(), "enforce" | "reject") {
        eprintln!(
            "Running containers are not stopped. \"swarm image-policy check\" shows which services cannot restart."
        );
    }
    Ok(())
}

async fn set_hook(client: &Client, args: HookArgs) -> Result<()> {
    let mut token = String::new();
    if let Some(path) = &args.token_file {
        token = crate::secret_text::token(&read(path)?, path.display())?;
        if token.is_empty() {
            return Err(CliError::usage(format!("the token file {} is empty", path.display())));
        }
    }
    if args.timeout <= 0 {
        return Err(CliError::usage("--timeout must be greater than zero"));
    }
    let hook = json!({
        "URL": args.url,
        "Token": token,
        "Patterns": args.patterns,
        "Timeout": args.timeout,
        "FailOpen": args.fail_open,
    });
    client.post("/image-policy/hook", &[], Some(&hook)).await.map(drop)
}

async fn ls(client: &Client, args: &LsArgs) -> Result<()> {
    let policy = client.get("/image-policy").await?;
    let row = |rule: &Value| {
        let keys: Vec<_> = list(rule, "/Keys").iter().map(|key| short_id(text(key, "/ID"))).collect();
        json!({ "Pattern": rule["Pattern"], "Mode": rule["Mode"], "Keys": keys.join(",") })
    };
    let rows: Vec<Value> = list(&policy, "/Rules").iter().map(row).collect();
    RULES.print(&rows, &Output { quiet: args.quiet, format: args.format.as_deref() })?;
    if let Some(hook) = policy.get("Hook").filter(|_| !args.quiet && args.format.is_none()) {
        let (url, timeout) = (text(hook, "/URL"), go_duration(int(hook, "/Timeout")));
        let (patterns, fails) = (texts(hook, "/Patterns"), if flag(hook, "/FailOpen") { "open" } else { "closed" });
        write_out(&format!("\nAdmission hook: {url} for {} (timeout {timeout}, fails {fails})\n", patterns.join(", ")));
    }
    Ok(())
}

async fn check(client: &Client, images: &[String]) -> Result<()> {
    let mut requests = Vec::new();
    for image in images {
        requests.push((image.clone(), json!({ "Image": image }), registry_auth::auth_header(image).await));
    }
    if images.is_empty() {
        for service in client.list("/services", &[]).await? {
            let name = format!("service {}", text(&service, "/Spec/Name"));
            requests.push((name, json!({ "Service": service["ID"] }), Vec::new()));
        }
        requests.sort_by(|a, b| a.0.cmp(&b.0));
    }
    let mut is_allowed = true;
    for (name, request, headers) in requests {
        let result = client.post_with_headers("/image-policy/check", &[], &headers, &request).await?;
        is_allowed &= flag(&result, "/Allowed");
        write_out(&describe(&name, &result));
    }
    if is_allowed { Ok(()) } else { Err(CliError::exit(1)) }
}

fn describe(name: &str, result: &Value) -> String {
    let mut details = texts(result, "/Messages");
    let outcome = match (flag(result, "/Allowed"), text(result, "/Rule"), text(result, "/SignedBy")) {
        (false, ..) => "rejected".to_owned(),
        (true, ..) if !details.is_empty() => "allowed with a warning".to_owned(),
        (true, "", _) => "allowed (no rule matches)".to_owned(),
        (true, rule, "") => format!("allowed (rule {rule})"),
        (true, rule, key) => format!("allowed (rule {rule}, signed by key {})", short_id(key)),
    };
    details.extend(result["Pinned"].as_str().map(str::to_owned));
    details.iter().fold(format!("{name}: {outcome}\n"), |all, line| format!("{all}  {line}\n"))
}
