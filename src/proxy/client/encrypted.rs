//! A TLS server stream on rustls's unbuffered interface.
//!
//! The buffered interface keeps a 4 KiB input buffer for the life of each connection. Here a buffer exists only while
//! it holds data.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use rustls::ServerConfig;
use rustls::server::{Acceptor, UnbufferedServerConnection};
use rustls::unbuffered::{ConnectionState, EncodeError, EncryptError, UnbufferedStatus};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

/// The most that is read or encrypted in one step.
const STEP_BYTES: usize = 32 * 1024;
/// Input that rustls cannot consume yet. It allows handshake messages of 64 KiB.
const INPUT_BYTES: usize = 128 * 1024;
/// Room for record headers and tags. If it is too little, rustls says how much it needs.
const OVERHEAD_BYTES: usize = 128;

pub(super) struct Encrypted {
    pub tcp: TcpStream,
    session: UnbufferedServerConnection,
    input: Vec<u8>,
    plaintext: Vec<u8>,
    output: Vec<u8>,
    peer_closed: bool,
    failed: bool,
}

enum Outgoing<'a> {
    Data(&'a [u8]),
    CloseNotify,
}

impl Encrypted {
    /// Performs the handshake. Also returns the server name that the client asked for.
    pub async fn accept(tcp: TcpStream, config: Arc<ServerConfig>) -> io::Result<(Self, Option<String>)> {
        let session = UnbufferedServerConnection::new(config).map_err(io::Error::other)?;
        let (input, plaintext, output) = Default::default();
        let mut stream = Self { tcp, session, input, plaintext, output, peer_closed: false, failed: false };
        let name = stream.server_name().await;
        // A hello that could not be parsed fails again here, which sends the alert.
        let mut result = stream.process(None);
        loop {
            poll_fn(|cx| stream.poll_output(cx)).await?;
            result?;
            if !stream.session.is_handshaking() {
                return Ok((stream, name?));
            }
            if stream.peer_closed || !poll_fn(|cx| stream.poll_input(cx)).await? {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            result = stream.process(None);
        }
    }

    /// Reads the ClientHello and leaves it in the input. The unbuffered session does not reveal the name.
    async fn server_name(&mut self) -> io::Result<Option<String>> {
        let mut acceptor = Acceptor::default();
        let mut fed = 0;
        while fed < self.input.len() || poll_fn(|cx| self.poll_input(cx)).await? {
            fed += acceptor.read_tls(&mut &self.input[fed..])?;
            if let Some(accepted) = acceptor.accept().map_err(|(error, _)| io::Error::other(error))? {
                return Ok(accepted.client_hello().server_name().map(crate::tls::normal_name));
            }
        }
        Err(io::ErrorKind::UnexpectedEof.into())
    }

    pub fn is_http2(&self) -> bool {
        self.session.alpn_protocol() == Some(b"h2")
    }

    /// Appends to the input. Returns false at its end.
    fn poll_input(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<bool>> {
        if self.input.len() > INPUT_BYTES {
            return Poll::Ready(Err(io::Error::other("TLS handshake message is too large")));
        }
        let mut buffer = [MaybeUninit::uninit(); STEP_BYTES];
        let mut buffer = ReadBuf::uninit(&mut buffer);
        ready!(Pin::new(&mut self.tcp).poll_read(cx, &mut buffer))?;
        self.input.extend_from_slice(buffer.filled());
        Poll::Ready(Ok(!buffer.filled().is_empty()))
    }

    fn poll_output(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.output.is_empty() {
            match ready!(Pin::new(&mut self.tcp).poll_write(cx, &self.output))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                length => consume(&mut self.output, length),
            }
        }
        Poll::Ready(Ok(()))
    }

    /// Decrypts all complete records, then encrypts `send`. After an error, only rustls's alert is sent.
    fn process(&mut self, send: Option<Outgoing<'_>>) -> io::Result<()> {
        if self.failed {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        loop {
            match self.step(send.as_ref()) {
                Ok(true) => {}
                Ok(false) => return Ok(()),
                Err(error) => {
                    self.failed = true;
                    while self.session.wants_write() && self.step(None).is_ok() {}
                    return Err(error);
                }
            }
        }
    }

    /// Returns whether there is more to do.
    fn step(&mut self, send: Option<&Outgoing<'_>>) -> io::Result<bool> {
        let UnbufferedStatus { mut discard, state } = self.session.process_tls_records(&mut self.input);
        let mut more = true;
        match state.map_err(io::Error::other)? {
            ConnectionState::ReadTraffic(mut records) => {
                while let Some(record) = records.next_record().transpose().map_err(io::Error::other)? {
                    discard += record.discard;
                    self.plaintext.extend_from_slice(record.payload);
                }
            }
            ConnectionState::EncodeTlsData(mut message) => append(&mut self.output, 0, |space| {
                message.encode(space).map_err(|error| match error {
                    EncodeError::InsufficientSize(size) => Some(size.required_size),
                    EncodeError::AlreadyEncoded => None,
                })
            })?,
            // The output is a queue, so what is in it is as good as sent.
            ConnectionState::TransmitTlsData(transmit) => transmit.done(),
            ConnectionState::PeerClosed => self.peer_closed = true,
            ConnectionState::WriteTraffic(mut traffic) => {
                more = false;
                let required = |error| match error {
                    EncryptError::InsufficientSize(size) => Some(size.required_size),
                    EncryptError::EncryptExhausted => None,
                };
                match send {
                    Some(Outgoing::Data(data)) => {
                        append(&mut self.output, data.len(), |space| traffic.encrypt(data, space).map_err(required))?;
                    }
                    Some(Outgoing::CloseNotify) => {
                        append(&mut self.output, 0, |space| traffic.queue_close_notify(space).map_err(required))?;
                    }
                    None => {}
                }
            }
            ConnectionState::BlockedHandshake | ConnectionState::Closed if !matches!(send, Some(Outgoing::Data(_))) => {
                more = false;
            }
            _ => return Err(io::ErrorKind::BrokenPipe.into()),
        }
        consume(&mut self.input, discard);
        Ok(more)
    }
}

/// Removes the start of a buffer, and frees it when nothing is left.
fn consume(buffer: &mut Vec<u8>, length: usize) {
    if length == buffer.len() {
        *buffer = Vec::new();
    } else {
        buffer.drain(..length);
    }
}

/// Lets `write` add to the output. Its error is the space that it needs, if that is why it failed.
fn append(
    output: &mut Vec<u8>,
    estimate: usize,
    mut write: impl FnMut(&mut [u8]) -> Result<usize, Option<usize>>,
) -> io::Result<()> {
    let start = output.len();
    let mut space = estimate + OVERHEAD_BYTES;
    loop {
        output.resize(start + space, 0);
        let result = write(&mut output[start..]);
        output.truncate(start + result.unwrap_or(0));
        match result {
            Ok(_) => return Ok(()),
            Err(Some(required)) if required > space => space = required,
            Err(_) => return Err(io::Error::other("cannot encrypt a TLS record")),
        }
    }
}

impl AsyncRead for Encrypted {
    /// A missing close_notify is not an error, since HTTP's own framing shows whether a request is complete.
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        while this.plaintext.is_empty() && !this.peer_closed && ready!(this.poll_input(cx))? {
            let result = this.process(None);
            let _ = this.poll_output(cx)?;
            result?;
        }
        let length = this.plaintext.len().min(buf.remaining());
        buf.put_slice(&this.plaintext[..length]);
        consume(&mut this.plaintext, length);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Encrypted {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(buf)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        ready!(this.poll_output(cx))?;
        let length = bufs.iter().map(|buf| buf.len()).sum::<usize>().min(STEP_BYTES);
        let mut data = Vec::with_capacity(length);
        for buf in bufs {
            data.extend_from_slice(&buf[..buf.len().min(length - data.len())]);
        }
        this.process(Some(Outgoing::Data(&data)))?;
        let _ = this.poll_output(cx)?;
        Poll::Ready(Ok(length))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().poll_output(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        // rustls sends close_notify only once, however often this is polled.
        this.process(Some(Outgoing::CloseNotify))?;
        ready!(this.poll_output(cx))?;
        Pin::new(&mut this.tcp).poll_shutdown(cx)
    }
}
