//! Forward auth: asks another service whether to admit a request.

use std::future::poll_fn;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use hyper::header::{self, HeaderMap, HeaderName, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Request, Response, StatusCode};
use tokio::time::timeout;

use crate::backend::{Connection, Failure, Reuse};
use crate::body::{Source, Upload};
use crate::rejection::Rejection;
use crate::state::Lease;
use crate::table::Route;
use crate::target::Originals;
use crate::worker::Worker;

const ATTEMPTS: u32 = 3;
/// For each attempt, until the response's head.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// The body of an admission is read for this long, so that its connection can be used again.
const DISCARD_TIMEOUT: Duration = Duration::from_millis(50);

/// Sends a GET for `path` with the headers of `original`.
pub(super) async fn ask(
    worker: &Worker,
    route: &Route,
    path: &str,
    original: &Parts,
    odd_bytes: &Originals,
) -> Result<Response<Source>, Rejection> {
    let head = request(path, original, odd_bytes).ok_or(Rejection::InvalidOptions)?;
    let state = &worker.state;
    for attempt in 0..ATTEMPTS {
        let Some(task) = route.auth.next(state.daemons.load(Relaxed) == 0) else { break };
        let (_lease, reuse) = (Lease::new(task), if attempt == 0 { Reuse::Any } else { Reuse::None });
        let Ok(Connection::Http1 { connection, reused }) =
            worker.pool.get(task, false, reuse, state.limits.connect).await
        else {
            continue;
        };
        let mut upload = Upload::default();
        let response = connection.send((worker.pool.clone(), task.clone()), &head, &mut upload, reused);
        match timeout(RESPONSE_TIMEOUT, response).await {
            Ok(Ok(response)) if response.status() != StatusCode::SWITCHING_PROTOCOLS => return Ok(response),
            Ok(Err(Failure::NotSent | Failure::Stale | Failure::Final(_))) => {}
            Ok(Ok(_)) | Err(_) => break,
        }
    }
    Err(Rejection::NoAuthService)
}

fn request(path: &str, original: &Parts, odd_bytes: &Originals) -> Option<Parts> {
    let (mut head, ()) = Request::get(path).body(()).ok()?.into_parts();
    head.headers = original.headers.clone();
    for name in [header::CONTENT_LENGTH, header::UPGRADE, header::CONNECTION, header::TE] {
        head.headers.remove(name);
    }
    let target = original.uri.path_and_query().map_or("/", |target| target.as_str());
    head.headers.insert("x-forwarded-method", original.method.as_str().parse().ok()?);
    head.headers.insert("x-forwarded-uri", HeaderValue::from_bytes(odd_bytes.encode(target).as_bytes()).ok()?);
    Some(head)
}

/// Copies the headers `names` of an admission to the request, and returns the cookies that it sets.
pub(super) async fn accept(response: Response<Source>, names: &[HeaderName], to: &mut HeaderMap) -> Vec<HeaderValue> {
    let (head, body) = response.into_parts();
    for name in names {
        for value in head.headers.get_all(name) {
            to.append(name, value.clone());
        }
    }
    if let Source::Http1(mut exchange) = body {
        let discard = async { while let Some(Ok(_)) = poll_fn(|cx| exchange.poll_body(cx)).await {} };
        let _ = timeout(DISCARD_TIMEOUT, discard).await;
    }
    head.headers.get_all(header::SET_COOKIE).iter().cloned().collect()
}
