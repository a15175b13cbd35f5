//! HTTP load by wrk, for tests which show that no request fails.

use super::{Cluster, assert_success, tool, within};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::process::{Child, Command, Stdio};

/// A report with fewer requests shows nothing.
const REQUESTS_MIN: u64 = 100;

/// Sends requests until it is stopped or dropped.
pub struct Wrk(Option<Child>);

/// What wrk printed.
pub struct Report(String);

impl Cluster {
    /// Gives the switch an address, so that a client outside the cluster can run there. Returns its namespace.
    pub fn client_namespace(&self) -> String {
        let address = self.client_address();
        let add = || Command::new("ip").args(["address", "replace", &format!("{address}/24"), "dev", "br0"]).output();
        assert_success("ip address replace", &within(&self.switch(), add).expect("ip runs"));
        self.switch()
    }

    pub fn client_address(&self) -> std::net::Ipv4Addr {
        (u32::from(self.host(1).address) & !0xff | 252).into()
    }
}

impl Wrk {
    /// Starts in the named network namespace. Each request has its own connection, because a published port cannot
    /// move an open one to another task.
    pub fn start(namespace: &str, url: &str) -> Self {
        let mut command = Command::new("nsenter");
        command.arg(format!("--net=/run/netns/{namespace}")).arg(tool("wrk"));
        command.args(["--threads=1", "--connections=2", "--duration=30m", "--timeout=30s"]);
        command.args(["--header", "Connection: close", url]);
        Self(Some(command.stdout(Stdio::piped()).spawn().expect("nsenter runs")))
    }

    pub fn stop(mut self) -> Report {
        let wrk = self.0.take().expect("it is running");
        kill(Pid::from_raw(wrk.id().cast_signed()), Signal::SIGINT).expect("it is our child");
        Report(String::from_utf8(wrk.wait_with_output().expect("it exits").stdout).expect("text"))
    }
}

impl Drop for Wrk {
    fn drop(&mut self) {
        if let Some(mut wrk) = self.0.take() {
            let _ = wrk.kill();
            let _ = wrk.wait();
        }
    }
}

impl Report {
    /// Also prints the report, for `--nocapture`.
    pub fn assert_no_failures(&self) {
        let Self(report) = self;
        eprintln!("{report}");
        let requests = report.lines().find_map(|line| line.split_once(" requests in ")?.0.trim().parse::<u64>().ok());
        assert!(requests > Some(REQUESTS_MIN), "too few requests");
        assert!(!report.contains("Socket errors") && !report.contains("Non-2xx"), "requests failed");
    }
}
