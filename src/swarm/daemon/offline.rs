//! `swarm daemon --stop-containers` and `--cleanup`: take the host's containers down while no daemon is running.
//!
//! The data directory is left as a reboot would leave it, so a daemon that starts later carries on from there.

use super::{DaemonArgs, instance, line, open_containers};
use node::disk::DirLock;
use overlay::{Fabric, FabricOptions};
use runtime::Containers;
use runtime::image::{mounts_below, unmount};
use runtime::volumes::Volumes;
use std::io::ErrorKind;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use swarm_core::fabric::Offloads;
use swarm_core::{NodeId, Sensitive};

pub(super) async fn run(args: &DaemonArgs) -> Result<(), String> {
    if !args.run_dir.is_dir() || !args.data_dir.is_dir() {
        tracing::info!("nothing to do: no daemon has used these directories since the host started");
        return Ok(());
    }
    let lock = DirLock::of_run_dir(&args.run_dir).await;
    let _lock = lock.map_err(|error| line("the daemon must be stopped first", &error))?;
    let containers = open_containers(args, String::new()).await?;
    stop_containers(&containers).await?;
    if args.cleanup {
        containers.remove_parent_cgroup().await.map_err(|error| line("cannot remove the cgroups", &error))?;
        let instance = instance(&args.data_dir);
        remove_network(&instance, &args.run_dir.join("network")).await?;
        remove_network(&format!("{instance}-bridge"), &args.run_dir.join("bridge")).await?;
        unmount_data(&args.data_dir).await?;
        remove_run_dir(&args.run_dir)?;
    }
    Ok(())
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
    for name in ["api", "bridge", "containers", "network", "secrets", "tasks"] {
        let dir = run_dir.join(name);
        unmount_tree(&dir)?;
        match std::fs::remove_dir_all(&dir) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                return Err(format!("cannot remove {}: {error}", dir.display()));
            }
            Ok(()) | Err(_) => {}
        }
    }
    for name in ["daemon.log", "swarm.sock", "run.lock"] {
        let _ = std::fs::remove_file(run_dir.join(name));
    }
    let _ = std::fs::remove_dir(run_dir);
    Ok(())
}

/// Succeeds only if nothing is mounted at or below `dir` afterwards, which makes it safe to delete.
fn unmount_tree(dir: &Path) -> Result<(), String> {
    let mounts = || mounts_below(dir).map_err(|error| error.one_line());
    mounts()?.iter().rev().try_for_each(|point| unmount(point)).map_err(|error| error.one_line())?;
    match mounts()?.first() {
        Some(point) => Err(format!("cannot unmount {}", point.display())),
        None => Ok(()),
    }
}
