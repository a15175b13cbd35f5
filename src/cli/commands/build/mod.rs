//! `swarm build`: builds images with a builder on this machine and uploads them to the cluster.
//!
//! [`builder`] finds the builder, [`arguments`] writes its command line, [`images`] runs the builds and uploads them.

mod arguments;
mod builder;
pub(super) mod images;
mod known_layers;
pub(super) mod platforms;
pub(super) mod process;
mod receiver;
mod reproducible;
mod short_names;
pub(super) mod siblings;

use super::stack::build as stack;
use super::stack::files::FileArgs;
use crate::Context;
use crate::error::{CliError, Result};
use builder::Tool;
use clap::Args;
use compose::{Build, BuildSecret, Dockerfile, SecretSource, is_remote_context};
use images::Job;
use std::fs::File;
use std::path::PathBuf;
use swarm_model::Sensitive;
use swarm_model::model::Placement;
use swarm_model::platform::ImagePlatform;

/// In place of a path: standard input.
const STDIN: &str = "-";

/// The flags that apply to every build of a command.
#[derive(Debug, Default, Args)]
pub struct BuildOptions {
    /// Builder to use: buildx, podman or buildah [env: SWARM_BUILDER] [default: the first of them that works]
    #[arg(long, value_enum, value_name = "BUILDER", hide_possible_values = true)]
    builder: Option<Tool>,
    /// Set a build argument; NAME alone takes the value from the environment (repeatable)
    #[arg(long = "build-arg", value_name = "NAME[=VALUE]")]
    build_args: Vec<String>,
    /// Build without the builder's cache
    #[arg(long)]
    no_cache: bool,
    /// Pull base images even if the builder has them; "swarm deploy" also takes the newest image of each tag
    #[arg(long)]
    pull: bool,
}

impl BuildOptions {
    pub(super) fn is_given(&self) -> bool {
        self.builder.is_some() || !self.build_args.is_empty() || self.no_cache || self.pull
    }

    pub(super) fn pulls(&self) -> bool {
        self.pull
    }

    /// `build` with these flags, which override it.
    fn applied_to(&self, build: &Build) -> Build {
        let mut build = build.clone();
        build.args.extend(self.build_args.iter().cloned());
        build.no_cache |= self.no_cache;
        build.pull |= self.pull;
        build
    }
}

#[derive(Debug, Args)]
pub struct BuildArgs {
    #[command(flatten)]
    image: ImageFlags,
    /// Build the services of this compose file instead of one image (repeatable or comma-separated)
    #[arg(short, long = "compose-file", value_name = "FILE", value_delimiter = ',', conflicts_with = "ImageFlags")]
    compose_files: Vec<PathBuf>,
    /// File of variables to substitute in the compose files (repeatable) [default: .env next to the first one]
    #[arg(long = "env-file", value_name = "FILE")]
    env_files: Vec<PathBuf>,
    /// Enable a compose profile, or * for all (repeatable) [default: $COMPOSE_PROFILES]
    #[arg(long = "profile", value_name = "NAME")]
    profiles: Vec<String>,
    /// Build only this service of the compose files (repeatable)
    #[arg(long = "service", value_name = "NAME")]
    services: Vec<String>,
    #[command(flatten)]
    options: BuildOptions,
    /// Print the builder's output only if the build fails
    #[arg(short, long)]
    quiet: bool,
    /// The build context: a directory, a Git URL, or - for standard input. With -c, the stack's name
    #[arg(value_name = "CONTEXT|STACK", required_unless_present = "compose_files")]
    operand: Option<String>,
}

/// What a compose file would say about one image.
#[derive(Debug, Args)]
struct ImageFlags {
    /// Name of the image in the cluster (repeatable)
    #[arg(short, long = "tag", value_name = "NAME[:TAG]")]
    tags: Vec<String>,
    /// Dockerfile, or - for standard input [default: CONTEXT/Dockerfile]
    #[arg(short, long, value_name = "FILE")]
    file: Option<String>,
    /// Build this stage of the Dockerfile
    #[arg(long, value_name = "STAGE")]
    target: Option<String>,
    /// Build for this platform (repeatable or comma-separated) [default: the platforms of the cluster's nodes]
    #[arg(long = "platform", value_name = "PLATFORM", value_delimiter = ',', value_parser = ImagePlatform::parse)]
    platforms: Vec<ImagePlatform>,
    /// Expose a secret to the build: id=ID,src=FILE or id=ID,env=VARIABLE (repeatable)
    #[arg(long = "secret", value_name = "SECRET")]
    secrets: Vec<String>,
    /// Expose an SSH agent or key to the build (repeatable)
    #[arg(long, value_name = "default|ID=PATH")]
    ssh: Vec<String>,
    /// Set a label on the image (repeatable)
    #[arg(long = "label", value_name = "NAME=VALUE")]
    labels: Vec<String>,
    /// Add a named build context (repeatable)
    #[arg(long = "build-context", value_name = "NAME=PATH")]
    contexts: Vec<String>,
    /// Network of RUN instructions: default, host or none
    #[arg(long, value_name = "NETWORK")]
    network: Option<String>,
    /// Add a line to /etc/hosts of RUN instructions (repeatable)
    #[arg(long = "add-host", value_name = "HOST:IP")]
    hosts: Vec<String>,
    /// Size of /dev/shm of RUN instructions
    #[arg(long, value_name = "SIZE")]
    shm_size: Option<String>,
    /// Set a ulimit of RUN instructions (repeatable)
    #[arg(long = "ulimit", value_name = "NAME=SOFT[:HARD]")]
    ulimits: Vec<String>,
    /// Grant an entitlement, such as security.insecure; buildx only (repeatable)
    #[arg(long = "allow", value_name = "ENTITLEMENT")]
    entitlements: Vec<String>,
    /// Import the build cache from here (repeatable)
    #[arg(long, value_name = "CACHE")]
    cache_from: Vec<String>,
    /// Export the build cache to here (repeatable)
    #[arg(long, value_name = "CACHE")]
    cache_to: Vec<String>,
    /// Build this stage without the cache (repeatable or comma-separated)
    #[arg(long, value_name = "STAGE", value_delimiter = ',')]
    no_cache_filter: Vec<String>,
    /// Progress output of buildx: auto, plain or tty
    #[arg(long, value_name = "MODE")]
    progress: Option<String>,
    /// Stack that owns the image, so that the tokens of other stacks cannot use it
    #[arg(long, value_name = "STACK")]
    stack: Option<String>,
    /// Accepted for compatibility; the image is always loaded into the cluster
    #[arg(long, hide = true)]
    load: bool,
}

pub async fn run(context: &Context, args: BuildArgs) -> Result<()> {
    let BuildArgs { image, compose_files, env_files, profiles, services, options, quiet, operand } = args;
    if !compose_files.is_empty() {
        let files = FileArgs { compose_files, env_files, profiles, allow_commands: false };
        return stack::run(context, &files, operand.as_deref(), &services, &options, quiet).await;
    }
    if !(env_files.is_empty() && profiles.is_empty() && services.is_empty()) {
        return Err(CliError::flag("--env-file, --profile and --service need a compose file (-c)"));
    }
    let (owner, progress) = (image.stack.clone(), image.progress.clone());
    let mut job = image.job(&operand.unwrap_or_default())?;
    let stdin = (job.build.context == STDIN).then(spool_stdin).transpose()?;
    process::interruptible(async {
        let client = &context.client().await?;
        if job.platforms.is_empty() {
            job.platforms = platforms::of_nodes(&platforms::nodes(client).await?, &Placement::default())?;
        }
        let settings =
            images::Settings { options: &options, stack: owner.as_deref(), quiet, progress, stdin, siblings: &[] };
        let uploads = images::build_and_upload(client, &[job], &settings).await?;
        images::publish_and_print(client, &uploads).await
    })
    .await
}

impl ImageFlags {
    fn job(self, context: &str) -> Result<Job> {
        if self.tags.is_empty() {
            return Err(CliError::hinted(
                "the image has no name",
                "name it with -t NAME[:TAG], or build a stack's images with -c FILE STACK",
            ));
        }
        let is_local = context != STDIN && !is_remote_context(context);
        let dockerfile = match self.file.as_deref() {
            None => Dockerfile::Default,
            Some(STDIN) if context == STDIN => {
                return Err(CliError::flag("the context and the Dockerfile cannot both come from standard input"));
            }
            Some(STDIN) => Dockerfile::Inline(std::io::read_to_string(std::io::stdin()).map_err(unreadable_stdin)?),
            Some(path) if is_local => Dockerfile::Path(absolute(path)?),
            Some(path) => Dockerfile::Path(path.to_owned()),
        };
        let variable = |name: &str| std::env::var(name).ok();
        let build = Build {
            context: if is_local { absolute(context)? } else { context.to_owned() },
            dockerfile,
            target: self.target.unwrap_or_default(),
            labels: self.labels,
            secrets: self.secrets.iter().map(|text| secret(text, &variable)).collect::<Result<_>>()?,
            ssh: self.ssh,
            additional_contexts: self.contexts,
            network: self.network.unwrap_or_default(),
            extra_hosts: self.hosts,
            shm_size: self.shm_size.unwrap_or_default(),
            ulimits: self.ulimits,
            entitlements: self.entitlements,
            cache_from: self.cache_from,
            cache_to: self.cache_to,
            no_cache_filter: self.no_cache_filter,
            ..Build::default()
        };
        Ok(Job { names: self.tags, build, platforms: self.platforms })
    }
}

fn absolute(path: &str) -> Result<String> {
    let full = std::path::absolute(path).map_err(|error| CliError::file("find", path.as_ref(), &error))?;
    full.into_os_string().into_string().map_err(|_| CliError::usage("the current directory is not valid UTF-8"))
}

fn unreadable_stdin(error: std::io::Error) -> CliError {
    CliError::usage(format!("cannot read standard input: {error}"))
}

/// Copies standard input to an unnamed file, because each platform's build reads it.
fn spool_stdin() -> Result<File> {
    let mut file = process::scratch_file()?;
    std::io::copy(&mut std::io::stdin(), &mut file).map_err(unreadable_stdin)?;
    Ok(file)
}

/// Parses `--secret` as buildx does. Errors do not repeat the flag, which may hold the value by mistake.
fn secret(text: &str, variable: &dyn Fn(&str) -> Option<String>) -> Result<BuildSecret> {
    let invalid = || CliError::flag("invalid --secret: use id=ID,src=FILE or id=ID,env=VARIABLE");
    let (mut id, mut source, mut env, mut kind) = (None, None, None, None);
    for field in text.split(',') {
        match field.split_once('=').ok_or_else(invalid)? {
            ("id", value) => id = Some(value),
            ("src" | "source", value) => source = Some(value),
            ("env", value) => env = Some(value),
            ("type", value @ ("file" | "env")) => kind = Some(value),
            _ => return Err(invalid()),
        }
    }
    let id = id.filter(|id| !id.is_empty()).ok_or_else(invalid)?;
    let is_variable = env.is_some() || kind.map_or(source.is_none() && variable(id).is_some(), |kind| kind == "env");
    let name = env.or(source).unwrap_or(id);
    let source = match is_variable {
        true => {
            let unset = || CliError::usage(format!("build secret {id}: its environment variable is not set"));
            SecretSource::Value(Sensitive::new(variable(name).ok_or_else(unset)?))
        }
        false => SecretSource::File(absolute(name)?),
    };
    Ok(BuildSecret { id: id.to_owned(), source })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_comes_from_a_file_or_a_variable() {
        let source = |text| secret(text, &|name| (name == "SET").then(|| "value".to_owned())).map(|found| found.source);
        for text in ["id=SET", "id=a,env=SET", "type=env,id=a,src=SET"] {
            assert_eq!(source(text).unwrap(), SecretSource::Value(Sensitive::new("value".into())), "{text}");
        }
        for text in ["id=/key", "id=SET,src=/key", "type=file,source=/key,id=a"] {
            assert_eq!(source(text).unwrap(), SecretSource::File("/key".into()), "{text}");
        }
        for text in ["hunter2", "id=a,value=hunter2", "src=hunter2", "id=a,env=hunter2"] {
            assert!(!source(text).unwrap_err().to_string().contains("hunter2"), "{text}");
        }
    }
}
