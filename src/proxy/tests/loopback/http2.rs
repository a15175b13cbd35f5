//! HTTP/2 from clients and to backends.

use std::convert::Infallible;

use bytes::Bytes;
use http_body_util::combinators::BoxBody;
use http_body_util::{BodyExt, Empty, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::client::conn::http2::{SendRequest, handshake};
use hyper::{HeaderMap, Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use proxy::Limits;
use proxy::protocol::Route;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::sync::{mpsc, oneshot};

use crate::harness::*;

type Body = BoxBody<Bytes, Infallible>;
type Call = (Request<Incoming>, oneshot::Sender<Response<Body>>);

/// The preface and an empty SETTINGS frame.
const PREFACE: &str = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

async fn client(stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static) -> SendRequest<Body> {
    let (sender, connection) = handshake(TokioExecutor::new(), TokioIo::new(stream)).await.unwrap();
    tokio::spawn(connection);
    sender
}

/// Starts a proxy for an HTTP/2 backend that passes its calls to the test.
async fn with_h2c_backend(limits: Limits) -> (Proxy, mpsc::UnboundedReceiver<Call>) {
    let backend = Backend::new().await;
    let proxy = Proxy::start(limits, vec![Route { h2c: true, ..route(&[backend.address]) }]).await;
    let (sender, calls) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        while let Ok((stream, _)) = backend.listener.accept().await {
            let sender = sender.clone();
            let service = hyper::service::service_fn(move |request| {
                let (respond, response) = oneshot::channel();
                let _ = sender.send((request, respond));
                response
            });
            let mut builder = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
            tokio::spawn(builder.max_concurrent_streams(100).serve_connection(TokioIo::new(stream), service));
        }
    });
    (proxy, calls)
}

fn channel() -> (mpsc::UnboundedSender<Frame<Bytes>>, Body) {
    let (sender, mut frames) = mpsc::unbounded_channel();
    (sender, StreamBody::new(futures_util::stream::poll_fn(move |cx| frames.poll_recv(cx).map(|f| f.map(Ok)))).boxed())
}

async fn next(body: &mut Incoming) -> Frame<Bytes> {
    soon(body.frame()).await.unwrap().unwrap()
}

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    [&(payload.len() as u32).to_be_bytes()[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// HEADERS for `POST http://a.test/`, with a body to follow.
fn post(stream: u32) -> Vec<u8> {
    frame(1, 4, stream, b"\x83\x86\x84\x01\x06a.test")
}

#[tokio::test]
async fn a_request_over_tls_reaches_an_http1_backend() {
    let backend = Backend::new().await;
    let mut proxy = Proxy::start(limits(), vec![Route { tls: true, ..route(&[backend.address]) }]).await;
    let certificate = crate::tls::certificate(&["a.test"]);
    proxy.set_certificates(vec![certificate.clone()]).await;
    let mut client = client(crate::tls::connect(&proxy, "a.test", &certificate, "h2").await.unwrap()).await;

    let (upload, body) = channel();
    upload.send(Frame::data("hi".into())).unwrap();
    drop(upload);
    let request = Request::post("https://a.test/x?y").header("cookie", "a=1").header("cookie", "b=2");
    let response = client.send_request(request.body(body).unwrap());
    let seen = backend
        .accept()
        .await
        .answer("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n\r\n")
        .await;
    assert!(seen.head.starts_with("POST /x?y HTTP/1.1\r\nHost: a.test\r\n") && seen.body == "hi", "{seen:?}");
    assert_eq!((seen.header("Cookie"), seen.header("X-Forwarded-Proto")), (Some("a=1; b=2"), Some("https")));
    assert_eq!(soon(response).await.unwrap().collect().await.unwrap().to_bytes(), "ok");

    let request = Request::get("https://a.test/").header("host", "b.test").body(Empty::new().boxed());
    assert_eq!(soon(client.send_request(request.unwrap())).await.unwrap().status(), 400);
}

#[tokio::test]
async fn grpc_streams_both_ways_with_trailers() {
    // No other request could be answered within this limit.
    let (proxy, mut calls) = with_h2c_backend(Limits { response: std::time::Duration::ZERO, ..limits() }).await;
    let mut client = client(proxy.connect().await.0).await;
    let call = |body| {
        let request = Request::post("http://a.test/pkg.Echo/Chat").header("content-type", "application/grpc");
        request.header("te", "trailers").body(body).unwrap()
    };
    let (upload, body) = channel();
    let response = client.send_request(call(body));
    let (mut request, respond) = soon(calls.recv()).await.unwrap();
    assert_eq!(request.uri(), "http://a.test/pkg.Echo/Chat");
    assert_eq!(["te", "x-real-ip"].map(|name| &request.headers()[name]), ["trailers", "127.0.0.1"]);
    let (download, body) = channel();
    respond.send(Response::new(body)).unwrap();
    let mut response = soon(response).await.unwrap();
    for _ in 0..3 {
        upload.send(Frame::data("ping".into())).unwrap();
        assert_eq!(next(request.body_mut()).await.into_data().unwrap(), "ping");
        download.send(Frame::data("pong".into())).unwrap();
        assert_eq!(next(response.body_mut()).await.into_data().unwrap(), "pong");
    }
    drop(upload);
    soon(request.collect()).await.unwrap();
    let status = HeaderMap::from_iter([("grpc-status".parse().unwrap(), 5.into())]);
    download.send(Frame::trailers(status.clone())).unwrap();
    assert_eq!(next(response.body_mut()).await.into_trailers().unwrap(), status);

    // An error is a single HEADERS frame that ends the stream.
    let response = client.send_request(call(Empty::new().boxed()));
    let error = Response::builder().header("grpc-status", 12).body(Empty::new().boxed()).unwrap();
    soon(calls.recv()).await.unwrap().1.send(error).unwrap();
    assert!(hyper::body::Body::is_end_stream(soon(response).await.unwrap().body()));
}

#[tokio::test]
async fn long_streams_do_not_starve_others_of_backend_streams() {
    let (proxy, mut calls) = with_h2c_backend(limits()).await;
    let mut client = client(proxy.connect().await.0).await;
    let mut open = Vec::new();
    for _ in 0..110 {
        let response = client.send_request(Request::get("http://a.test/").body(Empty::new().boxed()).unwrap());
        open.push((response, soon(calls.recv()).await.unwrap()));
    }

    let mut http1 = proxy.send(POST).await;
    let (request, respond) = soon(calls.recv()).await.unwrap();
    let body = soon(request.collect()).await.unwrap().to_bytes();
    respond.send(Response::new(http_body_util::Full::new(body).boxed())).unwrap();
    assert_eq!(http1.message().await.body, "hi");
}

#[tokio::test]
async fn streams_that_a_backend_resets_leave_no_connections_behind() {
    let backend = Backend::new().await;
    let proxy = Proxy::start(limits(), vec![Route { h2c: true, ..route(&[backend.address]) }]).await;
    let mut client = proxy.connect().await;
    let mut connections = Vec::new();
    for _ in 0..3 {
        // After the first, each request fails on the pooled connection and is repeated on a new one.
        client.send(GET).await;
        let reset = hyper::service::service_fn(|_| async { Err::<Response<Body>, _>("reset") });
        let builder = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
        connections.push(tokio::spawn(builder.serve_connection(TokioIo::new(backend.accept().await.0), reset)));
        assert_eq!(client.message().await.status(), 502);
    }
    until(async || connections[..2].iter().all(|connection| connection.is_finished())).await;
}

#[tokio::test]
async fn a_reset_upload_does_not_look_complete() {
    let (proxy, backend) = Proxy::with_backend(limits()).await;
    let mut client = proxy.send(PREFACE).await;
    client.0.write_all(&[post(1), frame(0, 0, 1, b"a")].concat()).await.unwrap();
    let mut server = backend.accept().await;
    server.head().await;
    assert_eq!(server.chunk().await, "a");
    client.0.write_all(&frame(3, 0, 1, &[0; 4])).await.unwrap();
    assert_eq!(server.rest().await, "");
}

#[tokio::test]
async fn a_client_that_keeps_resetting_streams_is_disconnected() {
    let mut proxy = Proxy::start(limits(), vec![Route { wake: true, ..route(&[]) }]).await;
    let (mut input, mut output) = tokio::io::split(proxy.send(PREFACE).await.0);
    let mut sink = tokio::io::sink();
    // Each batch is within the limit on streams, and is reset only after the proxy has begun to serve it.
    let mut streams = (1..).step_by(2);
    let resetting = async {
        loop {
            let batch: Vec<u32> = streams.by_ref().take(100).collect();
            let _ = output.write_all(&batch.iter().flat_map(|stream| post(*stream)).collect::<Vec<_>>()).await;
            until(async || proxy.counters().await.active["id"] == 100).await;
            let resets = batch.iter().flat_map(|stream| frame(3, 0, *stream, &[0, 0, 0, 8]));
            let _ = output.write_all(&resets.collect::<Vec<_>>()).await;
            until(async || proxy.counters().await.active["id"] == 0).await;
        }
    };
    tokio::select! {
        _ = soon(tokio::io::copy(&mut input, &mut sink)) => {}
        () = resetting => {}
    }
    until(async || proxy.counters().await.active["id"] == 0).await;
}

#[tokio::test]
async fn an_idle_connection_is_closed() {
    let proxy = Proxy::start(Limits { idle: SHORT, ..limits() }, Vec::new()).await;
    proxy.send(PREFACE).await.rest().await;
}
