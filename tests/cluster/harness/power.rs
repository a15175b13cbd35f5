//! Hosts with a file system of their own, so that a power cut loses whatever was not synced.

use std::path::{Path, PathBuf};
use std::process::Command;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::{Cluster, SOON, assert_success, inode, pids, tool, wait_until};

/// The disk images of a scenario's hosts. `swarm dev down` unmounts them.
pub struct Disks(tempfile::TempDir);

fn run(program: &str, args: &[&str], paths: &[&Path]) -> String {
    let output = Command::new(tool(program)).args(args).args(paths).output().expect("it runs");
    assert_success(program, &output);
    String::from_utf8_lossy(&output.stdout).into_owned()
}

impl Disks {
    /// Gives the hosts of a cluster that is not up yet an ext4 disk each. The test must require `mkfs.ext4` and `xfs_io`.
    pub fn create(scenario: &str, hosts: u8, bytes: u64) -> Self {
        let disks = Self(tempfile::tempdir_in("/var/tmp").expect("a temporary directory"));
        for index in 1..=hosts {
            let data = Path::new("/var/lib/swarm-dev").join(Cluster::name_of(scenario)).join(index.to_string());
            std::fs::create_dir_all(&data).expect("this test runs as root");
            disks.replace(index, bytes);
            run("mount", &["-o", "loop"], &[&disks.image(index), &data]);
        }
        disks
    }

    /// Gives a host that is off a new, empty disk.
    pub fn replace(&self, index: u8, bytes: u64) {
        let image = tempfile::NamedTempFile::new_in(&self.0).expect("the directory is writable");
        image.as_file().set_len(bytes).expect("a sparse file");
        run("mkfs.ext4", &["-q", "-m", "0"], &[image.path()]);
        image.persist(self.image(index)).expect("the directory is writable");
    }

    fn image(&self, index: u8) -> PathBuf {
        self.0.path().join(format!("{index}.img"))
    }

    /// Shuts the hosts' file systems down without writing anything back, and then ends their processes.
    pub fn cut_power(&self, cluster: &Cluster, hosts: &[u8]) {
        for host in hosts {
            run("xfs_io", &["-x", "-c", "shutdown"], &[&cluster.host(*host).data]);
        }
        hosts.iter().for_each(|host| cluster.halt(*host));
    }

    pub fn power_on(&self, cluster: &Cluster, host: u8) {
        let image = self.image(host);
        // Removing the mount point also detaches it in mount namespaces that other tests have made meanwhile.
        let data = &cluster.host(host).data;
        std::fs::remove_dir(data).and_then(|()| std::fs::create_dir(data)).expect("the mount point is empty");
        // Otherwise the file system that was shut down would be mounted again.
        wait_until("the disk is detached", SOON, || run("losetup", &["-j"], &[&image]).is_empty());
        run("mount", &["-o", "loop"], &[&image, data]);
        cluster.dev(&["start", &host.to_string()]);
    }
}

impl Cluster {
    /// As [`Self::power_off`], and also ends the host's helper processes.
    pub fn halt(&self, index: u8) {
        self.power_off(index);
        // The proxy has a network namespace of its own.
        let proxy = format!("swarm\0proxy\0{}", self.host(index).socket.with_file_name("").display());
        let is_inside = |pid: &u32| {
            inode(&format!("/proc/{pid}/ns/net")) == Some(self.host(index).network)
                || std::fs::read(format!("/proc/{pid}/cmdline")).is_ok_and(|line| line.starts_with(proxy.as_bytes()))
        };
        wait_until("the host's processes have ended", SOON, || {
            let left: Vec<u32> = pids().into_iter().filter(is_inside).collect();
            for pid in &left {
                let _ = kill(Pid::from_raw(pid.cast_signed()), Signal::SIGKILL);
            }
            left.is_empty()
        });
    }

    /// The host goes silent at once, and its disk is lost.
    pub fn destroy(&self, index: u8) {
        self.dev(&["partition", &index.to_string()]);
        self.halt(index);
        let data = &self.host(index).data;
        std::fs::remove_dir_all(data).and_then(|()| std::fs::create_dir(data)).expect("nothing is mounted there");
    }

    /// Makes a cluster of the first hosts of [`Self::apart`], of which the first `managers` are managers.
    pub fn form(&self, hosts: u8, managers: u8) {
        self.swarm(1, &["init", "--advertise-addr", &self.host(1).address.to_string()]);
        (2..=hosts).for_each(|host| self.join(host, 1, if host <= managers { "manager" } else { "worker" }));
    }

    pub fn join(&self, host: u8, manager: u8, role: &str) {
        let (token, address) = (self.swarm(manager, &["join-token", "-q", role]), self.host(host).address.to_string());
        let remote = self.host(manager).address.to_string();
        self.swarm(host, &["join", "--advertise-addr", &address, "--token", token.trim(), &remote]);
    }
}
