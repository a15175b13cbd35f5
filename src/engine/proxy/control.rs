//! The daemon's end of the proxy's control connection. The proxy faces the Internet, so nothing it sends is trusted.

use futures_util::StreamExt;
use proxy::protocol::{Check, Command, Counters, Event, RouteMinute};
use std::io;
use std::time::Duration;
use swarm_core::ServiceId;
use tokio::io::AsyncWriteExt;
use tokio::net::UnixStream;
use tokio::net::unix::OwnedWriteHalf;
use tokio::sync::{broadcast, mpsc};
use tokio::task::JoinHandle;
use tokio_util::codec::{FramedRead, LinesCodec};

/// A proxy that takes longer is taken to hang.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
const EVENT_BYTES_MAX: usize = 16 << 20;

pub(super) struct Control {
    writer: OwnedWriteHalf,
    /// `None` marks the end of the connection.
    responses: mpsc::Receiver<Option<Event>>,
    /// Keeps that channel open when the daemon exits and its runtime cancels the reader. The supervisor may still be
    /// running then, and would kill a proxy that seems to have closed the connection.
    _respond: mpsc::Sender<Option<Event>>,
    reader: JoinHandle<()>,
    sequence: u64,
}

impl Control {
    pub fn new(stream: UnixStream, wakes: broadcast::Sender<ServiceId>) -> Self {
        let (reader, writer) = stream.into_split();
        let (respond, responses) = mpsc::channel(1);
        let _respond = respond.clone();
        let reader = tokio::spawn(async move {
            let mut lines = FramedRead::new(reader, LinesCodec::new_with_max_length(EVENT_BYTES_MAX));
            while let Some(Ok(line)) = lines.next().await {
                match serde_json::from_str(&line) {
                    Ok(Event::Wake { service }) => drop(service.parse().map(|service| wakes.send(service))),
                    Ok(Event::Error { message }) => {
                        tracing::warn!(error = ?message, "the HTTP proxy rejected an update")
                    }
                    Ok(response) => drop(respond.send(Some(response)).await),
                    // From another release.
                    Err(_) => {}
                }
            }
            let _ = respond.send(None).await;
        });
        Self { writer, responses, _respond, reader, sequence: 0 }
    }

    /// Sends the command that `command` builds for a sequence number, and waits until it is in effect.
    pub async fn apply(&mut self, command: impl FnOnce(u64) -> Command) -> io::Result<()> {
        self.sequence += 1;
        match self.call(&command(self.sequence)).await? {
            Event::Applied { sequence } if sequence == self.sequence => Ok(()),
            _ => Err(unexpected()),
        }
    }

    pub async fn counters(&mut self) -> io::Result<Counters> {
        match self.call(&Command::Counters).await? {
            Event::Counters(counters) => Ok(counters),
            _ => Err(unexpected()),
        }
    }

    pub async fn minutes(&mut self, since: i64) -> io::Result<Vec<(i64, Vec<RouteMinute>)>> {
        match self.call(&Command::Minutes { since }).await? {
            Event::Minutes(minutes) => Ok(minutes),
            _ => Err(unexpected()),
        }
    }

    pub async fn check(&mut self, check: Check) -> io::Result<Option<Result<(), String>>> {
        match self.call(&Command::Check(check)).await? {
            Event::Checked(result) => Ok(result),
            _ => Err(unexpected()),
        }
    }

    /// Tells the proxy to finish its requests and exit. Resolves when it has read that, which it shows by closing the
    /// connection after us.
    pub async fn shutdown(mut self) -> io::Result<()> {
        let exchange = async {
            self.send(&Command::Shutdown).await?;
            self.writer.shutdown().await?;
            self.closed().await;
            Ok(())
        };
        tokio::time::timeout(RESPONSE_TIMEOUT, exchange).await?
    }

    /// Resolves when the proxy has closed the connection. Cancel safe.
    pub async fn closed(&mut self) {
        while self.receive().await.is_some() {}
    }

    /// `None` once the proxy has closed the connection. Cancel safe.
    async fn receive(&mut self) -> Option<Event> {
        let response = self.responses.recv().await.flatten();
        if response.is_none() {
            self.responses.close();
        }
        response
    }

    async fn call(&mut self, command: &Command) -> io::Result<Event> {
        let exchange = async {
            self.send(command).await?;
            self.receive().await.ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
        };
        tokio::time::timeout(RESPONSE_TIMEOUT, exchange).await?
    }

    async fn send(&mut self, command: &Command) -> io::Result<()> {
        let mut line = serde_json::to_vec(command)?;
        line.push(b'\n');
        self.writer.write_all(&line).await
    }
}

impl Drop for Control {
    fn drop(&mut self) {
        self.reader.abort();
    }
}

fn unexpected() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "unexpected response")
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt as _;

    fn connect() -> (Control, UnixStream) {
        let (ours, theirs) = UnixStream::pair().unwrap();
        (Control::new(ours, broadcast::Sender::new(1)), theirs)
    }

    #[tokio::test]
    async fn the_exit_of_the_proxy_is_noticed() {
        let (mut control, _) = connect();
        tokio::time::timeout(RESPONSE_TIMEOUT, control.closed()).await.unwrap();
        assert!(control.closed().now_or_never().is_some());
        assert!(control.counters().await.is_err());
    }

    #[tokio::test]
    async fn the_exit_of_the_daemon_is_not_taken_for_that_of_the_proxy() {
        let (mut control, _proxy) = connect();
        control.reader.abort();
        assert!((&mut control.reader).await.unwrap_err().is_cancelled());
        assert!(control.closed().now_or_never().is_none());
        assert!(tokio::time::timeout(Duration::from_millis(50), control.counters()).await.is_err());
    }
}
