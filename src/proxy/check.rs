//! Performs a route's check. It takes a client's way from the route table to the task, but passes the route's
//! protection, since only its verdict leaves the proxy. It is not counted or logged, so it keeps no idle service awake.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::net::Ipv4Addr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use hyper::header::{COOKIE, HOST, LOCATION, SET_COOKIE, USER_AGENT};
use hyper::{Request, Response, Uri};

use hyper::http::request::Parts;

use crate::backend::{Connection, Failure, Pool, Reuse};
use crate::body::Upload;
use crate::client::origin::Origin;
use crate::headers;
use crate::protocol::Check;
use crate::rejection::Rejection;
use crate::state::{Lease, State, Task};
use crate::table::Route;
use crate::target::Originals;

/// The user agent, and the label that stands for a wildcard in the host name.
const NAME: &str = "swarm-check";
/// The body is read up to this size, to see whether it is cut short.
const BODY_BYTES_MAX: usize = 1 << 20;

const REDIRECTS_MAX: usize = 5;

/// See [`crate::protocol::Event::Checked`].
pub(crate) async fn run(state: &State, check: Check) -> Option<Result<(), String>> {
    let route = state.table.borrow().get(&check.host, &check.path)?.clone();
    let lease = Lease::new(route.balancer.task(&check.task)?);
    let limit = Duration::from_millis(check.timeout_ms);
    let result = tokio::time::timeout(limit, visit(state, &route, lease.task(), check)).await;
    Some(result.unwrap_or_else(|_| Err(format!("no complete response within {limit:?}"))))
}

/// Follows redirects within the route, as a browser would. They may loop, or lead to a page that fails.
async fn visit(state: &State, route: &Route, task: &Arc<Task>, check: Check) -> Result<(), String> {
    let (host, mut target, mut cookies) = (check.host.replace('*', NAME), check.target, BTreeMap::new());
    for _ in 0..=REDIRECTS_MAX {
        let sent = async { request(state, route, task, head(route, &host, &target, &cookies)?).await };
        let response = sent.await.map_err(|rejection| rejection.to_string())?;
        if !response.status().is_redirection() {
            return if response.status().is_success() {
                Ok(())
            } else {
                Err(format!("the status is {}", response.status()))
            };
        }
        // Some sites set a cookie and redirect to the same page.
        let set = response.headers().get_all(SET_COOKIE).iter().filter_map(|it| it.to_str().ok()?.split(';').next());
        cookies.extend(set.filter_map(|pair| Some((pair.split_once('=')?.0.to_owned(), pair.to_owned()))));
        let Some(next) = redirect_target(state, route, &host, &response) else { return Ok(()) };
        target = next;
    }
    Err(format!("it redirects in a loop, or more than {REDIRECTS_MAX} times"))
}

/// `None` if the redirect leaves the route.
fn redirect_target(state: &State, route: &Route, host: &str, response: &Response<()>) -> Option<String> {
    let uri: Uri = response.headers().get(LOCATION)?.to_str().ok().filter(|it| !it.starts_with("//"))?.parse().ok()?;
    // HTTPS for a route without TLS is served by a load balancer in front of it.
    let is_here = uri.authority().is_none_or(|it| it == host) && (route.tls || uri.scheme_str() != Some("https"));
    let is_own = is_here && Arc::ptr_eq(&state.table.borrow().find(host, uri.path()).ok()?.tally, &route.tally);
    is_own.then(|| uri.query().map_or_else(|| uri.path().to_owned(), |query| format!("{}?{query}", uri.path())))
}

/// `cookies` has each `NAME=VALUE` by its name.
fn head(route: &Route, host: &str, target: &str, cookies: &BTreeMap<String, String>) -> Result<Parts, Rejection> {
    let mut request = Request::get(target).header(HOST, host).header(USER_AGENT, NAME);
    if !cookies.is_empty() {
        request = request.header(COOKIE, Vec::from_iter(cookies.values().cloned()).join("; "));
    }
    let (mut head, ()) = request.body(()).map_err(|_| Rejection::InvalidOptions)?.into_parts();
    headers::prepare_request(&mut head, &Origin::new(Ipv4Addr::LOCALHOST.into(), route.tls), false);
    route.rules.iter().try_for_each(|rules| rules.rewrite(route, &mut head))?;
    Ok(head)
}

async fn request(state: &State, route: &Route, task: &Arc<Task>, head: Parts) -> Result<Response<()>, Rejection> {
    // With its own pool it tests a new connection, and leaves none open.
    let (pool, mut upload) = (Rc::new(Pool::default()), Upload::default());
    let sent =
        match pool.get(task, route.h2c, Reuse::None, state.limits.connect).await.map_err(Rejection::Unreachable)? {
            Connection::Http1 { connection, .. } => {
                connection.send((pool.clone(), task.clone()), &head, &mut upload, false).await
            }
            Connection::Http2 { connection, .. } => {
                connection.send(&head, &Originals::default(), &mut upload, false).await
            }
        };
    let mut response = sent.map_err(|failure| match failure {
        Failure::Final(rejection) => rejection,
        Failure::NotSent | Failure::Stale => Rejection::Closed,
    })?;
    let mut bytes = 0;
    while bytes < BODY_BYTES_MAX
        && let Some(frame) = poll_fn(|cx| response.body_mut().poll_frame(cx, &mut None)).await
    {
        bytes += frame.map_err(|_| Rejection::Closed)?.data_ref().map_or(0, |data| data.len());
    }
    Ok(response.map(drop))
}
