//! Serves the connections of clients and managers, and closes those that stall.
//!
//! A connection may be silent for any time while a response is streamed (logs, events, exec). The timeouts here apply
//! only while the server waits for a request, and at shutdown.

use crate::backend::{Connections, Duplex, Io};
use crate::server::socket::Socket;
use crate::server::{dashboard, dispatch, drain};
use crate::{Caller, Server};
use axum::body::Body;
use axum::http::{Request, StatusCode};
use futures_util::StreamExt as _;
use hyper::body::Incoming;
use hyper_util::rt::{TokioIo, TokioTimer};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

/// Time to send the head of the first request.
const FIRST_REQUEST: Duration = Duration::from_secs(30);
/// A connection without a request after this time counts as silent.
const SILENT_AFTER: Duration = Duration::from_secs(1);
/// Silent connections that are kept; more are closed, so that they cannot use up the daemon's file descriptors.
pub(crate) const SILENT_MAX: usize = 256;
/// Time between two requests: longer than the 90 s after which Go clients close an idle connection themselves.
const NEXT_REQUEST: Duration = Duration::from_secs(100);
/// Time for a manager to send the head of its request.
const MANAGER_REQUEST: Duration = Duration::from_secs(10);
/// Time for a browser that is not logged in to send its one request and read the response.
const ANONYMOUS_REQUEST: Duration = Duration::from_secs(30);
/// Time to finish a response at shutdown. A client that does not read must not keep the daemon from stopping.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(3);

/// `silent` has [`SILENT_MAX`] permits, shared by all connections.
pub(crate) async fn serve(io: impl Duplex, caller: Caller, server: Server, silent: Arc<Semaphore>) {
    let shutdown = server.shutdown.clone();
    let io = Socket::new(io);
    let closer = io.closer.clone();
    let is_anonymous = matches!(caller, Caller::Browser { anonymous: true, .. });
    let (caller, requested) = (Arc::new(caller), CancellationToken::new());
    let stalled = requested.clone().run_until_cancelled_owned(async move {
        sleep(SILENT_AFTER).await;
        if let Ok(_permit) = silent.try_acquire() {
            sleep(FIRST_REQUEST - SILENT_AFTER).await;
        }
    });
    let service = hyper::service::service_fn(move |request: Request<Incoming>| {
        requested.cancel();
        closer.set(None);
        let (server, caller, closer) = (server.clone(), caller.clone(), closer.clone());
        let enough = CancellationToken::new();
        let request = request.map(|body| drain::hear_out(Body::new(body), enough.clone()));
        async move {
            let api = |request| dispatch::respond(&server, request, Some(&caller));
            let mut response = dashboard::respond(&server, request, &caller, api).await;
            closer.set(response.extensions_mut().remove());
            if response.status() == StatusCode::UNAUTHORIZED {
                enough.cancel(); // An unauthenticated client does not keep a connection by writing to it.
            }
            Ok::<_, Infallible>(response)
        }
    });
    let mut http = hyper::server::conn::http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(NEXT_REQUEST);
    let mut connection = std::pin::pin!(http.serve_connection(TokioIo::new(io), service).with_upgrades());
    let ended = tokio::select! {
        // A request that has arrived is read before any timeout counts.
        biased;
        ended = connection.as_mut() => ended,
        Some(()) = stalled => Ok(()),
        () = sleep(ANONYMOUS_REQUEST), if is_anonymous => Ok(()),
        () = shutdown.cancelled() => {
            connection.as_mut().graceful_shutdown();
            timeout(SHUTDOWN_GRACE, connection).await.unwrap_or(Ok(()))
        }
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "client connection failed");
    }
}

/// Serves the connections on which managers proxy requests to this node, until `shutdown` of the server.
pub(crate) async fn serve_managers(mut connections: Connections, server: Server) {
    let shutdown = server.shutdown.clone();
    while let Some(Some(io)) = shutdown.run_until_cancelled(connections.next()).await {
        tokio::spawn(serve_manager(io, server.clone()));
    }
}

async fn serve_manager(io: Io, server: Server) {
    let shutdown = server.shutdown.clone();
    let service = hyper::service::service_fn(move |request: Request<Incoming>| {
        let server = server.clone();
        async move { Ok::<_, Infallible>(dispatch::respond(&server, request.map(Body::new), None).await) }
    });
    let mut http = hyper::server::conn::http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(MANAGER_REQUEST);
    let connection = http.serve_connection(TokioIo::new(io), service).with_upgrades();
    let ended = tokio::select! {
        ended = connection => ended,
        () = shutdown.cancelled_owned() => Ok(()),
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "proxied connection failed");
    }
}
