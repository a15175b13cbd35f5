//! No route shows a read-only token the value of a variable, the content of a config or the arguments of a command.

use super::client::World;
use super::fake::image;
use crate::backend::{ContainerRecord, ContainerState};
use crate::server::auth::Access;
use crate::server::routes::ROUTES;
use axum::http::Method;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http_body_util::BodyExt as _;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::timeout;

const PASSWORD: &str = "hunter2";
const WITHIN: Duration = Duration::from_secs(20);

/// A manager that has the password in every place, and the name of an object for the first segment of a path.
async fn world_with_passwords() -> (World, BTreeMap<&'static str, String>) {
    let world = World::manager();
    let variable = format!("PASSWORD={PASSWORD}");
    let command = ["redis-server", "--requirepass", PASSWORD];
    let labels = json!({ "com.docker.stack.namespace": "shop" });
    // The second deploy leaves a previous spec and a previous revision.
    for tag in ["redis:6", "redis:7"] {
        let container = json!({
            "Image": tag, "Env": [variable], "Command": command, "Args": [PASSWORD],
            "Healthcheck": { "Test": ["CMD-SHELL", format!("redis-cli -a {PASSWORD} ping")] },
        });
        let hooks = json!({ "PostStart": [{ "Command": command, "Env": [variable] }] });
        let service = json!({ "Name": "shop_db", "Labels": labels, "TaskTemplate": { "ContainerSpec": container }, "Swarm": hooks });
        let config = json!({ "Name": "shop_conf", "Labels": labels, "Data": STANDARD.encode(PASSWORD) });
        let deployed = world.post("/stacks/shop/deploy", json!({ "Services": [service], "Configs": [config] })).await;
        assert!(deployed.status.is_success(), "{}", deployed.text());
    }
    let view = world.cluster.view();
    let node = view.nodes().next().unwrap().id;
    let container = "01".repeat(32);
    let task = world.cluster.run_task_on(node, view.services().next().unwrap().id, 1, &container);
    world.local.containers.lock().unwrap().push(ContainerRecord {
        id: container.clone(),
        name: "shop_db.1".to_owned(),
        task: Some(task),
        state: ContainerState::Running,
        env: vec![variable.clone()],
        command: command.map(str::to_owned).into(),
        ..ContainerRecord::default()
    });
    let mut built = image("built:1");
    built.configuration["config"] = json!({ "Env": [variable], "Entrypoint": command, "Cmd": [PASSWORD] });
    built.configuration["history"][0]["created_by"] = format!("ENV {variable}").into();
    world.local.images.lock().unwrap().push(built);
    let names = [
        ("services", "shop_db".to_owned()),
        ("stacks", "shop".to_owned()),
        ("configs", "shop_conf".to_owned()),
        ("images", "built:1".to_owned()),
        ("containers", container),
        ("tasks", task.to_string()),
        ("nodes", node.to_string()),
    ];
    (world, names.into())
}

/// The response's body; of an endless one, the first line.
async fn read(world: &World, token: Option<&str>, method: &str, path: &str) -> String {
    let method: Method = method.parse().unwrap();
    let query = "stream=0&stdout=1&since=1&until=2";
    let mut body = world.open_as(token, method, &format!("/{path}?{query}"), Vec::new()).await.into_body();
    let mut text = String::new();
    while !(path == "watch" && text.contains('\n'))
        && let Some(frame) = timeout(WITHIN, body.frame()).await.unwrap_or_else(|_| panic!("{path} does not end"))
    {
        text += &String::from_utf8_lossy(&frame.unwrap().into_data().unwrap_or_default());
    }
    text
}

#[tokio::test]
async fn no_route_shows_a_password_to_a_read_only_token() {
    let (world, names) = world_with_passwords().await;
    let created = world.post("/tokens/create", json!({ "Name": "monitoring", "ReadOnly": true })).await.json();
    let token = created["Token"].as_str();
    let has_password = |text: &str| text.contains(PASSWORD) || text.contains(&STANDARD.encode(PASSWORD));
    let mut shown_to_administrators = BTreeSet::new();
    // The routes that only write are closed to the token, and its container never exits.
    let open = ROUTES.iter().filter(|route| matches!(route.access, Access::Read(_)));
    for route in open.filter(|route| route.pattern != "containers/*/wait") {
        let name = route.pattern.split('/').next().and_then(|kind| names.get(kind)).map_or("x", String::as_str);
        let path = route.pattern.replace("**", name).replace('*', name);
        let seen = read(&world, token, route.method, &path).await;
        assert!(!has_password(&seen), "{} /{path}: {seen}", route.method);
        if has_password(&read(&world, None, route.method, &path).await) {
            assert!(!seen.starts_with(r#"{"message""#), "/{path} is closed to the token: {seen}");
            shown_to_administrators.insert(route.pattern);
        }
    }
    let expected = [
        "configs",
        "configs/*",
        "containers/*/json",
        "containers/json",
        "images/**/history",
        "images/**/json",
        "services",
        "services/*",
        "services/*/history",
        "stacks/*",
        "tasks",
        "tasks/*",
    ];
    assert!(shown_to_administrators.is_superset(&expected.into()), "{shown_to_administrators:?}");
    assert!(read(&world, token, "GET", "services/shop_db").await.contains(r#""Env":["PASSWORD=<hidden>"]"#));
}
