//! Requests that are open when their token is removed or expires.

use super::carry::{Two, WITHIN};
use super::client::World;
use crate::backend::{Cluster as _, ContainerRecord, ContainerState};
use axum::http::{Method, StatusCode};
use http_body_util::BodyExt as _;
use serde_json::json;
use std::time::Duration;
use swarm_core::control;
use swarm_core::store::{Change, Object, Txn};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, Interest};
use tokio::net::UnixStream;
use tokio::time::{sleep, timeout};

/// A container of the manager, and one of the worker.
const CONTAINERS: [&str; 2] = ["abab", "cdcd"];

async fn cluster() -> Two {
    let two = Two::new().await;
    let local = ContainerRecord { id: "ab".repeat(32), state: ContainerState::Running, ..ContainerRecord::default() };
    two.manager.local.containers.lock().unwrap().push(local);
    two
}

async fn token(world: &World, name: &str) -> String {
    world.post("/tokens/create", json!({ "Name": name })).await.json()["Token"].as_str().unwrap().to_owned()
}

fn removal(world: &World, name: &str) -> Txn {
    let view = world.cluster.view();
    let token = view.cluster().unwrap().access_tokens.iter().find(|token| token.name == name).unwrap();
    control::remove_access_token(&view, token.id, world.cluster.now()).unwrap()
}

async fn exec(world: &World, container: &str, command: &str) -> String {
    world.create(&format!("/containers/{container}/exec"), json!({ "Cmd": [command], "AttachStdout": true })).await
}

async fn send_head(world: &World, token: &str, line: &str, headers: &str) -> UnixStream {
    let mut stream = UnixStream::connect(&world.socket).await.unwrap();
    let head = format!("{line} HTTP/1.1\r\nHost: swarm\r\nAuthorization: Bearer {token}\r\n{headers}\r\n");
    stream.write_all(head.as_bytes()).await.unwrap();
    stream
}

async fn read_status(stream: &mut UnixStream) -> u16 {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        head.push(timeout(WITHIN, stream.read_u8()).await.expect("a response").unwrap().into());
    }
    head.split(' ').nth(1).unwrap().parse().unwrap()
}

async fn wait_until(what: &str, holds: impl AsyncFn() -> bool) {
    let poll = async {
        while !holds().await {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(WITHIN, poll).await.expect(what);
}

#[tokio::test]
async fn an_upload_is_rejected_and_has_no_effect() {
    let two = cluster().await;
    let world = &two.manager;
    let copies = CONTAINERS.map(|container| format!("PUT /containers/{container}/archive?path=/etc"));
    for line in [&copies[0], &copies[1], "POST /tokens/create"] {
        let token = token(world, "ci").await;
        let mut stream = send_head(world, &token, line, "Transfer-Encoding: chunked\r\nExpect: 100-continue\r\n").await;
        assert_eq!(read_status(&mut stream).await, 100, "{line}");
        stream.write_all(b"f\r\n{\"Name\":\"late\"}\r\n").await.unwrap();
        world.delete("/tokens/ci").await;
        assert_eq!(read_status(&mut stream).await, 401, "{line}");
    }
    assert_eq!(world.get("/tokens").await.json(), json!([]));
    assert!([world, &two.worker].iter().all(|node| node.local.unpacked.lock().unwrap().is_none()));
}

#[tokio::test]
async fn a_download_ends_with_an_error_and_the_exit_of_its_exec_is_recorded() {
    let two = cluster().await;
    let world = &two.manager;
    for container in CONTAINERS {
        let (token, id) = (token(world, "ci").await, exec(world, container, "yes").await);
        let mut output = world.open_as(Some(&token), Method::POST, &format!("/exec/{id}/start"), Vec::new()).await;
        world.delete("/tokens/ci").await;
        let failed = async { while output.frame().await.expect("it must not look complete").is_ok() {} };
        timeout(WITHIN, failed).await.expect("it ends");
        wait_until("the exit code", async || world.get(&format!("/exec/{id}/json")).await.json()["ExitCode"] == 3)
            .await;
    }
}

#[tokio::test]
async fn expiry_closes_connections_whether_idle_upgraded_or_unread() {
    let two = cluster().await;
    let world = &two.manager;
    let (token, mut streams) = (token(world, "ci").await, Vec::new());
    for container in CONTAINERS {
        for command in ["yes", "pause"] {
            for (headers, status) in [("", 200), ("Connection: Upgrade\r\nUpgrade: tcp\r\n", 101)] {
                let line = format!("POST /exec/{}/start", exec(world, container, command).await);
                let mut stream = send_head(world, &token, &line, headers).await;
                assert_eq!(read_status(&mut stream).await, status);
                streams.push((format!("{container} {command} {status}"), stream));
            }
        }
    }
    let mut expiring = (**world.cluster.view().cluster().unwrap()).clone();
    expiring.access_tokens[0].expires = Some(world.cluster.now() + Duration::from_millis(100));
    world.cluster.apply(vec![Change::Replace(Object::Cluster(expiring.into()))]);
    for (case, stream) in streams {
        wait_until(&case, async || stream.ready(Interest::READABLE).await.unwrap().is_read_closed()).await;
    }
}

#[tokio::test]
async fn a_write_fails_if_the_removal_of_its_own_token_commits_first() {
    for (path, body) in [("/tokens/create", r#"{"Name":"a"}"#), ("/configs/create", r#"{"Name":"a","Data":"eA=="}"#)] {
        for (removed, status, created) in [("ci", StatusCode::FORBIDDEN, 0), ("other", StatusCode::CREATED, 1)] {
            let world = World::manager();
            let (token, _) = (token(&world, "ci").await, token(&world, "other").await);
            world.cluster.racing.lock().unwrap().push_back(removal(&world, removed));
            assert_eq!(world.open_as(Some(&token), Method::POST, path, body.into()).await.status(), status, "{path}");
            let view = world.cluster.view();
            assert_eq!(view.configs().count() + view.cluster().unwrap().access_tokens.len(), 1 + created, "{path}");
        }
    }
}

#[tokio::test]
async fn a_request_that_has_committed_once_runs_to_its_end() {
    let world = World::manager();
    let token = token(&world, "ci").await;
    let predefined = world.cluster.view().networks().count();
    for name in ["first", "second"] {
        world.create("/networks/create", json!({ "Name": name, "Driver": "overlay" })).await;
    }
    world.cluster.racing.lock().unwrap().extend([Txn::default(), removal(&world, "ci")]);
    let response = world.open_as(Some(&token), Method::POST, "/networks/prune", Vec::new()).await;
    assert_eq!(response.status(), StatusCode::OK);
    assert_eq!(world.get("/tokens").await.json(), json!([]));
    assert_eq!(world.cluster.view().networks().count(), predefined);
}

#[tokio::test]
async fn a_token_that_removes_itself_gets_its_response() {
    let world = World::manager();
    let token = token(&world, "ci").await;
    let response = world.open_as(Some(&token), Method::DELETE, "/tokens/ci", Vec::new()).await;
    assert_eq!(response.status(), StatusCode::NO_CONTENT);
}
