//! What a stack's page asks of the server: verdicts, dry runs, stop and start, and the history.

use super::client::World;
use axum::http::{Method, StatusCode};
use serde_json::{Value, json};
use swarm_core::model::{NodeState, TaskState, TaskStatus};
use swarm_core::store::Change;

const WEB: &str = "services: {web: {image: w, deploy: {update_config: {monitor: 1ns}}}}";

async fn deploy(world: &World, stack: &str, file: &str) {
    let mut body = json!({ "File": file, "ResolveImage": "never" });
    let plan = world.post(&format!("/stacks/{stack}/plan"), body.clone()).await.json();
    body["Ticket"] = plan["Ticket"].clone();
    assert_eq!(world.post(&format!("/stacks/{stack}/apply"), body).await.status, StatusCode::OK, "{plan}");
    world.cluster.settle();
}

async fn verdict(world: &World) -> Value {
    world.get("/swarm/status").await.json()["Stacks"][0].take()
}

#[tokio::test]
async fn a_stack_stops_and_starts_as_a_whole_and_a_dry_run_does_neither() {
    let world = World::manager();
    deploy(&world, "shop", "services: {web: {image: w, deploy: {replicas: 2}}, db: {image: d}}").await;
    let stopped = || world.cluster.view().services().filter(|service| service.stopped.is_some()).count();
    let plan = world.post("/stacks/shop/stop?dryRun=1", Value::Null).await.json();
    assert_eq!((plan["Tasks"].as_array().unwrap().len(), stopped()), (3, 0), "{plan}");
    assert!(plan["Services"].as_array().unwrap().iter().all(|it| it["IsShort"].is_null()), "{plan}");

    assert_eq!(world.post("/stacks/shop/stop", Value::Null).await.status, StatusCode::NO_CONTENT);
    world.cluster.settle();
    assert_eq!((stopped(), &verdict(&world).await["Label"]), (2, &json!("stopped")));
    assert_eq!(world.post("/stacks/shop/start", Value::Null).await.status, StatusCode::NO_CONTENT);
    assert_eq!(stopped(), 0);
    assert_eq!(world.post("/stacks/none/stop", Value::Null).await.status, StatusCode::NOT_FOUND);
}

#[tokio::test]
async fn the_dry_run_of_a_drain_names_the_service_that_has_nowhere_to_go() {
    let world = World::manager();
    deploy(&world, "shop", WEB).await;
    let mut node = world.get("/nodes/self").await.json();
    node["Spec"]["Availability"] = "drain".into();
    let path = format!("/nodes/self/update?version={}", node["Version"]["Index"]);
    let plan = world.post(&format!("{path}&dryRun=1"), node["Spec"].clone()).await.json();
    assert_eq!(
        (&plan["Services"][0]["Name"], &plan["Services"][0]["IsShort"]),
        (&json!("shop_web"), &json!(true)),
        "{plan}"
    );
    assert_eq!(world.get("/nodes/self").await.json()["Spec"]["Availability"], "active");

    assert_eq!(world.post(&path, node["Spec"].take()).await.status, StatusCode::OK);
    assert_eq!(world.get("/audit?action=node.update").await.json()["Records"][0]["Detail"], "drain");
}

#[tokio::test]
async fn the_dry_run_of_a_removal_names_the_data_that_would_be_deleted() {
    let world = World::manager();
    deploy(&world, "shop", "services: {db: {image: d, volumes: ['kept:/kept', /cache]}}\nvolumes: {kept: {}}").await;
    let task = world.cluster.view().tasks().next().unwrap().clone();
    let status = TaskStatus { image_volumes: vec!["/var/lib/db".to_owned()], ..task.status.clone() };
    world.cluster.apply(vec![Change::TaskStatus { task: task.id, status }]);
    for (method, path) in
        [(Method::POST, "/stacks/shop/remove?dryRun=1"), (Method::DELETE, "/services/shop_db?dryRun=1")]
    {
        let plan =
            if method == Method::POST { world.post(path, Value::Null).await } else { world.delete(path).await }.json();
        let sections = plan["Summary"].as_array().unwrap();
        let has =
            |is_loss: bool, items: Value| sections.iter().any(|it| it["IsLoss"] == is_loss && it["Items"] == items);
        assert!(has(true, json!(["/cache of shop_db", "/var/lib/db of shop_db"])), "{plan}");
        assert!(has(false, json!(["shop_kept"])), "{plan}");
    }
}

#[tokio::test]
async fn a_stop_names_the_anonymous_volumes_that_it_deletes_and_spares_a_database() {
    let world = World::manager();
    deploy(&world, "blog", "services: {web: {image: w, volumes: [/cache]}}").await;
    let plan = world.post("/stacks/blog/stop?dryRun=1", Value::Null).await.json();
    assert_eq!(
        (&plan["Summary"][0]["IsLoss"], &plan["Summary"][0]["Items"]),
        (&json!(true), &json!(["/cache of blog_web"]))
    );

    let file = "services: {web: {image: w, depends_on: [db]}, db: {image: 'postgres:17', volumes: [/var/lib/postgresql/data]}}";
    deploy(&world, "shop", file).await;
    for path in ["/stacks/shop/stop", "/services/shop_db/stop"] {
        let refusal = world.post(path, Value::Null).await.text();
        assert!(refusal.contains("shop_db has its database in an anonymous volume"), "{refusal}");
    }
    assert!(world.cluster.view().services().all(|service| service.stopped.is_none()));
}

#[tokio::test]
async fn the_replacement_of_a_task_on_a_drained_node_is_no_restart() {
    let world = World::manager();
    deploy(&world, "shop", WEB).await;
    let restarts = async || {
        let report = world.get("/stacks/shop/report").await.json();
        report["Services"][0]["Restarts"].as_array().into_iter().flatten().filter_map(Value::as_u64).sum::<u64>()
    };
    let task = world.cluster.view().tasks().next().unwrap().clone();
    let status = TaskStatus { state: TaskState::Failed, ..task.status.clone() };
    world.cluster.apply(vec![Change::TaskStatus { task: task.id, status }]);
    world.cluster.settle();
    assert_eq!(restarts().await, 1);

    let mut node = world.get("/nodes/self").await.json();
    node["Spec"]["Availability"] = "drain".into();
    world.post(&format!("/nodes/self/update?version={}", node["Version"]["Index"]), node["Spec"].take()).await;
    world.cluster.settle();
    assert_eq!((world.cluster.view().tasks().count(), restarts().await), (3, 1));
}

#[tokio::test]
async fn a_stack_is_not_healthy_with_its_task_on_a_lost_host() {
    let world = World::manager();
    deploy(&world, "shop", WEB).await;
    assert_eq!(verdict(&world).await["Label"], "releasing");

    let task = world.cluster.view().tasks().next().unwrap().clone();
    let worker = world.cluster.add_worker("host2");
    world.cluster.run_task_on(worker, task.service, 1, "ab");
    let status = TaskStatus { state: TaskState::Shutdown, ..task.status.clone() };
    world.cluster.apply(vec![Change::TaskStatus { task: task.id, status }]);
    world.cluster.set_node_state(worker, NodeState::Down);
    let lost = verdict(&world).await;
    assert_eq!((&lost["Label"], &lost["Tone"]), (&json!("down"), &json!("bad")), "{lost}");
    assert!(lost["Reason"].as_str().unwrap().contains("host2 is down"), "{lost}");
}

#[tokio::test]
async fn a_report_marks_a_release_at_once_and_is_held_to_the_token_s_scope() {
    let world = World::manager();
    deploy(&world, "shop", WEB).await;
    deploy(&world, "blog", WEB).await;
    let report = world.get("/stacks/shop/report?since=10m").await.json();
    assert_eq!(
        (&report["Step"], &report["Marks"][0]["Text"]),
        (&json!(60), &json!("release of revision 1")),
        "{report}"
    );
    assert_eq!(report["Marks"].as_array().unwrap().len(), 1);

    for query in ["since=1h&until=2h", "until=800h", "since=2", "step=90", "step=0", "since=720h&step=60", "points=0"] {
        let status = world.get(&format!("/stacks/shop/report?{query}")).await.status;
        assert_eq!(status, StatusCode::BAD_REQUEST, "{query}");
    }
    assert_eq!(world.get("/stacks/none/report").await.status, StatusCode::NOT_FOUND);
    let token = world.post("/tokens/create", json!({ "Name": "ci", "Stacks": ["shop"] })).await.json();
    let status = async |path| world.open_as(token["Token"].as_str(), Method::GET, path, Vec::new()).await.status();
    assert_eq!(status("/stacks/blog/report").await, StatusCode::FORBIDDEN);
    assert_eq!(status("/services/blog_web/report").await, StatusCode::NOT_FOUND);
    world.cluster.cut_off();
    assert_eq!(status("/services/shop_web/report").await, StatusCode::OK);
    let login = world.open_as(token["Token"].as_str(), Method::POST, "/ui/session", Vec::new()).await;
    assert_eq!(login.status(), StatusCode::OK);
}
