//! The streams of a process in a container, joined to those of this program.

use crate::client::config_file;
use crate::client::{Client, Streams};
use crate::error::{CliError, Result};
use crate::output::logs::{Output, Reader};
use crate::output::terminal::{self, Raw};
use crate::platform::Resizes;
use api_types::detach::{DetachKeys, Watch};
use bytes::BytesMut;
use std::convert::Infallible;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

/// Bytes of the input that are sent at a time.
const INPUT_BYTES: usize = 32 << 10;
/// How often a terminal that may not be there yet is told its size, and the time between.
const RESIZE_TRIES: u32 = 10;
const RESIZE_PAUSE: Duration = Duration::from_millis(20);

/// How a process has this program's streams.
#[derive(Clone, Debug)]
pub struct How {
    /// It reads what is typed.
    pub stdin: bool,
    /// It has a terminal of its own, so its output has no frames.
    pub tty: bool,
    pub keys: DetachKeys,
    /// Signals go to it: they do not end this program.
    pub is_proxied: bool,
}

/// Why the streams ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ended {
    /// The process closed its output.
    Output,
    /// The user typed the keys to detach with.
    Detached,
}

/// The keys that detach: given, or those of docker's configuration.
///
/// # Errors
/// When a key is none.
pub fn keys(given: Option<&str>) -> Result<(String, DetachKeys)> {
    let text = match given {
        Some(text) if !text.is_empty() => text.to_owned(),
        Some(_) | None => config_file::setting("detachKeys").unwrap_or_default(),
    };
    let keys = DetachKeys::parse(&text).map_err(|error| {
        CliError::hinted(
            format!("invalid detach keys ({text}): {}", error.message),
            "use a key sequence such as ctrl-p,ctrl-q",
        )
    })?;
    Ok((text, keys))
}

/// What a command says whose user typed the keys, and whose program goes on.
pub fn detached() -> CliError {
    CliError::usage("read escape sequence")
}

/// Moves bytes both ways until the process has closed its output or the user detaches.
///
/// # Errors
/// When the connection breaks, and the exit code for a signal that ended this program while it had the terminal.
pub async fn join(streams: Streams, how: How) -> Result<Ended> {
    let stdin = how.stdin.then(|| terminal::own(&std::io::stdin())).transpose()?;
    join_reading(streams, how, stdin).await
}

/// As [`join`], with any file as the input.
pub async fn join_reading(streams: Streams, how: How, stdin: Option<tokio::fs::File>) -> Result<Ended> {
    let mut raw = if how.stdin && how.tty { Raw::enter(how.is_proxied)? } else { None };
    let mut reader = Reader::new(streams.output, how.tty);
    let keys = how.tty.then_some(how.keys);
    let (shown, typed) = (show(&mut reader), send(streams.input, stdin, keys));
    tokio::pin!(shown, typed);
    let mut is_typing = true;
    loop {
        tokio::select! {
            done = &mut shown => return done.map(|()| Ended::Output),
            detached = &mut typed, if is_typing => match detached {
                true => return Ok(Ended::Detached),
                false => is_typing = false,
            },
            end = async { match &mut raw { Some(raw) => raw.ended().await, None => std::future::pending().await } } => {
                return Err(end);
            }
        }
    }
}

/// Prints what the process writes. The input goes on meanwhile, also when nobody reads our output.
async fn show(reader: &mut Reader) -> Result<()> {
    let (mut stdout, mut stderr) = (terminal::own(&std::io::stdout())?, terminal::own(&std::io::stderr())?);
    while let Some(record) = reader.next().await? {
        let written = match record.output {
            Output::Stdout => write(&mut stdout, &record.bytes).await,
            Output::Stderr => write(&mut stderr, &record.bytes).await,
        };
        // Who read it went away: there is nobody left to tell.
        written.map_err(|_| CliError::Exit(1))?;
    }
    Ok(())
}

async fn write(to: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> std::io::Result<()> {
    to.write_all(bytes).await?;
    to.flush().await
}

/// Sends the input to its end, and then closes the process'. True when the keys to detach were among it.
async fn send(mut to: impl AsyncWrite + Unpin, from: Option<tokio::fs::File>, keys: Option<DetachKeys>) -> bool {
    let mut watch = keys.map(Watch::new);
    let mut from = from;
    let mut chunk = BytesMut::with_capacity(INPUT_BYTES);
    // An input that cannot be read has ended.
    while let Some(from) = &mut from
        && from.read_buf(&mut chunk).await.is_ok_and(|read| read > 0)
    {
        let (bytes, detached) = match &mut watch {
            Some(watch) => watch.pass(&chunk),
            None => (chunk.split(), false),
        };
        // What is wrong with the connection is seen by who reads it.
        if write(&mut to, &bytes).await.is_err() {
            return false;
        }
        if detached {
            return true;
        }
        chunk.clear();
        chunk.reserve(INPUT_BYTES);
    }
    let _ = to.shutdown().await;
    false
}

/// Keeps the terminal of a process, `/exec/ID` or `/containers/ID`, as large as this window.
async fn follow_size(client: &Client, path: &str) -> Infallible {
    let path = format!("{path}/resize");
    let resize = async || {
        let Some(terminal::Size { rows, columns }) = terminal::size() else { return true };
        let (rows, columns) = (rows.to_string(), columns.to_string());
        client.post(&path, &[("h", Some(&rows)), ("w", Some(&columns))], None).await.is_ok()
    };
    // Subscribe before the size is read, or a change during the first request would be lost.
    let changes = Resizes::listen();
    // It has its terminal a moment after it is started.
    for _ in 0..RESIZE_TRIES {
        if resize().await {
            break;
        }
        tokio::time::sleep(RESIZE_PAUSE).await;
    }
    let Ok(mut changes) = changes else { std::future::pending().await };
    loop {
        changes.next().await;
        // The next change tries again.
        resize().await;
    }
}

/// The streams, with the size of the window kept on the way.
pub async fn join_sized(client: &Client, path: &str, streams: Streams, how: How) -> Result<Ended> {
    let sized = how.tty && std::io::IsTerminal::is_terminal(&std::io::stdout());
    let join = join(streams, how);
    if !sized {
        return join.await;
    }
    tokio::select! {
        ended = join => ended,
        never = follow_size(client, path) => match never {},
    }
}
