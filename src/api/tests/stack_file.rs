//! Planning and applying a stack file that arrives as text.

use super::client::World;
use super::fake::image;
use axum::http::{Method, StatusCode};
use http_body_util::BodyExt as _;
use serde_json::{Value, json};

const FILE: &str = "\
services:
  web:
    image: web:${TAG}
    secrets: [key]
    configs: [conf]
  db:
    image: db:1
secrets: {key: {environment: KEY}}
configs: {conf: {content: 'tag ${TAG}'}}
";

fn body(tag: &str) -> Value {
    json!({ "File": FILE, "EnvFile": "TAG=0\nKEY=hunter2", "Variables": { "TAG": tag } })
}

async fn plan(world: &World, body: &Value) -> Value {
    let answer = world.post("/stacks/shop/plan", body.clone()).await;
    assert_eq!(answer.status, StatusCode::OK, "{}", answer.text());
    answer.json()
}

async fn apply(world: &World, mut body: Value, plan: &Value) -> StatusCode {
    body["Ticket"] = plan["Ticket"].clone();
    world.post("/stacks/shop/apply", body).await.status
}

#[tokio::test]
async fn what_was_planned_is_applied_and_nothing_else() {
    let world = World::manager();
    world.local.images.lock().unwrap().push(image("web:1"));
    let first = plan(&world, &body("1")).await;
    assert_eq!((&first["Errors"], world.cluster.view().services().count()), (&json!([]), 0));
    assert_eq!(first["Plan"]["Tasks"].as_array().unwrap().len(), 2);
    let warning = &first["Warnings"][0];
    assert_eq!((&warning["Line"], &warning["Path"]), (&json!(7), &json!("services.db.image")), "{warning}");
    assert!(!first.to_string().contains("hunter2") && !first.to_string().contains("aHVudGVy"));

    assert_eq!(apply(&world, body("1"), &Value::Null).await, StatusCode::BAD_REQUEST);
    assert_eq!(apply(&world, body("2"), &first).await, StatusCode::CONFLICT);
    // The registry is not asked again.
    world.local.images.lock().unwrap().clear();
    assert_eq!(apply(&world, body("1"), &first).await, StatusCode::OK);
    world.cluster.settle();
    let view = world.cluster.view();
    let pinned = format!("web:1@sha256:{}", "d".repeat(64));
    assert_eq!(view.service_by_name("shop_web").unwrap().spec.task.container.image, pinned);
    assert_eq!(view.secret_by_name("shop_key").unwrap().spec.data.expose(), b"hunter2");

    let mut second = body("2");
    second["ResolveImage"] = "never".into();
    let stale = plan(&world, &second).await;
    assert_eq!(stale["Warnings"], json!([]));
    world.delete("/services/shop_db").await;
    world.cluster.settle();
    assert_eq!(apply(&world, second.clone(), &stale).await, StatusCode::CONFLICT);
    assert_eq!(apply(&world, second.clone(), &plan(&world, &second).await).await, StatusCode::OK);
    assert_eq!(world.get("/configs/shop_conf?contentVersion=1").await.json()["Spec"]["Data"], "dGFnIDE=");
    assert_eq!(world.get("/configs/shop_conf?contentVersion=9").await.status, StatusCode::NOT_FOUND);

    second["File"] = format!("{FILE}networks: {{default: {{internal: true}}}}").into();
    assert_eq!(plan(&world, &second).await["Warnings"][0]["Path"], "networks.default");
}

#[tokio::test]
async fn errors_have_lines_and_the_manager_s_files_and_environment_stay_unread() {
    let world = World::manager();
    let real = concat!(env!("CARGO_MANIFEST_DIR"), "/Cargo.toml");
    let files = "cannot refer to other files";
    let aliases: String = (1..12).map(|n| format!("x-{n}: &a{n} [{}]\n", format!("*a{},", n - 1).repeat(9))).collect();
    for (rest, line, words) in [
        ("    prots: []".to_owned(), Some(4), "did you mean ports"),
        (format!("    env_file: {real}"), Some(4), files),
        (format!("    label_file: {real}"), Some(4), files),
        (format!("    security_opt: ['seccomp={real}']"), Some(4), files),
        (format!("    extends: {{file: {real}, service: a}}"), Some(4), files),
        (format!("include: [{real}]"), Some(4), files),
        (format!("    configs: [c]\nconfigs: {{c: {{file: {real}}}}}"), Some(5), files),
        ("    secrets: [s]\nsecrets: {s: {environment: PATH}}".to_owned(), Some(5), "PATH is not set"),
        ("    build: .".to_owned(), Some(4), "cannot build"),
        ("    volumes: ['./data:/data']".to_owned(), Some(4), "relative path"),
        ("    volumes: ['~/data:/data']".to_owned(), Some(4), "relative path"),
        ("    networks: [far]\nnetworks: {far: {external: true}}".to_owned(), Some(4), "far"),
        (format!("x-0: &a0 [a]\n{aliases}"), None, "alias"),
    ] {
        let file = format!("services:\n  web:\n    image: web:1\n{rest}\n");
        for dialect in ["stack", "compose"] {
            let planned = plan(&world, &json!({ "File": file, "Dialect": dialect })).await;
            let error = &planned["Errors"][usize::from(dialect == "compose" && rest.contains('~'))];
            assert!(error["Message"].as_str().is_some_and(|message| message.contains(words)), "{rest}: {planned}");
            assert!(line.is_none_or(|line| error["Line"] == line) && planned["Ticket"].is_null(), "{rest}: {planned}");
        }
    }
    let large = world.post("/stacks/shop/plan", json!({ "File": "#".repeat((1 << 20) + 1) })).await;
    assert_eq!(large.status, StatusCode::PAYLOAD_TOO_LARGE);
}

#[tokio::test]
async fn a_plan_is_held_to_the_token_s_scope() {
    let world = World::manager();
    let token = world.post("/tokens/create", json!({ "Name": "ci", "Stacks": ["shop"] })).await.json();
    let plan = async |stack: &str, rest: &str| {
        let body = json!({ "File": format!("services: {{web: {{image: 'web:1', {rest}}}}}") }).to_string();
        let path = format!("/stacks/{stack}/plan");
        let (head, body) = world.open_as(token["Token"].as_str(), Method::POST, &path, body.into()).await.into_parts();
        (head.status, serde_json::from_slice::<Value>(&body.collect().await.unwrap().to_bytes()).unwrap())
    };
    assert!(plan("shop", "user: app").await.1["Ticket"].is_object());
    assert_eq!(plan("blog", "user: app").await.0, StatusCode::FORBIDDEN);
    let mounts = json!([{ "Type": "volume", "Source": "books", "Target": "/data" }]);
    let container = json!({ "Image": "db:1", "Mounts": mounts });
    world
        .create("/services/create", json!({ "Name": "payroll", "TaskTemplate": { "ContainerSpec": container } }))
        .await;
    let denied = plan("shop", "volumes: ['books:/data']}}\nvolumes: {books: {external: true").await.1;
    assert!(denied["Errors"][0]["Message"].as_str().unwrap().contains("token"), "{denied}");
    assert!(!denied.to_string().contains("payroll"), "{denied}");
    let planned = plan("shop", "privileged: true").await.1;
    assert!(planned["Errors"][0]["Message"].as_str().unwrap().contains("token") && planned["Ticket"].is_null());
}

#[tokio::test]
async fn with_compose_s_meaning_data_is_kept_and_an_edit_upgrades_no_image() {
    let world = World::manager();
    world.local.images.lock().unwrap().push(image("db:1"));
    let body = json!({ "File": "services: {db: {image: 'db:1', volumes: [/data]}}", "Dialect": "compose" });
    let first = plan(&world, &body).await;
    assert_eq!(
        (&first["Warnings"], &first["Ticket"]["Images"][0]["Service"]),
        (&json!([]), &json!("shop_db")),
        "{first}"
    );
    assert_eq!(apply(&world, body.clone(), &first).await, StatusCode::OK);
    let spec = world.cluster.view().service_by_name("shop_db").unwrap().spec.clone();
    assert!(spec.compose.is_some() && spec.task.container.keep_data);
    assert!(spec.task.container.mounts[0].source.volume_name().unwrap().starts_with("shop_db"));
    assert_eq!(plan(&world, &body).await["Ticket"]["Images"], json!([]));
}

#[tokio::test]
async fn a_kept_file_opens_again_and_needs_its_variables() {
    let world = World::manager();
    let deploy =
        async |body: &Value| assert_eq!(apply(&world, body.clone(), &plan(&world, body).await).await, StatusCode::OK);
    let open = async || world.get("/stacks/shop/file").await.json();
    assert_eq!(open().await, json!({ "Dialect": "compose", "CanKeep": true }));
    let mut kept = body("1");
    kept["Keep"] = true.into();
    deploy(&kept).await;
    assert_eq!(
        open().await,
        json!({ "Dialect": "stack", "CanKeep": true, "File": FILE, "Variables": ["KEY", "TAG"], "Changed": false })
    );

    let forgotten =
        plan(&world, &json!({ "File": FILE.replace("${TAG}", "${TAG:-latest}"), "EnvFile": "KEY=a" })).await;
    assert!(forgotten["Errors"][0]["Message"].as_str().unwrap().contains("not stored: TAG;"), "{forgotten}");
    let token = world.post("/tokens/create", json!({ "Name": "viewer", "ReadOnly": true })).await.json();
    let denied = world.open_as(token["Token"].as_str(), Method::GET, "/stacks/shop/file", Vec::new()).await;
    assert_eq!(denied.status(), StatusCode::FORBIDDEN);

    kept["Variables"]["TAG"] = "2".into();
    deploy(&kept).await;
    assert_eq!(world.post("/stacks/shop/rollback", json!({})).await.status, StatusCode::OK);
    assert_eq!((&open().await["File"], &open().await["Changed"]), (&json!(FILE), &json!(false)));
    deploy(&body("1")).await;
    assert!(open().await["File"].is_null());
}

fn kept(image: &str, comment: &str) -> Value {
    let file = format!("# {comment}\nservices: {{web: {{image: '{image}'}}}}");
    json!({ "File": file, "Keep": true, "ResolveImage": "never" })
}

#[tokio::test]
async fn a_stored_file_belongs_to_its_revision() {
    let world = World::manager();
    let deploy =
        async |body: Value| assert_eq!(apply(&world, body.clone(), &plan(&world, &body).await).await, StatusCode::OK);
    let open = async |query: &str| world.get(&format!("/stacks/shop/file{query}")).await;
    deploy(kept("web:1", "good")).await;
    deploy(kept("web:2", "broken")).await;
    assert_eq!(world.post("/stacks/shop/rollback", json!({})).await.status, StatusCode::OK);
    let stored = open("").await.json();
    assert_eq!((&stored["File"], &stored["Changed"]), (&kept("web:1", "good")["File"], &json!(false)));
    assert_eq!(open("?revision=2").await.json()["File"], kept("web:2", "broken")["File"]);
    assert!(!world.get("/stacks/shop").await.text().contains("broken"), "a file needs write access");

    let mut unstored = kept("web:3", "with a password");
    unstored["Keep"] = false.into();
    assert_eq!(plan(&world, &unstored).await["Replaces"], stored["File"]);
    deploy(unstored).await;
    assert_eq!(open("?revision=2").await.status, StatusCode::NOT_FOUND);
}

#[tokio::test]
async fn a_ticket_does_not_replace_a_file_that_its_plan_has_not_shown() {
    let world = World::manager();
    let [first, ours, theirs] = ["first", "ours", "theirs"].map(|comment| kept("web:1", comment));
    assert_eq!(apply(&world, first.clone(), &plan(&world, &first).await).await, StatusCode::OK);
    assert!(plan(&world, &first).await["Replaces"].is_null());
    let stale = plan(&world, &ours).await;
    assert_eq!(stale["Replaces"], first["File"]);
    assert_eq!(apply(&world, theirs.clone(), &plan(&world, &theirs).await).await, StatusCode::OK);
    assert_eq!(apply(&world, ours, &stale).await, StatusCode::CONFLICT);
}

#[tokio::test]
async fn a_plan_has_the_summary_of_the_command_and_a_migration_is_not_missing() {
    let world = World::manager();
    let file = "services:\n  web: {image: w, ports: ['80:80'], depends_on: {migrate: {condition: service_completed_successfully}}}\n  \
                migrate: {image: w, restart: 'no'}\n  db: {image: d, volumes: ['data:/data']}\nvolumes: {data: {}}";
    let mut body = json!({ "File": file, "Dialect": "compose", "ResolveImage": "never" });
    let first = plan(&world, &body).await;
    let titles: Vec<&str> =
        first["Plan"]["Summary"].as_array().unwrap().iter().map(|it| it["Title"].as_str().unwrap()).collect();
    assert_eq!(titles[..3], ["Public", "Starts empty", "No backup"], "{first}");
    assert!(titles[3].starts_with("Data on "), "{first}");
    assert!(first["Plan"]["Services"].as_array().unwrap().iter().all(|it| it["IsShort"].is_null()), "{first}");

    assert_eq!(apply(&world, body.clone(), &first).await, StatusCode::OK);
    body["File"] = "services: {db: {image: d, volumes: ['data:/data']}}\nvolumes: {data: {}}".into();
    let second = plan(&world, &body).await["Warnings"].to_string();
    assert!(second.contains("service shop_web is not in the files and keeps running"), "{second}");
}
