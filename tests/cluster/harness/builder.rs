//! Buildah with a store of its own, for tests that build images without a registry.

use std::path::PathBuf;
use std::process::{Command, Output, Stdio};

use super::{Cluster, assert_success, tool};

/// The start of a Dockerfile for a directory from [`Builder::context`].
pub const BUSYBOX: &str =
    "FROM scratch\nCOPY busybox /bin/busybox\nRUN [\"/bin/busybox\", \"--install\", \"-s\", \"/bin\"]\n";

pub struct Builder {
    pub dir: tempfile::TempDir,
}

impl Builder {
    pub fn new() -> Self {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let root = dir.path().display();
        let storage = format!(
            "[storage]\ndriver = \"overlay\"\ngraphroot = \"{root}/store\"\nrunroot = \"{root}/run\"\n\
             [storage.options.overlay]\nskip_mount_home = \"true\"\n"
        );
        std::fs::write(dir.path().join("storage.conf"), storage).expect("the directory is writable");
        std::fs::create_dir(dir.path().join("tmp")).expect("the directory is writable");
        Self { dir }
    }

    /// A new directory that holds a static `busybox`.
    pub fn context(&self, name: &str) -> PathBuf {
        let context = self.dir.path().join(name);
        std::fs::create_dir_all(&context).expect("the directory is writable");
        std::fs::copy(tool("busybox"), context.join("busybox")).expect("busybox is copied");
        context
    }

    /// The `TMPDIR` of the commands.
    pub fn scratch(&self) -> PathBuf {
        self.dir.path().join("tmp")
    }

    /// The environment in which `swarm` builds with this Buildah.
    pub fn variables(&self) -> [(&'static str, String); 4] {
        [
            ("CONTAINERS_STORAGE_CONF", self.dir.path().join("storage.conf").display().to_string()),
            ("TMPDIR", self.scratch().display().to_string()),
            // RUN instructions then need no cgroup and no bridge on this machine.
            ("BUILDAH_ISOLATION", "chroot".to_owned()),
            ("SWARM_BUILDER", "buildah".to_owned()),
        ]
    }

    fn configure(&self, mut command: Command) -> Command {
        command.envs(self.variables()).env_remove("SOURCE_DATE_EPOCH").stdin(Stdio::null());
        command
    }

    /// `swarm` against host `index`, building with this Buildah.
    pub fn command(&self, cluster: &Cluster, index: u8) -> Command {
        self.configure(cluster.swarm_command(index))
    }

    /// Runs that command, whatever comes of it.
    pub fn swarm(&self, cluster: &Cluster, index: u8, args: &[&str]) -> Output {
        self.command(cluster, index).args(args).output().expect("swarm runs")
    }

    /// `buildah ARGS`, which must succeed. Returns what it printed.
    pub fn buildah(&self, args: &[&str]) -> String {
        let output = self.configure(Command::new(tool("buildah"))).args(args).output().expect("buildah runs");
        assert_success(&format!("buildah {}", args.join(" ")), &output);
        String::from_utf8_lossy(&output.stdout).into_owned()
    }
}

impl Drop for Builder {
    /// An interrupted build leaves its working container mounted.
    fn drop(&mut self) {
        let _ = self.configure(Command::new(tool("buildah"))).args(["rm", "--all"]).output();
    }
}
