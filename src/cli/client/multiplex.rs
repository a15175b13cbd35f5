//! Many connections to the daemon over one SSH session, each as an HTTP/2 stream.
//!
//! A session's first request is `GET` [`OFFER`]. `swarm system dial-stdio` responds to it with status 101, the API
//! version and the feature level, and then speaks HTTP/2. Docker's command of that name is a plain pipe, so the daemon responds as to any ping, and
//! the session is one connection. Neither case costs a round trip.

use super::endpoint::{Endpoint, Io};
use bytes::{Bytes, BytesMut};
use h2::{RecvStream, SendStream};
use hyper::{Request, Response};
use std::future::poll_fn;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};
use tracing::Dispatch;
use tracing::instrument::WithSubscriber as _;

pub const OFFER: &str = "/_ping?multiplex=h2";

/// Bytes in flight for one stream. It exceeds OpenSSH's 2 MiB, so that it does not slow an upload.
const STREAM_WINDOW: u32 = 4 << 20;
/// The largest that HTTP/2 allows, so that streams which nobody reads do not block the others.
const SESSION_WINDOW: u32 = (1 << 31) - 1;
const CHUNK_BYTES: usize = 64 << 10;

/// The client's end.
#[derive(Clone, Debug)]
pub struct Session(h2::client::SendRequest<Bytes>);

impl Session {
    pub async fn start(io: impl Io + 'static) -> Result<Self, h2::Error> {
        let mut builder = h2::client::Builder::new();
        builder.initial_window_size(STREAM_WINDOW).initial_connection_window_size(SESSION_WINDOW);
        // Otherwise every frame would be in the log of --debug.
        let handshake = builder.max_local_error_reset_streams(None).handshake(io);
        let (sender, connection) = handshake.with_subscriber(Dispatch::none()).await?;
        tokio::spawn(connection.with_subscriber(Dispatch::none()));
        Ok(Self(sender))
    }

    /// A new connection to the daemon, which can be written at once. Fails if the session has ended.
    pub async fn open(&self) -> Result<DuplexStream, h2::Error> {
        let request = Request::post("http://swarm/").body(()).expect("the URL is valid");
        let (response, send) = self.0.clone().ready().await?.send_request(request, false)?;
        let (near, far) = tokio::io::duplex(CHUNK_BYTES);
        tokio::spawn(relay(far, send, async { response.await.map(Response::into_body) }));
        Ok(near)
    }
}

/// The host's end: connects each stream to `daemon`, until the client ends the session.
pub async fn serve(io: impl Io, daemon: &Endpoint) -> Result<(), h2::Error> {
    let mut builder = h2::server::Builder::new();
    builder.initial_window_size(STREAM_WINDOW).initial_connection_window_size(SESSION_WINDOW);
    // The client has a shell on this host, so limits against abuse would only hit one that cancels many requests.
    builder.max_local_error_reset_streams(None).max_pending_accept_reset_streams(usize::MAX);
    let mut session = builder.handshake::<_, Bytes>(io).await?;
    while let Some((request, mut respond)) = session.accept().await.transpose()? {
        let daemon = daemon.clone();
        tokio::spawn(async move {
            // A stream without a response is reset, which the client sees as a closed connection.
            let Ok(io) = daemon.dial().await.inspect_err(|error| eprintln!("{error}")) else { return };
            if let Ok(send) = respond.send_response(Response::new(()), false) {
                relay(io, send, async { Ok(request.into_body()) }).await;
            }
        });
    }
    Ok(())
}

/// Copies in both directions. Each ends on its own, as in TCP: a process has output after its input has ended, and the
/// daemon may reject an upload before it has read it.
async fn relay(io: impl Io, mut send: SendStream<Bytes>, receive: impl Future<Output = Result<RecvStream, h2::Error>>) {
    let (mut reader, mut writer) = tokio::io::split(io);
    let outgoing = async {
        loop {
            let mut chunk = BytesMut::with_capacity(CHUNK_BYTES);
            let read = tokio::select! {
                read = reader.read_buf(&mut chunk) => read.unwrap_or(0),
                _ = poll_fn(|context| send.poll_reset(context)) => return None,
            };
            if read == 0 {
                return send.send_data(Bytes::new(), true).ok();
            }
            while !chunk.is_empty() {
                send.reserve_capacity(chunk.len());
                while send.capacity() == 0 {
                    poll_fn(|context| send.poll_capacity(context)).await?.ok()?;
                }
                // Copied, since a short part would keep the whole buffer allocated while it is queued.
                let part = chunk.split_to(send.capacity().min(chunk.len()));
                send.send_data(Bytes::copy_from_slice(&part), false).ok()?;
            }
        }
    };
    let incoming = async {
        let mut receive = receive.await?;
        while let Some(data) = receive.data().await.transpose()? {
            if writer.write_all(&data).await.is_err() {
                break;
            }
            receive.flow_control().release_capacity(data.len())?;
        }
        let _ = writer.shutdown().await;
        Ok::<_, h2::Error>(())
    };
    // After a reset, everything that arrived before it has been delivered.
    let _ = tokio::try_join!(incoming, async { Ok(outgoing.await) });
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::endpoint::Host;
    use tokio::net::TcpListener;

    async fn session() -> (Session, TcpListener) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let daemon = Endpoint::new(Host::Tcp(listener.local_addr().unwrap().to_string()), None);
        let (near, far) = tokio::io::duplex(CHUNK_BYTES);
        tokio::spawn(async move { serve(far, &daemon).await });
        (Session::start(near).await.unwrap(), listener)
    }

    #[tokio::test]
    async fn a_stream_that_nobody_reads_blocks_no_other_and_loses_nothing() {
        let (session, listener) = session().await;
        let mut stalled = session.open().await.unwrap();
        let (mut source, _) = listener.accept().await.unwrap();
        let sent: Vec<u8> = (0..3 * STREAM_WINDOW).map(|at| (at % 251) as u8).collect();
        let copy = sent.clone();
        tokio::spawn(async move { source.write_all(&copy).await });
        for _ in 0..300 {
            let mut stream = session.open().await.unwrap();
            stream.write_all(b"input").await.unwrap();
            stream.shutdown().await.unwrap();
            let ((mut daemon, _), mut text) = (listener.accept().await.unwrap(), String::new());
            daemon.read_to_string(&mut text).await.unwrap();
            daemon.write_all(b", then output").await.unwrap();
            drop(daemon);
            stream.read_to_string(&mut text).await.unwrap();
            assert_eq!(text, "input, then output");
        }
        let mut received = Vec::new();
        stalled.read_to_end(&mut received).await.unwrap();
        assert!(received == sent);
    }

    #[tokio::test]
    async fn a_dropped_stream_closes_its_connection_to_the_daemon() {
        let (session, listener) = session().await;
        let stream = session.open().await.unwrap();
        let (mut daemon, _) = listener.accept().await.unwrap();
        drop(stream);
        assert!(tokio::io::copy(&mut tokio::io::repeat(0), &mut daemon).await.is_err());
    }

    #[tokio::test]
    async fn a_response_arrives_although_the_upload_was_cut_off() {
        let (session, listener) = session().await;
        let (mut reader, mut writer) = tokio::io::split(session.open().await.unwrap());
        let upload = tokio::spawn(async move { tokio::io::copy(&mut tokio::io::repeat(0), &mut writer).await });
        let (mut daemon, _) = listener.accept().await.unwrap();
        daemon.write_all(b"rejected").await.unwrap();
        drop(daemon);
        assert!(upload.await.unwrap().is_err());
        let mut text = String::new();
        reader.read_to_string(&mut text).await.unwrap();
        assert_eq!(text, "rejected");
    }
}
