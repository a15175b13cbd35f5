//! `swarm volume move`, `swarm stack move`, and the moves of `swarm node update --move-volumes`.

use super::cluster;
use crate::client::{Client, decode, segment};
use crate::commands::common::tell;
use crate::error::{CliError, Result};
use crate::output::progress::Board;
use crate::output::table::write_out;
use crate::units::human_size;
use api_types::volumes::{ClusterVolume, Phase, StartedMove};
use clap::Args;
use std::time::{Duration, Instant};

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long the managers may be unavailable, for an election or a restart, before the command stops waiting.
pub(super) const OUTAGE_TIMEOUT: Duration = Duration::from_secs(60);
/// Between two lines of progress when they are not shown on a terminal.
const LOG_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Debug, Args)]
pub struct MoveArgs {
    /// Start the move and do not wait for it
    #[arg(short, long)]
    detach: bool,
    /// Cancel the move; the volume and its tasks stay where they are
    #[arg(long, conflicts_with_all = ["node", "detach"])]
    cancel: bool,
    #[arg(value_name = "VOLUME")]
    name: String,
    /// Destination node [default: a node that can run the volume's tasks and has enough space]
    #[arg(value_name = "NODE")]
    node: Option<String>,
}

#[derive(Debug, Args)]
pub struct StackMoveArgs {
    /// Start the move and do not wait for it
    #[arg(short, long)]
    detach: bool,
    #[arg(value_name = "STACK")]
    stack: String,
    /// Destination node [default: the node of the stack's standby, or another that can run its tasks]
    #[arg(value_name = "NODE")]
    node: Option<String>,
}

pub async fn run(client: &Client, args: MoveArgs) -> Result<()> {
    if args.cancel {
        client.delete(&format!("{}/move", path(&args.name)), &[]).await?;
    } else {
        move_volume(client, &args.name, ("node", args.node.as_deref()), args.detach).await?;
    }
    write_out(&format!("{}\n", args.name));
    Ok(())
}

pub async fn run_for_stack(client: &Client, args: StackMoveArgs) -> Result<()> {
    let route = format!("/stacks/{}/move", segment(&args.stack));
    let started: StartedMove = decode(client.post(&route, &[("node", args.node.as_deref())], None).await?)?;
    if started.volumes.is_empty() {
        eprintln!("the volumes of {} are on {} already", args.stack, crate::output::escape::line(&started.node));
    }
    wait(client, &started, args.detach).await?;
    write_out(&format!("{}\n", args.stack));
    Ok(())
}

/// Moves every volume that the node `id` holds: one project after another, or all at once with `detach`. Those with a standby
/// are left to the cluster, which switches them over.
pub async fn evacuate(client: &Client, id: &str, detach: bool) -> Result<()> {
    let mut failures: Vec<CliError> = Vec::new();
    // The others then follow them to the standby's node.
    let deadline = Instant::now() + OUTAGE_TIMEOUT;
    let mut held = cluster::held_by(client, id).await?;
    while held.iter().any(|volume| volume.awaits_switch_over) && Instant::now() < deadline {
        tokio::time::sleep(POLL_INTERVAL).await;
        held = cluster::held_by(client, id).await?;
    }
    for volume in held {
        let name = volume.name.as_str();
        // It may be moving together with an earlier one, or have left with it.
        if state_on(id, cluster::inspect(client, name).await)?.is_none_or(|state| state.moving.is_some()) {
            continue;
        }
        let Err(error) = move_volume(client, name, ("drain", Some("1")), detach).await else { continue };
        let has_left = matches!(state_on(id, cluster::inspect(client, name).await), Ok(None));
        // Volumes that share a task fail for the same reason.
        if !has_left && failures.iter().all(|known| known.to_string() != error.to_string()) {
            failures.push(error);
        }
    }
    tell(failures)
}

/// A volume's state, unless it has left the node `id`. During a drain the leader drops the record of a volume that holds
/// only project files, at any moment.
fn state_on(id: &str, response: Result<ClusterVolume>) -> Result<Option<ClusterVolume>> {
    match response {
        Err(error) if error.is_not_found() => Ok(None),
        state => Ok(Some(state?).filter(|state| state.node_id == id)),
    }
}

pub(super) fn path(name: &str) -> String {
    format!("/cluster-volumes/{}", segment(name))
}

async fn move_volume(client: &Client, name: &str, option: (&str, Option<&str>), detach: bool) -> Result<()> {
    let started: StartedMove = decode(client.post(&format!("{}/move", path(name)), &[option], None).await?)?;
    for other in started.volumes.iter().map(|volume| volume.name.as_str()).filter(|other| *other != name) {
        eprintln!("volume {other} moves too, because it belongs with {name}");
    }
    wait(client, &started, detach).await
}

async fn wait(client: &Client, started: &StartedMove, detach: bool) -> Result<()> {
    if detach {
        return Ok(());
    }
    let mut board = Board::new();
    let result = follow(client, started, &mut board).await;
    board.finish();
    result
}

/// Shows progress until all volumes of the move have arrived, or it was given up.
async fn follow(client: &Client, started: &StartedMove, board: &mut Board) -> Result<()> {
    let (mut answered, mut logged) = (Instant::now(), Instant::now());
    loop {
        let log_figures = logged.elapsed() >= LOG_INTERVAL;
        if log_figures {
            logged = Instant::now();
        }
        let mut moving = false;
        for volume in &started.volumes {
            let name = volume.name.as_str();
            let state = match cluster::inspect(client, name).await {
                Ok(state) => state,
                Err(error) if error.is_transient() && answered.elapsed() < OUTAGE_TIMEOUT => {
                    moving = true;
                    continue;
                }
                Err(error) if error.is_transient() => {
                    let hint = "the move continues once there is a leader; check it with \"swarm volume ls --cluster\"";
                    return Err(CliError::hinted(error.to_string(), hint));
                }
                Err(error) => return Err(error),
            };
            answered = Instant::now();
            moving |= state.moving.is_some();
            let line = format!("{name}: {}", progress(&state, &started.node_id, volume.size.cast_signed())?);
            match log_figures || state.moving.is_none() {
                true => board.set(name, &line),
                false => board.set_words(name, &line),
            }
        }
        if !moving {
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// One line about a volume that was sent to the node `target`; an error if it did not get there.
fn progress(state: &ClusterVolume, target: &str, size: i64) -> Result<String> {
    let ClusterVolume { name, node, error, .. } = state;
    let Some(moving) = &state.moving else {
        if state.node_id == target {
            return Ok(format!("moved to {node}"));
        }
        return Err(CliError::usage(format!("volume {name} was not moved and stays on {node}: {error}")));
    };
    if moving.is_promotion {
        return Err(CliError::usage(format!("volume {name} was not moved: {error}")));
    }
    let (to, copied) = (&moving.node, moving.copied_bytes.unwrap_or(0));
    Ok(match moving.phase {
        Phase::Copy if copied < 0 => format!("waiting for {to}, which is not responding"),
        Phase::Copy if copied < size && !moving.is_switch_over => {
            format!("copying to {to}: {} of {}", human_size(copied, 3), human_size(size, 3))
        }
        Phase::Copy => format!("copying recent changes to {to}"),
        Phase::Cutover => format!("stopping its tasks and copying the last changes to {to}"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn on_host_1() -> ClusterVolume {
        ClusterVolume { name: "db".into(), node_id: "1".into(), node: "host1".into(), ..ClusterVolume::default() }
    }

    #[test]
    fn a_move_that_ends_anywhere_but_on_its_target_is_an_error_with_the_reason() {
        let state = ClusterVolume { error: "host2: no space left on device".into(), ..on_host_1() };
        assert_eq!(progress(&state, "1", 0).unwrap(), "moved to host1");
        let error = progress(&state, "2", 0).unwrap_err().to_string();
        assert_eq!(error, "volume db was not moved and stays on host1: host2: no space left on device");
    }

    #[test]
    fn a_volume_without_a_record_has_left_its_node_but_another_error_proves_nothing() {
        let failed = |status| state_on("1", Err(CliError::Daemon { status, code: None, message: String::new() }));
        assert_eq!(failed(404).unwrap(), None);
        assert!(failed(503).is_err());
        assert_eq!(["1", "2"].map(|id| state_on(id, Ok(on_host_1())).unwrap().is_some()), [true, false]);
    }
}
