//! The listener of `--metrics-addr`: plain HTTP without authentication. It serves `GET /metrics` and nothing else.

use super::series::Format;
use crate::server::error::ApiError;
use crate::{Listener, Ports};
use axum::http::{Method, Request};
use axum::response::{IntoResponse as _, Response};
use hyper::body::Incoming;
use hyper_util::rt::{TokioIo, TokioTimer};
use std::convert::Infallible;
use std::time::Duration;
use swarm_core::access::Scope;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

/// Further clients wait in the kernel's backlog.
const CONNECTIONS_MAX: usize = 32;
const HEADER_TIMEOUT: Duration = Duration::from_secs(5);
const HEADER_BYTES_MAX: usize = 16 * 1024;
/// A connection serves one request, and must have read the response within this time.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(30);

/// Serves this node's metrics until the future is dropped.
pub async fn serve(mut listener: TcpListener, ports: Ports) {
    let mut clients = JoinSet::new();
    loop {
        tokio::select! {
            (stream, _) = Listener::accept(&mut listener), if clients.len() < CONNECTIONS_MAX => {
                clients.spawn(serve_client(stream, ports.clone()));
            }
            Some(_) = clients.join_next() => {}
        }
    }
}

async fn serve_client(stream: TcpStream, ports: Ports) {
    let service = hyper::service::service_fn(move |request| respond(request, ports.clone()));
    let mut http = hyper::server::conn::http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(HEADER_TIMEOUT).max_buf_size(HEADER_BYTES_MAX).keep_alive(false);
    // The type of proxied connections, so that less of hyper is compiled once more.
    let io: crate::backend::Io = Box::new(stream);
    let _ = tokio::time::timeout(CONNECTION_TIMEOUT, http.serve_connection(TokioIo::new(io), service)).await;
}

async fn respond(request: Request<Incoming>, ports: Ports) -> Result<Response, Infallible> {
    if request.uri().path() != "/metrics" || !matches!(*request.method(), Method::GET | Method::HEAD) {
        return Ok(ApiError::not_found("this port serves only GET /metrics").into_response());
    }
    let format = Format::accepted(request.headers());
    Ok(super::with_cluster_if_leader((ports.clone(), None), &ports, &Scope::default(), format).await.into_response())
}
