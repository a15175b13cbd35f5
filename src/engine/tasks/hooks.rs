//! The commands a task has beside its program: after its start, and before it is told to stop.

use super::probe::run_to_end;
use super::{Notes, container_id};
use node::agent::engine::EngineError;
use runtime::Containers;
use runtime::spec::ProcessSpec;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use swarm_core::TaskId;
use swarm_core::model::Hook;
use tokio::time::{Instant, timeout_at};

/// What a program still gets to stop in when its `pre_stop` commands have used up the grace period: it is told, and not
/// just killed (Kubernetes gives as much).
pub(super) const STOP_AFTER_HOOKS_MIN: Duration = Duration::from_secs(2);

/// Runs the task's `post_start` commands, one after the other. The first that fails is the last, and its words are the
/// error.
pub(super) async fn post_start(containers: &Containers, task: TaskId) -> Result<(), EngineError> {
    let id = container_id(task);
    for (index, hook) in kept(containers, &id, |notes| notes.post_start).iter().enumerate() {
        run(containers, &id, hook).await.map_err(|words| EngineError(format!("post_start[{index}]: {words}")))?;
    }
    Ok(())
}

/// Runs the task's `pre_stop` commands, for as long as `grace` lasts, and returns what is left of it. One that fails
/// keeps nothing from being stopped.
pub(super) async fn pre_stop(containers: &Containers, id: &str, grace: Duration) -> Duration {
    let hooks = kept(containers, id, |notes| notes.pre_stop);
    if hooks.is_empty() || grace.is_zero() {
        return grace;
    }
    let give_up = Instant::now() + grace;
    for (index, hook) in hooks.iter().enumerate() {
        let words = match timeout_at(give_up, run(containers, id, hook)).await {
            Ok(Ok(())) => continue,
            Ok(Err(words)) => words,
            Err(_) => format!("did not finish within the grace period of {grace:?}"),
        };
        tracing::warn!(container = id, "pre_stop[{index}]: {words}");
    }
    give_up.saturating_duration_since(Instant::now()).max(STOP_AFTER_HOOKS_MIN.min(grace))
}

fn kept(containers: &Containers, id: &str, which: fn(Notes) -> Vec<Hook>) -> Vec<Hook> {
    containers.spec(id).map(|spec| which(Notes::of(&spec))).unwrap_or_default()
}

/// Runs one to its end. Dropped, it is killed.
async fn run(containers: &Containers, id: &str, hook: &Hook) -> Result<(), String> {
    // The program alone: its arguments may hold secrets.
    let name = hook.command.first().map_or("", String::as_str);
    let spec = containers.spec(id).map_err(|error| node::error::chain(&error))?;
    let output = Mutex::new(Vec::new());
    let ended = run_to_end(containers, id, &process(spec.process, hook), &output).await;
    let output = String::from_utf8_lossy(&output.into_inner().unwrap_or_else(PoisonError::into_inner)).into_owned();
    match (ended, output.trim()) {
        (Ok(0), _) => Ok(()),
        (Ok(code), "") => Err(format!("{name} exited with {code}")),
        (Ok(code), output) => Err(format!("{name} exited with {code}: {output}")),
        (Err(error), _) => Err(format!("{name}: {}", error.0)),
    }
}

/// As the container's program, but for what the hook says.
fn process(program: ProcessSpec, hook: &Hook) -> ProcessSpec {
    let or = |own: &str, program: String| if own.is_empty() { program } else { own.to_owned() };
    let name = |entry: &str| entry.split('=').next().unwrap_or_default().to_owned();
    let mut env = program.env;
    // A name without a value had none where the service was written, either.
    for entry in hook.env.iter().filter(|entry| entry.contains('=')) {
        env.retain(|known| name(known) != name(entry));
        env.push(entry.clone());
    }
    ProcessSpec {
        args: hook.command.clone(),
        env,
        cwd: or(&hook.dir, program.cwd),
        user: or(&hook.user, program.user),
        additional_groups: program.additional_groups,
        privileged: hook.privileged,
        ends_with_caller: true,
        ..ProcessSpec::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hook_runs_as_the_program_does_unless_it_says_otherwise() {
        let texts = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect::<Vec<_>>();
        let program = ProcessSpec {
            args: texts(&["serve"]),
            env: texts(&["A=1", "B=2"]),
            cwd: "/app".into(),
            user: "web".into(),
            tty: true,
            ..ProcessSpec::default()
        };
        let plain = Hook { command: texts(&["warm", "up"]), ..Hook::default() };
        let run = process(program.clone(), &plain);
        assert_eq!((run.args, run.env), (texts(&["warm", "up"]), texts(&["A=1", "B=2"])));
        assert_eq!((run.cwd.as_str(), run.user.as_str(), run.privileged, run.tty), ("/app", "web", false, false));
        let own = Hook { user: "root".into(), dir: "/".into(), env: texts(&["B=3", "C"]), privileged: true, ..plain };
        let run = process(program, &own);
        assert_eq!((run.user.as_str(), run.cwd.as_str(), run.privileged), ("root", "/", true));
        assert_eq!(run.env, texts(&["A=1", "B=3"]));
    }
}
