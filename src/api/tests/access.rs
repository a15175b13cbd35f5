//! Access tokens: what their bearers see, what they may do, and that it ends with the token.

use super::client::World;
use crate::backend::{ContainerRecord, ContainerState};
use crate::server::auth::{Access, Level};
use crate::server::routes::{ROUTES, Route};
use axum::http::{Method, StatusCode};
use http_body_util::BodyExt as _;
use serde_json::{Value, json};
use std::time::Duration;
use swarm_core::model::{CopyContent, CopyOrigin, CopyStamp, Disk, HeldCopy};
use tokio::time::timeout;

const WITHIN: Duration = Duration::from_secs(20);

fn spec(name: &str, stack: &str) -> Value {
    let labels = if stack.is_empty() { json!({}) } else { json!({ "com.docker.stack.namespace": stack }) };
    json!({ "Name": name, "Labels": labels, "TaskTemplate": { "ContainerSpec": { "Image": "redis:7" } } })
}

/// A manager with the stacks `shop` and `blog`, and the means to ask with a token.
struct Guarded {
    world: World,
    shop: String,
    blog: String,
}

impl Guarded {
    async fn new() -> Self {
        let world = World::manager();
        let shop = world.create("/services/create", spec("shop_web", "shop")).await;
        let blog = world.create("/services/create", spec("blog_web", "blog")).await;
        for (number, service) in [(1u8, &shop), (2, &blog)] {
            let id = format!("{number:02x}").repeat(32);
            let node = world.cluster.view().nodes().next().unwrap().id;
            let task = world.cluster.run_task_on(node, service.parse().unwrap(), 1, &id);
            world.local.containers.lock().unwrap().push(ContainerRecord {
                id,
                name: world.cluster.view().task(task).unwrap().name(),
                task: Some(task),
                labels: [("com.docker.swarm.task.id".to_owned(), task.to_string())].into(),
                state: ContainerState::Running,
                ..ContainerRecord::default()
            });
        }
        Self { world, shop, blog }
    }

    async fn token(&self, name: &str, read_only: bool, stacks: &[&str]) -> String {
        let request = json!({ "Name": name, "ReadOnly": read_only, "Stacks": stacks });
        let answer = self.world.post("/tokens/create", request).await;
        assert_eq!(answer.status, StatusCode::CREATED, "{}", answer.text());
        answer.json()["Token"].as_str().unwrap().to_owned()
    }

    /// Status, and the answer or its message.
    async fn ask(&self, token: &str, method: Method, path: &str, body: Value) -> (StatusCode, Value) {
        let body = if body.is_null() { Vec::new() } else { body.to_string().into_bytes() };
        let answer = self.world.open_as(Some(token), method, path, body).await;
        let (parts, body) = answer.into_parts();
        let body = timeout(WITHIN, body.collect()).await.expect("it ends").unwrap().to_bytes();
        let body = serde_json::from_slice::<Value>(&body).unwrap_or_default();
        let message = body["message"].as_str().map(Value::from);
        (parts.status, message.unwrap_or(body))
    }

    async fn get(&self, token: &str, path: &str) -> (StatusCode, Value) {
        self.ask(token, Method::GET, path, Value::Null).await
    }

    async fn names(&self, token: &str, path: &str, name: &str) -> Vec<String> {
        let (status, list) = self.get(token, path).await;
        assert_eq!(status, StatusCode::OK, "{path}: {list}");
        let items = list.as_array().unwrap().iter();
        items.map(|item| item.pointer(name).and_then(Value::as_str).unwrap_or_default().to_owned()).collect()
    }
}

#[tokio::test]
async fn a_read_only_token_looks_and_changes_nothing() {
    let guarded = Guarded::new().await;
    let token = guarded.token("dashboard", true, &[]).await;
    assert_eq!(guarded.names(&token, "/services", "/Spec/Name").await.len(), 2);
    for (method, path) in [
        (Method::POST, "/services/create".to_owned()),
        (Method::DELETE, format!("/services/{}", guarded.shop)),
        (Method::POST, format!("/containers/{}/exec", "01".repeat(32))),
        (Method::GET, format!("/containers/{}/archive?path=/run/secrets", "01".repeat(32))),
    ] {
        let (status, words) = guarded.ask(&token, method, &path, spec("new", "")).await;
        assert_eq!(status, StatusCode::FORBIDDEN, "{path}: {words}");
        let message = words.as_str().unwrap();
        assert!(message.starts_with("read-only token: ") && message.ends_with(" is not allowed"), "{words}");
    }
    assert_eq!(guarded.world.get("/services").await.json().as_array().unwrap().len(), 2);
    // Nothing that opens another door.
    let (status, swarm) = guarded.get(&token, "/swarm").await;
    assert_eq!((status, &swarm["JoinTokens"]), (StatusCode::OK, &json!({ "Worker": "", "Manager": "" })));
    for path in ["/swarm/unlockkey", "/tokens"] {
        assert_eq!(guarded.get(&token, path).await.0, StatusCode::FORBIDDEN, "{path}");
    }
}

#[tokio::test]
async fn a_stack_s_token_sees_the_stack_alone() {
    let guarded = Guarded::new().await;
    let token = guarded.token("ci", false, &["shop"]).await;
    for kind in ["secrets", "configs"] {
        for stack in ["shop", "blog"] {
            let labels = json!({ "com.docker.stack.namespace": stack });
            let content = json!({ "Name": format!("{stack}_key"), "Labels": labels, "Data": "eA==" });
            guarded.world.create(&format!("/{kind}/create"), content).await;
        }
        assert_eq!(guarded.names(&token, &format!("/{kind}"), "/Spec/Name").await, ["shop_key"]);
    }
    assert_eq!(guarded.names(&token, "/services", "/Spec/Name").await, ["shop_web"]);
    assert_eq!(guarded.names(&token, "/tasks", "/ServiceID").await, std::slice::from_ref(&guarded.shop));
    assert_eq!(guarded.names(&token, "/containers/json", "/Id").await, ["01".repeat(32)]);
    assert_eq!(guarded.get(&token, "/info").await.1["Containers"], 1);
    for (name, stack) in [("shop_data", "shop"), ("blog_data", "blog")] {
        let labels = json!({ "com.docker.stack.namespace": stack });
        guarded.world.post("/volumes/create", json!({ "Name": name, "Labels": labels })).await;
    }
    assert_eq!(guarded.get(&token, "/volumes").await.1["Volumes"][0], Value::Null, "a label makes no owner");
    let node = guarded.world.cluster.view().nodes().next().unwrap().id;
    let copy = HeldCopy { stamp: CopyStamp::new(1, CopyOrigin::Local), content: CopyContent::Data, disowned: false };
    let (copies, owners) = ([("shop_data".into(), copy)].into(), [("shop_data".into(), "shop".into())].into());
    let disk = Disk { copies, owners, ..Disk::new(node) };
    guarded.world.cluster.apply(vec![swarm_core::store::Change::Create(disk.into())]);
    let volumes = guarded.get(&token, "/volumes").await.1;
    assert_eq!((&volumes["Volumes"][0]["Name"], &volumes["Volumes"][1]), (&json!("shop_data"), &Value::Null));
    let networks = guarded.names(&token, "/networks", "/Name").await;
    assert!(!networks.contains(&"ingress".to_owned()), "{networks:?}");

    let container = "02".repeat(32);
    let task = guarded.world.get("/tasks").await.json();
    let task = task.as_array().unwrap().iter().find(|task| task["ServiceID"] == json!(guarded.blog)).unwrap().clone();
    for (path, what) in [
        (format!("/services/{}", guarded.blog), format!("service {}", guarded.blog)),
        ("/services/blog_web/logs?stdout=1".to_owned(), "service blog_web".to_owned()),
        ("/secrets/blog_key".to_owned(), "secret blog_key".to_owned()),
        (format!("/tasks/{}", task["ID"].as_str().unwrap()), format!("task {}", task["ID"].as_str().unwrap())),
        (format!("/containers/{container}/json"), format!("container {container}")),
    ] {
        let words = format!("{what} is outside this token's scope (stack shop)");
        assert_eq!(guarded.get(&token, &path).await, (StatusCode::FORBIDDEN, json!(words)), "{path}");
    }
    // By the beginning of its id it is not even found.
    assert_eq!(guarded.get(&token, "/containers/0202/json").await.0, StatusCode::NOT_FOUND);
    assert_eq!(guarded.get(&token, "/containers/0101/json").await.0, StatusCode::OK);
    for path in ["/images/json", "/swarm", "/system/df"] {
        let (status, words) = guarded.get(&token, path).await;
        assert_eq!(status, StatusCode::FORBIDDEN, "{path}");
        assert!(words.as_str().unwrap().starts_with("token scoped to stack shop: "), "{words}");
    }
}

#[tokio::test]
async fn a_stack_s_token_writes_into_the_stack_alone() {
    let guarded = Guarded::new().await;
    let token = guarded.token("ci", false, &["shop"]).await;
    let create = async |spec: Value| guarded.ask(&token, Method::POST, "/services/create", spec).await;
    assert_eq!(create(spec("shop_db", "shop")).await.0, StatusCode::CREATED);
    for stack in ["", "blog"] {
        let (status, words) = create(spec("db", stack)).await;
        assert_eq!(status, StatusCode::FORBIDDEN);
        assert!(
            words.as_str().unwrap().starts_with("service db is outside this token's scope (stack shop)"),
            "{words}"
        );
    }
    let mut host = spec("shop_root", "shop");
    host["TaskTemplate"]["ContainerSpec"]["Mounts"] = json!([{ "Type": "bind", "Source": "/", "Target": "/host" }]);
    let (status, words) = create(host).await;
    assert_eq!(status, StatusCode::FORBIDDEN);
    assert!(
        words.as_str().unwrap().starts_with("a bind mount of / is not allowed for a token scoped to stack shop"),
        "{words}"
    );
    let gone = guarded.ask(&token, Method::DELETE, "/services/blog_web", Value::Null).await;
    assert_eq!(gone.0, StatusCode::FORBIDDEN);
    assert_eq!(guarded.ask(&token, Method::DELETE, "/services/shop_db", Value::Null).await.0, StatusCode::OK);
}

#[tokio::test]
async fn a_stack_s_token_deploys_the_stack_as_a_whole_and_no_other() {
    let guarded = Guarded::new().await;
    let token = guarded.token("ci", false, &["shop"]).await;
    let deploy = async |stack: &str, mounts: Value| {
        let mut db = spec(&format!("{stack}_db"), stack);
        db["TaskTemplate"]["Networks"] = json!([{ "Target": format!("{stack}_net") }]);
        db["TaskTemplate"]["ContainerSpec"]["Mounts"] = mounts;
        let labels = db["Labels"].clone();
        let network = json!({ "Name": format!("{stack}_net"), "Driver": "overlay", "Labels": labels });
        let body = json!({ "Networks": [network], "Services": [db] });
        guarded.ask(&token, Method::POST, &format!("/stacks/{stack}/deploy"), body).await
    };
    let (status, told) = deploy("shop", json!([])).await;
    assert_eq!(status, StatusCode::OK, "{told}");
    assert_eq!(guarded.get(&token, "/stacks/shop").await.0, StatusCode::OK);
    let (status, words) = deploy("blog", json!([])).await;
    assert_eq!(status, StatusCode::FORBIDDEN, "{words}");
    assert!(words.as_str().unwrap().contains(" is outside this token's scope (stack shop)"), "{words}");
    let (status, words) = deploy("shop", json!([{ "Type": "bind", "Source": "/", "Target": "/host" }])).await;
    assert_eq!(status, StatusCode::FORBIDDEN, "{words}");
    assert!(guarded.world.get("/networks/blog_net").await.status == StatusCode::NOT_FOUND, "nothing is half done");
}

#[tokio::test]
async fn a_process_of_a_stack_s_token_does_not_get_the_host() {
    let guarded = Guarded::new().await;
    let token = guarded.token("ci", false, &["shop"]).await;
    let path = format!("/containers/{}/exec", "01".repeat(32));
    let exec = |privileged: bool| json!({ "Cmd": ["sh"], "AttachStdout": true, "Privileged": privileged });
    let (status, words) = guarded.ask(&token, Method::POST, &path, exec(true)).await;
    assert_eq!(status, StatusCode::FORBIDDEN);
    assert!(
        words
            .as_str()
            .unwrap()
            .starts_with("Privileged: a privileged exec is not allowed for a token scoped to stack shop"),
        "{words}"
    );
    let (status, made) = guarded.ask(&token, Method::POST, &path, exec(false)).await;
    assert_eq!(status, StatusCode::CREATED, "{made}");
    let shown = guarded.world.get(&format!("/exec/{}/json", made["Id"].as_str().unwrap())).await.json();
    assert_eq!(shown["ProcessConfig"]["entrypoint"], "sh", "what was looked at is passed on");
}

#[tokio::test]
async fn what_a_token_was_let_in_for_ends_when_it_is_removed() {
    let guarded = Guarded::new().await;
    let token = guarded.token("watcher", true, &["shop"]).await;
    let other = guarded.token("other", true, &[]).await;
    let open = async |token: &str| guarded.world.open_as(Some(token), Method::GET, "/events", Vec::new()).await;
    let (mut ended, mut goes_on) = (open(&token).await.into_body(), open(&other).await.into_body());
    guarded.world.create("/services/create", spec("blog_db", "blog")).await;
    guarded.world.create("/services/create", spec("shop_db", "shop")).await;
    let event = timeout(WITHIN, ended.frame()).await.expect("it is told").unwrap().unwrap().into_data().unwrap();
    let event: Value = serde_json::from_slice(&event).unwrap();
    assert_eq!(event["Actor"]["Attributes"]["name"], "shop_db", "what is of another stack is not told");

    assert_eq!(guarded.world.delete("/tokens/watcher").await.status, StatusCode::NO_CONTENT);
    assert!(timeout(WITHIN, ended.frame()).await.expect("the stream ends with the token").is_none());
    let (status, words) = guarded.get(&token, "/services").await;
    assert_eq!(status, StatusCode::UNAUTHORIZED);
    assert!(words.as_str().unwrap().starts_with("the access token is not valid"), "{words}");
    assert!(timeout(WITHIN, goes_on.frame()).await.expect("another's goes on").is_some());
    // Whoever wanted less than everything does not get it by a slip of the pen.
    assert_eq!(guarded.get("SWMAPI-1-mistyped", "/services").await.0, StatusCode::UNAUTHORIZED);
}

#[tokio::test]
async fn a_token_is_listed_without_its_secret() {
    let guarded = Guarded::new().await;
    let token = guarded.token("ci", false, &["shop"]).await;
    let listed = guarded.world.get("/tokens").await;
    assert_eq!(listed.json()[0]["Name"], "ci");
    let secret = token.rsplit('-').next().unwrap();
    assert!(!listed.text().contains(secret) && !guarded.world.get("/swarm").await.text().contains(secret));
    assert!(!format!("{:?}", guarded.world.cluster.view().cluster()).contains(secret));
    let again = guarded.world.post("/tokens/create", json!({ "Name": "ci" })).await;
    assert_eq!((again.status, again.message()), (StatusCode::CONFLICT, "access token ci already exists".to_owned()));
}

/// A row that no handler answers would be a hole for whatever comes to its path.
#[tokio::test]
async fn every_route_that_tokens_have_is_one_that_there_is() {
    let guarded = Guarded::new().await;
    let stack = guarded.token("ci", false, &["shop"]).await;
    for Route { method, pattern, access, .. } in ROUTES {
        let (Access::Read(level) | Access::Write(level)) = access else { continue };
        // Of the stack that the token is for: another one is refused for its name.
        let name = if pattern.starts_with("stacks/") { "shop" } else { "x" };
        let path = format!("/{}", pattern.replace("**", name).replace('*', name));
        // Streams without end are known to be there.
        // A response to HEAD has no body to check.
        if matches!(*pattern, "events" | "watch") || *method == "HEAD" {
            continue;
        }
        let method: Method = method.parse().unwrap();
        let there = guarded.world.open_as(None, method.clone(), &path, b"{}".to_vec()).await;
        let text = there.into_body().collect().await.unwrap().to_bytes();
        let text = String::from_utf8_lossy(&text);
        let missing = ["page not found".to_owned(), format!("{method} {path} is not implemented")];
        assert!(missing.iter().all(|words| !text.contains(words)), "{method} {path}: {text}");
        // A network of one host is of no stack.
        let body = json!({ "Driver": "overlay" });
        let (status, words) = guarded.ask(&stack, method.clone(), &path, body).await;
        assert_eq!(status == StatusCode::FORBIDDEN, *level == Level::Cluster, "{method} {path}: {words}");
    }
}

#[tokio::test]
async fn only_full_access_reaches_the_content_of_volumes() {
    let guarded = Guarded::new().await;
    let routes = [
        (Method::GET, "/volumes/shop_data/archive"),
        (Method::PUT, "/volumes/shop_data/archive"),
        (Method::POST, "/cluster-volumes/shop_data/move"),
        (Method::DELETE, "/cluster-volumes/shop_data/move"),
        (Method::POST, "/cluster-volumes/shop_data/release"),
    ];
    for token in [guarded.token("viewer", true, &[]).await, guarded.token("ci", false, &["shop"]).await] {
        for (method, path) in &routes {
            assert_eq!(guarded.ask(&token, method.clone(), path, json!({})).await.0, StatusCode::FORBIDDEN, "{path}");
        }
    }
    let full = guarded.token("admin", false, &[]).await;
    assert_eq!(guarded.get(&full, "/volume-data").await.1, "page not found", "it is for managers only");
}

#[tokio::test]
async fn a_job_is_run_only_with_a_token_that_may_change_its_stack() {
    let guarded = Guarded::new().await;
    let mut job = spec("shop_backup", "shop");
    (job["Mode"], job["Swarm"]) = (json!({ "GlobalJob": {} }), json!({ "Schedule": { "Cron": "@daily" } }));
    guarded.world.create("/services/create", job).await;
    for (name, read_only, stack, expected) in [
        ("reader", true, "shop", StatusCode::FORBIDDEN),
        ("other", false, "blog", StatusCode::FORBIDDEN),
        ("owner", false, "shop", StatusCode::OK),
        ("overlapping", false, "shop", StatusCode::CONFLICT),
    ] {
        let token = guarded.token(name, read_only, &[stack]).await;
        let (status, body) = guarded.ask(&token, Method::POST, "/services/shop_backup/run", Value::Null).await;
        assert_eq!(status, expected, "{name}: {body}");
    }
    let job = guarded.world.get("/services/shop_backup").await.json();
    assert_eq!(job["ScheduleStatus"]["Active"][0]["Iteration"], 1);
}
