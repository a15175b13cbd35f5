//! Errors of copying, exporting and importing a volume.

use crate::volumes::VolumeError;
use std::io;

/// Characters of a path that an error message shows.
const SHOWN_CHARS_MAX: usize = 200;

/// Why a transfer failed. In every case the volumes of this host are unchanged.
#[derive(Debug, thiserror::Error)]
pub enum TransferError {
    #[error(transparent)]
    Volume(#[from] VolumeError),
    #[error("volume {name} is or contains a mounted file system; only plain local volumes can be copied")]
    Mounted { name: String },
    #[error("volume {name} is in use by a container; stop the container first")]
    InUse { name: String },
    #[error(
        "an unrelated volume named {name} exists there; export it if it is needed, then run \"swarm volume rm {name}\" on that node, which deletes its data"
    )]
    Exists { name: String },
    #[error("volume {name} is not empty; import under another name, or remove it first, which deletes its data")]
    NotEmpty { name: String },
    #[error("it has no standby of volume {name} that is as recent as recorded")]
    NoStandby { name: String },
    #[error("the copy needs {} MB more than its disk can spare", missing_bytes.div_ceil(1_000_000))]
    NoRoom { missing_bytes: u64 },
    #[error("it has no {path}")]
    NoSuchFile { path: String },
    /// The staged copy changed after this pass was prepared. A new pass can succeed.
    #[error("the copy was superseded by a newer one")]
    Superseded,
    /// The stream broke or ended early. A new pass can succeed.
    #[error("the stream was interrupted")]
    Interrupted(#[source] io::Error),
    #[error("invalid volume stream: {reason}")]
    Malformed { reason: &'static str },
    #[error("invalid archive: {reason}")]
    Archive { reason: String },
    /// The sender gave up and said why.
    #[error("the source failed: {message}")]
    Source { message: String },
    /// `path` is relative to the volume's root and safe to print.
    #[error("cannot copy /{path}")]
    File {
        path: String,
        #[source]
        source: io::Error,
    },
}

pub(super) type Result<T> = std::result::Result<T, TransferError>;

/// Attaches the path inside the volume to an I/O error.
pub(super) fn at<E: Into<io::Error>>(path: &[u8]) -> impl Fn(E) -> TransferError {
    move |source| TransferError::File { path: printable(path), source: source.into() }
}

pub(super) fn malformed<T>(reason: &'static str) -> Result<T> {
    Err(TransferError::Malformed { reason })
}

/// Shortens untrusted text and replaces its control characters.
pub(super) fn printable(text: &[u8]) -> String {
    String::from_utf8_lossy(text).chars().take(SHOWN_CHARS_MAX).map(|c| if c.is_control() { '?' } else { c }).collect()
}

impl TransferError {
    /// The message with its cause, on one line.
    pub(super) fn one_line(&self) -> String {
        std::error::Error::source(self).map_or_else(|| self.to_string(), |cause| format!("{self}: {cause}"))
    }
}
