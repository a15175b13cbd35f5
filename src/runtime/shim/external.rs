//! Another OCI runtime, such as runc or runsc, through its command line.
//!
//! It gets a complete configuration, including all that [`super::executor`] applies for the built-in one. The shim still
//! owns the streams, the cgroup and the exit status: the runtime's processes become its children.

use super::create::{ROOT, Stdio};
use super::executor::Plan;
use crate::cgroup::{DeviceKind, DeviceRule, cpu_time};
use crate::spec::{ContainerSpec, OciRuntime, Resources};
use nix::sys::statfs::{TMPFS_MAGIC, statfs};
use serde_json::{Value, json};
use std::ffi::OsStr;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{self, Command};
use std::time::{Duration, Instant};

const DELETE_TIMEOUT: Duration = Duration::from_secs(10);

/// One container of a runtime.
#[derive(Clone)]
pub(crate) struct External {
    pub runtime: OciRuntime,
    pub id: String,
    pub run_dir: std::path::PathBuf,
}

impl External {
    pub fn of(spec: &ContainerSpec, arguments: &super::Arguments) -> Option<Self> {
        Some(Self { runtime: spec.runtime.clone()?, id: arguments.id.clone(), run_dir: arguments.run_dir.clone() })
    }

    fn command(&self, log: &Path) -> Command {
        let mut command = Command::new(&self.runtime.path);
        command.args(&self.runtime.args).arg("--root").arg(self.run_dir.join(ROOT));
        command.arg("--log").arg(log).args(["--log-format", "json"]);
        // runc would take it as a request to notify systemd for the container.
        command.env_remove("NOTIFY_SOCKET");
        // SAFETY: the shim and its helpers have one thread, so their children may do anything.
        unsafe {
            command.pre_exec(|| {
                super::executor::reset_signals();
                Ok(())
            })
        };
        command
    }

    /// Runs a subcommand to its end. Not for the shim's own process, whose loop reaps every child.
    pub fn run(&self, number: u64, args: &[&OsStr], stdio: Stdio) -> Result<(), String> {
        let log = self.run_dir.join(format!("runtime-{number}.log"));
        let mut command = self.command(&log);
        if let Some([stdin, stdout, stderr]) = stdio {
            command.stdin(stdin).stdout(stdout).stderr(stderr);
        }
        let name = self.runtime.path.display();
        let status =
            command.args(args).arg(&self.id).status().map_err(|error| format!("cannot run {name}: {error}"))?;
        let text = std::fs::read_to_string(&log).unwrap_or_default();
        let _ = std::fs::remove_file(&log);
        let message = |line: &str| Some(serde_json::from_str::<Value>(line).ok()?["msg"].as_str()?.to_owned());
        match status.success() {
            true => Ok(()),
            false => Err(format!("{name}: {}", text.lines().rev().find_map(message).unwrap_or(status.to_string()))),
        }
    }

    /// Creates the container, or with `process` runs that in it. Returns the process that stands for it on the host.
    pub fn spawn(
        &self,
        number: u64,
        process: Option<&Path>,
        console: Option<&Path>,
        stdio: Stdio,
    ) -> Result<i32, String> {
        let pid_file = self.run_dir.join(format!("runtime-{number}.pid"));
        let mut args: Vec<&OsStr> = match process {
            None => vec!["create".as_ref(), "--bundle".as_ref(), self.run_dir.as_ref()],
            Some(process) => vec!["exec".as_ref(), "--detach".as_ref(), "--process".as_ref(), process.as_ref()],
        };
        args.extend(["--pid-file".as_ref(), pid_file.as_os_str()]);
        args.extend(console.into_iter().flat_map(|socket| ["--console-socket".as_ref(), socket.as_os_str()]));
        self.run(number, &args, stdio)?;
        let pid = std::fs::read_to_string(&pid_file).ok().and_then(|text| text.trim().parse().ok());
        let _ = std::fs::remove_file(&pid_file);
        pid.filter(|pid| *pid > 1).ok_or_else(|| format!("{} wrote no process ID", self.runtime.path.display()))
    }

    /// Starts a subcommand whose result nobody needs.
    fn detached(&self, args: &[&str]) -> std::io::Result<process::Child> {
        self.command(Path::new("/dev/null")).args(args).spawn()
    }

    /// Through the runtime, since the process on the host may be a sandbox or a virtual machine.
    pub fn signal(&self, signal: i32) -> std::io::Result<()> {
        self.detached(&["kill", &self.id, &signal.to_string()]).map(drop)
    }

    /// Has the runtime remove what it made. The container has ended, or was never created.
    pub fn delete(&self) {
        let Ok(mut child) = self.detached(&["delete", "--force", &self.id]) else { return };
        let give_up = Instant::now() + DELETE_TIMEOUT;
        while matches!(child.try_wait(), Ok(None)) && Instant::now() < give_up {
            std::thread::sleep(Duration::from_millis(5));
        }
        let _ = child.kill();
    }
}

/// Completes the `process` object of a container or an exec.
pub(super) fn complete_process(process: &mut Value, plan: &Plan) {
    let caps = plan.caps.names();
    process["env"] = json!(plan.env);
    process["cwd"] = json!(if plan.cwd.is_empty() { "/" } else { &plan.cwd });
    // The kernel clears them when a user other than root runs a program, but a sandbox may not.
    let held = if plan.uid == 0 { &caps[..] } else { &[] };
    process["capabilities"] = json!({ "bounding": caps, "effective": held, "permitted": held });
    process["noNewPrivileges"] = json!(plan.no_new_privileges);
    process["oomScoreAdj"] = json!(plan.oom_score_adj);
    // crun takes an empty value for the name of a profile.
    if let Some(profile) = &plan.apparmor_profile {
        process["apparmorProfile"] = json!(profile);
    }
    if let Some((height, width)) = plan.tty_size.filter(|(rows, columns)| *rows > 0 && *columns > 0) {
        process["consoleSize"] = json!({ "height": height, "width": width });
    }
}

/// Completes the configuration of a container.
pub(super) fn complete(
    config: &mut Value,
    spec: &ContainerSpec,
    plan: &Plan,
    rules: &[DeviceRule],
) -> Result<(), String> {
    if spec.init || spec.userns.is_some() {
        return Err("only the built-in runtime provides init and userns_mode auto".to_owned());
    }
    // Another runtime takes the variables from files in the run directory, which is the shim's working directory.
    if !spec.secret_env.is_empty() && !statfs(".").is_ok_and(|found| found.filesystem_type() == TMPFS_MAGIC) {
        return Err("x-env needs the built-in runtime, or a run directory on a tmpfs".to_owned());
    }
    complete_process(&mut config["process"], plan);
    let linux = &mut config["linux"];
    linux["resources"] = resources(&spec.resources, rules);
    if plan.filter.is_some() {
        linux["seccomp"] = crate::seccomp::describe(&spec.seccomp_profile, plan.caps).map_err(|it| it.to_string())?;
    }
    Ok(())
}

/// The shim has set all limits on the cgroup. A runtime needs these to size a sandbox, and would replace the device rules.
fn resources(limits: &Resources, rules: &[DeviceRule]) -> Value {
    let device = |rule: &DeviceRule| {
        let access = [(rule.read, "r"), (rule.write, "w"), (rule.mknod, "m")];
        let access: String =
            access.into_iter().filter_map(|(is_allowed, letter)| is_allowed.then_some(letter)).collect();
        let kind = match rule.kind {
            DeviceKind::All => "a",
            DeviceKind::Block => "b",
            DeviceKind::Char => "c",
        };
        json!({ "allow": true, "type": kind, "major": rule.major, "minor": rule.minor, "access": access })
    };
    let devices = [json!({ "allow": false, "access": "rwm" })].into_iter().chain(rules.iter().map(device));
    let mut resources = json!({ "devices": devices.collect::<Vec<_>>() });
    if limits.memory > 0 {
        resources["memory"] = json!({ "limit": limits.memory });
    }
    if let Some((Some(quota), period)) = cpu_time(limits) {
        resources["cpu"] = json!({ "quota": quota, "period": period });
    }
    if limits.pids_limit > 0 {
        resources["pids"] = json!({ "limit": limits.pids_limit });
    }
    resources
}
