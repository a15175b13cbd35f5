//! `swarm daemon --stop-containers` and `--cleanup`: take the host's containers down while no daemon is running.
//!
//! The data directory is left as a reboot would leave it, so a daemon that starts later carries on from there.

use super::{DaemonArgs, config, instance, line, open_containers};
use engine::proxy::ProxyDirs;
use engine::standalone::bridge_instance;
use node::disk::DirLock;
use overlay::{Fabric, FabricOptions};
use runtime::Containers;
use runtime::container::Status;
use runtime::volumes::transfer::has_standby_sources;
use runtime::volumes::{Volumes, unmount_all};
use std::io::ErrorKind;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use swarm_core::fabric::Offloads;
use swarm_core::{NodeId, Sensitive};

/// Where the daemon of swarm.service records its data and run directories.
pub(super) const DIRECTORIES_FILE: &str = "/run/swarm/directories.json";

/// systemd waits ten minutes, and the containers still have to be stopped.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(420);

pub(super) fn record_directories(args: &DaemonArgs, record: &Path) -> std::io::Result<()> {
    record.parent().map_or(Ok(()), std::fs::create_dir_all)?;
    let text = serde_json::to_vec(&[&args.data_dir, &args.run_dir])?;
    fsutil::replace(record, &record.with_extension("new"), &text, fsutil::PRIVATE, fsutil::Fsync::Never)
}

/// Fills in the directories that the running containers use. Never fails: systemd kills whatever this command does not
/// stop, and the configuration file may have been edited, or broken, since the daemon read it.
pub(super) fn find_directories(flags: DaemonArgs, record: &Path) -> DaemonArgs {
    let are_given = flags.explicit.contains("data_dir") || flags.explicit.contains("run_dir");
    let recorded = std::fs::read(record).ok().and_then(|text| serde_json::from_slice::<[PathBuf; 2]>(&text).ok());
    if let Some([data_dir, run_dir]) = recorded.filter(|_| !are_given) {
        return DaemonArgs { data_dir, run_dir, ..flags };
    }
    match config::apply(&flags) {
        Ok(DaemonArgs { data_dir, run_dir, .. }) => DaemonArgs { data_dir, run_dir, ..flags },
        Err(error) => {
            eprintln!("swarm daemon: ignoring {error}");
            flags
        }
    }
}

pub(super) async fn run(args: &DaemonArgs) -> Result<(), String> {
    if !args.run_dir.is_dir() || !args.data_dir.is_dir() {
        tracing::info!("nothing to do: no daemon has used these directories since the host started");
        return Ok(());
    }
    let lock = DirLock::of_run_dir(&args.run_dir).await;
    let mut lock = lock.map_err(|error| line("the daemon must be stopped first", &error))?;
    if may_have_unsent_writes(args).await {
        drop(lock);
        hand_over(args).await;
        lock = DirLock::of_run_dir(&args.run_dir).await.map_err(|error| line("another daemon has started", &error))?;
    }
    engine::proxy::terminate(&ProxyDirs::new(&args.data_dir, &args.run_dir)).await;
    let containers = open_containers(args, String::new()).await?;
    let stopped = stop_containers(&containers).await;
    // Only now: containers may need DNS and other hosts to shut down cleanly.
    ["network", "bridge"].iter().for_each(|fabric| overlay::data_path::terminate(&args.run_dir.join(fabric)));
    stopped?;
    if args.cleanup {
        containers.remove_parent_cgroup().await.map_err(|error| line("cannot remove the cgroups", &error))?;
        let instance = instance(&args.data_dir);
        remove_network(&instance, &args.run_dir.join("network")).await?;
        remove_network(&bridge_instance(&instance), &args.run_dir.join("bridge")).await?;
        unmount_data(&args.data_dir).await?;
        remove_run_dir(&args.run_dir)?;
    }
    drop(lock);
    Ok(())
}

/// Whether containers run on a host whose volumes have standbys. A daemon that has stopped with the host leaves none.
async fn may_have_unsent_writes(args: &DaemonArgs) -> bool {
    if !has_standby_sources(&args.data_dir.join("volumes")) {
        return false;
    }
    let Ok(containers) = open_containers(args, String::new()).await else { return false };
    for id in containers.list().unwrap_or_default() {
        if matches!(containers.status(&id).await, Ok(Status::Running { .. } | Status::Paused { .. })) {
            return true;
        }
    }
    false
}

/// Only a daemon can send a last round. It runs as a process of its own, so that a broken configuration cannot keep the
/// containers from being stopped.
async fn hand_over(args: &DaemonArgs) {
    let mut daemon = tokio::process::Command::new("/proc/self/exe");
    daemon.arg0("swarm").args(["daemon", "--hand-over"]).stdin(Stdio::null()).kill_on_drop(true);
    daemon.arg("--data-dir").arg(&args.data_dir).arg("--run-dir").arg(&args.run_dir);
    if let Some(file) = &args.config_file {
        daemon.arg("--config-file").arg(file);
    }
    let result = tokio::time::timeout(HANDOVER_TIMEOUT, daemon.status()).await;
    if !matches!(result, Ok(Ok(status)) if status.success()) {
        tracing::warn!(?result, "failed to hand the volumes over, so their standbys may lack the last writes");
    }
}

pub(super) async fn stop_containers(containers: &Containers) -> Result<(), String> {
    let count =
        engine::tasks::stop_all(containers).await.map_err(|error| line("cannot stop all containers", &error))?;
    tracing::info!(count, "stopped all containers");
    Ok(())
}

async fn remove_network(instance: &str, run_dir: &Path) -> Result<(), String> {
    // A purge reads only the instance and the directories. The real state directory is withheld, or the network state
    // that a node needs to start without a manager would be deleted.
    let options = FabricOptions {
        node: NodeId(0),
        state_dir: run_dir.to_owned(),
        run_dir: run_dir.to_owned(),
        instance: instance.to_owned(),
        listen: (Ipv4Addr::LOCALHOST, 0).into(),
        advertise: None,
        wireguard_private_key: Sensitive::new([0; 32]),
        shards: 1,
        resolv_conf: PathBuf::new(),
        reached_by_host: false,
        offloads: Offloads::ALL,
        holder: PathBuf::new(),
        host_netns: None,
    };
    Fabric::purge(&options).await.map_err(|error| line("cannot remove the firewall rules and interfaces", &error))
}

/// Unmounts container roots and volumes with driver options. A disk that an administrator mounted elsewhere in the data
/// directory stays.
async fn unmount_data(data_dir: &Path) -> Result<(), String> {
    let data_dir = data_dir.canonicalize().map_err(|error| line("cannot find the data directory", &error))?;
    let volumes = async { Volumes::open(data_dir.join("volumes")).await?.list().await };
    let volumes = volumes.await.map_err(|error| line("cannot list the volumes", &error))?;
    let volumes = volumes.into_iter().filter(|volume| !volume.options.is_empty()).map(|volume| volume.mountpoint);
    let roots = std::fs::read_dir(data_dir.join("images/snapshots")).into_iter().flatten().flatten();
    volumes.chain(roots.map(|entry| entry.path())).try_for_each(|dir| unmount_tree(&dir))
}

/// Removes only what a daemon creates there, since `--run-dir` may name a shared directory.
fn remove_run_dir(run_dir: &Path) -> Result<(), String> {
    let run_dir = run_dir.canonicalize().map_err(|error| line("cannot find the run directory", &error))?;
    for name in ["api", "bridge", "containers", "network", "node-api", "proxy", "secrets", "tasks"] {
        let dir = run_dir.join(name);
        unmount_tree(&dir)?;
        match std::fs::remove_dir_all(&dir) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                return Err(format!("cannot remove {}: {error}", dir.display()));
            }
            Ok(()) | Err(_) => {}
        }
    }
    for name in ["daemon.log", "directories.json", "node.sock", "swarm.sock", "run.lock"] {
        let _ = std::fs::remove_file(run_dir.join(name));
    }
    let _ = std::fs::remove_dir(run_dir);
    Ok(())
}

fn unmount_tree(dir: &Path) -> Result<(), String> {
    unmount_all(dir).map_err(|error| format!("cannot unmount {}: {error}", dir.display()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::daemon::config::tests::flags;

    #[test]
    fn the_directories_in_use_are_found_whatever_the_configuration_file_says_now() {
        let dir = tempfile::tempdir().unwrap();
        let (record, file) = (dir.path().join("record"), dir.path().join("daemon.json"));
        let data_dir = |more: &str, text: &str| {
            std::fs::write(&file, text).unwrap();
            find_directories(flags(&format!("--config-file {} {more}", file.display())), &record).data_dir
        };
        assert_eq!(data_dir("", r#"{"data-root": "/edited"}"#), Path::new("/edited"));
        assert_eq!(data_dir("", "{oops"), Path::new("/var/lib/swarm"));
        record_directories(&flags("--data-dir /in-use"), &record).unwrap();
        assert_eq!(data_dir("", r#"{"data-root": "/edited"}"#), Path::new("/in-use"));
        assert_eq!(data_dir("", "{oops"), Path::new("/in-use"));
        assert_eq!(data_dir("--data-dir /other", "{}"), Path::new("/other"));
    }
}
