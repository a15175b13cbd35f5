//! Errors as a person at the terminal sees them: one line, and a hint where there is one.

use api_types::ErrorCode;
use std::path::Path;

/// Exit code of wrong flags (docker's).
pub const EXIT_USAGE: u8 = 125;

/// Exit code of a format of events, info and version that is no template (docker's).
pub const EXIT_TEMPLATE: u8 = 64;

/// Exit code of `init` on a host with several addresses. It tells `machine add` to choose one.
pub const EXIT_SEVERAL_ADDRESSES: u8 = 3;

/// Why a command failed.
#[derive(Debug, thiserror::Error)]
pub enum CliError {
    /// The daemon refused; nothing was changed by this request.
    #[error("Error response from daemon: {message}")]
    Daemon { status: u16, code: Option<ErrorCode>, message: String },
    /// The daemon refused because of these hazards; nothing was changed by this request.
    #[error("{}", crate::client::hazards::describe(.0))]
    Hazards(Vec<api_types::hazards::RefusedHazard>),
    /// Nobody answers at the socket; nothing was changed.
    #[error("Cannot connect to the swarm daemon at {host}. Is the swarm daemon running?")]
    Connect {
        host: String,
        #[source]
        cause: std::io::Error,
    },
    /// This user may not open the socket; nothing was changed.
    #[error("permission denied while trying to connect to the swarm daemon at {host}")]
    Denied { host: String, remedy: String },
    /// The connection broke; whether the daemon carried the request out is not known.
    #[error("lost the connection to the daemon at {host}: {cause}")]
    Broken { host: String, cause: String },
    /// What the user gave is not understood; nothing was changed.
    #[error("{0}")]
    Usage(String),
    /// As above, with advice.
    #[error("{message}")]
    Hinted { message: String, hint: String },
    /// What the user gave is not understood; the exit code says how, as docker's does.
    #[error("{message}")]
    Coded { message: String, code: u8 },
    /// All is said, and the exit code says it too.
    #[error("exit code {0}")]
    Exit(u8),
}

/// Result of a command.
pub type Result<T> = std::result::Result<T, CliError>;

impl CliError {
    pub fn usage(message: impl Into<String>) -> Self {
        Self::Usage(message.into())
    }

    pub fn hinted(message: impl Into<String>, hint: impl Into<String>) -> Self {
        Self::Hinted { message: message.into(), hint: hint.into() }
    }

    pub fn file(doing: &str, path: &Path, error: &std::io::Error) -> Self {
        Self::Usage(format!("cannot {doing} {}: {error}", path.display()))
    }

    /// A wrong value of a flag.
    pub fn flag(message: impl Into<String>) -> Self {
        Self::Coded { message: message.into(), code: EXIT_USAGE }
    }

    /// The exit code of a program elsewhere, as ours: one that does not fit is still none of success.
    pub fn exit(code: i64) -> Self {
        Self::Exit(u8::try_from(code & 0xff).ok().filter(|code| *code != 0).unwrap_or(1))
    }

    /// The exit code of the command.
    pub fn code(&self) -> u8 {
        match self {
            Self::Exit(code) | Self::Coded { code, .. } => *code,
            Self::Daemon { code: Some(ErrorCode::SeveralAddresses), .. } => EXIT_SEVERAL_ADDRESSES,
            Self::Daemon { .. }
            | Self::Hazards(_)
            | Self::Connect { .. }
            | Self::Denied { .. }
            | Self::Broken { .. }
            | Self::Usage(_)
            | Self::Hinted { .. } => 1,
        }
    }

    /// Whether the daemon says that the object does not exist.
    pub fn is_not_found(&self) -> bool {
        matches!(self, Self::Daemon { status: 404, .. })
    }

    pub fn has_code(&self, wanted: ErrorCode) -> bool {
        matches!(self, Self::Daemon { code: Some(code), .. } if *code == wanted)
    }

    /// Whether the same read may succeed in a moment, as after an election or a restart of the daemon.
    pub fn is_transient(&self) -> bool {
        matches!(self, Self::Connect { .. } | Self::Broken { .. } | Self::Daemon { status: 503, .. })
    }

    /// What the user can do, where it is known.
    pub fn hint(&self) -> Option<String> {
        match self {
            Self::Hinted { hint, .. } => Some(hint.clone()),
            Self::Connect { host, .. } if host.starts_with("tcp://") => Some(
                "check that the host is up and that its daemon listens on that port, or name another with -H"
                    .to_owned(),
            ),
            Self::Connect { .. } if !cfg!(all(target_os = "linux", target_env = "gnu")) => {
                Some("select a cluster with -H ssh://USER@HOST or \"swarm context use\"".to_owned())
            }
            Self::Connect { .. } => {
                let hint =
                    "start one with \"swarm init\", \"swarm join\" or \"swarm daemon\", or connect to another with -H";
                Some(hint.to_owned())
            }
            Self::Denied { remedy, .. } => Some(remedy.clone()),
            Self::Daemon { code, .. } => code.and_then(daemon_hint).map(str::to_owned),
            Self::Broken { cause, .. } if cause.contains("CertificateRequired") => {
                let hint = "the daemon requires a client certificate: use --tlscert and --tlskey, or DOCKER_CERT_PATH";
                Some(hint.to_owned())
            }
            Self::Hazards(_) | Self::Broken { .. } | Self::Usage(_) | Self::Coded { .. } | Self::Exit(_) => None,
        }
    }
}

fn daemon_hint(code: ErrorCode) -> Option<&'static str> {
    Some(match code {
        ErrorCode::UnknownRoute => "the daemon does not have this command; compare the releases in \"swarm version\"",
        ErrorCode::Worker => "run the command on a manager (\"swarm node ls\" there lists them)",
        ErrorCode::Locked => "run \"swarm unlock\" on this manager",
        ErrorCode::NotInSwarm => "create a cluster with \"swarm init\", or join one with \"swarm join\"",
        ErrorCode::AlreadyInSwarm => {
            "run \"swarm leave\" before joining another cluster; add --force if this node was removed"
        }
        ErrorCode::NoLeader => {
            "start the managers that are down, or run \"swarm init --force-new-cluster\" on one survivor if they are lost \
             for good; running containers are not affected"
        }
        ErrorCode::OutOfSequence => "the object was modified concurrently: run the command again",
        // The remedy depends on the command.
        ErrorCode::NoManager => return None,
        ErrorCode::SeveralAddresses
        | ErrorCode::StackRenamed
        | ErrorCode::ProgramMissing
        | ErrorCode::ProgramNotExecutable => return None,
    })
}
