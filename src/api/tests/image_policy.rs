//! The image policy on every route that writes a service. See the fake's `ImageTrust` for which images pass.

use super::client::{Answer, World};
use super::fake::image;
use axum::http::{Method, StatusCode};
use serde_json::{Value, json};

const PEM: &str = "\
-----BEGIN PUBLIC KEY-----
MFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAEYo2VY16lle4KOgKDxWyk+CigT+Qs
l5pQoODhIWJVGwUBgVc4qaaQMqs0aUx+TfD+GIasoQZT+f75zx9JFnvk/w==
-----END PUBLIC KEY-----
";

fn world() -> World {
    let world = World::manager();
    world.local.images.lock().unwrap().extend(["signed:1", "signed:bad", "plain:1"].map(image));
    world
}

async fn set(world: &World, mode: &str) {
    let set = world.post("/image-policy/rules", json!({ "Pattern": "library/*", "Mode": mode, "Keys": [PEM] })).await;
    assert_eq!(set.json(), json!({ "Pattern": "docker.io/library/*" }));
}

fn spec(name: &str, image: &str) -> Value {
    let labels = json!({ "com.docker.stack.namespace": "shop" });
    json!({ "Name": name, "Labels": labels, "TaskTemplate": { "ContainerSpec": { "Image": image } } })
}

async fn update(world: &World, query: &str, spec: Value) -> Answer {
    let version = world.version("/services/web").await;
    world.post(&format!("/services/web/update?version={version}{query}"), spec).await
}

fn image_of(world: &World, service: &str) -> String {
    world.cluster.view().service_by_name(service).unwrap().spec.task.container.image.clone()
}

fn pinned(image: &str) -> String {
    format!("{image}@sha256:{}", "d".repeat(64))
}

#[track_caller]
fn assert_rejected(answer: &Answer) {
    assert!(answer.status == StatusCode::FORBIDDEN && answer.message().contains("is rejected"), "{}", answer.text());
}

#[tokio::test]
async fn services_are_checked_and_pinned_but_can_always_be_scaled() {
    let world = world();
    world.create("/services/create", spec("web", "plain:1")).await;
    let mut job = spec("job", "plain:1");
    job["Mode"] = json!({ "ReplicatedJob": {} });
    world.create("/services/create", job).await;
    set(&world, "enforce").await;
    for path in ["/services/create", "/services/create?dryRun=1"] {
        assert_rejected(&world.post(path, spec("new", "plain:1")).await);
        assert_rejected(&world.post(path, spec("new", "unknown:1")).await);
    }
    assert_rejected(&world.post("/rehearsal", json!({ "Services": [spec("new", "plain:1")] })).await);
    assert_rejected(&world.post("/services/job/run", json!({})).await);
    let mut scaled = spec("web", "plain:1");
    scaled["Mode"] = json!({ "Replicated": { "Replicas": 3 } });
    assert_eq!(update(&world, "", scaled.clone()).await.status, StatusCode::OK);
    scaled["TaskTemplate"]["ForceUpdate"] = 1.into();
    assert_rejected(&update(&world, "", scaled).await);
    assert_eq!(update(&world, "", spec("", "signed:1")).await.status, StatusCode::OK);
    assert_eq!(image_of(&world, "web"), pinned("signed:1"));
    assert_rejected(&update(&world, "&rollback=previous", json!({})).await);
    let checked = world.post("/image-policy/check", json!({ "Service": "job" })).await.json();
    assert_eq!((&checked["Allowed"], &checked["Rule"]), (&json!(false), &json!("docker.io/library/*")));

    set(&world, "warn").await;
    for query in ["&rollback=previous&dryRun=1", "&rollback=previous"] {
        let warnings = update(&world, query, json!({})).await.json()["Warnings"].to_string();
        assert!(warnings.contains("service web: image plain:1 violates"), "{warnings}");
    }
}

#[tokio::test]
async fn a_stack_is_checked_as_a_whole() {
    let world = world();
    let stack = |image: &str| json!({ "Services": [spec("shop_db", "signed:1"), spec("shop_web", image)] });
    assert_eq!(world.post("/stacks/shop/deploy", stack("plain:1")).await.status, StatusCode::OK);
    set(&world, "enforce").await;
    assert_eq!(world.post("/stacks/shop/deploy", stack("signed:1")).await.status, StatusCode::OK);
    assert_eq!(
        [image_of(&world, "shop_db"), image_of(&world, "shop_web")],
        ["signed:1".to_owned(), pinned("signed:1")]
    );
    assert_rejected(&world.post("/stacks/shop/deploy", stack("plain:1")).await);
    assert_rejected(&world.post("/stacks/shop/deploy?dryRun=1", stack("plain:1")).await);
    assert_rejected(&world.post("/stacks/shop/rollback", json!({})).await);
    let plan = world.post("/stacks/shop/plan", json!({ "File": "services: {web: {image: 'plain:1'}}" })).await.json();
    assert!(plan["Errors"][0]["Message"].as_str().unwrap().contains("is rejected"), "{plan}");
    assert_eq!(image_of(&world, "shop_web"), pinned("signed:1"));
}

#[tokio::test]
async fn the_hook_is_asked_about_new_images_only_and_its_token_is_never_shown() {
    let world = world();
    let hook = json!({ "URL": "https://scanner.example/admit", "Token": "hunter2" });
    assert_eq!(world.post("/image-policy/hook", hook).await.status, StatusCode::NO_CONTENT);
    assert_rejected(&world.post("/services/create", spec("web", "signed:bad")).await);
    world.create("/services/create", spec("web", "plain:1")).await;
    let mut forced = spec("web", &pinned("plain:1"));
    forced["TaskTemplate"]["ForceUpdate"] = 1.into();
    assert_eq!(update(&world, "", forced).await.status, StatusCode::OK);
    assert_eq!(*world.local.done.lock().unwrap(), vec![format!("hook web sha256:{}", "d".repeat(64)); 2]);
    assert_eq!(world.get("/image-policy").await.json()["Hook"]["HasToken"], true);
    for path in ["/image-policy", "/swarm", "/info", "/audit"] {
        assert!(!world.get(path).await.text().contains("hunter2"), "{path}");
    }
    assert_eq!(world.delete("/image-policy/hook").await.status, StatusCode::NO_CONTENT);
    world.create("/services/create", spec("db", "signed:bad")).await;
}

#[tokio::test]
async fn scoped_tokens_are_bound_by_the_policy_and_cannot_touch_it() {
    let world = world();
    set(&world, "enforce").await;
    for scope in [json!({ "Name": "ci", "Stacks": ["shop"] }), json!({ "Name": "viewer", "ReadOnly": true })] {
        let token = world.post("/tokens/create", scope.clone()).await.json();
        let status = async |method, path: &str, body: Value| {
            world.open_as(token["Token"].as_str(), method, path, body.to_string().into()).await.status()
        };
        for (method, path) in [
            (Method::GET, "/image-policy"),
            (Method::POST, "/image-policy/rules"),
            (Method::DELETE, "/image-policy/rules?pattern=library/*"),
            (Method::POST, "/image-policy/hook"),
            (Method::POST, "/image-policy/check"),
        ] {
            assert_eq!(status(method, path, json!({})).await, StatusCode::FORBIDDEN, "{path}");
        }
        assert_eq!(status(Method::POST, "/services/create", spec("shop_a", "plain:1")).await, StatusCode::FORBIDDEN);
        if scope["Name"] == "ci" {
            assert_eq!(status(Method::POST, "/services/create", spec("shop_a", "signed:1")).await, StatusCode::CREATED);
        }
    }
    let version = world.version("/swarm").await;
    let settings = world.get("/swarm").await.json()["Spec"].clone();
    assert_eq!(world.post(&format!("/swarm/update?version={version}"), settings).await.status, StatusCode::OK);
    assert_eq!(world.get("/image-policy").await.json()["Rules"][0]["Keys"][0]["PEM"], PEM);
    assert_eq!(world.delete("/image-policy/rules?pattern=library/*").await.status, StatusCode::NO_CONTENT);
    assert_eq!(world.delete("/image-policy/rules?pattern=library/*").await.status, StatusCode::NOT_FOUND);
}
