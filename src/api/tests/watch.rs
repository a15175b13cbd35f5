//! `GET /watch`: a client that applies the deltas has what a new snapshot shows.

use super::client::World;
use axum::http::{Method, StatusCode};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;
use swarm_core::model::{NodeState, TaskState, TaskStatus};
use swarm_core::store::Change;
use tokio::time::timeout;

const WITHIN: Duration = Duration::from_secs(60);

/// A client with its copy of the tables.
struct Mirror {
    body: Incoming,
    unread: Vec<u8>,
    rows: BTreeMap<(String, String), Value>,
    events: Vec<Value>,
    /// All that it has received.
    text: String,
}

impl Mirror {
    async fn open(world: &World, token: Option<&str>, path: &str) -> Self {
        let response = world.open_as(token, Method::GET, path, Vec::new()).await;
        assert_eq!(response.status(), StatusCode::OK);
        let (unread, rows, events, text) = Default::default();
        let mut mirror = Self { body: response.into_body(), unread, rows, events, text };
        assert_eq!(mirror.next().await.unwrap()["Type"], "snapshot");
        mirror
    }

    async fn next(&mut self) -> Option<Value> {
        while !self.unread.contains(&b'\n') {
            self.unread.extend_from_slice(&self.body.frame().await?.unwrap().into_data().unwrap());
        }
        let end = self.unread.iter().position(|byte| *byte == b'\n').unwrap();
        let text = String::from_utf8(self.unread.drain(..=end).collect()).unwrap();
        self.text += &text;
        let answer = schema::Answer { status: 200, content_type: "application/json", body: text.as_bytes() };
        schema::check("GET", "/watch", answer);
        let line: Value = serde_json::from_str(&text).unwrap();
        for (table, rows) in line.as_object().unwrap() {
            for row in rows.as_array().into_iter().flatten() {
                match row["ID"].as_str() {
                    Some(id) => drop(self.rows.insert((table.clone(), id.to_owned()), row.clone())),
                    None => self.events.push(row.clone()),
                }
            }
        }
        for (table, ids) in line["Removed"].as_object().into_iter().flatten() {
            for id in ids.as_array().unwrap() {
                self.rows.remove(&(table.clone(), id.as_str().unwrap().to_owned())).expect("it had the row");
            }
        }
        Some(line)
    }

    async fn until(&mut self, what: &str, is_reached: impl Fn(&Self) -> bool) {
        let reached = timeout(WITHIN, async {
            while !is_reached(self) {
                self.next().await.expect("the stream goes on");
            }
        });
        assert!(reached.await.is_ok(), "{what}: {:#?}", self.rows);
    }

    fn column(&self, table: &str, field: &str) -> Vec<Value> {
        self.rows.iter().filter(|((own, _), _)| own == table).map(|(_, row)| row[field].clone()).collect()
    }

    async fn catch_up(&mut self, world: &World) {
        let fresh = Self::open(world, None, "/watch").await;
        self.until("the deltas lead to the snapshot", |mirror| mirror.rows == fresh.rows).await;
    }
}

async fn deploy(world: &World, stack: &str, replicas: u32) {
    let file = format!(
        "services:\n  web:\n    image: web:1\n    secrets: [key]\n    configs: [conf]\n    ports: ['80']\n    \
         x-routes: [{{host: {stack}.example, port: 80, tls: 'off'}}]\n    deploy: {{replicas: {replicas}}}\n\
         secrets: {{key: {{environment: KEY}}}}\nconfigs: {{conf: {{content: private-config}}}}\n"
    );
    let mut body = json!({ "File": file, "Variables": { "KEY": "private-key" }, "ResolveImage": "never" });
    let plan = world.post(&format!("/stacks/{stack}/plan"), body.clone()).await.json();
    body["Ticket"] = plan["Ticket"].clone();
    assert_eq!(world.post(&format!("/stacks/{stack}/apply"), body).await.status, StatusCode::OK, "{plan}");
}

#[tokio::test]
async fn deltas_follow_every_kind_of_change() {
    let world = World::manager();
    world.cluster.stop();
    let mut mirror = Mirror::open(&world, None, "/watch").await;
    deploy(&world, "shop", 2).await;
    world.cluster.settle();
    mirror.until("both replicas are up", |mirror| mirror.column("Services", "Up") == [2]).await;
    mirror.catch_up(&world).await;
    for (table, field, value) in [("Stacks", "Revision", json!(1)), ("Routes", "Backends", json!(2))] {
        assert_eq!(mirror.column(table, field), [value]);
    }
    assert_eq!(mirror.column("Secrets", "Name"), ["shop_key"]);
    assert!(!mirror.text.contains("private") && !mirror.text.contains("cHJpdmF0"), "no contents");

    let task = world.cluster.view().tasks().next().unwrap().clone();
    let status = TaskStatus { state: TaskState::Failed, err: "out of memory".to_owned(), ..task.status.clone() };
    world.cluster.apply(vec![Change::TaskStatus { task: task.id, status }]);
    let delta = loop {
        let line = mirror.next().await.unwrap();
        if line["Tasks"].is_array() {
            break line;
        }
    };
    assert_eq!((&delta["Tasks"][0]["Reason"], &delta["Tasks"][1]), (&json!("out of memory"), &Value::Null));
    assert_eq!((&delta["Problems"][0]["Name"], &delta["Secrets"]), (&json!("shop_web"), &Value::Null));

    let worker = world.cluster.add_worker("host2");
    world.cluster.run_task_on(worker, task.service, 3, "ab");
    mirror.catch_up(&world).await;
    world.cluster.set_status(|status| status.unreachable = [worker].into());
    mirror.until("it is suspected", |mirror| mirror.column("Nodes", "Suspected").contains(&json!(true))).await;
    world.cluster.set_node_state(worker, NodeState::Down);
    mirror.catch_up(&world).await;
    assert!(mirror.column("Nodes", "State").contains(&json!("down")));

    world.delete("/services/shop_web").await;
    mirror.catch_up(&world).await;
    assert!(["Services", "Tasks", "Routes"].iter().all(|table| mirror.column(table, "ID").is_empty()));
}

#[tokio::test]
async fn a_stack_token_sees_its_stack_until_it_is_removed_and_also_without_a_quorum() {
    let world = World::manager();
    let mut tokens = Vec::new();
    for name in ["first", "second"] {
        let created = world.post("/tokens/create", json!({ "Name": name, "Stacks": ["shop"] })).await.json();
        tokens.push(created["Token"].as_str().unwrap().to_owned());
    }
    deploy(&world, "blog", 1).await;
    let mut mirror = Mirror::open(&world, Some(&tokens[0]), "/watch?events=1").await;
    deploy(&world, "blog", 2).await;
    deploy(&world, "shop", 1).await;
    world.cluster.settle();
    mirror.until("its service is up", |mirror| mirror.column("Services", "Up") == [1]).await;
    mirror.until("its event", |mirror| mirror.events.iter().any(|event| event["Type"] == "service")).await;
    assert!(!mirror.text.contains("blog"), "{}", mirror.text);
    world.delete("/tokens/first").await;
    timeout(WITHIN, async { while mirror.next().await.is_some() {} }).await.expect("it ends with the token");

    world.cluster.cut_off();
    world.cluster.set_status(|status| status.leader = None);
    let mirror = Mirror::open(&world, Some(&tokens[1]), "/watch").await;
    assert_eq!(mirror.column("Cluster", "Quorum"), [false]);
    assert_eq!(mirror.column("Services", "Name"), ["shop_web"]);
    assert!(mirror.column("Problems", "Kind").contains(&json!("quorum")));
    assert!(mirror.column("Problems", "Caution").contains(&json!("can give up data: init --force-new-cluster")));
    let status = async |token: &str, path| world.open_as(Some(token), Method::GET, path, Vec::new()).await.status();
    assert_eq!(status(&tokens[0], "/watch").await, StatusCode::UNAUTHORIZED);
    assert_eq!(World::outside().get("/watch").await.status, StatusCode::SERVICE_UNAVAILABLE);
}
