//! One request and its response on an HTTP/1.1 connection to a backend.
//!
//! hyper's client has a task, a channel and two buffers for each connection, which is more memory than all the rest
//! of a proxied request needs. This runs in the client's task, and holds no buffer while it waits. The request is
//! written from its parsed parts, so a client has no say in the framing.

use std::io::Write;
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use hyper::body::Body;
use hyper::header::{self, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Method, Response};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

use super::response::Parser;
use super::{Failure, Pool};
use crate::body::{Next, Upload};
use crate::rejection::Rejection;
use crate::state::Task;

const READ_BYTES: usize = 32 * 1024;
/// The request body is collected up to this size for one write.
const WRITE_BYTES: usize = 16 * 1024;

pub(crate) struct Exchange {
    /// Absent once the response is complete.
    stream: Option<TcpStream>,
    pool: Rc<Pool>,
    task: Arc<Task>,
    /// The connection has been used before, and nothing of this response has arrived.
    may_be_stale: bool,
    write_failed: bool,

    upload: Upload,
    chunked_upload: bool,
    output: Vec<u8>,
    written: usize,

    response: Parser,
}

impl Exchange {
    pub fn new(pool: Rc<Pool>, task: Arc<Task>, stream: TcpStream, reused: bool, head: &Parts, upload: Upload) -> Self {
        let length = upload.size_hint().exact();
        Self {
            stream: Some(stream),
            pool,
            task,
            may_be_stale: reused,
            write_failed: false,
            upload,
            chunked_upload: length.is_none(),
            output: encode_head(head, length),
            written: 0,
            response: Parser::new(head.method == Method::HEAD),
        }
    }

    /// Sends as much of the request as possible. This goes on while the response is read.
    fn send(&mut self, cx: &mut Context<'_>) -> Result<(), Rejection> {
        let Some(stream) = &mut self.stream else { return Ok(()) };
        loop {
            while self.output.len() < WRITE_BYTES && !self.upload.is_end_stream() {
                let Poll::Ready(frame) = Pin::new(&mut self.upload).poll_frame(cx) else { break };
                let frame = frame.transpose().map_err(|_| Rejection::BROKEN_BODY)?;
                let data = frame.and_then(|frame| frame.into_data().ok()).unwrap_or_default();
                if self.chunked_upload {
                    encode_chunk(&mut self.output, &data, self.upload.is_end_stream());
                } else {
                    self.output.extend_from_slice(&data);
                }
            }
            if self.output.is_empty() {
                return Ok(());
            }
            match Pin::new(&mut *stream).poll_write(cx, &self.output[self.written..]) {
                Poll::Pending => return Ok(()),
                Poll::Ready(Ok(length @ 1..)) => self.written += length,
                // The backend may have responded without reading the whole request.
                Poll::Ready(_) => {
                    (self.written, self.upload, self.write_failed) = (self.output.len(), Upload::default(), true)
                }
            }
            if self.written == self.output.len() {
                (self.output, self.written) = (Vec::new(), 0);
            }
        }
    }

    /// Appends to the input. Returns false at its end.
    fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<Result<bool, Rejection>> {
        let Some(stream) = &mut self.stream else { return Poll::Ready(Ok(false)) };
        let mut buffer = [MaybeUninit::uninit(); READ_BYTES];
        let mut buffer = ReadBuf::uninit(&mut buffer);
        ready!(Pin::new(stream).poll_read(cx, &mut buffer)).map_err(|_| Rejection::Closed)?;
        self.response.push(buffer.filled());
        Poll::Ready(Ok(!buffer.filled().is_empty()))
    }

    pub fn poll_head(&mut self, cx: &mut Context<'_>) -> Poll<Result<Response<()>, Failure>> {
        self.send(cx).map_err(Failure::Final)?;
        loop {
            if let Some(response) = self.response.parse_head().map_err(Failure::Final)? {
                self.release_if_done();
                return Poll::Ready(Ok(response));
            }
            match ready!(self.poll_read(cx)) {
                Ok(true) => self.may_be_stale = false,
                _ if self.may_be_stale => return Poll::Ready(Err(Failure::Stale)),
                _ => return Poll::Ready(Err(Failure::Final(Rejection::Closed))),
            }
        }
    }

    /// How much of the response body is still to come, if that is known.
    pub fn remaining(&self) -> Option<u64> {
        self.response.remaining()
    }

    pub fn poll_body(&mut self, cx: &mut Context<'_>) -> Next<Rejection> {
        self.send(cx)?;
        while self.remaining() != Some(0) {
            if self.response.unread().is_empty() && !ready!(self.poll_read(cx))? {
                return Poll::Ready((!self.response.ends_at_close()).then_some(Err(Rejection::Closed)));
            }
            let frame = self.response.decode()?;
            self.release_if_done();
            if frame.is_some() {
                return Poll::Ready(frame.map(Ok));
            }
        }
        Poll::Ready(None)
    }

    /// After the response, returns the connection to the pool if both sides are at a message boundary.
    fn release_if_done(&mut self) {
        if self.remaining() == Some(0)
            && let Some(stream) = self.stream.take()
            && self.response.allows_reuse()
            && !self.write_failed
            && self.output.is_empty()
            && self.upload.is_end_stream()
        {
            self.pool.put(&self.task, stream);
        }
    }

    /// After a 101 response: the connection, and what has been read from it already.
    pub fn into_upgraded(self) -> Option<(TcpStream, Bytes)> {
        self.stream.filter(|_| self.output.is_empty()).map(|stream| (stream, self.response.unread().clone()))
    }
}

/// `length` is that of the body, if it is known.
fn encode_head(head: &Parts, length: Option<u64>) -> Vec<u8> {
    let mut output = Vec::with_capacity(512);
    let mut put = |parts: &[&[u8]]| parts.iter().for_each(|part| output.extend_from_slice(part));
    put(&[head.method.as_str().as_bytes(), b" ", head.uri.path().as_bytes()]);
    if let Some(query) = head.uri.query() {
        put(&[b"?", query.as_bytes()]);
    }
    let host = head.headers.get(header::HOST).map_or(&[][..], HeaderValue::as_bytes);
    put(&[b" HTTP/1.1\r\nHost: ", host, b"\r\n"]);
    if head.headers.contains_key(header::TE) {
        put(&[b"Connection: TE\r\n"]);
    }
    for (name, value) in
        head.headers.iter().filter(|(name, _)| *name != header::HOST && *name != header::CONTENT_LENGTH)
    {
        // Some servers expect the customary capitals.
        let mut previous = b'-';
        output.extend(name.as_str().bytes().map(|byte| match std::mem::replace(&mut previous, byte) {
            b'-' => byte.to_ascii_uppercase(),
            _ => byte,
        }));
        [b": ", value.as_bytes(), b"\r\n"].iter().for_each(|part| output.extend_from_slice(part));
    }
    let expects_body = matches!(head.method, Method::POST | Method::PUT | Method::PATCH);
    let _ = match length {
        None => write!(output, "Transfer-Encoding: chunked\r\n\r\n"),
        Some(0) if !expects_body && !head.headers.contains_key(header::CONTENT_LENGTH) => write!(output, "\r\n"),
        Some(length) => write!(output, "Content-Length: {length}\r\n\r\n"),
    };
    output
}

fn encode_chunk(output: &mut Vec<u8>, data: &[u8], is_last: bool) {
    if !data.is_empty() {
        let _ = write!(output, "{:x}\r\n", data.len());
        output.extend_from_slice(data);
        output.extend_from_slice(b"\r\n");
    }
    if is_last {
        output.extend_from_slice(b"0\r\n\r\n");
    }
}
