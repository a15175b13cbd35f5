//! Builds a set of images and uploads them. No name in the cluster moves until the caller publishes them.

use super::arguments::Arguments;
use super::builder::{Builder, Request, Tool};
use super::siblings::{Reference, Sibling, take_bases};
use super::{BuildOptions, STDIN, known_layers, platforms, process, reproducible};
use crate::client::Client;
use crate::commands::image::cluster::{self, Uploaded};
use crate::error::{CliError, Result};
use crate::output::table::write_out;
use crate::output::warnings::warn;
use compose::{Build, Dockerfile, SecretSource, is_remote_context};
use futures_util::future::try_join_all;
use std::collections::BTreeSet;
use std::fs::File;
use std::io::{Seek as _, Write as _};
use std::path::{Path, PathBuf};
use swarm_model::constraint::architecture;
use swarm_model::platform::ImagePlatform;
use swarm_model::warning::WarningCode;

/// One image to build.
#[derive(Debug)]
pub struct Job {
    /// At least one.
    pub names: Vec<String>,
    pub build: Build,
    pub platforms: Vec<ImagePlatform>,
}

pub struct Settings<'a> {
    pub options: &'a BuildOptions,
    /// Owns the images.
    pub stack: Option<&'a str>,
    pub quiet: bool,
    pub progress: Option<String>,
    /// The context, if it came from standard input.
    pub stdin: Option<File>,
    /// The builds that the jobs may use as their base.
    pub siblings: &'a [Sibling],
}

/// An uploaded image, and its name as the job gave it.
pub struct Upload {
    pub name: String,
    pub image: Uploaded,
}

/// One run of the builder.
struct Step<'a> {
    name: &'a str,
    /// As the job or the sibling has it.
    asked: &'a Build,
    build: Build,
    platform: &'a ImagePlatform,
    /// The earlier steps whose images it uses.
    bases: Vec<(Reference, usize)>,
}

/// Adds a step after those of its bases, unless there is an equal one, and returns its index. `users` wait for it.
fn add_step<'a>(
    steps: &mut Vec<Step<'a>>,
    (name, asked, platform): (&'a str, &'a Build, &'a ImagePlatform),
    users: &[&str],
    settings: &Settings<'a>,
) -> Result<usize> {
    if let Some(index) = steps.iter().position(|step| (step.asked, step.platform) == (asked, platform)) {
        return Ok(index);
    }
    let (failed, chain) =
        (|why: String| CliError::usage(format!("cannot build {name}: {why}")), [users, &[name]].concat());
    if users.contains(&name) {
        return Err(failed(format!("these images are built from each other: {}", chain.join(" -> "))));
    }
    let (mut build, mut bases) = (checked(settings.options.applied_to(asked)).map_err(failed)?, Vec::new());
    for (reference, base) in take_bases(name, &mut build, settings.siblings).map_err(failed)? {
        bases.push((reference, add_step(steps, (&base.names[0], &base.build, platform), &chain, settings)?));
    }
    steps.push(Step { name, asked, build, platform, bases });
    Ok(steps.len() - 1)
}

impl Step<'_> {
    fn arguments(&self, builder: Builder) -> Result<Arguments> {
        let skips_pull = self.build.pull && !self.bases.is_empty() && builder.has_local_store();
        let mut arguments =
            Arguments::new(builder.tool, &Build { pull: self.build.pull && !skips_pull, ..self.build.clone() })?;
        arguments.warnings.extend(skips_pull.then(|| {
            WarningCode::SettingIgnored.with(format!(
                "it uses another service's image, so {} does not pull its other base images again",
                builder.tool
            ))
        }));
        Ok(arguments)
    }
}

/// Checks all jobs, then builds all, then uploads all. Equal builds run once for each platform.
pub async fn build_and_upload(client: &Client, jobs: &[Job], settings: &Settings<'_>) -> Result<Vec<Upload>> {
    let directory = process::scratch_directory()?;
    let layout = |step: usize| directory.path().join(step.to_string());
    let mut steps = Vec::new();
    let mut steps_of_jobs = Vec::new();
    for job in jobs {
        let own = job
            .platforms
            .iter()
            .map(|platform| add_step(&mut steps, (&job.names[0], &job.build, platform), &[], settings));
        steps_of_jobs.push(own.collect::<Result<BTreeSet<_>>>()?);
    }
    let names = jobs.iter().flat_map(|job| &job.names);
    let checks = try_join_all(names.map(|name| known_layers::in_cluster(client, name, settings.stack)));
    let (known, builder) = tokio::join!(checks, Builder::find(settings.options.builder));
    let known: BTreeSet<String> = known?.into_iter().flatten().collect();
    let builder = builder?;
    let arguments = steps.iter().map(|step| step.arguments(builder)).collect::<Result<Vec<_>>>()?;
    let mut built = Vec::new();
    for (index, (step, mut arguments)) in steps.iter().zip(arguments).enumerate() {
        arguments.warnings.iter().for_each(|warning| warn(warning.code, format!("{}: {warning}", step.name)));
        for (reference, base) in &step.bases {
            let failed =
                |why: String| CliError::usage(format!("cannot build {} on {}: {why}", step.name, steps[*base].name));
            arguments.flags.extend(builder.context_flags(reference, &layout(*base)).map_err(failed)?);
        }
        let is_base = steps.iter().flat_map(|other| &other.bases).any(|(_, base)| *base == index);
        // A builder without a store reads a base from its layout, so that must be whole.
        let skipped = if is_base && !builder.has_local_store() { &BTreeSet::new() } else { &known };
        let layout = layout(index);
        known_layers::create_layout(&layout, skipped).map_err(|error| CliError::file("create", &layout, &error))?;
        built.push(run(builder, step, &arguments, &layout, is_base, settings).await?);
    }

    let edit_config: fn(&mut Vec<u8>) = match builder.tool {
        Tool::Buildx => |_| (),
        Tool::Podman | Tool::Buildah => reproducible::strip_build_names,
    };
    let mut uploads = Vec::new();
    for (job, own) in jobs.iter().zip(&steps_of_jobs) {
        let archives = &Vec::from_iter(own.iter().map(|step| built[*step].clone()));
        for name in &job.names {
            let image = cluster::upload(client, archives, name, settings.stack, edit_config, settings.quiet).await?;
            known_layers::remember(name, &image.blobs);
            if !settings.quiet {
                eprintln!("{}: {}", image.name, image.summary());
            }
            uploads.push(Upload { name: name.clone(), image });
        }
    }
    Ok(uploads)
}

/// Points each name at its upload, and prints the pinned references.
pub async fn publish_and_print(client: &Client, uploads: &[Upload]) -> Result<()> {
    let mut references = String::new();
    for upload in uploads {
        references += &(cluster::publish(client, &upload.image).await? + "\n");
    }
    write_out(&references);
    Ok(())
}

/// Checks that the build's local files exist, and settles the default Dockerfile, on which builders disagree.
fn checked(mut build: Build) -> std::result::Result<Build, String> {
    let metadata = |what: &str, path: &str| std::fs::metadata(path).map_err(|error| format!("{what} {path}: {error}"));
    for secret in &build.secrets {
        if let SecretSource::File(path) = &secret.source {
            metadata("secret file", path)?;
        }
    }
    if build.context == STDIN || is_remote_context(&build.context) {
        return Ok(build);
    }
    if !metadata("context", &build.context)?.is_dir() {
        return Err(format!("context {} is not a directory", build.context));
    }
    match &build.dockerfile {
        Dockerfile::Inline(_) => {}
        Dockerfile::Path(path) => _ = metadata("Dockerfile", path)?,
        Dockerfile::Default => {
            let paths = ["Dockerfile", "dockerfile", "Containerfile"].map(|name| format!("{}/{name}", build.context));
            let found = paths.into_iter().find(|path| Path::new(path).exists());
            build.dockerfile = Dockerfile::Path(found.ok_or_else(|| format!("{} has no Dockerfile", build.context))?);
        }
    }
    Ok(build)
}

/// Returns the layout or the archive that has the image.
async fn run(
    builder: Builder,
    Step { name, build, platform, .. }: &Step<'_>,
    arguments: &Arguments,
    layout: &Path,
    is_base: bool,
    settings: &Settings<'_>,
) -> Result<PathBuf> {
    let what = format!("{name} for {}", platforms::name(platform));
    let mut inline = None;
    if let Dockerfile::Inline(text) = &build.dockerfile {
        let written = inline.insert(process::scratch_file()?).write_all(text.as_bytes());
        written.map_err(|error| CliError::usage(format!("cannot write a temporary Dockerfile: {error}")))?;
    }
    let log = settings.quiet.then(process::scratch_file).transpose()?;
    if log.is_none() {
        eprintln!("Building {what} with {}", builder.tool);
    }
    let request = Request {
        arguments,
        context: &build.context,
        platform,
        stdin: inline.as_ref().or(settings.stdin.as_ref()),
        log: log.as_ref(),
        progress: settings.progress.as_deref(),
        layout,
        is_base,
    };
    let why = match builder.build(&request).await {
        Ok(built) => return Ok(built),
        Err(why) => why,
    };
    if let Some(mut log) = log {
        let _ = log.rewind().and_then(|()| std::io::copy(&mut log, &mut std::io::stderr()));
    }
    let message = format!("cannot build {what}: {why}; nothing in the cluster was changed");
    Err(match platform.architecture == architecture(std::env::consts::ARCH) {
        true => CliError::usage(message),
        false => CliError::hinted(
            message,
            "RUN instructions for another processor need an emulator, such as the package qemu-user-static; to build \
             for fewer platforms, set --platform or build.platforms",
        ),
    })
}
