//! The images of a stack that come from `build:`: builds them, or finds the last build, and pins the services to them.

use super::files::{FileArgs, failure};
use crate::Context;
use crate::client::Client;
use crate::commands::build::images::{self, Job, Settings, Upload};
use crate::commands::build::siblings::Sibling;
use crate::commands::build::{BuildOptions, platforms, process};
use crate::commands::image::cluster;
use crate::commands::service::options::CONTAINER;
use crate::error::{CliError, Result};
use crate::json::{list_mut, set, text};
use crate::output::warnings::{show, warn};
use api_types::services::Service;
use compose::{Stack, StackService};
use futures_util::future::try_join_all;
use serde_json::Value;
use std::collections::BTreeMap;
use swarm_model::model::{Node, stack_of};
use swarm_model::warning::WarningCode;

/// Image names that no registry is asked for, each with the reference that replaces it.
pub type Pins = BTreeMap<String, String>;

fn image(service: &StackService) -> &String {
    &service.spec.task.container.image
}

/// `swarm build -c FILE`. `only` has the keys of the services to build; empty means all.
pub async fn run(
    context: &Context,
    files: &FileArgs,
    name: Option<&str>,
    only: &[String],
    options: &BuildOptions,
    quiet: bool,
) -> Result<()> {
    let sources = files.read()?;
    let loaded = compose::load_for_build(name, &sources.files, &sources.env, &sources.disk).map_err(failure)?;
    show(&loaded.warnings);
    let stack = &loaded.stack;
    let mut services = to_build(stack, true);
    let is = |service: &StackService, key: &String| service.spec.name == format!("{}_{key}", stack.name);
    if let Some(key) = only.iter().find(|key| !services.iter().any(|service| is(service, key))) {
        return Err(CliError::usage(format!("the compose files have no service {key} with build:")));
    }
    services.retain(|service| only.is_empty() || only.iter().any(|key| is(service, key)));
    if services.is_empty() {
        warn(WarningCode::LikelyMistake, "no service has build:, so there is nothing to build");
        return Ok(());
    }
    process::interruptible(async {
        let client = &context.client().await?;
        images::publish_and_print(client, &build(client, stack, &services, options, quiet).await?).await
    })
    .await
}

/// The services that a deploy builds: with `all`, each that has a build; otherwise those with `pull_policy: build`.
pub fn to_build(stack: &Stack, all: bool) -> Vec<&StackService> {
    stack.services.iter().filter(|service| service.build.as_ref().is_some_and(|build| all || build.always)).collect()
}

/// The last build of the service's image for its own stack.
async fn own_build(client: &Client, service: &StackService) -> Result<Option<String>> {
    cluster::lookup_for(client, image(service), stack_of(&service.spec.labels)).await
}

/// Those of `services` whose image has not been built for their stack.
pub async fn never_built<'a>(client: &Client, services: Vec<&'a StackService>) -> Result<Vec<&'a StackService>> {
    let builds = try_join_all(services.iter().map(|service| own_build(client, service))).await?;
    Ok(services.into_iter().zip(builds).filter(|(_, build)| build.is_none()).map(|(service, _)| service).collect())
}

/// The deployed services that are built and whose file names no image, each with the image that it has now.
fn unnamed_builds<'a>(stack: &'a Stack, deployed: &'a [Service]) -> impl Iterator<Item = (&'a StackService, &'a str)> {
    let unnamed = stack.services.iter().filter(|service| service.build.as_ref().is_some_and(|build| !build.has_image));
    unnamed.filter_map(|service| {
        let old = deployed.iter().find(|old| old.spec.name == service.spec.name)?;
        Some((service, old.container().image.as_str()))
    })
}

/// The images without a name in their file whose last build has the name that the stack gave it before a rename.
pub async fn renamed_builds(client: &Client, stack: &Stack, deployed: &[Service]) -> Result<Pins> {
    let mut pins = Pins::new();
    for (service, running) in unnamed_builds(stack, deployed) {
        let name = running.split_once('@').map(|(name, _)| name);
        if let Some(name) = name.filter(|name| name != image(service))
            && own_build(client, service).await?.is_none()
            && let Some(reference) = cluster::lookup_for(client, name, Some(&stack.name)).await?
        {
            pins.insert(image(service).clone(), reference);
        }
    }
    Ok(pins)
}

/// Builds and uploads the images of `services`.
pub async fn build(
    client: &Client,
    stack: &Stack,
    services: &[&StackService],
    options: &BuildOptions,
    quiet: bool,
) -> Result<Vec<Upload>> {
    let jobs = jobs(stack, services, &platforms::nodes(client).await?)?;
    let sibling = |service: &StackService| {
        let own = service.build.as_ref()?;
        let names = std::iter::once(image(service).clone()).chain(own.tags.iter().map(|tag| compose::image_name(tag)));
        Some(Sibling { service: own.service.clone(), names: names.collect(), build: own.build.clone() })
    };
    let siblings = &Vec::from_iter(stack.services.iter().filter_map(sibling));
    let settings = Settings { options, stack: Some(&stack.name), quiet, progress: None, stdin: None, siblings };
    let mut uploads = images::build_and_upload(client, &jobs, &settings).await?;
    uploads.iter_mut().for_each(|upload| upload.image.built_for = Some(stack.name.clone()));
    Ok(uploads)
}

/// One job for each image name, for the platforms of all the services that use the name.
fn jobs(stack: &Stack, services: &[&StackService], nodes: &[Node]) -> Result<Vec<Job>> {
    let builds = || services.iter().filter_map(|service| Some((*service, service.build.as_ref()?)));
    let problems: Vec<&str> = builds().flat_map(|(_, build)| &build.problems).map(String::as_str).collect();
    if !problems.is_empty() {
        return Err(CliError::usage(problems.join("\n")));
    }
    let mut jobs: Vec<Job> = Vec::new();
    for (service, own) in builds() {
        let tags = own.tags.iter().map(|tag| compose::image_name(tag));
        for name in std::iter::once(image(service).clone()).chain(tags) {
            let known = jobs.iter().position(|job| job.names[0] == name).unwrap_or_else(|| {
                jobs.push(Job { names: vec![name.clone()], build: own.build.clone(), platforms: Vec::new() });
                jobs.len() - 1
            });
            let job = &mut jobs[known];
            if job.build != own.build {
                return Err(CliError::hinted(
                    format!("service {}: another service builds {name} differently", service.spec.name),
                    "give each build its own image name",
                ));
            }
            let mut wanted = own.platforms.clone();
            if wanted.is_empty() {
                let sharing =
                    stack.services.iter().filter(|other| *image(other) == name || image(other) == image(service));
                for user in sharing {
                    wanted.extend(platforms::of_nodes(nodes, &user.spec.task.placement)?);
                }
            }
            wanted.into_iter().for_each(|platform| platforms::add(&mut job.platforms, platform));
        }
    }
    Ok(jobs)
}

/// Pins each image with a `build:` to its last build. Those of `building` keep their bare names until they are built.
/// With `dry_run`, an image that was never built is only a warning.
/// `pins` are those that are decided already.
pub async fn last_built(
    client: &Client,
    stack: &Stack,
    building: &[&StackService],
    dry_run: bool,
    mut pins: Pins,
) -> Result<Pins> {
    for service in building {
        let tags = service.build.iter().flat_map(|build| &build.tags).map(|tag| compose::image_name(tag));
        pins.extend(tags.chain([image(service).clone()]).map(|name| (name.clone(), name)));
    }
    let mut open = to_build(stack, true);
    open.retain(|service| !pins.contains_key(image(service)) && !image(service).contains('@'));
    let builds = try_join_all(open.iter().map(|service| own_build(client, service))).await?;
    pins.extend(open.into_iter().zip(builds).filter_map(|(service, build)| Some((image(service).clone(), build?))));
    for service in &stack.services {
        let name = image(service);
        let Some(build) = service.build.as_ref().filter(|_| !pins.contains_key(name)) else { continue };
        // By its bare name, the service would get the other stack's build.
        let is_of_other_stack = !name.contains('@') && cluster::lookup(client, name).await?.is_some();
        let scope = if is_of_other_stack { "stack" } else { "cluster" };
        let message = format!("service {}: its image {name} has not been built for this {scope}", service.spec.name);
        if build.has_image && !is_of_other_stack {
            warn(
                WarningCode::ImageAvailability,
                format!("{message}, so it is taken from the nodes or its registry; to build it, deploy with --build"),
            );
        } else if dry_run {
            warn(WarningCode::ImageAvailability, format!("{message}; deploy with --build"));
            pins.insert(name.clone(), name.clone());
        } else {
            return Err(CliError::hinted(message, "deploy with --build"));
        }
    }
    Ok(pins)
}

/// Replaces the names of `pins` in the services of a deploy request.
pub fn pin(body: &mut Value, pins: &Pins) {
    let path = format!("{CONTAINER}/Image");
    for spec in list_mut(body, "/Services") {
        if let Some(reference) = pins.get(text(spec, &path)) {
            set(spec, &path, reference.as_str());
        }
    }
}

/// An image that its file does not name is named after the stack, so a rename would give an unchanged build another name, and
/// run its migration again. Such a service keeps the reference that it has.
pub fn keep_unchanged(body: &mut Value, stack: &Stack, deployed: &[Service]) {
    let path = format!("{CONTAINER}/Image");
    let digest = |image: &str| image.split_once('@').map(|(_, digest)| digest.to_owned());
    for (service, running) in unnamed_builds(stack, deployed) {
        let spec = list_mut(body, "/Services").iter_mut().find(|spec| text(spec, "/Name") == service.spec.name);
        if let Some(spec) =
            spec.filter(|spec| digest(running).is_some() && digest(running) == digest(text(spec, &path)))
        {
            set(spec, &path, running);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::stack::load_of;

    fn jobs_of(services: &str) -> Result<Vec<(String, usize)>> {
        let directory = tempfile::tempdir().expect("a directory");
        let file = directory.path().join("stack.yml");
        std::fs::write(&file, format!("services: {{{services}}}")).expect("a file");
        let stack = load_of("shop", &[file], &BTreeMap::new()).expect("a stack").stack;
        let jobs = jobs(&stack, &to_build(&stack, true), &[])?;
        Ok(jobs.into_iter().map(|job| (job.names.concat(), job.platforms.len())).collect())
    }

    #[test]
    fn an_unchanged_build_keeps_its_reference_unless_the_file_names_the_image() {
        let directory = tempfile::tempdir().expect("a directory");
        let file = directory.path().join("stack.yml");
        std::fs::write(&file, "services: {a: {build: .}, b: {build: .}, c: {build: ., image: new}}").expect("a file");
        let stack = load_of("store", &[file], &BTreeMap::new()).expect("a stack").stack;
        let spec = |key: &str, image: &str| serde_json::json!({ "Name": format!("store_{key}"), "TaskTemplate": { "ContainerSpec": { "Image": image } } });
        let deployed = ["a", "b", "c"]
            .map(|key| serde_json::from_value(serde_json::json!({ "Spec": spec(key, "old@1") })).unwrap());
        let mut body = serde_json::json!({ "Services": [spec("a", "new@1"), spec("b", "new@2"), spec("c", "new@1")] });
        keep_unchanged(&mut body, &stack, &deployed);
        assert_eq!(body["Services"], serde_json::json!([spec("a", "old@1"), spec("b", "new@2"), spec("c", "new@1")]));
    }

    #[test]
    fn an_image_name_has_one_build_for_the_platforms_of_all_its_services() {
        let first = "a: {image: app, platform: amd64, build: {tags: [docker.io/library/app, 'app:2']}}";
        let found = jobs_of(&format!("{first}, b: {{image: 'app:latest', platform: arm64, build: .}}")).unwrap();
        assert_eq!(found, [("app:latest".to_owned(), 2), ("app:2".to_owned(), 1)]);
        let error = jobs_of(&format!("{first}, b: {{image: app, build: other}}")).unwrap_err();
        assert_eq!(error.to_string(), "service shop_b: another service builds app:latest differently");
        assert!(jobs_of("a: {build: {secrets: [x]}}").unwrap_err().to_string().contains("not declared"));
    }
}
