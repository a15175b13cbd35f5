//! The audit log: every route that changes something leaves a record, which names the caller and holds no values.

use super::client::World;
use crate::audit::actions::{self, EXEMPT};
use crate::backend::{ContainerRecord, ContainerState};
use crate::server::auth::Access;
use crate::server::routes::{Proxy, ROUTES, Route};
use axum::http::{Method, StatusCode};
use http_body_util::BodyExt as _;
use serde_json::{Value, json};
use std::time::Duration;
use swarm_core::audit_log::{Class, Outcome, Record};
use swarm_core::model::Cluster;
use swarm_core::store::{Change, Object};
use tokio::time::timeout;

const WITHIN: Duration = Duration::from_secs(20);
const SECRET: &str = "hunter2";

fn spec(name: &str, stack: &str, password: &str) -> Value {
    let container = json!({ "Image": "redis:7", "Env": [format!("PASSWORD={password}")] });
    json!({ "Name": name, "Labels": { "com.docker.stack.namespace": stack }, "TaskTemplate": { "ContainerSpec": container } })
}

/// The records, once the log has `count` of them.
async fn records(world: &World, count: u64) -> Vec<Record> {
    let committed = async {
        while let last = world.cluster.view().audit().last_id()
            && last < count
        {
            crate::backend::Cluster::audit_changed(&*world.cluster, last).await;
        }
    };
    let in_time = timeout(WITHIN, committed).await;
    let records: Vec<Record> = world.cluster.view().audit().records().cloned().collect();
    assert!(in_time.is_ok(), "expected {count} records: {records:?}");
    records
}

async fn token(world: &World, request: Value) -> String {
    world.post("/tokens/create", request).await.json()["Token"].as_str().unwrap().to_owned()
}

async fn list(world: &World, token: Option<&str>, query: &str) -> Vec<String> {
    let response = world.open_as(token, Method::GET, &format!("/audit?{query}"), Vec::new()).await;
    let page: Value = serde_json::from_slice(&response.into_body().collect().await.unwrap().to_bytes()).unwrap();
    let text = |record: &Value, name: &str| record[name].as_str().unwrap().to_owned();
    let records = page["Records"].as_array().unwrap_or_else(|| panic!("{page}"));
    records.iter().map(|record| format!("{} {}", text(record, "Action"), text(record, "Object"))).collect()
}

/// Judged by the route table alone: anything but a `GET` or `HEAD` that a read-only token may send.
fn may_change(route: &Route) -> bool {
    let is_read = matches!(route.method, "GET" | "HEAD") && matches!(route.access, Access::Read(_));
    !is_read && route.proxy != Proxy::Internal && !EXEMPT.contains(&(route.method, route.pattern))
}

#[tokio::test]
async fn every_route_that_may_change_something_leaves_exactly_one_record() {
    let mut actions = Vec::new();
    for route in ROUTES.iter().filter(|route| may_change(route)) {
        // Its own, since some of these requests end the cluster.
        let world = World::manager();
        let status = crate::backend::Cluster::status(&*world.cluster);
        let method = if route.method == "ANY" { Method::PATCH } else { route.method.parse().unwrap() };
        let path = format!("/{}", route.pattern.replace("**", "x").replace('*', "x"));
        // Malformed, so that leaving the swarm is the only request that cannot be recorded in it.
        let body = format!("{{\"Name\": \"{SECRET}").into_bytes();
        let response = world.open(method, &format!("{path}?password={SECRET}"), body).await;
        if crate::backend::Cluster::status(&*world.cluster) != status {
            assert_eq!(route.pattern, "swarm/leave");
            continue;
        }
        let found = records(&world, 1).await;
        let [record] = found.as_slice() else { panic!("{} {path}: {found:?}", route.method) };
        assert_eq!(record.outcome == Outcome::Success, response.status().as_u16() < 400, "{record:?}");
        assert_eq!(record.action.split('.').next(), actions::of(route).0.split('.').next());
        assert!(!format!("{record:?}").contains(SECRET), "{record:?}");
        actions.push(format!("{} {} {}", route.method, route.pattern, record.action));
    }
    for expected in [
        "POST containers/*/exec container.exec",
        "GET exec/*/ws exec.start",
        "POST containers/*/attach container.attach",
        "GET containers/*/attach/ws container.attach",
        "GET containers/*/archive container.copy-from",
        "PUT containers/*/archive container.copy-to",
        "GET containers/*/export container.export",
        "GET volumes/*/archive volume.export",
        "POST swarm/backup swarm.backup",
        "POST ui/session dashboard.login",
        "DELETE services/* service.remove",
    ] {
        assert!(actions.iter().any(|found| found == expected), "{expected} is not in {actions:#?}");
    }
    for exempt in EXEMPT {
        assert!(ROUTES.iter().any(|route| (route.method, route.pattern) == *exempt), "{exempt:?} is no route");
    }
}

#[tokio::test]
async fn a_change_is_committed_with_its_user_and_the_names_of_its_fields() {
    let world = World::manager();
    let key = token(&world, json!({ "Name": "ci", "Stacks": ["shop"] })).await;
    let id = world.create("/services/create", spec("shop_web", "shop", SECRET)).await;
    world.create("/services/create", spec("blog_web", "blog", SECRET)).await;
    let path = format!("/services/{id}/update?version={}", world.version("/services/shop_web").await);
    let body = spec("shop_web", "shop", &SECRET.repeat(2)).to_string().into_bytes();
    assert!(
        world.open_as(Some(&key), Method::POST, &format!("{path}&dryRun=1"), body.clone()).await.status().is_success()
    );
    assert!(world.open_as(Some(&key), Method::POST, &path, body).await.status().is_success());

    let view = world.cluster.view();
    assert_eq!(view.service_by_name("shop_web").unwrap().meta.version, view.index(), "one transaction for both");
    let update = view.audit().records().next_back().unwrap();
    assert_eq!((&*update.user.name, &*update.node, &*update.stack), ("ci", "host1", "shop"));
    assert_eq!((update.class, update.fields.join(" ")), (Class::Cluster, "TaskTemplate.ContainerSpec.Env".to_owned()));

    world.open_as(Some(&key), Method::DELETE, "/services/blog_web", Vec::new()).await;
    world.open_as(Some(&key), Method::GET, "/swarm", Vec::new()).await;
    world.delete(&format!("/tokens/{key}")).await;
    let all = records(&world, 7).await;
    assert!(!format!("{all:?}").contains(SECRET) && !format!("{all:?}").contains(&key), "{all:?}");
    assert_eq!(world.get("/audit").await.json()["Records"][3]["Fields"], json!(["TaskTemplate.ContainerSpec.Env"]));

    let (create, update) = ("service.create shop_web", "service.update shop_web");
    assert_eq!(list(&world, Some(&key), "").await, [create, update], "a stack's token sees its stack");
    assert_eq!(list(&world, None, "user=ci&result=denied").await, ["service.remove blog_web", "swarm.read "]);
    assert_eq!(list(&world, None, "action=token").await, ["token.create ci", "token.remove [redacted]"]);
    assert_eq!(list(&world, None, "action=create&object=shop_web&object=x").await, [create]);
    assert_eq!(list(&world, None, "stack=shop&limit=1").await, [update]);
    assert_eq!(list(&world, None, "stack=shop&limit=1&after=0").await, [create]);
    assert_eq!(list(&world, None, "stack=shop&before=4&since=1h").await, [create]);
    assert!(list(&world, None, "until=1h").await.is_empty());
    for wrong in ["result=fine", "limit=10001", "after=-1", "since=never", "follow=1&before=3"] {
        assert_eq!(world.get(&format!("/audit?{wrong}")).await.status, StatusCode::BAD_REQUEST, "{wrong}");
    }
}

#[tokio::test]
async fn an_exec_is_followed_by_name_without_its_arguments() {
    let world = World::manager();
    let (id, name, state) = ("ab".repeat(32), "box".to_owned(), ContainerState::Running);
    world.local.containers.lock().unwrap().push(ContainerRecord { id, name, state, ..ContainerRecord::default() });
    let mut followed = world.open(Method::GET, "/audit?follow=1&action=exec", Vec::new()).await.into_body();
    world.post("/containers/abab/kill?dryRun=1", Value::Null).await;
    let exec = json!({ "Cmd": ["mysql", format!("-p{SECRET}")], "Env": [format!("A={SECRET}")] });
    world.create("/containers/abab/exec", exec).await;
    let line = timeout(WITHIN, followed.frame()).await.unwrap().unwrap().unwrap().into_data().unwrap();
    let record: Value = serde_json::from_slice(&line).unwrap();
    assert_eq!((&record["Object"], &record["Detail"]), (&json!("box"), &json!("mysql (1 argument)")));
    assert_eq!(record["ID"], 2, "a parameter that a route ignores does not hide it");
}

#[tokio::test]
async fn an_upgrade_is_recorded_with_the_checksum_of_its_binary() {
    let (world, sha256) = (World::manager(), "ab".repeat(32));
    world.post(&format!("/swarm/upgrade?sha256={sha256}"), Value::Null).await;
    let record = records(&world, 1).await.remove(0);
    assert_eq!((record.action.as_str(), record.detail), ("swarm.upgrade", sha256));
}

#[test]
fn only_a_real_dry_run_is_left_out() {
    for (method, path, is_recorded) in [
        ("POST", "/stacks/shop/deploy?dryRun=1", false),
        ("DELETE", "/services/web?dryRun=1", false),
        ("POST", "/cluster-images/prune?dryRun=1", false),
        ("POST", "/cluster-images/prune?dryRun=f", true),
        ("DELETE", "/stacks/shop?dryRun=1", true),
        ("POST", "/stacks/shop/checkpoint?dryRun=1", true),
        ("POST", "/secrets/key/update?dryRun=1", true),
        ("POST", "/nodes/self/update?dryRun=1", false),
    ] {
        let uri: axum::http::Uri = path.parse().unwrap();
        let segments: Vec<&str> = uri.path().split('/').skip(1).collect();
        let (route, _) = crate::server::routes::find(method, &segments).unwrap();
        let query = crate::server::request::Query::parse(&uri).unwrap();
        assert_eq!(actions::is_recorded(route, method, &query), is_recorded, "{method} {path}");
    }
}

#[tokio::test]
async fn records_wait_for_feature_level_2() {
    let world = World::manager();
    let set_level = |feature_level| {
        let cluster = Cluster { feature_level, ..(**world.cluster.view().cluster().unwrap()).clone() };
        world.cluster.apply(vec![Change::Replace(Object::Cluster(cluster.into()))]);
    };
    set_level(1);
    world.create("/services/create", spec("shop_web", "shop", SECRET)).await;
    assert_eq!(world.cluster.view().audit().last_id(), 0);
    set_level(2);
    assert_eq!(records(&world, 1).await[0].object, "shop_web");
}
