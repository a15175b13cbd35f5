//! Requests to backends that speak HTTP/1.1, through hyper's client.
//!
//! A request that is dropped closes its connection, unless both sides are at a message boundary.

use std::error::Error as _;
use std::future::poll_fn;
use std::io::ErrorKind;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures_util::FutureExt;
use hyper::body::{Body, Incoming};
use hyper::client::conn::http1::{Builder, SendRequest};
use hyper::header::{self, HeaderMap, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Method, Request, Response, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use tokio::task::coop::unconstrained;
use tokio::task::{JoinHandle, spawn_local};

use super::socket::{Activity, Patch, Shared, Socket};
use super::{Failure, Pool, Stream};
use crate::body::{Next, Progress, Source, Upload};
use crate::client::interim::Interim;
use crate::headers::{content_length, prepare_response};
use crate::limits::{HEAD_BYTES, HEAD_FIELDS};
use crate::rejection::Rejection;
use crate::state::Task;
use crate::target::Originals;

/// What hyper may buffer in each direction.
const BUFFER_BYTES: usize = 64 * 1024;

/// A socket after HTTP has ended, and what was read from it after the response.
type Upgraded = (Stream, Bytes);

pub(crate) struct Connection {
    sender: SendRequest<Upload>,
    /// Does the I/O. It passes errors to the response or its body.
    driver: JoinHandle<Upgraded>,
    shared: Rc<Shared>,
    /// Where the 1xx responses to the next request go.
    interim: Option<Arc<Interim>>,
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.driver.abort();
    }
}

impl Connection {
    pub(super) async fn open(stream: Stream) -> Result<Self, ErrorKind> {
        let shared = Rc::<Shared>::default();
        let socket = TokioIo::new(Socket { stream, shared: shared.clone(), patched: Vec::new() });
        let mut builder = Builder::new();
        // Some servers expect the customary capitals.
        builder.title_case_headers(true).max_header_size(HEAD_BYTES).max_buf_size(BUFFER_BYTES);
        builder.max_headers(HEAD_FIELDS);
        // RFC 9112 (sections 5.1 and 5.2) has a proxy repair these.
        builder.allow_spaces_after_header_name_in_responses(true).allow_obsolete_multiline_headers_in_responses(true);
        let (sender, mut driver) = builder.handshake(socket).await.map_err(|_| ErrorKind::ConnectionAborted)?;
        let driver = spawn_local(async move {
            let _ = poll_fn(|cx| driver.poll_without_shutdown(cx)).await;
            let parts = driver.into_parts();
            (parts.io.into_inner().stream, parts.read_buf)
        });
        Ok(Self { sender, driver, shared, interim: None })
    }

    /// See [`Patch`].
    pub fn patched(self, originals: &Originals, upgrades: bool) -> Self {
        let is_needed = upgrades || !originals.is_empty();
        self.shared.patch.set(is_needed.then(|| Box::new(Patch { originals: originals.clone(), upgrades })));
        self
    }

    pub fn informing(mut self, interim: Option<Arc<Interim>>) -> Self {
        self.interim = interim;
        self
    }

    /// Whether the last exchange is complete, and the backend has neither closed the connection nor sent more since.
    pub(super) fn is_reusable(&self) -> bool {
        self.sender.is_ready() && !self.shared.activity.get().has_unsent
    }

    /// Leaves `upload` in place if nothing was sent.
    pub async fn send(
        mut self,
        (pool, task): (Rc<Pool>, Arc<Task>),
        head: &Parts,
        upload: &mut Upload,
        reused: bool,
    ) -> Result<Response<Source>, Failure> {
        let progress = upload.progress();
        let is_head = head.method == Method::HEAD;
        self.shared.activity.take();
        let mut request = request(head, std::mem::take(upload));
        if let Some(interim) = self.interim.take() {
            interim.collect(&mut request);
        }
        let (mut head, body) = match self.sender.try_send_request(request).await {
            Ok(response) => response.into_parts(),
            Err(mut error) => {
                return Err(match error.take_message() {
                    Some(request) => {
                        *upload = request.into_body();
                        Failure::NotSent
                    }
                    None if reused && !self.shared.activity.get().has_received => Failure::Stale,
                    None => Failure::Final(rejection(error.error())),
                });
            }
        };
        if is_head {
            // It has no body, whatever it announces.
            head.headers.remove(header::TRANSFER_ENCODING);
        }
        // RFC 9112, section 6.3: the coding wins. The task may think otherwise, so its connection is not used again.
        let activity = self.shared.activity.get();
        self.shared.activity.set(Activity { has_head: true, ..activity });
        let is_ambiguous = head.headers.contains_key(header::TRANSFER_ENCODING) && activity.may_have_length();
        check_framing(head.status, &mut head.headers).ok_or(Failure::Final(Rejection::InvalidResponse))?;
        if head.status.canonical_reason().is_some() {
            head.extensions.clear();
        }
        let exchange = Exchange { body, connection: Some(self), is_ambiguous, progress, pool, task };
        Ok(Response::from_parts(head, Source::Http1(Box::new(exchange))))
    }
}

/// A response's body with its connection, which goes back to the pool when this is dropped.
pub(crate) struct Exchange {
    pub body: Incoming,
    connection: Option<Connection>,
    is_ambiguous: bool,
    /// Of the request's body, which is still being sent if the backend responded early.
    progress: Option<Rc<Progress>>,
    pool: Rc<Pool>,
    task: Arc<Task>,
}

impl Exchange {
    pub fn poll_body(&mut self, cx: &mut Context<'_>) -> Next<Rejection> {
        Poll::Ready(ready!(Pin::new(&mut self.body).poll_frame(cx)).map(|frame| match frame {
            Ok(mut frame) => {
                frame.trailers_mut().into_iter().for_each(prepare_response);
                Ok(frame)
            }
            Err(error) => Err(self.progress.as_ref().and_then(|it| it.failure()).unwrap_or_else(|| rejection(&error))),
        }))
    }

    /// After a 101 response: the connection, and what has been read from it already.
    pub fn into_upgraded(mut self) -> Option<Upgraded> {
        // The driver has ended in the poll that delivered the response. A used-up task budget must not hide that.
        unconstrained(&mut self.connection.take()?.driver).now_or_never()?.ok()
    }
}

impl Drop for Exchange {
    fn drop(&mut self) {
        if let Some(connection) = self.connection.take().filter(|it| it.is_reusable() && !self.is_ambiguous) {
            self.pool.put(&self.task, connection);
        }
    }
}

/// The framing headers follow from the body, so a client has no say in them.
fn request(head: &Parts, upload: Upload) -> Request<Upload> {
    let mut headers = HeaderMap::with_capacity(head.headers.len() + 2);
    headers.extend(head.headers.get(header::HOST).map(|host| (header::HOST, host.clone())));
    for (name, value) in &head.headers {
        if name != header::HOST && name != header::CONTENT_LENGTH {
            headers.append(name, value.clone());
        }
    }
    let expects_body = matches!(head.method, Method::POST | Method::PUT | Method::PATCH);
    headers.extend(match upload.size_hint().exact() {
        None => Some((header::TRANSFER_ENCODING, HeaderValue::from_static("chunked"))),
        Some(0) if !expects_body && !head.headers.contains_key(header::CONTENT_LENGTH) => None,
        Some(length) => Some((header::CONTENT_LENGTH, length.into())),
    });
    // The default is `/`, which also stands for an empty path.
    let target = head.uri.path_and_query().filter(|target| target.as_str() != "/").cloned().map(Uri::from);
    let mut request = Request::new(upload);
    (*request.method_mut(), *request.uri_mut()) = (head.method.clone(), target.unwrap_or_default());
    *request.headers_mut() = headers;
    request
}

/// `None` if the end of the body is ambiguous (RFC 9112, section 6.3), where hyper would choose one reading.
fn check_framing(status: StatusCode, headers: &mut HeaderMap) -> Option<()> {
    if matches!(status, StatusCode::SWITCHING_PROTOCOLS | StatusCode::NO_CONTENT) {
        headers.remove(header::CONTENT_LENGTH);
        return Some(());
    }
    let mut codings = headers.get_all(header::TRANSFER_ENCODING).iter();
    match (headers.get(header::CONTENT_LENGTH).cloned(), codings.next()) {
        (None, None) => {}
        (None, Some(coding)) if coding.as_bytes().eq_ignore_ascii_case(b"chunked") && codings.next().is_none() => {}
        (Some(length), None) if headers.get_all(header::CONTENT_LENGTH).iter().all(|other| *other == length) => {
            content_length(length.as_bytes())?;
            headers.insert(header::CONTENT_LENGTH, length);
        }
        _ => return None,
    }
    Some(())
}

fn rejection(error: &hyper::Error) -> Rejection {
    let kind = error.source().and_then(|source| source.downcast_ref()).map(std::io::Error::kind);
    let is_invalid = error.is_parse() || matches!(kind, Some(ErrorKind::InvalidInput | ErrorKind::InvalidData));
    if is_invalid { Rejection::InvalidResponse } else { Rejection::Closed }
}
