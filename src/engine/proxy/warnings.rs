//! Carries the proxy's warnings to the daemon's log through a FIFO.
//!
//! The proxy never waits for it: warnings are kept while the daemon is down, until the pipe is full.

use futures_util::StreamExt as _;
use nix::sys::stat::Mode;
use std::fmt::{self, Write as _};
use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use tokio::net::unix::pipe::Receiver;
use tokio_util::codec::{FramedRead, LinesCodec};
use tokio_util::task::AbortOnDropHandle;
use tracing::field::Field;
use tracing::level_filters::LevelFilter;
use tracing::{Event, Metadata, Subscriber, span};

const FIFO: &str = "warnings";
/// Below `PIPE_BUF`, so that a line is written whole or not at all.
const LINE_BYTES_MAX: usize = 1024;

/// Both sides open both ends, so that neither notices when the other exits.
fn open(run_dir: &Path) -> io::Result<File> {
    let path = run_dir.join(FIFO);
    // It usually exists.
    let _ = nix::unistd::mkfifo(&path, Mode::S_IRUSR | Mode::S_IWUSR);
    File::options().read(true).write(true).custom_flags(libc::O_NONBLOCK).open(path)
}

/// In the daemon: logs the proxy's lines until the handle is dropped, or the proxy sends something that is not a line.
pub(super) fn relay(run_dir: &Path) -> AbortOnDropHandle<()> {
    let fifo = open(run_dir).and_then(Receiver::from_file);
    AbortOnDropHandle::new(tokio::spawn(async move {
        let mut lines = match fifo {
            Ok(fifo) => FramedRead::new(fifo, LinesCodec::new_with_max_length(LINE_BYTES_MAX)),
            Err(error) => return tracing::warn!(%error, "cannot read the HTTP proxy's warnings"),
        };
        while let Some(Ok(warning)) = lines.next().await {
            tracing::warn!(warning, "the HTTP proxy reports a problem");
        }
    }))
}

/// In the proxy, before it changes its root directory.
pub(super) fn send_to(run_dir: &Path) {
    if let Ok(fifo) = open(run_dir) {
        let _ = tracing::subscriber::set_global_default(Sender(fifo));
    }
}

struct Sender(File);

impl Subscriber for Sender {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_event() && metadata.target().starts_with("proxy")
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(LevelFilter::INFO)
    }

    fn event(&self, event: &Event<'_>) {
        let mut line = String::new();
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
            let _ = if line.is_empty() { write!(line, "{value:?}") } else { write!(line, "; {field}: {value:?}") };
        });
        let line = line[..line.floor_char_boundary(LINE_BYTES_MAX)].replace('\n', " ") + "\n";
        let _ = (&self.0).write(line.as_bytes());
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}

    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}

    fn enter(&self, _: &span::Id) {}

    fn exit(&self, _: &span::Id) {}
}
