//! A client's connection over a unix socket, with care for clients that read ahead.
//!
//! A client that takes a connection over (`exec`, `attach`) reads the head of the answer through a buffer, and many,
//! docker-py among them, go on with the bare socket: what came along with the head stays in the buffer and is lost.
//! So what follows such a head is sent when the client has read the head, and not before. Over TLS nothing is to be
//! done: the head is a record of its own, and a read gives one record.

use std::io;
use std::os::fd::AsRawFd as _;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::UnixStream;
use tokio::time::{Instant, Sleep, sleep};

/// How the answer begins that gives a connection away (RFC 9110 section 15.2.2).
const SWITCHING: &[u8] = b"HTTP/1.1 101 ";
/// Between two looks whether the head was read. No event tells it.
const LOOK: Duration = Duration::from_millis(1);
/// A client that has not read the head by then gets what follows all the same: it may be waiting for it.
const PATIENCE: Duration = Duration::from_secs(1);

/// One client's connection.
pub struct Careful {
    stream: UnixStream,
    stage: Stage,
}

impl Careful {
    pub fn new(stream: UnixStream) -> Self {
        Self { stream, stage: Stage::Http }
    }

    pub fn peer_cred(&self) -> io::Result<tokio::net::unix::UCred> {
        self.stream.peer_cred()
    }
}

enum Stage {
    Http,
    /// The head is on its way.
    Head {
        until: Instant,
        look: Pin<Box<Sleep>>,
    },
    /// The client reads the bare stream.
    Taken,
}

// SAFETY of the call that this makes: the kernel writes one int to where the third argument points.
nix::ioctl_read_bad!(bytes_unread, libc::TIOCOUTQ, libc::c_int);

/// Whether the other side has read all that was written.
fn all_read(stream: &UnixStream) -> io::Result<bool> {
    let mut bytes: libc::c_int = 0;
    // SAFETY: the descriptor is open as long as `stream` is, and `bytes` lives over the call.
    unsafe { bytes_unread(stream.as_raw_fd(), &raw mut bytes) }?;
    Ok(bytes == 0)
}

impl AsyncWrite for Careful {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let this = &mut *self;
        if let Stage::Head { until, look } = &mut this.stage {
            while !all_read(&this.stream)? && Instant::now() < *until {
                ready!(look.as_mut().poll(cx));
                look.as_mut().reset(Instant::now() + LOOK);
            }
            this.stage = Stage::Taken;
        }
        let written = ready!(Pin::new(&mut this.stream).poll_write(cx, bytes))?;
        if matches!(this.stage, Stage::Http) && bytes.starts_with(SWITCHING) {
            this.stage = Stage::Head { until: Instant::now() + PATIENCE, look: Box::pin(sleep(LOOK)) };
        }
        Poll::Ready(Ok(written))
    }

    /// Without this an answer of many megabytes would be copied behind its head first.
    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        pieces: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let first = pieces.iter().find(|piece| !piece.is_empty()).map_or(&[][..], |piece| &**piece);
        match self.stage {
            Stage::Http if !first.starts_with(SWITCHING) => Pin::new(&mut self.stream).poll_write_vectored(cx, pieces),
            Stage::Http | Stage::Head { .. } => self.poll_write(cx, first),
            Stage::Taken => Pin::new(&mut self.stream).poll_write_vectored(cx, pieces),
        }
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

impl AsyncRead for Careful {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    const HEAD: &[u8] = b"HTTP/1.1 101 Switching Protocols\r\n\r\n";

    fn pair() -> (Careful, UnixStream) {
        let (ours, theirs) = UnixStream::pair().expect("a pair of sockets");
        (Careful::new(ours), theirs)
    }

    /// What one read gives when both pieces were written before it, as far as they go.
    async fn first_read(head: &'static [u8]) -> Vec<u8> {
        let (mut ours, mut theirs) = pair();
        let writing = tokio::spawn(async move {
            ours.write_all(head).await.expect("the head is written");
            ours.write_all(b"stream").await.expect("the stream is written");
        });
        // Time in which a writer that does not wait is done with both.
        sleep(20 * LOOK).await;
        let mut bytes = vec![0; 8192];
        let length = theirs.read(&mut bytes).await.expect("something is read");
        bytes.truncate(length);
        let mut rest = Vec::new();
        theirs.read_to_end(&mut rest).await.expect("the rest is read");
        writing.await.expect("the writer ends");
        assert_eq!([bytes.as_slice(), &rest].concat(), [head, b"stream"].concat());
        bytes
    }

    #[tokio::test]
    async fn what_follows_the_head_of_an_upgrade_comes_after_the_head_was_read() {
        assert_eq!(first_read(HEAD).await, HEAD);
    }

    #[tokio::test]
    async fn what_is_written_with_the_head_of_an_upgrade_waits_all_the_same() {
        let (mut ours, theirs) = pair();
        let pieces = [io::IoSlice::new(HEAD), io::IoSlice::new(b"stream")];
        assert_eq!(ours.write_vectored(&pieces).await.expect("the head is written"), HEAD.len());
        assert!(matches!(ours.stage, Stage::Head { .. }));
        drop(theirs);
    }

    #[tokio::test]
    async fn other_answers_are_not_held_up() {
        assert_eq!(first_read(b"HTTP/1.1 200 OK\r\n\r\n").await, b"HTTP/1.1 200 OK\r\n\r\nstream");
    }

    #[tokio::test]
    async fn a_client_that_does_not_read_gets_it_all_the_same() {
        let (mut ours, mut theirs) = pair();
        // Before the head: the patience runs from when that is written.
        let begun = Instant::now();
        ours.write_all(HEAD).await.expect("the head is written");
        let Stage::Head { until, .. } = ours.stage else { panic!("it does not wait for the head to be read") };
        ours.write_all(b"stream").await.expect("the stream is written");
        assert!(begun.elapsed() >= PATIENCE);
        assert!(Instant::now() >= until);
        let mut bytes = vec![0; HEAD.len() + 6];
        theirs.read_exact(&mut bytes).await.expect("both are there");
        assert!(bytes.ends_with(b"stream"));
    }
}
