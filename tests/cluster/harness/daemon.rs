//! Stopping, signalling and powering off the hosts of a cluster.

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;

use super::{Cluster, SOON, wait_until};

impl Cluster {
    /// Puts the data directory of a host that is not up yet on a tmpfs, which `swarm dev down` unmounts.
    pub fn limit_disk(scenario: &str, index: u8, options: &str) {
        let data = std::path::Path::new("/var/lib/swarm-dev").join(Self::name_of(scenario)).join(index.to_string());
        std::fs::create_dir_all(&data).expect("this test runs as root");
        mount(Some("tmpfs"), &data, Some("tmpfs"), MsFlags::empty(), Some(options)).expect("root may mount");
    }

    /// The process id of a host's daemon, from the record that `swarm dev` keeps.
    pub fn daemon_pid(&self, index: u8) -> u32 {
        let record = std::fs::read(format!("/run/swarm-dev/{}/state.json", self.name)).expect("the cluster is up");
        let record: Value = serde_json::from_slice(&record).expect("the record is JSON");
        let pid = record["hosts"][usize::from(index) - 1]["daemon"]["pid"].as_u64();
        pid.and_then(|pid| pid.try_into().ok()).unwrap_or_else(|| panic!("host {index} has no daemon"))
    }

    pub fn signal_daemon(&self, index: u8, signal: Signal) {
        let sent = kill(Pid::from_raw(self.daemon_pid(index).cast_signed()), signal);
        sent.unwrap_or_else(|error| panic!("{signal} to the daemon of host {index}: {error}"));
    }

    /// A host's data path processes, in ascending order. They outlive its daemon.
    pub fn data_paths(&self, index: u8) -> Vec<u32> {
        let run_dir = self.host(index).socket.parent().expect("a folder");
        let command = format!("swarm\0data-path\0{}/", run_dir.display());
        let is_one = |pid: &u32| {
            std::fs::read(format!("/proc/{pid}/cmdline")).is_ok_and(|line| line.starts_with(command.as_bytes()))
        };
        super::pids().into_iter().filter(is_one).collect()
    }

    /// After SIGKILL, waits until they have exited.
    pub fn signal_data_path(&self, index: u8, signal: Signal) {
        for pid in self.data_paths(index) {
            // One that is not needed may have just exited.
            let _ = kill(Pid::from_raw(pid.cast_signed()), signal);
            wait_until("the data path exits", SOON, || signal != Signal::SIGKILL || start_time(pid).is_none());
        }
    }

    /// Kills a host's daemon and its data path, so that it no longer responds to other hosts. Containers keep running.
    pub fn kill_with_data_path(&self, index: u8) {
        self.dev(&["kill", &index.to_string()]);
        self.signal_data_path(index, Signal::SIGKILL);
    }

    /// Stops a daemon as a service manager does, and waits until it has exited.
    pub fn stop_daemon(&self, index: u8) {
        let pid = self.daemon_pid(index);
        self.signal_daemon(index, Signal::SIGTERM);
        wait_until(&format!("the daemon of host {index} exits"), SOON, || start_time(pid).is_none());
    }

    /// Removes what a host loses with its power: processes, mounts and the run directory. The daemon's log stays.
    pub fn power_off(&self, index: u8) {
        self.kill_with_data_path(index);
        let host = self.host(index);
        let run_dir = host.socket.parent().expect("a folder").to_owned();
        for container in std::fs::read_dir(run_dir.join("containers")).into_iter().flatten().flatten() {
            let shim = std::fs::read_to_string(container.path().join("shim.pid")).unwrap_or_default();
            let Some(shim) = shim.split_whitespace().next().and_then(|pid| pid.parse::<i32>().ok()) else { continue };
            let children = std::fs::read_to_string(format!("/proc/{shim}/task/{shim}/children")).unwrap_or_default();
            let children = children.split_whitespace().filter_map(|pid| pid.parse().ok());
            for pid in std::iter::once(shim).chain(children) {
                let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
                wait_until("it is dead", SOON, || start_time(pid.cast_unsigned()).is_none());
            }
        }
        let mounts = std::fs::read_to_string("/proc/self/mountinfo").expect("proc is mounted");
        let points = mounts.lines().filter_map(|line| line.split(' ').nth(4)).map(std::path::PathBuf::from);
        let below = |point: &std::path::PathBuf| point.starts_with(&host.data) || point.starts_with(&run_dir);
        for point in points.filter(below).collect::<Vec<_>>().into_iter().rev() {
            umount2(&point, MntFlags::MNT_DETACH).expect("unmounted");
        }
        for entry in std::fs::read_dir(&run_dir).expect("the folder").flatten().filter(|entry| entry.path().is_dir()) {
            std::fs::remove_dir_all(entry.path()).expect("removed");
        }
    }
}

/// When a live process started. A process id that is reused has another start time.
pub fn start_time(pid: u32) -> Option<String> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let fields: Vec<&str> = stat.rsplit_once(')')?.1.split_whitespace().collect();
    // The main thread is a zombie while other threads are still exiting, and the last of them closes the sockets.
    if matches!(*fields.first()?, "Z" | "X") && matches!(*fields.get(17)?, "0" | "1") {
        return None;
    }
    fields.get(19).map(|s| (*s).to_owned())
}
