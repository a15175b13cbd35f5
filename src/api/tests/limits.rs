//! Oversized requests and stalled clients.

use super::client::World;
use crate::server::connection::SILENT_MAX;
use axum::http::StatusCode;
use futures_util::future::select_all;
use serde_json::json;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::time::timeout;

/// Shorter than the timeouts after which the server would give up on these clients anyway.
const SOON: Duration = Duration::from_secs(20);

async fn send(world: &World, text: &str) -> UnixStream {
    let mut stream = UnixStream::connect(&world.socket).await.unwrap();
    stream.write_all(text.as_bytes()).await.unwrap();
    stream
}

#[tokio::test]
async fn an_oversized_body_is_rejected_before_it_is_sent() {
    let world = World::manager();
    let mut stream = send(&world, "POST /services/create HTTP/1.1\r\nHost: x\r\nContent-Length: 9000000\r\n\r\n").await;
    let mut status = [0; 12];
    timeout(SOON, stream.read_exact(&mut status)).await.unwrap().unwrap();
    assert_eq!(&status, b"HTTP/1.1 413");
}

#[tokio::test]
async fn an_argument_or_variable_too_large_for_exec_is_rejected() {
    let world = World::manager();
    let value = |bytes: usize| format!("A={}", "x".repeat(bytes - 2));
    let service = |field: &str, bytes| json!({ "Name": field, "TaskTemplate": { "ContainerSpec": { "Image": "a:1", field: [value(bytes)] } } });
    for field in ["Env", "Args", "Command"] {
        let answer = world.post("/services/create", service(field, 131_072)).await;
        assert_eq!(answer.status, StatusCode::BAD_REQUEST);
        assert!(answer.message().starts_with(&format!("TaskTemplate.ContainerSpec.{field}[0]: has 131072 bytes")));
        world.create("/services/create", service(field, 131_071)).await;
    }
    for field in ["Env", "Cmd", "Entrypoint"] {
        let answer = world.post("/containers/create", json!({ "Image": "a:1", field: [value(131_072)] })).await;
        assert!(answer.message().starts_with(&format!("{field}[0]: has 131072 bytes")), "{}", answer.message());
    }
}

#[tokio::test]
async fn half_sent_requests_are_bounded_and_block_neither_others_nor_shutdown() {
    let mut world = World::manager();
    let mut stalled = Vec::new();
    for _ in 0..=SILENT_MAX {
        stalled.push(send(&world, "GET /_ping HT").await);
    }
    assert_eq!(world.get("/_ping").await.status, StatusCode::OK);
    let reads = stalled.iter_mut().map(|stream| Box::pin(stream.read_u8()));
    let (closed, _, _) = timeout(SOON, select_all(reads)).await.expect("one is over the limit");
    assert_eq!(closed.unwrap_err().kind(), std::io::ErrorKind::UnexpectedEof);
    timeout(SOON, world.stop()).await.expect("the server stops");
}
