//! HTTP routes in service specs, and `GET /routes`.

use super::client::World;
use axum::http::{Method, StatusCode};
use http_body_util::BodyExt as _;
use serde_json::{Value, json};

fn labels(stack: &str) -> Value {
    json!({ "com.docker.stack.namespace": stack })
}

fn spec(stack: &str, route: Value) -> Value {
    json!({
        "Name": format!("{stack}_web"),
        "Labels": labels(stack),
        "TaskTemplate": { "ContainerSpec": { "Image": "web:1" } },
        "EndpointSpec": { "Ports": [{ "TargetPort": 3000 }] },
        "Swarm": { "Routes": [route] },
    })
}

async fn secret(world: &World, stack: &str) {
    world
        .create("/secrets/create", json!({ "Name": format!("{stack}_pem"), "Labels": labels(stack), "Data": "eA==" }))
        .await;
}

#[tokio::test]
async fn a_route_gets_its_defaults_and_survives_an_update_by_docker() {
    let world = World::manager();
    secret(&world, "shop").await;
    world
        .create("/services/create", spec("shop", json!({ "Host": "Shop.example.", "CertificateSecret": "shop_pem" })))
        .await;
    let expected = json!([{ "Host": "shop.example", "Path": "/", "Port": 3000, "Protocol": "http", "TLS": "secret",
        "CertificateSecret": "shop_pem", "KeySecret": "shop_pem" }]);
    for (extension, routes) in [
        (None, expected.clone()),
        (Some(json!({ "Routes": expected })), expected),
        (Some(json!({ "Routes": [] })), Value::Null),
    ] {
        let mut spec = world.get("/services/shop_web").await.json()["Spec"].take();
        spec["Swarm"] = extension.into();
        let version = world.version("/services/shop_web").await;
        let answer = world.post(&format!("/services/shop_web/update?version={version}"), spec).await;
        assert_eq!(answer.status, StatusCode::OK, "{}", answer.text());
        assert_eq!(world.get("/services/shop_web").await.json()["Spec"]["Swarm"]["Routes"], routes);
    }
    for (route, error) in [
        (json!({ "Host": "a.example", "Port": 70000 }), "Swarm.Routes[0].Port"),
        (json!({ "Host": "a.example", "Strip": true }), "Swarm.Routes[0].Strip is not supported"),
        (json!({ "Host": "a.example", "TLS": "secret" }), "name the secret"),
        (json!({ "Host": "a.example", "TLS": "off", "CertificateSecret": "shop_pem" }), "cannot be combined"),
        (json!({ "Host": "a.example", "CertificateSecret": "gone" }), "secret not found: gone"),
    ] {
        let answer = world.post("/services/create", spec("blog", route)).await;
        assert!(answer.status == StatusCode::BAD_REQUEST && answer.message().contains(error), "{}", answer.text());
    }
}

#[tokio::test]
async fn routes_are_listed_and_a_stack_s_token_has_only_its_own() {
    let world = World::manager();
    secret(&world, "blog").await;
    world.create("/services/create", spec("blog", json!({ "Host": "blog.example", "TLS": "internal" }))).await;
    let token = world.post("/tokens/create", json!({ "Name": "ci", "Stacks": ["shop"] })).await.json();
    let ask = async |method, path, body: Value| {
        let body = if body.is_null() { Vec::new() } else { body.to_string().into_bytes() };
        let (parts, body) = world.open_as(token["Token"].as_str(), method, path, body).await.into_parts();
        (parts.status.as_u16(), serde_json::from_slice::<Value>(&body.collect().await.unwrap().to_bytes()).unwrap())
    };
    let deploy = async |route| {
        let network = json!({ "Name": "shop_back", "Driver": "overlay", "Labels": labels("shop") });
        ask(Method::POST, "/stacks/shop/deploy", json!({ "Networks": [network], "Services": [spec("shop", route)] }))
            .await
    };
    let (status, taken) = deploy(json!({ "Host": "blog.example", "Path": "/shop", "TLS": "internal" })).await;
    assert!(status == 409 && taken.to_string().contains("already belongs to stack blog"), "{status} {taken}");
    let (status, hidden) = deploy(json!({ "Host": "shop.example", "CertificateSecret": "blog_pem" })).await;
    assert!(status == 400 && hidden.to_string().contains("secret not found"), "{status} {hidden}");
    assert!(world.cluster.view().network_by_name("shop_back").is_none(), "a refused deploy writes nothing");
    assert_eq!(deploy(json!({ "Host": "shop.example", "TLS": "off" })).await.0, 200);

    let hosts =
        |list: &Value| Vec::from_iter(list["Routes"].as_array().unwrap().iter().map(|route| route["Host"].clone()));
    assert_eq!(hosts(&ask(Method::GET, "/routes", Value::Null).await.1), ["shop.example"]);
    let all = world.get("/routes").await.json();
    assert_eq!(hosts(&all), ["blog.example", "shop.example"]);
    assert_eq!(all["Routes"][0]["Certificate"], json!({ "Source": "internal", "State": "pending" }));
    assert_eq!((all["Routes"][1].get("Certificate"), &all["Proxies"]["Errors"]), (None, &json!([])));
    for (key, value) in [("host", "SHOP."), ("service", "shop_web"), ("stack", "shop"), ("tls", "off")] {
        let path = format!("/routes?filters=%7B%22{key}%22:%5B%22{value}%22%5D%7D");
        assert_eq!(hosts(&world.get(&path).await.json()), ["shop.example"], "{key}");
    }
}
