//! Compares the response parser with hyper's client. Ours is stricter, so only what it accepts is compared.

use futures_util::future::join;
use hyper::client::conn::http1::handshake;
use hyper::header::{CONTENT_LENGTH, TRANSFER_ENCODING};
use hyper::{HeaderMap, Method, Request, StatusCode};
use hyper_util::rt::TokioIo;

use super::peer::{Content, Peer, run};
use crate::backend::response::Parser;

#[derive(Debug, PartialEq)]
struct Message {
    status: StatusCode,
    /// Without `Content-Length`, which our parser normalises.
    headers: HeaderMap,
    content: Content,
}

#[derive(Debug, PartialEq)]
struct Parsed {
    message: Message,
    /// Absent if the body lasts until the connection is closed.
    end: Option<usize>,
    reusable: bool,
}

/// Returns whether the input starts with a complete response to GET.
pub fn check(input: &[u8]) -> bool {
    let (read_size, bytes) = super::split(input);
    compare(&Method::HEAD, bytes, read_size);
    compare(&Method::GET, bytes, read_size)
}

fn compare(method: &Method, bytes: &[u8], read_size: usize) -> bool {
    let parsed = parse(method, bytes, read_size);
    assert_eq!(parsed, parse(method, bytes, usize::MAX), "the result depends on the read size");
    let Some(Parsed { message, end, reusable }) = parsed else { return false };
    assert!(!reusable || end == Some(bytes.len()), "surplus bytes would reach the next request");
    match reference(method, &bytes[..end.unwrap_or(bytes.len())]) {
        Ok(expected) => assert_eq!(message, expected),
        // hyper rejects a chunked HTTP/1.0 response. We decode it and close the connection.
        Err(error) => {
            let is_http10 = bytes.windows(8).any(|window| window == b"HTTP/1.0");
            let is_chunked = message.headers.contains_key(TRANSFER_ENCODING);
            assert!(error.is_parse() && is_http10 && is_chunked && !reusable, "only hyper fails: {error:?}");
        }
    }
    if let Some(end) = end {
        assert!(reference(method, &bytes[..end - 1]).is_err(), "the response ends earlier for hyper");
    }
    true
}

/// `None` if the response is invalid or incomplete.
fn parse(method: &Method, bytes: &[u8], read_size: usize) -> Option<Parsed> {
    let (mut parser, mut reads) = (Parser::new(method == Method::HEAD), bytes.chunks(read_size));
    let (mut head, ()) = loop {
        parser.push(reads.next()?);
        if let Some(response) = parser.parse_head().ok()? {
            break response.into_parts();
        }
    };
    let is_upgrade = head.status == StatusCode::SWITCHING_PROTOCOLS;
    let mut content = Content::default();
    while !is_upgrade && parser.remaining() != Some(0) {
        if parser.unread().is_empty() {
            match reads.next() {
                Some(read) => parser.push(read),
                None if parser.ends_at_close() => break,
                None => return None,
            }
        }
        if let Some(frame) = parser.decode().ok()? {
            content.push(frame);
        }
    }
    reads.for_each(|read| parser.push(read));
    if let Some(length) = head.headers.remove(CONTENT_LENGTH).filter(|_| !is_upgrade && method != Method::HEAD) {
        let length = String::from_utf8_lossy(length.as_bytes()).parse();
        assert_eq!(length, Ok(content.data.len()), "the client would get a wrong Content-Length");
    }
    let end = (is_upgrade || !parser.ends_at_close()).then(|| bytes.len() - parser.unread().len());
    let message = Message { status: head.status, headers: head.headers, content };
    Some(Parsed { message, end, reusable: end.is_some() && parser.allows_reuse() })
}

fn reference(method: &Method, bytes: &[u8]) -> hyper::Result<Message> {
    let (mut sender, connection) = run(handshake(TokioIo::new(Peer::server(bytes))))?;
    let mut request = Request::new(String::new());
    *request.method_mut() = method.clone();
    let exchange = async move {
        let (mut head, body) = sender.send_request(request).await?.into_parts();
        let mut content = Content::read(body).await?;
        head.headers.remove(CONTENT_LENGTH);
        crate::headers::prepare_response(&mut content.trailers);
        Ok(Message { status: head.status, headers: head.headers, content })
    };
    run(join(exchange, connection)).0
}
