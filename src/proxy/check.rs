//! Performs a route's check. It takes a client's way from the route table to the task, but passes the route's
//! protection, since only its verdict leaves the proxy. It is not counted or logged, so it keeps no idle service awake.

use std::future::poll_fn;
use std::net::Ipv4Addr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use hyper::Request;
use hyper::header::{HOST, USER_AGENT};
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

/// See [`crate::protocol::Event::Checked`].
pub(crate) async fn run(state: &State, check: Check) -> Option<Result<(), String>> {
    let route = state.table.borrow().get(&check.host, &check.path)?.clone();
    let lease = Lease::new(route.balancer.task(&check.task)?);
    let limit = Duration::from_millis(check.timeout_ms);
    let result = tokio::time::timeout(limit, request(state, &route, lease.task(), &check)).await;
    Some(match result {
        Ok(Ok(status)) if status.is_success() || status.is_redirection() => Ok(()),
        Ok(Ok(status)) => Err(format!("the status is {status}")),
        Ok(Err(rejection)) => Err(rejection.to_string()),
        Err(_) => Err(format!("no complete response within {limit:?}")),
    })
}

fn head(route: &Route, check: &Check) -> Result<Parts, Rejection> {
    let request = Request::get(&check.target).header(HOST, check.host.replace('*', NAME)).header(USER_AGENT, NAME);
    let (mut head, ()) = request.body(()).map_err(|_| Rejection::InvalidOptions)?.into_parts();
    headers::prepare_request(&mut head, &Origin::new(Ipv4Addr::LOCALHOST.into(), route.tls), false);
    route.rules.iter().try_for_each(|rules| rules.rewrite(route, &mut head))?;
    Ok(head)
}

async fn request(
    state: &State,
    route: &Route,
    task: &Arc<Task>,
    check: &Check,
) -> Result<hyper::StatusCode, Rejection> {
    // With its own pool it tests a new connection, and leaves none open.
    let (pool, head, mut upload) = (Rc::new(Pool::default()), head(route, check)?, Upload::default());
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
    Ok(response.status())
}
