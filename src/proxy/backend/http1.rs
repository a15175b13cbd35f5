//! Requests to backends that speak HTTP/1.1, through hyper's client.
//!
//! A request that is dropped closes its connection, unless both sides are at a message boundary.

use std::cell::Cell;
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
use tokio::net::TcpStream;
use tokio::task::coop::unconstrained;
use tokio::task::{JoinHandle, spawn_local};

use super::socket::{Activity, Socket};
use super::{Failure, Pool};
use crate::body::{Next, Progress, Source, Upload};
use crate::headers::{content_length, prepare_response};
use crate::limits::HEAD_BYTES;
use crate::rejection::Rejection;
use crate::state::Task;

/// What hyper may buffer in each direction.
const BUFFER_BYTES: usize = 64 * 1024;

/// A socket after HTTP has ended, and what was read from it after the response.
type Upgraded = (TcpStream, Bytes);

pub(crate) struct Connection {
    sender: SendRequest<Upload>,
    /// Does the I/O. It passes errors to the response or its body.
    driver: JoinHandle<Upgraded>,
    activity: Rc<Cell<Activity>>,
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.driver.abort();
    }
}

impl Connection {
    pub(super) async fn open(stream: TcpStream) -> Result<Self, ErrorKind> {
        let activity = Rc::<Cell<Activity>>::default();
        let socket = TokioIo::new(Socket { stream, activity: activity.clone() });
        let mut builder = Builder::new();
        // Some servers expect the customary capitals.
        builder.title_case_headers(true).max_header_size(HEAD_BYTES).max_buf_size(BUFFER_BYTES);
        let (sender, mut driver) = builder.handshake(socket).await.map_err(|_| ErrorKind::ConnectionAborted)?;
        let driver = spawn_local(async move {
            let _ = poll_fn(|cx| driver.poll_without_shutdown(cx)).await;
            let parts = driver.into_parts();
            (parts.io.into_inner().stream, parts.read_buf)
        });
        Ok(Self { sender, driver, activity })
    }

    /// Whether the last exchange is complete, and the backend has neither closed the connection nor sent more since.
    pub(super) fn is_reusable(&self) -> bool {
        self.sender.is_ready() && !self.activity.get().has_unsent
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
        self.activity.take();
        let (mut head, body) = match self.sender.try_send_request(request(head, std::mem::take(upload))).await {
            Ok(response) => response.into_parts(),
            Err(mut error) => {
                return Err(match error.take_message() {
                    Some(request) => {
                        *upload = request.into_body();
                        Failure::NotSent
                    }
                    None if reused && !self.activity.get().has_received => Failure::Stale,
                    None => Failure::Final(rejection(error.error())),
                });
            }
        };
        check_framing(head.status, &mut head.headers).ok_or(Failure::Final(Rejection::InvalidResponse))?;
        head.extensions.clear();
        let exchange = Exchange { body, connection: Some(self), progress, pool, task };
        Ok(Response::from_parts(head, Source::Http1(Box::new(exchange))))
    }
}

/// A response's body with its connection, which goes back to the pool when this is dropped.
pub(crate) struct Exchange {
    pub body: Incoming,
    connection: Option<Connection>,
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
            Err(_) if self.progress.as_ref().is_some_and(|it| it.failed.get()) => Err(Rejection::BROKEN_BODY),
            Err(error) => Err(rejection(&error)),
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
        if let Some(connection) = self.connection.take().filter(Connection::is_reusable) {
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
    if headers.contains_key(header::TE) {
        headers.append(header::CONNECTION, HeaderValue::from_static("TE"));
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
    if matches!(status, StatusCode::SWITCHING_PROTOCOLS | StatusCode::NO_CONTENT | StatusCode::NOT_MODIFIED) {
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
