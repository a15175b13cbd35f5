//! Dashboard sessions on the TLS listener, and WebSockets.

use super::client::{Answer, World};
use crate::Caller;
use crate::backend::{ContainerRecord, ContainerState};
use axum::http::{Method, StatusCode};
use futures_util::{SinkExt as _, StreamExt as _};
use http_body_util::BodyExt as _;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::net::UnixStream;
use tokio::time::timeout;
use tokio_tungstenite::tungstenite::client::IntoClientRequest as _;
use tokio_tungstenite::tungstenite::{Error, Message};
use tokio_tungstenite::{WebSocketStream, client_async};

const WITHIN: Duration = Duration::from_secs(20);

type Headers = Vec<(&'static str, String)>;

fn manager() -> World {
    let world = World::manager();
    let (id, name, state) = ("ab".repeat(32), "web".to_owned(), ContainerState::Running);
    world.local.containers.lock().unwrap().push(ContainerRecord { id, name, state, ..ContainerRecord::default() });
    world
}

fn act_as(world: &World, caller: Caller, headers: &[(&'static str, String)]) {
    (*world.caller.lock().unwrap(), *world.headers.lock().unwrap()) = (caller, headers.to_vec());
}

fn browser() -> Caller {
    Caller::Browser { host: "swarm".into(), address: [192, 0, 2, 1].into(), anonymous: false }
}

async fn ask(world: &World, headers: &[(&'static str, String)], method: Method, path: &str) -> Answer {
    act_as(world, browser(), headers);
    world.ask(method, path, Vec::new()).await
}

async fn create_token(world: &World, name: &str, read_only: bool) -> String {
    act_as(world, Caller::Administrator, &[]);
    let created = world.post("/tokens/create", json!({ "Name": name, "ReadOnly": read_only })).await;
    created.json()["Token"].as_str().unwrap().to_owned()
}

async fn try_login(world: &World, token: &str) -> Answer {
    ask(world, &[("authorization", format!("Bearer {token}"))], Method::POST, "/ui/session").await
}

/// The cookie and the key.
async fn log_in(world: &World, token: &str) -> Headers {
    let answer = try_login(world, token).await;
    assert_eq!(answer.status, StatusCode::OK, "{}", answer.text());
    let (cookie, attributes) = answer.headers["set-cookie"].to_str().unwrap().split_once("; ").unwrap();
    assert_eq!(attributes, "Path=/; HttpOnly; SameSite=Strict; Secure");
    assert!(!cookie.contains(token.rsplit('-').next().unwrap()));
    vec![("cookie", cookie.to_owned()), ("x-swarm-session", answer.json()["Key"].as_str().unwrap().to_owned())]
}

#[tokio::test]
async fn a_session_has_the_rights_of_its_token_and_needs_both_cookie_and_key() {
    let world = manager();
    let token = create_token(&world, "viewer", true).await;
    let (session, other) = (log_in(&world, &token).await, log_in(&world, &token).await);
    let who = ask(&world, &session, Method::GET, "/ui/session").await.json();
    assert_eq!((&who["Name"], &who["ReadOnly"], &who["Login"]), (&json!("viewer"), &json!(true), &json!("token")));
    let list = ask(&world, &session, Method::GET, "/services").await;
    assert_eq!(list.status, StatusCode::OK);
    assert!(list.headers["content-security-policy"].to_str().unwrap().ends_with("sandbox"));
    assert_eq!(list.headers["x-content-type-options"], "nosniff");
    assert_eq!(ask(&world, &session, Method::DELETE, "/services/x").await.status, StatusCode::FORBIDDEN);

    let (cookie, key) = (session[0].clone(), session[1].clone());
    let (claims, signature) = cookie.1.rsplit_once('.').unwrap();
    let prolonged = ("cookie", format!("{claims}0.{signature}"));
    let signature_as_key = (key.0, signature.to_owned());
    for headers in [
        vec![],
        vec![cookie.clone()],
        vec![key.clone()],
        vec![cookie.clone(), other[1].clone()],
        vec![cookie.clone(), signature_as_key],
        vec![prolonged, key],
    ] {
        for path in ["/services", "/_ping", "/v1.44/ui/session"] {
            assert_eq!(ask(&world, &headers, Method::GET, path).await.status, StatusCode::UNAUTHORIZED, "{headers:?}");
        }
        let who = ask(&world, &headers, Method::GET, "/ui/session").await;
        assert_eq!(who.json(), json!({ "Authenticated": false, "Login": "token" }));
        assert_eq!(who.headers["connection"], "close");
    }
    for foreign in [("origin", "https://swarm:8443"), ("origin", "null"), ("sec-fetch-site", "same-site")] {
        let headers = [&session[..], &[(foreign.0, foreign.1.to_owned())]].concat();
        assert_eq!(ask(&world, &headers, Method::GET, "/services").await.status, StatusCode::FORBIDDEN, "{foreign:?}");
    }
    act_as(
        &world,
        Caller::Browser { host: "other".into(), address: [192, 0, 2, 1].into(), anonymous: false },
        &session,
    );
    assert_eq!(world.ask(Method::GET, "/services", Vec::new()).await.status, StatusCode::FORBIDDEN);
}

#[tokio::test]
async fn a_logout_ends_one_session_and_removing_the_token_ends_all() {
    let world = manager();
    let token = create_token(&world, "admin", false).await;
    let (first, second) = (log_in(&world, &token).await, log_in(&world, &token).await);
    let mut streams = Vec::new();
    for session in [&second, &first] {
        act_as(&world, browser(), session);
        let response = world.open(Method::GET, "/events", Vec::new()).await;
        assert_eq!(response.status(), StatusCode::OK);
        streams.push(response.into_body().collect());
    }
    let logout = ask(&world, &first, Method::DELETE, "/ui/session").await;
    assert!(logout.headers["set-cookie"].to_str().unwrap().ends_with("Max-Age=0"));
    timeout(WITHIN, streams.pop().unwrap()).await.expect("the stream ends").unwrap();
    assert_eq!(ask(&world, &first, Method::GET, "/services").await.status, StatusCode::UNAUTHORIZED);
    assert_eq!(ask(&world, &second, Method::GET, "/services").await.status, StatusCode::OK);

    act_as(&world, Caller::Administrator, &[]);
    world.delete("/tokens/admin").await;
    timeout(WITHIN, streams.pop().unwrap()).await.expect("the stream ends").unwrap();
    assert_eq!(ask(&world, &second, Method::GET, "/services").await.status, StatusCode::UNAUTHORIZED);
}

#[tokio::test]
async fn only_failed_logins_count_against_the_limit() {
    let world = manager();
    let token = create_token(&world, "admin", false).await;
    for _ in 0..10 {
        log_in(&world, &token).await;
        assert_eq!(try_login(&world, "wrong").await.status, StatusCode::UNAUTHORIZED);
    }
    let limited = try_login(&world, &token).await;
    assert_eq!(limited.status, StatusCode::TOO_MANY_REQUESTS);
    assert!(limited.headers.contains_key("retry-after"));
}

#[tokio::test]
async fn another_site_cannot_use_a_browser_s_client_certificate() {
    let world = manager();
    act_as(&world, Caller::Administrator, &[("sec-fetch-site", "cross-site".into())]);
    assert_eq!(world.ask(Method::POST, "/containers/web/kill", Vec::new()).await.status, StatusCode::FORBIDDEN);
    let read = world.ask(Method::GET, "/services", Vec::new()).await;
    assert_eq!(read.headers["cross-origin-resource-policy"], "same-origin");
    let refused = connect(&world, "/containers/web/attach/ws", &[("origin", "https://other".into())]).await;
    assert!(matches!(refused, Err(Error::Http(response)) if response.status() == StatusCode::FORBIDDEN));
}

async fn connect(
    world: &World,
    path: &str,
    headers: &[(&'static str, String)],
) -> Result<WebSocketStream<UnixStream>, Error> {
    let mut request = format!("ws://swarm{path}").into_client_request()?;
    for (name, value) in headers {
        request.headers_mut().insert(*name, value.parse().unwrap());
    }
    Ok(client_async(request, UnixStream::connect(&world.socket).await?).await?.0)
}

async fn next(socket: &mut WebSocketStream<UnixStream>) -> Message {
    timeout(WITHIN, socket.next()).await.expect("a message comes").unwrap().unwrap()
}

#[tokio::test]
async fn an_exec_runs_over_a_websocket_until_it_or_the_session_ends() {
    let world = manager();
    let exec = |stdin: bool| json!({ "Cmd": ["cat"], "AttachStdin": stdin, "AttachStdout": true });
    let short = format!("/exec/{}/ws", world.create("/containers/web/exec", exec(false)).await);
    let long = format!("/exec/{}/ws?h=24&w=80", world.create("/containers/web/exec", exec(true)).await);
    assert_eq!(world.ask(Method::GET, &short, Vec::new()).await.status, StatusCode::BAD_REQUEST);
    let mut socket = connect(&world, &short, &[]).await.unwrap();
    assert_eq!(next(&mut socket).await, Message::binary("bye"));
    let last: Value = serde_json::from_slice(&next(&mut socket).await.into_data()).unwrap();
    assert_eq!(last, json!({ "ExitCode": 3 }));
    assert!(next(&mut socket).await.is_close());

    let session = log_in(&world, &create_token(&world, "admin", false).await).await;
    assert!(connect(&world, &long, &session[..1]).await.is_err(), "the cookie alone");
    let protocols = ("sec-websocket-protocol", format!("swarm, swarm.key.{}", session[1].1));
    let mut socket = connect(&world, &long, &[session[0].clone(), protocols]).await.unwrap();
    socket.send(Message::text(r#"{"Height": 40, "Width": 120}"#)).await.unwrap();
    socket.send(Message::binary("typed")).await.unwrap();
    assert_eq!(next(&mut socket).await, Message::binary("typed"));
    ask(&world, &session, Method::DELETE, "/ui/session").await;
    assert!(next(&mut socket).await.is_close());
}
