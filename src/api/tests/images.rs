//! Which images are listed, written out and pruned.

use super::client::World;
use super::fake::image;
use axum::http::StatusCode;
use serde_json::{Value, json};
use swarm_core::model::{BackupTarget, TargetAccess};
use swarm_core::store::Change;

/// Three images: one with two names, an older one with a label of its own, and one without a name.
fn world() -> World {
    let world = World::outside();
    let mut old = image("tools:1");
    old.configuration["created"] = "2020-01-02T03:04:05.5Z".into();
    old.configuration["config"]["Labels"] = json!({ "team": "b" });
    let mut web = image("web:1");
    web.repo_tags.push("host:5000/web:1".into());
    web.repo_digests.push("web@sha256:11".into());
    let mut nameless = image("x");
    nameless.repo_tags.clear();
    nameless.configuration["created"] = "2020-01-02T03:04:05.6Z".into();
    *world.local.images.lock().unwrap() = vec![web, old, nameless];
    world
}

/// As clients write what has braces and quotes in it.
fn encoded(text: impl ToString) -> String {
    text.to_string().bytes().map(|byte| format!("%{byte:02X}")).collect()
}

async fn listed(world: &World, filters: Value) -> Vec<String> {
    let answer = world.get(&format!("/images/json?filters={}", encoded(filters))).await;
    assert_eq!(answer.status, StatusCode::OK, "{}", answer.text());
    let names = |image: &Value| {
        let names = image["RepoTags"].as_array().cloned().unwrap_or_default();
        names.iter().filter_map(Value::as_str).collect::<Vec<_>>().join(" ")
    };
    answer.json().as_array().expect("a list").iter().map(names).collect()
}

#[tokio::test]
async fn images_are_found_by_age_label_and_name() {
    let world = world();
    for (filters, found) in [
        (json!({ "before": ["web:1"] }), vec!["", "tools:1"]),
        (json!({ "since": ["tools:1"] }), vec!["web:1 host:5000/web:1", ""]),
        (json!({ "since": ["tools:1"], "before": ["web:1"] }), vec![""]),
        (json!({ "until": ["2021-01-01T00:00:00Z"], "dangling": ["false"] }), vec!["tools:1"]),
        (json!({ "until": ["87600h"] }), vec![]),
        (json!({ "label": ["team=b"] }), vec!["tools:1"]),
        (json!({ "label!": ["team=b"], "dangling": ["true"] }), vec![""]),
        (json!({ "reference": ["web"] }), vec!["web:1"]),
        (json!({ "reference": ["*:5000/*", "tools:1"] }), vec!["host:5000/web:1", "tools:1"]),
    ] {
        assert_eq!(listed(&world, filters.clone()).await, found, "{filters}");
    }
    let unknown = world.get(&format!("/images/json?filters={}", encoded(json!({ "before": ["nothere"] })))).await;
    assert_eq!((unknown.status, unknown.message().as_str()), (StatusCode::NOT_FOUND, "No such image: nothere"));
    assert_eq!(
        world.get(&format!("/images/json?filters={}", encoded(json!({ "age": ["1"] })))).await.message(),
        "invalid filter 'age'"
    );
    let old = world.get("/v1.40/images/json?filter=tools").await.json();
    assert_eq!(old.as_array().map(Vec::len), Some(1));
}

#[tokio::test]
async fn pruning_takes_nameless_images_or_all_that_the_filters_choose() {
    let world = world();
    let prune = |filters: Value| format!("/images/prune?filters={}", encoded(filters));
    let none = world.post(&prune(json!({ "label": ["team=c"] })), Value::Null).await.json();
    assert_eq!(none["ImagesDeleted"], json!([]));
    let pruned = world.post("/images/prune", Value::Null).await.json();
    assert_eq!((pruned["ImagesDeleted"].as_array().map(Vec::len), &pruned["SpaceReclaimed"]), (Some(1), &json!(5)));
    let all = json!({ "dangling": ["false"], "until": ["2021-01-01T00:00:00Z"] });
    world.post(&prune(all), Value::Null).await;
    assert_eq!(listed(&world, json!({})).await, ["web:1 host:5000/web:1"]);
}

#[tokio::test]
async fn pruning_spares_the_image_that_backups_run() {
    let world = World::manager();
    let access = TargetAccess { address: "/backups".into(), image: "restic:own".into(), ..TargetAccess::default() };
    world.cluster.apply(vec![Change::Create(BackupTarget::new("disk", access).into())]);
    *world.local.images.lock().unwrap() = vec![image("restic:own"), image("restic:old")];
    world.post(&format!("/images/prune?filters={}", encoded(json!({ "dangling": ["false"] }))), Value::Null).await;
    assert_eq!(listed(&world, json!({})).await, ["restic:own"]);
}

#[tokio::test]
async fn images_are_written_out_by_name_and_platform() {
    let world = world();
    let arm = json!({ "os": "linux", "architecture": "arm", "variant": "v7" });
    let platform = format!("platform={}", encoded(arm));
    let several = world.get(&format!("/images/get?names=a/b:1&names=c&{platform}")).await;
    assert_eq!(several.text(), "a/b:1 c for linux/arm/v7");
    assert_eq!(world.get("/images/a/b:1/get").await.text(), "a/b:1 for ");
    assert_eq!(world.get("/images/get").await.status, StatusCode::BAD_REQUEST);
    assert_eq!(world.get("/images/a/get?platform=arm").await.message(), "failed to parse platform: arm");
    let elsewhere = world.get(&format!("/images/web:1/json?{platform}")).await;
    assert!(elsewhere.message().ends_with("does not provide the specified platform (linux/arm/v7)"));
    let amd64 = encoded(json!({ "os": "linux", "architecture": "amd64" }));
    let here = world.get(&format!("/images/web:1/json?platform={amd64}")).await;
    assert_eq!(here.status, StatusCode::OK);
}

#[tokio::test]
async fn a_push_tells_its_steps_and_what_the_registry_has_then() {
    let world = World::outside();
    world.log_in(r#"{"username":"u","password":"right","unknown":1}"#);
    let pushed = world.post("/images/host:5000/web:9/push?tag=1", Value::Null).await;
    let lines: Vec<Value> = pushed.text().lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(lines[0], json!({ "status": "The push refers to repository [host:5000/web]" }));
    assert_eq!(lines[1], json!({ "status": "Preparing", "id": "11", "progressDetail": {} }));
    let aux = json!({ "Tag": "1", "Digest": "sha256:11", "Size": 7 });
    assert_eq!(lines[2], json!({ "progressDetail": {}, "aux": aux }));
    *world.headers.lock().unwrap() = vec![("x-registry-auth", "???".to_owned())];
    let unreadable = world.post("/images/web/push", Value::Null).await;
    assert!(unreadable.text().contains(r#""error":"denied""#), "{}", unreadable.text());
}

#[tokio::test]
async fn credentials_are_checked_by_the_registry() {
    let world = World::outside();
    let right = json!({ "Username": "u", "PASSWORD": "right", "ServerAddress": "host:5000" });
    let answer = world.post("/auth", right).await.json();
    assert_eq!(answer, json!({ "Status": "Login Succeeded", "IdentityToken": "" }));
    let answer = world.post("/auth", json!({ "username": "u", "password": "right" })).await.json();
    assert_eq!(answer["IdentityToken"], "identity");
    let wrong = world.post("/auth", json!({ "username": "u", "password": "guess" })).await;
    assert_eq!((wrong.status, wrong.message().as_str()), (StatusCode::UNAUTHORIZED, "wrong credentials"));
}

#[tokio::test]
async fn the_daemon_records_the_digest_of_a_service_s_image_for_clients_that_leave_it_to_it() {
    let world = World::manager();
    let image = async |version: Option<&str>, name: &str, image: &str| {
        *world.headers.lock().unwrap() = version.map(|version| ("version", version.to_owned())).into_iter().collect();
        let spec = json!({ "Name": name, "TaskTemplate": { "ContainerSpec": { "Image": image } } });
        let created = world.post("/services/create", spec).await;
        assert_eq!(created.status, StatusCode::CREATED, "{}", created.text());
        let service = world.get(&format!("/services/{name}")).await.json();
        let image = service["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"].as_str().unwrap().to_owned();
        (image, created.json()["Warnings"].as_array().map_or(0, Vec::len))
    };
    world.local.images.lock().unwrap().push(super::fake::image("known:1"));
    assert_eq!(image(Some("1.29"), "a", "known:1").await, (format!("known:1@sha256:{}", "d".repeat(64)), 0));
    assert_eq!(image(Some("1.30"), "b", "known:1").await, ("known:1".to_owned(), 0));
    assert_eq!(image(None, "c", "known:1").await, ("known:1".to_owned(), 0));
    assert_eq!(image(Some("1.29"), "d", "unknown:1").await, ("unknown:1".to_owned(), 1), "it is told");
}

#[tokio::test]
async fn the_steps_of_an_image_have_the_sizes_of_their_layers() {
    let world = World::outside();
    let mut built = image("web:1");
    let step = |by: &str, empty: bool| json!({ "created_by": by, "empty_layer": empty });
    built.configuration["history"] = json!([step("ADD", false), step("ENV", true), step("COPY", false)]);
    built.layer_bytes = vec![5, 7];
    world.local.images.lock().unwrap().push(built);
    let steps = world.get("/images/web:1/history").await.json();
    let sizes = steps.as_array().unwrap().iter().map(|step| (step["CreatedBy"].clone(), step["Size"].clone()));
    assert_eq!(
        sizes.collect::<Vec<_>>(),
        [("COPY", 7), ("ENV", 0), ("ADD", 5)].map(|(by, size)| (json!(by), json!(size)))
    );
}

#[tokio::test]
async fn what_images_share_and_their_manifests_are_told_when_they_are_asked_for() {
    let world = world();
    let plain = world.get("/images/json").await.json();
    assert_eq!((&plain[0]["SharedSize"], plain[0].get("Manifests")), (&json!(-1), None));
    let listed = world.get("/images/json?shared-size=1&manifests=1").await.json();
    assert_eq!(listed[0]["SharedSize"], 100);
    assert_eq!(listed[0]["Manifests"][0]["Size"], json!({ "Content": 500, "Total": 1500 }));
    assert_eq!(listed[0]["Manifests"][0]["ImageData"]["Platform"], json!({ "os": "linux", "architecture": "amd64" }));
    assert_eq!(listed[1]["Manifests"], json!([]), "it never was in a registry");
    let inspected = world.get("/images/web:1/json?manifests=1").await.json();
    assert_eq!(inspected["Manifests"], listed[0]["Manifests"]);
    let amd64 = encoded(json!({ "os": "linux", "architecture": "amd64" }));
    let both = world.get(&format!("/images/web:1/json?manifests=1&platform={amd64}")).await;
    assert_eq!(both.status, StatusCode::BAD_REQUEST);
}

#[tokio::test]
async fn an_image_is_removed_for_its_platform_and_kept_for_another() {
    let world = world();
    let of = |architecture: &str| {
        let platform = encoded(json!({ "os": "linux", "architecture": architecture }));
        format!("/images/tools:1?noprune=1&platforms={platform}")
    };
    assert_eq!(world.delete(&of("arm64")).await.status, StatusCode::NOT_FOUND);
    assert_eq!(world.delete(&of("amd64")).await.status, StatusCode::OK);
    assert_eq!(world.delete("/images/web:1?platforms=amd64").await.status, StatusCode::BAD_REQUEST);
}

#[tokio::test]
async fn an_image_is_imported_from_an_address() {
    let world = World::outside();
    let import = |source: &str| format!("/images/create?fromSrc={}&repo=tools&tag=2", encoded(source));
    for source in ["http://files/root.tar", "files/root.tar"] {
        let imported = world.post(&import(source), Value::Null).await;
        let first = imported.text().lines().next().map(str::to_owned);
        assert_eq!(first.as_deref(), Some(r#"{"status":"Downloading from http://files/root.tar"}"#));
        assert_eq!(*world.local.uploaded.lock().unwrap(), b"root.tar");
    }
    let missing = world.post(&import("https://files/none"), Value::Null).await;
    assert_eq!(missing.status, StatusCode::BAD_REQUEST);
}
