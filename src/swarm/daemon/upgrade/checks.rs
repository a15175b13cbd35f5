//! Whether this host's binary may be replaced, and whether a binary works here.

use super::error::UpgradeError;
use super::files::Files;
use crate::daemon::{DaemonArgs, config};
use api::backend::{BinaryOffer, SelfCheck};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::process::{Output, Stdio};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::process::Command;

/// The binary of this process, even after its file was replaced.
pub(super) const RUNNING: &str = "/proc/self/exe";
/// Left free on the file system, which usually holds the data directory too.
const RESERVE_BYTES: u64 = 64 << 20;
const COMMAND_TIMEOUT: Duration = Duration::from_secs(20);
const OUTPUT_BYTES_MAX: u64 = 64 << 10;
const REASON_CHARS_MAX: usize = 300;
const BUSY_POLL: Duration = Duration::from_millis(10);

/// The queries for the owner of a file.
const PACKAGE_MANAGERS: [(&str, &[&str]); 2] =
    [("dpkg-query", &["--search"]), ("rpm", &["--query", "--queryformat=%{NAME}:", "--file"])];

/// Fails if a package manager would undo the upgrade, or lose track of its file.
pub(super) async fn unpackaged(path: &Path) -> Result<(), UpgradeError> {
    for (program, args) in PACKAGE_MANAGERS {
        match output(Command::new(program).args(args).arg(path)).await {
            Ok(found) if found.status.success() => {
                let package = String::from_utf8_lossy(&found.stdout).split(':').next().unwrap_or_default().to_owned();
                return Err(UpgradeError::Packaged { path: path.to_owned(), package });
            }
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                return Err(UpgradeError::io("run", Path::new(program))(error));
            }
            Ok(_) | Err(_) => {}
        }
    }
    Ok(())
}

/// Fails unless the installed file is the one that runs, which makes it safe to return to, and can be replaced.
pub(super) fn replaceable(files: &Files) -> Result<(), UpgradeError> {
    let identity = |path: &Path| std::fs::metadata(path).ok().map(|file| (file.dev(), file.ino()));
    if identity(&files.installed) != identity(RUNNING.as_ref()) {
        return Err(UpgradeError::Replaced { path: files.installed.clone() });
    }
    nix::unistd::access(files.dir(), nix::unistd::AccessFlags::W_OK)
        .map_err(|error| UpgradeError::ReadOnly { dir: files.dir().to_owned(), error: error.into() })
}

/// Fails if a restart would apply settings that the daemon has not run with. A rollback does not undo those, so a new
/// `data-root` or an address that is in use would leave the node without a working daemon.
pub(super) fn same_configuration(flags: &DaemonArgs, started: &DaemonArgs) -> Result<(), UpgradeError> {
    let next = config::apply(flags).map_err(|error| UpgradeError::Configuration { reason: error.to_string() })?;
    let keys = config::changes_that_need_a_restart(started, &next);
    if keys.is_empty() { Ok(()) } else { Err(UpgradeError::Reconfigured { keys }) }
}

pub(super) fn fits(dir: &Path, offer: &BinaryOffer) -> Result<(), UpgradeError> {
    if offer.architecture != std::env::consts::ARCH {
        return Err(UpgradeError::Architecture { offered: offer.architecture.clone() });
    }
    let disk = nix::sys::statvfs::statvfs(dir).map_err(|error| UpgradeError::io("read", dir)(error.into()))?;
    let (free, needed) = (disk.blocks_available().saturating_mul(disk.fragment_size()), offer.size + RESERVE_BYTES);
    if free < needed { Err(UpgradeError::NoSpace { dir: dir.to_owned(), free, needed }) } else { Ok(()) }
}

/// Runs `binary` with this daemon's command line and `--self-check`. The error says why it failed.
pub(super) async fn self_check(binary: &Path) -> Result<SelfCheck, String> {
    let ran = output(Command::new(binary).args(std::env::args_os().skip(1)).arg("--self-check")).await;
    let ran = ran.map_err(|error| error.to_string())?;
    if ran.status.success() {
        return serde_json::from_slice(&ran.stdout).map_err(|_| "it is not a swarm binary".to_owned());
    }
    let errors = String::from_utf8_lossy(&ran.stderr);
    Err(match errors.lines().find(|line| !line.trim().is_empty()) {
        Some(line) => format!("{} ({})", line.chars().take(REASON_CHARS_MAX).collect::<String>(), ran.status),
        None => ran.status.to_string(),
    })
}

/// As [`Command::output`], within limits of time and size.
async fn output(command: &mut Command) -> io::Result<Output> {
    async fn read(pipe: Option<impl AsyncRead + Unpin>) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        pipe.ok_or(io::ErrorKind::BrokenPipe)?.take(OUTPUT_BYTES_MAX).read_to_end(&mut bytes).await.map(|_| bytes)
    }
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    let run = async {
        let mut child = loop {
            match command.spawn() {
                // A child that was forked while the file was written has it open until its own exec.
                Err(error) if error.kind() == io::ErrorKind::ExecutableFileBusy => tokio::time::sleep(BUSY_POLL).await,
                spawned => break spawned?,
            }
        };
        let (stdout, stderr) = tokio::try_join!(read(child.stdout.take()), read(child.stderr.take()))?;
        Ok(Output { status: child.wait().await?, stdout, stderr })
    };
    let late = |_| io::Error::other(format!("it did not finish within {} s", COMMAND_TIMEOUT.as_secs()));
    tokio::time::timeout(COMMAND_TIMEOUT, run).await.map_err(late)?
}
