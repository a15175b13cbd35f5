//! `swarm context`: daemons by name. As docker's, in a store of our own.

use crate::Context;
use crate::client::contexts::{self, DEFAULT, Store, Stored, TLS_FILES};
use crate::commands::common::{print_objects, tell};
use crate::error::{CliError, Result};
use crate::output::go_names::Object;
use crate::output::table::{Output, Table, write_out};
use crate::output::warnings::warn;
use clap::{Args, Subcommand};
use serde_json::json;
use std::collections::BTreeMap;
use std::io::IsTerminal as _;
use std::path::{Path, PathBuf};
use swarm_model::warning::WarningCode;

const CONTEXTS: Table = Table {
    headers: &[
        ("Name", "NAME"),
        ("Description", "DESCRIPTION"),
        ("DockerEndpoint", "DOCKER ENDPOINT"),
        ("Current", "CURRENT"),
        ("Error", "ERROR"),
    ],
    template: "{{.Name}}{{if .Current}} *{{end}}\t{{.Description}}\t{{.DockerEndpoint}}\t{{.Error}}",
    quiet: "Name",
    ..Table::OURS
};

#[derive(Debug, Subcommand)]
pub enum ContextCommand {
    /// Create a context
    Create(CreateArgs),
    /// Export a context to a file or standard output (-)
    Export(ExportArgs),
    /// Set the managers that a context uses when its own host does not respond
    Fallback(super::context_fallback::FallbackArgs),
    /// Import a context from a file or standard input (-)
    Import(ImportArgs),
    /// Show details of contexts
    Inspect(InspectArgs),
    /// List contexts
    #[command(visible_alias = "list")]
    Ls(LsArgs),
    /// Remove contexts
    #[command(visible_alias = "remove")]
    Rm(RmArgs),
    /// Print the name of the current context
    Show,
    /// Change a context
    Update(UpdateArgs),
    /// Set the default context
    Use {
        #[arg(value_name = "CONTEXT")]
        name: String,
    },
}

#[derive(Debug, Args)]
pub struct CreateArgs {
    /// Description of the context
    #[arg(long, value_name = "TEXT", default_value = "")]
    description: String,
    /// Daemon endpoint: host=ADDRESS[,ca=FILE][,cert=FILE][,key=FILE][,skip-tls-verify=BOOL]
    #[arg(long, value_name = "KEY=VALUE,...")]
    docker: Option<String>,
    /// Copy the settings of this context
    #[arg(long, value_name = "CONTEXT", conflicts_with = "docker")]
    from: Option<String>,
    #[arg(value_name = "CONTEXT")]
    name: String,
}

#[derive(Debug, Args)]
pub struct UpdateArgs {
    /// Description of the context
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
    /// Daemon endpoint: host=ADDRESS[,ca=FILE][,cert=FILE][,key=FILE][,skip-tls-verify=BOOL]
    #[arg(long, value_name = "KEY=VALUE,...")]
    docker: Option<String>,
    #[arg(value_name = "CONTEXT")]
    name: String,
}

#[derive(Debug, Args)]
pub struct ExportArgs {
    #[arg(value_name = "CONTEXT")]
    name: String,
    #[arg(value_name = "FILE|-")]
    file: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub struct ImportArgs {
    #[arg(value_name = "CONTEXT")]
    name: String,
    #[arg(value_name = "FILE|-")]
    file: PathBuf,
}

#[derive(Debug, Args)]
pub struct InspectArgs {
    /// Output format: a Go template
    #[arg(short, long, value_name = "TEMPLATE")]
    format: Option<String>,
    #[arg(value_name = "CONTEXT")]
    names: Vec<String>,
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
pub struct RmArgs {
    /// Remove the context even if it is the current one
    #[arg(short, long)]
    force: bool,
    #[arg(required = true, value_name = "CONTEXT")]
    names: Vec<String>,
}

pub fn run(context: &Context, command: ContextCommand) -> Result<()> {
    let store = Store::open()?;
    match command {
        ContextCommand::Create(args) => create(&store, args),
        ContextCommand::Export(args) => export(&store, args),
        ContextCommand::Fallback(_) => Err(CliError::usage("this command needs a connection to the cluster")),
        ContextCommand::Import(args) => import(&store, &args),
        ContextCommand::Inspect(args) => inspect(context, &store, args),
        ContextCommand::Ls(args) => ls(context, &store, &args),
        ContextCommand::Rm(args) => remove(context, &store, args),
        ContextCommand::Show => {
            write_out(&format!("{}\n", context.name));
            Ok(())
        }
        ContextCommand::Update(args) => update(&store, args),
        ContextCommand::Use { name } => {
            if name != DEFAULT {
                store.get(&name)?;
            }
            store.set_current(&name)?;
            done(&name, &format!("Current context is now \"{name}\""));
            if let Some(variable) = ["SWARM_HOST", "DOCKER_HOST"].into_iter().find(|name| is_set(name)) {
                eprintln!(
                    "Warning: {variable} environment variable overrides the active context. To use \"{name}\", either set the global --context flag, or unset {variable} environment variable."
                );
            }
            Ok(())
        }
    }
}

fn is_set(variable: &str) -> bool {
    std::env::var_os(variable).is_some_and(|value| !value.is_empty())
}

fn done(name: &str, words: &str) {
    write_out(&format!("{name}\n"));
    eprintln!("{words}");
}

fn refuse_existing(store: &Store, name: &str) -> Result<()> {
    contexts::check_name(name)?;
    match store.place(name).exists() {
        true => Err(CliError::usage(format!("context \"{name}\" already exists"))),
        false => Ok(()),
    }
}

/// Sets what `--docker` says of the daemon.
fn apply(context: &mut Stored, settings: &str) -> Result<()> {
    (context.host, context.skip_verify, context.tls) = (String::new(), false, BTreeMap::new());
    for pair in settings.split(',') {
        let wrong = || {
            let words =
                format!("invalid argument \"{settings}\" for \"--docker\" flag: {pair} must be formatted as key=value");
            CliError::flag(words)
        };
        let (key, value) = pair.split_once('=').ok_or_else(wrong)?;
        match key.trim() {
            "host" => value.clone_into(&mut context.host),
            "skip-tls-verify" => {
                context.skip_verify = match value {
                    "1" | "t" | "T" | "true" | "TRUE" | "True" => true,
                    "0" | "f" | "F" | "false" | "FALSE" | "False" => false,
                    _ => {
                        return Err(CliError::usage(format!("--docker: skip-tls-verify={value} is not true or false")));
                    }
                }
            }
            key @ ("ca" | "cert" | "key") => {
                let path = Path::new(value);
                let contents = std::fs::read(path).map_err(|error| CliError::file("read", path, &error))?;
                context.tls.insert(format!("{key}.pem"), contents);
            }
            other => {
                let words = format!("--docker: unrecognized config key: {other}");
                return Err(CliError::hinted(words, "valid keys are host, ca, cert, key and skip-tls-verify"));
            }
        }
    }
    crate::client::endpoint::Host::parse(&context.host, 0).map(drop)
}

fn create(store: &Store, args: CreateArgs) -> Result<()> {
    refuse_existing(store, &args.name)?;
    let mut context = match (&args.from, &args.docker) {
        (Some(from), _) => store.get(from)?,
        (None, Some(docker)) => {
            let mut context = Stored::default();
            apply(&mut context, docker)?;
            context
        }
        (None, None) => {
            let hint = "swarm context create --docker host=tcp://HOST:2376,ca=ca.pem,cert=cert.pem,key=key.pem NAME";
            return Err(CliError::hinted("docker endpoint configuration is required", hint));
        }
    };
    context.name.clone_from(&args.name);
    if !args.description.is_empty() {
        context.description = args.description;
    }
    store.put(&context)?;
    done(&args.name, &format!("Successfully created context \"{}\"", args.name));
    Ok(())
}

fn update(store: &Store, args: UpdateArgs) -> Result<()> {
    let mut context = store.get(&args.name)?;
    if let Some(description) = args.description {
        context.description = description;
    }
    if let Some(docker) = &args.docker {
        let earlier = context.host.clone();
        apply(&mut context, docker)?;
        let hosts = &mut context.fallback.hosts;
        if let Some(promoted) = hosts.iter_mut().find(|host| **host == context.host) {
            *promoted = earlier;
        } else if context.host != earlier && !std::mem::take(hosts).is_empty() {
            warn(
                WarningCode::ClientSetup,
                "the new host may be of another cluster, so the context has no fallback managers now; see \"swarm context fallback\"",
            );
        }
    }
    store.put(&context)?;
    done(&args.name, &format!("Successfully updated context \"{}\"", args.name));
    Ok(())
}

fn export(store: &Store, args: ExportArgs) -> Result<()> {
    let context = store.get(&args.name)?;
    let file = args.file.unwrap_or_else(|| format!("{}.dockercontext", args.name).into());
    let mut archive = Vec::new();
    contexts::pack(&context, &mut archive)
        .map_err(|error| CliError::usage(format!("cannot create the context archive: {error}")))?;
    if file == Path::new("-") {
        if std::io::stdout().is_terminal() {
            return Err(CliError::usage("cowardly refusing to export to a terminal, specify a file path"));
        }
        use std::io::Write as _;
        return std::io::stdout().write_all(&archive).map_err(|error| CliError::file("write", &file, &error));
    }
    if file.exists() {
        return Err(CliError::usage(format!("{} already exists: choose another file name", file.display())));
    }
    // There may be a key in it.
    let file = std::path::absolute(&file).map_err(|error| CliError::file("find", &file, &error))?;
    pki::write_private_file(&file, &archive).map_err(|error| CliError::file("write", &file, &error))?;
    eprintln!("Written file \"{}\"", file.display());
    Ok(())
}

fn import(store: &Store, args: &ImportArgs) -> Result<()> {
    refuse_existing(store, &args.name)?;
    let context = if args.file == Path::new("-") {
        contexts::unpack(&args.name, std::io::stdin().lock())?
    } else {
        let file = std::fs::File::open(&args.file).map_err(|error| CliError::file("open", &args.file, &error))?;
        contexts::unpack(&args.name, file)?
    };
    store.put(&context)?;
    done(&args.name, &format!("Successfully imported context \"{}\"", args.name));
    Ok(())
}

fn remove(context: &Context, store: &Store, args: RmArgs) -> Result<()> {
    let mut failures = Vec::new();
    for name in args.names {
        let is_current = context.name == name || store.current()?.as_deref() == Some(&name);
        let removed = match is_current && !args.force {
            true => Err(CliError::usage(format!("context \"{name}\" is in use, set -f flag to force remove"))),
            false => store.remove(&name),
        };
        match removed {
            Ok(()) => {
                if store.current()?.as_deref() == Some(&name) {
                    store.set_current(DEFAULT)?;
                }
                write_out(&format!("{name}\n"));
            }
            Err(error) => failures.push(error),
        }
    }
    tell(failures)
}

/// What the flags, the variables or this host come to.
fn default_of(context: &Context) -> Stored {
    let host = match context.name.as_str() {
        DEFAULT => context.endpoint.host.to_string(),
        _ => crate::client::endpoint::DEFAULT_HOST.to_owned(),
    };
    Stored { name: DEFAULT.to_owned(), host, ..Stored::default() }
}

fn ls(context: &Context, store: &Store, args: &LsArgs) -> Result<()> {
    let row = |name: &str, description: &str, host: &str, error: &str| {
        json!({
            "Name": name, "Description": description, "DockerEndpoint": host, "Current": name == context.name,
            "Error": error,
        })
    };
    let default = default_of(context);
    let mut rows = vec![row(DEFAULT, "Current DOCKER_HOST based configuration", &default.host, "")];
    for name in store.names()? {
        rows.push(match store.get(&name) {
            Ok(found) => row(&name, &found.description, &found.host, ""),
            Err(error) => row(&name, "", "", &error.to_string()),
        });
    }
    rows.sort_by_key(|row| row["Name"].as_str().unwrap_or_default().to_owned());
    CONTEXTS.print(&rows, &Output { quiet: args.quiet, format: args.format.as_deref() })
}

fn inspect(context: &Context, store: &Store, args: InspectArgs) -> Result<()> {
    let names = if args.names.is_empty() { vec![context.name.clone()] } else { args.names };
    let mut found = Vec::new();
    for name in names {
        let stored = if name == DEFAULT { default_of(context) } else { store.get(&name)? };
        let files: Vec<&str> = TLS_FILES.into_iter().filter(|file| stored.tls.contains_key(*file)).collect();
        let storage = match name.as_str() {
            DEFAULT => json!({ "MetadataPath": "<IN MEMORY>", "TLSPath": "<IN MEMORY>" }),
            name => json!({ "MetadataPath": store.place(name), "TLSPath": store.tls_place(name) }),
        };
        let mut shown = stored.meta();
        shown["TLSMaterial"] = if files.is_empty() { json!({}) } else { json!({ "docker": files }) };
        shown["Storage"] = storage;
        found.push(shown);
    }
    print_objects(found, Object::Context, args.format.as_deref())
}
