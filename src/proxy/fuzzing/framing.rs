//! Compares the framing check with hyper's server. If the two disagreed on where a request ends, the next request
//! would reach hyper unchecked.

use std::cell::{Cell, RefCell};

use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper::{HeaderMap, Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};

use super::peer::{Content, Peer, run};
use crate::client::framing::{LINE_START, Scanner, Violation};
use crate::client::http1_server;
use crate::client::socket::Socket;

/// A request that hyper passed on. The offsets are exact only if it read one byte at a time.
struct Seen {
    head: (Method, String, HeaderMap),
    head_end: usize,
    /// With the offset of its end. Absent if it is invalid or incomplete.
    body: Option<(Content, usize)>,
}

/// Returns whether the whole input was served as requests.
pub fn check(input: &[u8]) -> bool {
    let (read_size, sent) = super::split(input);
    // The scanner replaces the bytes that hyper would reject in a target, so the unchecked server gets its output.
    let mut bytes = sent.to_vec();
    let violation = scan(&mut bytes, usize::MAX);
    assert_eq!(violation, scan(&mut sent.to_vec(), read_size), "the result depends on the read size");
    let allowed = violation.map_or(bytes.len(), |violation| violation.at);

    let peer = Peer::client(&bytes, 1);
    let unchecked = serve(&peer.position.clone(), peer);
    let peer = Peer::client(sent, read_size);
    let mut checked = serve(&peer.position.clone(), Socket::new(Box::new(peer), true)).into_iter();

    let mut start = 0;
    for expected in unchecked {
        let is_rejected = expected.head_end > allowed;
        assert_eq!(is_rejected, is_ambiguous(&bytes[start..expected.head_end]), "{violation:?}");
        if is_rejected {
            break;
        }
        let seen = checked.next().expect("a request before the violation is served");
        assert_eq!(seen.head, expected.head);
        let (content, end) = expected.body.filter(|(_, end)| *end <= allowed).unzip();
        assert_eq!(seen.body.map(|(content, _)| content), content);
        let Some(end) = end else { break };
        assert!(ends_at_boundary(&bytes[start..end]), "the request ends earlier for hyper");
        assert!(!ends_at_boundary(&bytes[start..end - 1]), "the request ends later for hyper");
        assert_eq!(around_target(&bytes[start..end]), around_target(&sent[start..end]), "more than a target changed");
        start = end;
    }
    assert!(checked.next().is_none(), "a request was served despite {violation:?}");
    start == bytes.len()
}

fn around_target(request: &[u8]) -> [Option<&[u8]>; 2] {
    let mut parts = request.splitn(3, |byte| *byte == b' ');
    [parts.next(), parts.nth(1)]
}

fn scan(bytes: &mut [u8], read_size: usize) -> Option<Violation> {
    let mut scanner = Scanner::default();
    bytes.chunks_mut(read_size).enumerate().find_map(|(index, read)| {
        scanner.scan(read).err().map(|violation| Violation { at: index * read_size + violation.at, ..violation })
    })
}

/// Whether the scanner would take the next byte for the start of a request.
fn ends_at_boundary(bytes: &[u8]) -> bool {
    let mut scanner = Scanner::default();
    scanner.scan(&mut bytes.to_vec()).is_ok()
        && !scanner.is_in_head()
        && scanner.scan(&mut b"G".to_owned()).is_ok()
        && scanner.is_in_head()
}

/// The scanner's rules, for a complete head that hyper has accepted.
fn is_ambiguous(head: &[u8]) -> bool {
    let head = head.to_ascii_lowercase();
    let mut framing_fields = 0;
    for line in head.split_inclusive(|byte| *byte == b'\n') {
        let Some(line) = line.strip_suffix(b"\r\n") else { return true };
        let coding = line.strip_prefix(b"transfer-encoding:").map(<[u8]>::trim_ascii);
        if coding.is_some() || line.starts_with(b"content-length:") {
            framing_fields += 1;
            if line.len() > LINE_START || coding.is_some_and(|coding| coding != b"chunked") {
                return true;
            }
        }
    }
    framing_fields > 1
}

fn serve(position: &Cell<usize>, stream: impl AsyncRead + AsyncWrite + Unpin) -> Vec<Seen> {
    let seen = &RefCell::new(Vec::new());
    let service = service_fn(|request: Request<Incoming>| {
        let (parts, body) = request.into_parts();
        let head = (parts.method, parts.uri.to_string(), parts.headers);
        let index = seen.borrow().len();
        seen.borrow_mut().push(Seen { head, head_end: position.get(), body: None });
        async move {
            let content = Content::read(body).await?;
            seen.borrow_mut()[index].body = Some((content, position.get()));
            // A successful response to CONNECT would end HTTP on the connection.
            let mut response = Response::new(String::new());
            *response.status_mut() = StatusCode::NOT_FOUND;
            hyper::Result::Ok(response)
        }
    });
    let _ = run(http1_server().serve_connection(TokioIo::new(stream), service));
    seen.take()
}
