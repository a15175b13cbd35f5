//! AppArmor: chooses a container's profile, loads the default one, and applies a profile to a process.
//!
//! Without a profile of its own, a process in a container would get the host's profile for the path that it executes.

use std::fs::File;
use std::io::{self, Write};
use std::path::Path;
use std::process::{Command, Stdio};

use nix::fcntl::{OFlag, OpenHow, ResolveFlag, openat2};
use nix::sys::statfs::{PROC_SUPER_MAGIC, fstatfs};
use swarm_model::model::APPARMOR_UNCONFINED;

/// The profile of unprivileged containers.
pub const DEFAULT_PROFILE: &str = "swarm-default";

const ENABLED: &str = "/sys/module/apparmor/parameters/enabled";
/// One line per loaded profile: `NAME (MODE)`.
const PROFILES: &str = "/sys/kernel/security/apparmor/profiles";
const PARSERS: [&str; 2] = ["/usr/sbin/apparmor_parser", "/sbin/apparmor_parser"];
/// Pins the meaning of the rules: under later ABIs, `network` no longer covers Unix sockets. AppArmor 2 has no such file.
const ABI: &str = "/etc/apparmor.d/abi/3.0";

/// Why a profile was not applied. The process does not run.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("cannot apply AppArmor profile {0}: AppArmor is not enabled on this host; enable it, or remove the option")]
    Disabled(String),
    #[error("AppArmor profile {0} is not loaded on this host: load it with \"apparmor_parser -r FILE\"")]
    NotLoaded(String),
    #[error(
        "cannot load AppArmor profile {DEFAULT_PROFILE}: {0}; check the host's apparmor package, or set the security \
         option apparmor=unconfined"
    )]
    Load(io::Error),
    #[error("cannot apply AppArmor profile {0}: {1}")]
    Apply(String, io::Error),
}

/// Whether containers get the default profile here: the kernel has AppArmor enabled, securityfs is mounted, and
/// `apparmor_parser` is installed.
pub fn is_enabled() -> bool {
    is_in_kernel() && Path::new(PROFILES).exists() && parser().is_some()
}

/// Whether the kernel has AppArmor enabled, whatever tools are installed.
pub fn is_in_kernel() -> bool {
    std::fs::read(ENABLED).is_ok_and(|value| value.starts_with(b"Y"))
}

fn parser() -> Option<&'static str> {
    PARSERS.into_iter().find(|path| Path::new(path).exists())
}

/// The profile of a new container on this host, given the one it asks for. Empty means no request, and no profile.
pub fn choose(requested: &str, privileged: bool) -> &str {
    match requested {
        "" if !is_enabled() => "",
        "" if privileged => APPARMOR_UNCONFINED,
        "" => DEFAULT_PROFILE,
        name => name,
    }
}

/// The profile to apply to a process of a container that has `profile`. A privileged exec is exempt from the default.
pub(crate) fn of_process(profile: &str, privileged_exec: bool) -> Result<Option<&str>, Error> {
    match profile {
        "" | APPARMOR_UNCONFINED => Ok(None),
        // The host may have been booted without AppArmor since the container was created.
        DEFAULT_PROFILE if privileged_exec || !is_in_kernel() => Ok(None),
        name if is_in_kernel() => Ok(Some(name)),
        name => Err(Error::Disabled(name.to_owned())),
    }
}

/// Loads the default profile unless it is loaded. Called for every process, because `aa-teardown` and
/// `aa-remove-unknown` unload it.
pub(crate) fn ensure_default() -> Result<(), Error> {
    let loaded = std::fs::read(PROFILES).map_err(Error::Load)?;
    if lists_default(&String::from_utf8_lossy(&loaded)) {
        return Ok(());
    }
    let parser = parser().ok_or_else(|| Error::Load(io::Error::other("apparmor_parser is not installed")))?;
    let abi = if Path::new(ABI).exists() { format!("abi \"{ABI}\",\n") } else { String::new() };
    load(Path::new(parser), &(abi + include_str!("apparmor.profile"))).map_err(Error::Load)
}

fn lists_default(profiles: &str) -> bool {
    profiles.lines().any(|line| line.rsplit_once(" (").is_some_and(|(name, _)| name == DEFAULT_PROFILE))
}

/// Replaces rather than adds, so that containers starting at once do not fail each other.
fn load(parser: &Path, profile: &str) -> io::Result<()> {
    // The profile fits in the pipe's buffer.
    let (input, mut writer) = io::pipe()?;
    writer.write_all(profile.as_bytes())?;
    drop(writer);
    let output =
        Command::new(parser).args(["--replace", "--skip-cache"]).stdin(input).stdout(Stdio::null()).output()?;
    if output.status.success() {
        return Ok(());
    }
    let message = String::from_utf8_lossy(&output.stderr).split_whitespace().collect::<Vec<_>>().join(" ");
    Err(io::Error::other(format!("apparmor_parser failed ({}): {message}", output.status)))
}

/// A change of this process's profile. It is opened ahead of time, because a seccomp filter may forbid opening it.
pub(crate) struct Transition<'a> {
    profile: &'a str,
    command: &'static str,
    file: File,
}

impl<'a> Transition<'a> {
    /// The change takes effect at the next execve, or `immediately` for an init process, which never calls it.
    pub(crate) fn open(profile: &'a str, immediately: bool) -> Result<Self, Error> {
        let (path, command) = match immediately {
            true => ("self/attr/apparmor/current", "changeprofile"),
            false => ("self/attr/apparmor/exec", "exec"),
        };
        let file = open_in_proc(Path::new("/proc"), path).map_err(|error| Error::Apply(profile.to_owned(), error))?;
        Ok(Self { profile, command, file })
    }

    /// Call it before dropping capabilities: without CAP_MAC_OVERRIDE, some kernels stack the profile on `unconfined`.
    pub(crate) fn apply(mut self) -> Result<(), Error> {
        // The kernel takes the command in a single write.
        let command = format!("{} {}", self.command, self.profile);
        self.file.write_all(command.as_bytes()).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => Error::NotLoaded(self.profile.to_owned()),
            _ => Error::Apply(self.profile.to_owned(), error),
        })
    }
}

/// Opens a file for writing, unless something else has been mounted in its place: the write would then succeed and leave
/// the process unconfined (CVE-2019-16884).
fn open_in_proc(proc: &Path, path: &str) -> io::Result<File> {
    let proc = File::open(proc)?;
    if fstatfs(&proc)?.filesystem_type() != PROC_SUPER_MAGIC {
        return Err(io::Error::other("/proc is not a proc file system"));
    }
    let how = OpenHow::new().flags(OFlag::O_WRONLY | OFlag::O_CLOEXEC).resolve(ResolveFlag::RESOLVE_NO_XDEV);
    Ok(openat2(&proc, path, how)?.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_profile_is_recognised_by_its_whole_name() {
        assert!(lists_default("/usr/bin/man (enforce)\nswarm-default (complain)\n"));
        assert!(!lists_default("swarm-default-2 (enforce)\nmy-swarm-default (enforce)\n"));
        assert!(include_str!("apparmor.profile").starts_with(&format!("profile {DEFAULT_PROFILE} ")));
    }

    #[test]
    fn a_failure_of_the_parser_is_reported_with_its_output() {
        // `cat` rejects the parser's options.
        let error = load(Path::new("/bin/cat"), "profile").unwrap_err().to_string();
        assert!(error.starts_with("apparmor_parser failed") && error.contains("cat: "), "{error}");
    }

    #[test]
    fn only_files_of_a_real_proc_are_opened() {
        open_in_proc(Path::new("/proc"), "self/oom_score_adj").expect("a file of this process");
        let fake = tempfile::tempdir().expect("temp dir");
        std::fs::write(fake.path().join("exec"), "").expect("write");
        assert!(open_in_proc(fake.path(), "exec").is_err());
    }
}
