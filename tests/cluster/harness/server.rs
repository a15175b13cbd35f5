//! Other programs that a test needs while it runs.

use std::process::{Child, Command, Stdio};

use super::{Cluster, tool, within};

/// A program in a network namespace, which ends with this value.
pub struct Server(Child);

impl Server {
    pub fn start(cluster: &Cluster, namespace: &str, line: &str) -> Self {
        let (program, args) = line.split_once(' ').expect("it has arguments");
        let mut command = Command::new(tool(program));
        command.args(args.split(' ')).current_dir(&cluster.dir).env("OVS_RUNDIR", cluster.dir.path());
        Self(within(namespace, || command.stdout(Stdio::null()).spawn()).expect("it starts"))
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
