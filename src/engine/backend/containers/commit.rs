//! Making an image of a container.

use super::{failure, files};
use crate::backend::blocking;
use crate::backend::images::{failure as image_failure, reader};
use crate::tasks::{LocalEngine, Notes};
use api::backend::{CommitRequest, Failure};
use node::error::chain;
use runtime::image::{CommitOptions, ImageConfig, Reference, RootParts};
use runtime::spec::ContainerSpec;

/// Labels that say which task a container is of: an image is of none.
const TASK_LABELS: &str = "com.docker.swarm.";
/// Variables that say which generic resources a task was given.
const TASK_RESOURCES: &str = "DOCKER_RESOURCE_";

/// The id of the new image.
pub async fn commit(
    engine: &LocalEngine,
    id: &str,
    parts: RootParts,
    request: CommitRequest,
) -> Result<String, Failure> {
    let spec = engine.containers.spec(id).map_err(failure)?;
    let name = match request.reference.as_str() {
        "" => None,
        text => Some(Reference::parse(text).map_err(image_failure)?),
    };
    let runs = engine.containers.may_run(id).await && !engine.containers.is_paused(id);
    let pause = request.pause && runs;
    if pause {
        engine.containers.hold(id).await.map_err(failure)?;
        engine.tell("pause", id, &[]);
    }
    let made = make(engine, id, &spec, parts, name, &request).await;
    if pause && !engine.is_paused_with_service(id) {
        // One that was killed meanwhile has nothing to go on with.
        if let Err(error) = engine.containers.resume(id).await {
            tracing::warn!(container = id, error = %chain(&error), "failed to unpause the container after commit");
        }
        // Also without an image: health checks, too, wait for this.
        engine.tell("unpause", id, &[]);
    }
    let image = made?;
    for (action, name) in [("create", &image), ("tag", &request.reference)] {
        if !name.is_empty() {
            engine.events.tell("image", action, &image, [("name".to_owned(), name.clone())].into());
        }
    }
    let more = [("comment", request.message), ("imageID", image.clone()), ("imageRef", request.reference)];
    engine.tell("commit", id, &more);
    Ok(image)
}

async fn make(
    engine: &LocalEngine,
    id: &str,
    spec: &ContainerSpec,
    parts: RootParts,
    name: Option<Reference>,
    request: &CommitRequest,
) -> Result<String, Failure> {
    let layer = engine.containers.layer(id, parts.lower, parts.upper).await.map_err(files::failure)?;
    let options = CommitOptions {
        ran_with: ran_with(spec),
        config: request.config.clone(),
        changes: request.changes.clone(),
        message: request.message.clone(),
        author: request.author.clone(),
        created_by: spec.process.args.join(" "),
    };
    let (images, base) = (engine.images.clone(), Notes::of(spec).image_id);
    let reader = reader(layer);
    let made = blocking(move || images.commit(&base, reader, name.as_ref(), &options).map_err(image_failure));
    Ok(made.await?.id.as_str().to_owned())
}

/// What the container runs with, without what is its own alone: an image is of no task, and has no name for its host.
fn ran_with(spec: &ContainerSpec) -> ImageConfig {
    let notes = Notes::of(spec);
    let (entrypoint, command) = spec.process.args.split_at(notes.entrypoint_words.min(spec.process.args.len()));
    let hostname = format!("HOSTNAME={}", spec.hostname);
    let env =
        notes.configured_env(spec).into_iter().filter(|entry| *entry != hostname && !entry.starts_with(TASK_RESOURCES));
    let labels = spec.labels.iter().filter(|(name, _)| !name.starts_with(TASK_LABELS));
    ImageConfig {
        entrypoint: entrypoint.to_vec(),
        cmd: command.to_vec(),
        env: env.collect(),
        working_dir: spec.process.cwd.clone(),
        user: spec.process.user.clone(),
        exposed_ports: notes.exposed,
        volumes: notes.declared_volumes,
        stop_signal: Some(spec.stop_signal.clone()).filter(|signal| !signal.is_empty()),
        healthcheck: notes.checked,
        labels: labels.map(|(name, value)| (name.clone(), value.clone())).collect(),
        shell: notes.shell,
        ..ImageConfig::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use runtime::spec::ProcessSpec;

    #[test]
    fn an_image_has_nothing_of_the_task_it_was_made_of() {
        let words = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect::<Vec<_>>();
        let env = words(&["A=1", "HOSTNAME=box", "HOSTNAME_OF=box", "DOCKER_RESOURCE_GPU=GPU-1"]);
        let labels =
            [("com.docker.swarm.task.id", "x"), ("team", "a")].map(|(name, value)| (name.into(), value.into()));
        let spec = ContainerSpec {
            hostname: "box".to_owned(),
            process: ProcessSpec { args: words(&["sh", "-c"]), env, ..ProcessSpec::default() },
            labels: labels.into(),
            ..ContainerSpec::default()
        };
        let config = ran_with(&spec);
        assert_eq!(config.env, ["A=1", "HOSTNAME_OF=box"]);
        assert_eq!(config.labels, [("team".to_owned(), "a".to_owned())].into());
        assert_eq!((config.entrypoint, config.cmd), (Vec::new(), words(&["sh", "-c"])), "no word was an entrypoint");
    }
}
