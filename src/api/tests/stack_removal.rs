//! `POST /stacks/{name}/remove`.

use super::client::World;
use axum::http::{Method, StatusCode};
use http_body_util::BodyExt as _;
use serde_json::{Value, json};
use swarm_core::audit_log::{BATCH_MAX, Outcome};
use swarm_core::model::LABEL_NAMESPACE;

fn service(name: &str, stack: &str, network: &str) -> Value {
    let task = json!({ "Networks": [{ "Target": network }], "ContainerSpec": { "Image": "web:1" } });
    json!({ "Name": name, "Labels": { LABEL_NAMESPACE: stack }, "TaskTemplate": task })
}

/// A stack with two networks, a secret, a config and `count` services.
async fn deploy(world: &World, stack: &str, count: usize) {
    let named = |name: &str| json!({ "Name": format!("{stack}_{name}"), "Labels": { LABEL_NAMESPACE: stack } });
    let with = |name: &str, key: &str, value: &str| {
        let mut object = named(name);
        object[key] = value.into();
        object
    };
    let services = (0..count).map(|n| service(&format!("{stack}_{n}"), stack, &format!("{stack}_back")));
    let body = json!({
        "Networks": [with("back", "Driver", "overlay"), with("front", "Driver", "overlay")],
        "Secrets": [with("key", "Data", "b25l")],
        "Configs": [with("conf", "Data", "b25l")],
        "Services": services.collect::<Vec<_>>(),
    });
    let answer = world.post(&format!("/stacks/{stack}/deploy"), body).await;
    assert_eq!(answer.status, StatusCode::OK, "{}", answer.text());
}

fn left(world: &World, stack: &str) -> Vec<String> {
    let parts = swarm_core::control::stack_parts(&world.cluster.view(), stack);
    parts.into_iter().flatten().map(|part| part.name).collect()
}

async fn token(world: &World, request: Value) -> String {
    world.post("/tokens/create", request).await.json()["Token"].as_str().unwrap().to_owned()
}

async fn remove(world: &World, token: Option<&str>, stack: &str) -> (StatusCode, String) {
    let response = world.open_as(token, Method::POST, &format!("/stacks/{stack}/remove"), Vec::new()).await;
    let status = response.status();
    (status, String::from_utf8_lossy(&response.into_body().collect().await.unwrap().to_bytes()).into_owned())
}

#[tokio::test]
async fn a_large_stack_takes_a_few_commits_and_each_object_is_audited() {
    let world = World::manager();
    deploy(&world, "shop", BATCH_MAX + 10).await;
    deploy(&world, "blog", 1).await;
    let before = world.cluster.view();
    assert_eq!(remove(&world, None, "shop").await.0, StatusCode::NO_CONTENT);
    let after = world.cluster.view();
    assert_eq!(after.index() - before.index(), 3, "two for the services, one for the rest");
    assert_eq!((left(&world, "shop").len(), left(&world, "blog").len()), (0, 5));
    let count = |action: &str| {
        let records = after.audit().records().filter(|record| record.action == action && record.stack == "shop");
        records.filter(|record| record.outcome == Outcome::Success).count()
    };
    let counts = ["stack.remove", "service.remove", "network.remove", "secret.remove", "config.remove"].map(count);
    assert_eq!(counts, [1, BATCH_MAX + 10, 2, 1, 1]);
    assert_eq!(remove(&world, None, "shop").await.0, StatusCode::NOT_FOUND);
}

#[tokio::test]
async fn what_another_stack_uses_stays_even_if_the_caller_cannot_see_that_stack() {
    for is_scoped in [false, true] {
        let world = World::manager();
        deploy(&world, "shop", 2).await;
        world.create("/services/create", service("blog_web", "blog", "shop_front")).await;
        let key = token(&world, json!({ "Name": "ci", "Stacks": ["shop"] })).await;
        let (status, message) = remove(&world, is_scoped.then_some(&key), "shop").await;
        assert_eq!(status, StatusCode::CONFLICT);
        assert!(message.contains("failed to remove network shop_front: ") && message.contains("in use"), "{message}");
        assert_eq!(left(&world, "shop"), ["shop_front"]);
    }
}

#[tokio::test]
async fn other_tokens_and_dry_runs_remove_nothing() {
    let world = World::manager();
    deploy(&world, "shop", 1).await;
    let other = token(&world, json!({ "Name": "other", "Stacks": ["blog"] })).await;
    assert_eq!(remove(&world, Some(&other), "shop").await.0, StatusCode::FORBIDDEN);
    let reader = token(&world, json!({ "Name": "reader", "ReadOnly": true })).await;
    assert_eq!(remove(&world, Some(&reader), "shop").await.0, StatusCode::FORBIDDEN);
    let plan = world.post("/stacks/shop/remove?dryRun=1", Value::Null).await.json();
    assert_eq!((&plan["Services"][0]["IsRemoved"], &plan["Summary"][0]["IsLoss"]), (&json!(true), &json!(true)));
    assert!(plan["Summary"][0]["Items"].as_array().unwrap().contains(&json!("secret shop_key")), "{plan}");
    assert_eq!(left(&world, "shop").len(), 5);
}

#[tokio::test]
async fn a_brief_stack_has_its_version_and_revisions_without_their_objects() {
    let world = World::manager();
    deploy(&world, "shop", 1).await;
    let (full, brief) = (world.get("/stacks/shop").await.json(), world.get("/stacks/shop?brief=1").await.json());
    assert_eq!((&brief["Version"], &brief["Revisions"][0]["Revision"]), (&full["Version"], &json!(1)));
    assert_eq!([&full, &brief].map(|stack| stack["Revisions"][0].get("Services").is_some()), [true, false]);
}

#[tokio::test]
async fn only_an_administrator_ends_backups_and_that_is_audited() {
    use swarm_core::model::BackupTarget;
    use swarm_core::store::Change;

    let world = World::manager();
    world.cluster.apply(vec![Change::Create(BackupTarget::new("s3", Default::default()).into())]);
    let ci = token(&world, json!({ "Name": "ci", "Stacks": ["shop"] })).await;
    let post = async |token: Option<&str>, verb: &str, body: &Value| -> Value {
        let response =
            world.open_as(token, Method::POST, &format!("/stacks/shop/{verb}"), body.to_string().into()).await;
        serde_json::from_slice(&response.into_body().collect().await.unwrap().to_bytes()).unwrap()
    };
    let deploy = async |token: Option<&str>, tag: u32, volume: &str| {
        let services = format!("{{web: {{image: 'web:1'}}, db: {{image: 'db:{tag}', volumes: ['data:/data']}}}}");
        let mut body = json!({ "File": format!("services: {services}\nvolumes: {{data: {{{volume}}}}}") });
        let plan = post(token, "plan", &body).await;
        body["Ticket"] = plan["Ticket"].clone();
        if plan["Ticket"].is_null() { plan } else { post(token, "apply", &body).await }
    };
    let db = || {
        let spec = world.cluster.view().service_by_name("shop_db").unwrap().spec.clone();
        format!("{} with {}", &spec.task.container.image[..4], spec.backups.len())
    };
    deploy(None, 1, "").await;
    deploy(None, 2, "x-backup: s3").await;
    let said = post(Some(&ci), "rollback", &json!({})).await;
    assert_eq!(db(), "db:1 with 1", "{said}");
    let said = deploy(Some(&ci), 3, "").await;
    assert_eq!(db(), "db:3 with 1", "{said}");
    let said = deploy(Some(&ci), 4, "x-backup: {target: s3, command: 'echo x'}").await.to_string();
    assert!(said.contains("backup mode or command"), "{said}");
    assert_eq!(remove(&world, Some(&ci), "shop").await.0, StatusCode::BAD_REQUEST);
    assert_eq!(left(&world, "shop").len(), 3);

    let response = world.open_as(None, Method::POST, "/stacks/shop/remove", Vec::new()).await;
    assert_eq!(response.status(), StatusCode::NO_CONTENT);
    let warning = &response.headers()[api_types::WARNING_HEADER];
    assert_eq!(warning, "service shop_db: volume shop_data is no longer backed up; its snapshots stay");
    let view = world.cluster.view();
    let weakened: Vec<_> =
        view.audit().records().filter(|record| record.action == "service.weaken").map(|it| it.detail.clone()).collect();
    assert_eq!(weakened, ["volume shop_data is no longer backed up; its snapshots stay"]);

    // A removal that fails at a network has already ended the backups.
    deploy(None, 5, "x-backup: s3").await;
    world.create("/services/create", service("blog_web", "blog", "shop_default")).await;
    let partial = world.open_as(None, Method::POST, "/stacks/shop/remove", Vec::new()).await;
    assert_eq!(partial.status(), StatusCode::CONFLICT);
    assert_eq!(partial.headers()[api_types::WARNING_HEADER], warning);
}
