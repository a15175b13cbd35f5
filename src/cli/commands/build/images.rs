//! Builds a set of images and uploads them. No name in the cluster moves until the caller publishes them.

use super::arguments::Arguments;
use super::builder::{Builder, Request, Tool};
use super::{BuildOptions, STDIN, platforms, process, reproducible};
use crate::client::Client;
use crate::commands::image::cluster::{self, Uploaded};
use crate::error::{CliError, Result};
use crate::output::table::write_out;
use compose::{Build, Dockerfile, SecretSource, is_remote_context};
use std::fs::File;
use std::io::{Seek as _, Write as _};
use std::path::{Path, PathBuf};
use swarm_core::constraint::architecture;
use swarm_core::platform::ImagePlatform;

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
}

/// An uploaded image, and its name as the job gave it.
pub struct Upload {
    pub name: String,
    pub image: Uploaded,
}

/// Checks all jobs, then builds all, then uploads all. Equal builds run once for each platform.
pub async fn build_and_upload(client: &Client, jobs: &[Job], settings: &Settings<'_>) -> Result<Vec<Upload>> {
    let mut builds = Vec::new();
    for job in jobs {
        for name in &job.names {
            cluster::check(client, name, settings.stack).await?;
        }
        let build = checked(settings.options.applied_to(&job.build));
        builds.push(build.map_err(|why| CliError::usage(format!("cannot build {}: {why}", job.names[0])))?);
    }
    let builder = Builder::find(settings.options.builder).await?;
    let arguments = builds.iter().map(|build| Arguments::new(builder.tool, build)).collect::<Result<Vec<_>>>()?;

    let directory = process::scratch_directory()?;
    let mut done: Vec<(&Build, &ImagePlatform)> = Vec::new();
    let mut archives: Vec<Vec<PathBuf>> = Vec::new();
    for ((job, build), arguments) in jobs.iter().zip(&builds).zip(&arguments) {
        arguments.warnings.iter().for_each(|warning| eprintln!("warning: {}: {warning}", job.names[0]));
        let mut own = Vec::new();
        for platform in &job.platforms {
            let index = done.iter().position(|known| *known == (build, platform)).unwrap_or(done.len());
            let archive = directory.path().join(format!("{index}.tar"));
            if index == done.len() {
                run(builder, &job.names[0], build, arguments, platform, &archive, settings).await?;
                done.push((build, platform));
            }
            if !own.contains(&archive) {
                own.push(archive);
            }
        }
        archives.push(own);
    }

    let edit_config: fn(&mut Vec<u8>) = match builder.tool {
        Tool::Buildx => |_| (),
        Tool::Podman | Tool::Buildah => reproducible::strip_build_names,
    };
    let mut uploads = Vec::new();
    for (job, archives) in jobs.iter().zip(&archives) {
        for name in &job.names {
            let image = cluster::upload(client, archives, name, settings.stack, edit_config, settings.quiet).await?;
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

async fn run(
    builder: Builder,
    name: &str,
    build: &Build,
    arguments: &Arguments,
    platform: &ImagePlatform,
    archive: &Path,
    settings: &Settings<'_>,
) -> Result<()> {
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
        archive,
    };
    let Err(why) = builder.build(&request).await else { return Ok(()) };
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
