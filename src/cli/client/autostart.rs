//! Starting the node of this host, for `init` and `join` where none runs.

use crate::client::Client;
use crate::client::endpoint::{DEFAULT_HOST, Endpoint, Host};
use crate::error::{CliError, Result};
use crate::output::warnings::warn;
use crate::platform;
use std::fs::File;
use std::io::{ErrorKind, Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use swarm_model::warning::WarningCode;

/// How long a daemon may take until it answers: it opens its store and finds its containers first.
const START_TIME_MAX: Duration = Duration::from_secs(60);
/// Time between two looks at the socket.
const LOOK_PERIOD: Duration = Duration::from_millis(50);
/// Part of the log that is searched for the reason when the daemon ends, in bytes.
const LOG_TAIL_BYTES: u64 = 8 << 10;
const UNIT: &str = "swarm.service";

/// A client of the daemon; starts the daemon when nobody listens at a socket of this host.
pub async fn connect_or_start(context: &crate::Context) -> Result<Client> {
    let endpoint = context.endpoint.clone();
    let host = &endpoint.host;
    let refused = match Client::connect(endpoint.clone()).await {
        Err(CliError::Connect { cause, .. })
            if matches!(cause.kind(), ErrorKind::NotFound | ErrorKind::ConnectionRefused)
                && host.socket().is_some() =>
        {
            cause
        }
        other => return other,
    };
    if context.program.node.is_none() || platform::user_id() != Some(0) {
        return Err(CliError::Connect { host: host.to_string(), cause: refused });
    }
    if uses_defaults(host) && has_unit() {
        return start_unit(endpoint).await;
    }
    let log = run_dir().join("daemon.log");
    let mut child = spawn(host, &log)?;
    eprintln!("No daemon was running: started \"swarm daemon\" (process {}, log in {})", child.id(), log.display());
    warn(
        WarningCode::HostSetup,
        "nothing restarts it after a reboot or a crash; run it as a service, such as the packaged systemd unit",
    );
    let began = Instant::now();
    loop {
        match Client::connect(endpoint.clone()).await {
            Err(CliError::Connect { .. }) => {}
            other => return other,
        }
        let ended =
            child.try_wait().map_err(|error| CliError::usage(format!("cannot check the daemon's status: {error}")))?;
        if let Some(status) = ended {
            return Err(failed(&format!("the daemon failed to start ({status})"), &log));
        }
        if began.elapsed() > START_TIME_MAX {
            return Err(failed(&format!("the daemon is not responding after {} s", START_TIME_MAX.as_secs()), &log));
        }
        tokio::time::sleep(LOOK_PERIOD).await;
    }
}

/// Whether the unit's daemon is the one that is asked for. It would not see this process's environment.
fn uses_defaults(host: &Host) -> bool {
    let variables = ["SWARM_DATA_DIR", "SWARM_RUN_DIR", "SWARM_CONFIG_FILE"];
    host.to_string() == DEFAULT_HOST && variables.iter().all(|name| std::env::var_os(name).is_none())
}

/// A masked unit counts, so that a daemon which an administrator has disabled is not started behind their back.
fn has_unit() -> bool {
    Path::new("/run/systemd/system").is_dir()
        && systemctl(&["show", "--property=LoadState", "--value", UNIT]).is_ok_and(|state| state != "not-found")
}

/// Returns standard output, or the error message.
fn systemctl(args: &[&str]) -> std::result::Result<String, String> {
    let output =
        Command::new("systemctl").args(args).stdin(Stdio::null()).output().map_err(|error| error.to_string())?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}

async fn start_unit(endpoint: Endpoint) -> Result<Client> {
    let failed = |message: String| {
        CliError::hinted(
            message,
            "check the configuration with \"swarm daemon --validate\", and see \"journalctl -u swarm\"",
        )
    };
    systemctl(&["enable", "--now", "--quiet", UNIT])
        .map_err(|error| failed(format!("cannot start {UNIT}: {error}")))?;
    eprintln!("No daemon was running: enabled and started {UNIT}");
    // A unit without Type=notify counts as started before the daemon listens.
    let began = Instant::now();
    loop {
        match Client::connect(endpoint.clone()).await {
            Err(CliError::Connect { .. }) if began.elapsed() < START_TIME_MAX => tokio::time::sleep(LOOK_PERIOD).await,
            Err(CliError::Connect { .. }) => return Err(failed(format!("{UNIT} is not listening on {DEFAULT_HOST}"))),
            other => return other,
        }
    }
}

/// As the daemon's own default.
fn run_dir() -> PathBuf {
    std::env::var_os("SWARM_RUN_DIR").map_or_else(|| PathBuf::from("/run/swarm"), PathBuf::from)
}

fn spawn(host: &Host, log: &Path) -> Result<Child> {
    let dir = run_dir();
    std::fs::create_dir_all(&dir).map_err(|error| CliError::file("create", &dir, &error))?;
    let file = File::options().create(true).append(true).open(log);
    let file = file.map_err(|error| CliError::file("open", log, &error))?;
    let again = file.try_clone().map_err(|error| CliError::file("open", log, &error))?;
    let exe = std::env::current_exe()
        .map_err(|error| CliError::usage(format!("cannot find the swarm executable: {error}")))?;
    let mut command = Command::new(exe);
    command.arg("daemon").current_dir("/");
    // The flag would override the addresses in the configuration file.
    if host.to_string() != DEFAULT_HOST {
        command.args(["-H", &host.to_string()]);
    }
    command.env_remove(crate::commands::backup::PASSPHRASE_VARIABLE);
    command.stdin(Stdio::null()).stdout(file).stderr(again);
    platform::detach(&mut command);
    command.spawn().map_err(|error| CliError::usage(format!("cannot start the daemon: {error}")))
}

fn failed(what: &str, log: &Path) -> CliError {
    let last = last_line(log).unwrap_or_default();
    let message = if last.is_empty() { what.to_owned() } else { format!("{what}: {last}") };
    CliError::hinted(message, format!("see its log in {}", log.display()))
}

fn last_line(log: &Path) -> std::io::Result<String> {
    let mut file = File::open(log)?;
    let length = file.metadata()?.len();
    file.seek(SeekFrom::Start(length.saturating_sub(LOG_TAIL_BYTES)))?;
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes)?;
    let text = String::from_utf8_lossy(&bytes).into_owned();
    Ok(text.lines().rev().find(|line| !line.trim().is_empty()).unwrap_or("").to_owned())
}
