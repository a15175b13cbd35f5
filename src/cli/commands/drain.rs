//! Waiting until a node that is drained has no tasks left.

use crate::client::{Client, decode};
use crate::commands::tasks::Names;
use crate::commands::volume::{cluster, moving};
use crate::error::{CliError, Result};
use crate::json::{int, text};
use crate::output::progress::Board;
use api_types::volumes::{ClusterVolume, ClusterVolumes};
use clap::Args;
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// Time between two looks at the node.
const LOOK_PERIOD: Duration = Duration::from_millis(500);
/// Tasks that are named; of more only the number is shown.
const TASKS_SHOWN_MAX: usize = 19;

#[derive(Debug, Args)]
pub struct DrainArgs {
    /// With drain: move the node's volumes, and the tasks that use them, to other nodes
    #[arg(long)]
    pub move_volumes: bool,
    /// With drain: fail after this long without progress (0 for no limit)
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = crate::units::parse_duration_ns)]
    timeout: i64,
}

/// Follows up on the drain of the node `id`: moves its volumes if asked to, and waits unless `detach` is set.
pub async fn run(client: &Client, id: &str, name: &str, args: &DrainArgs, detach: bool) -> Result<()> {
    let moved = if args.move_volumes { moving::evacuate(client, id, detach).await } else { Ok(()) };
    if detach {
        return moved;
    }
    // The other tasks leave even if a volume stays, so the command waits for them before it fails.
    moved.and(wait(client, id, name, Duration::from_nanos(args.timeout.max(0).cast_unsigned())).await)
}

/// Waits until nothing runs on the node `id` any more, or it is no longer drained.
///
/// # Errors
/// When only tasks that stay with their volumes are left, and when nothing changes for `timeout` (zero: no limit).
async fn wait(client: &Client, id: &str, name: &str, timeout: Duration) -> Result<()> {
    let mut board = Board::new();
    let result = watch(client, id, name, timeout, &mut board).await;
    board.finish();
    result
}

async fn watch(client: &Client, id: &str, name: &str, timeout: Duration, board: &mut Board) -> Result<()> {
    let path = format!("/nodes/{id}");
    let names = Names::fetch(client).await?;
    let mut shown: BTreeMap<String, String> = BTreeMap::new();
    let (mut left_before, mut changed) = (0, Instant::now());
    loop {
        let node = client.get(&path).await?;
        if text(&node, "/Spec/Availability") != "drain" {
            board.set("", &format!("node {name} is no longer drained"));
            return Ok(());
        }
        let tasks = client.list("/tasks", &[]).await?;
        let left = left(id, &tasks);
        let data: ClusterVolumes = decode(client.get("/cluster-volumes").await?)?;
        let volumes = cluster::listed_on(&data, id);
        let has_directory =
            |task: &Value| data.host_directory_tasks.get(text(task, "/ID")).is_some_and(|node| node == id);
        let (moving, held): (Vec<_>, Vec<_>) =
            volumes.iter().partition(|volume| volume.moving.is_some() || volume.awaits_switch_over);
        let conclude = || {
            let with_volume = tasks.iter().filter_map(|task| Some((names.task(task), volume_of(task, &held)?)));
            let with_directory: Vec<_> =
                tasks.iter().filter(|task| has_directory(task)).map(|task| names.task(task)).collect();
            check_none_stuck(name, &with_volume.collect(), &with_directory)
        };
        if text(&node, "/Status/State") == "down" {
            board.set("", &format!("node {name} is down: its tasks are running elsewhere or pending"));
            return conclude();
        }
        board.set("", &headline(name, left.len()));
        let line = |task: &Value| match (volume_of(task, &held), volume_of(task, &moving)) {
            (Some(volume), _) => format!("stays with volume {volume}"),
            (None, Some(volume)) => format!("moves with volume {volume}"),
            (None, None) if has_directory(task) => "stays with its host directory".to_owned(),
            (None, None) => why(task, &tasks),
        };
        let lines: BTreeMap<String, String> =
            left.iter().take(TASKS_SHOWN_MAX).map(|task| (names.task(task), line(task))).collect();
        for (task, why) in &lines {
            board.set(task, &format!("{task}: {why}"));
        }
        for gone in shown.keys().filter(|task| !lines.contains_key(*task)) {
            board.set(gone, &format!("{gone}: stopped"));
        }
        // The tasks of a move are gone before its last changes have arrived.
        if moving.is_empty() && left.iter().all(|task| volume_of(task, &held).is_some() || has_directory(task)) {
            return conclude();
        }
        if lines != shown || left.len() != left_before || !moving.is_empty() {
            (left_before, changed) = (left.len(), Instant::now());
        } else if !timeout.is_zero() && changed.elapsed() >= timeout {
            let (task, why) = lines.iter().next().map_or(("", ""), |(task, why)| (task, why));
            let message = format!(
                "no progress in draining {name} for {}: {task}: {why}",
                swarm_model::units::format_duration(timeout)
            );
            return Err(CliError::hinted(
                message,
                format!("the drain continues; check it with \"swarm node ps {name}\""),
            ));
        }
        shown = lines;
        tokio::time::sleep(LOOK_PERIOD).await;
    }
}

/// The first of `volumes` that the task needs, unless the task is already being stopped.
fn volume_of<'a>(task: &Value, volumes: &[&'a ClusterVolume]) -> Option<&'a str> {
    let wanted = !matches!(text(task, "/DesiredState"), "shutdown" | "remove");
    let uses = |volume: &&&ClusterVolume| wanted && volume.tasks.iter().any(|id| id == text(task, "/ID"));
    volumes.iter().find(uses).map(|volume| volume.name.as_str())
}

/// Fails with the tasks that cannot leave the node, each with its data, and the steps that would move them.
fn check_none_stuck(node: &str, with_volume: &BTreeMap<String, &str>, with_directory: &[String]) -> Result<()> {
    let volumes = with_volume.iter().map(|(task, volume)| format!("{task} (volume {volume})"));
    let tasks: Vec<String> =
        volumes.chain(with_directory.iter().map(|task| format!("{task} (host directory)"))).collect();
    if tasks.is_empty() {
        return Ok(());
    }
    let moving = with_volume.values().next().map(|example| {
        format!(
            "move them with \"swarm node update --availability drain --move-volumes {node}\", or one volume with \
             \"swarm volume move {example} NODE\""
        )
    });
    let copying = "copy a host directory to another node, and give its service the constraint node.hostname==NAME";
    let hints: Vec<&str> = moving.as_deref().into_iter().chain(with_directory.first().map(|_| copying)).collect();
    Err(CliError::hinted(
        format!("these tasks cannot leave {node}, because their data is there: {}", tasks.join(", ")),
        hints.join("; "),
    ))
}

fn headline(name: &str, left: usize) -> String {
    match left {
        0 => format!("node {name} is drained: no tasks left"),
        1 => format!("draining {name}: 1 task left"),
        left => format!("draining {name}: {left} tasks left"),
    }
}

/// Tasks the node still has.
fn left<'a>(node: &str, tasks: &'a [Value]) -> Vec<&'a Value> {
    let over = ["complete", "shutdown", "failed", "rejected", "remove", "orphaned"];
    let there = |task: &&Value| text(task, "/NodeID") == node && !over.contains(&text(task, "/Status/State"));
    tasks.iter().filter(there).collect()
}

/// What is done about a task that is left.
fn why(task: &Value, tasks: &[Value]) -> String {
    if matches!(text(task, "/DesiredState"), "shutdown" | "remove") {
        return "stops".to_owned();
    }
    // The one that takes over is the newest of its slot.
    let same = |other: &&Value| {
        text(other, "/ServiceID") == text(task, "/ServiceID")
            && int(other, "/Slot") == int(task, "/Slot")
            && text(other, "/CreatedAt") > text(task, "/CreatedAt")
            && !matches!(text(other, "/DesiredState"), "shutdown" | "remove")
    };
    match tasks.iter().filter(same).max_by_key(|other| text(other, "/CreatedAt")) {
        // Once it has a node, what it waits for passes by itself.
        Some(next)
            if matches!(text(next, "/Status/State"), "new" | "pending") && !text(next, "/Status/Err").is_empty() =>
        {
            format!("blocked: {}", text(next, "/Status/Err"))
        }
        Some(next) => format!("moving: its replacement is {}", text(next, "/Status/State")),
        None => "waiting to be moved".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn task(slot: i64, node: &str, created: &str, desired: &str, state: &str, err: &str) -> Value {
        json!({"ServiceID": "s", "Slot": slot, "NodeID": node, "CreatedAt": created, "DesiredState": desired,
               "Status": {"State": state, "Err": err}})
    }

    #[test]
    fn a_task_that_is_left_says_what_becomes_of_it() {
        let tasks = [
            task(1, "a", "1", "running", "running", ""),
            task(1, "", "2", "running", "pending", "no node fits: 1 drained"),
            task(2, "a", "1", "shutdown", "running", ""),
            task(3, "a", "1", "running", "running", ""),
            task(3, "b", "2", "running", "preparing", "waits for node b to go on"),
            task(4, "a", "1", "running", "running", ""),
            task(5, "a", "1", "shutdown", "shutdown", ""),
            task(6, "b", "1", "running", "running", ""),
        ];
        let left = left("a", &tasks);
        let whys: Vec<String> = left.iter().map(|task| why(task, &tasks)).collect();
        assert_eq!(
            whys,
            [
                "blocked: no node fits: 1 drained",
                "stops",
                "moving: its replacement is preparing",
                "waiting to be moved"
            ]
        );
        assert_eq!(headline("n", 1), "draining n: 1 task left");
    }

    #[test]
    fn one_error_names_the_tasks_with_volumes_and_those_with_host_directories() {
        assert!(check_none_stuck("a", &BTreeMap::new(), &[]).is_ok());
        let error = check_none_stuck("a", &[("db.1".into(), "data")].into(), &["web.1".into()]).unwrap_err();
        assert!(error.to_string().contains("db.1 (volume data), web.1 (host directory)"), "{error}");
    }
}
