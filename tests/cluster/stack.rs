//! A stack as a whole: refused without a trace, deployed, changed, and brought back with all that belongs to it.

use crate::harness::{Cluster, Probe as _, SOON, wait_until};

const STACK: &str = "
services:
  web:
    image: app:1
    stop_grace_period: 1s
    networks: [back]
    secrets: [key]
    configs: [{source: conf, target: /etc/app.conf}]
    deploy:
      replicas: 2
      update_config: {parallelism: 0, monitor: 100ms}
      rollback_config: {parallelism: 0, monitor: 100ms}
  worker:
    image: app:2
    stop_grace_period: 1s
    networks: [back]
    secrets: [key]
networks: {back: {}}
secrets: {key: {file: ./key}}
configs: {conf: {file: ./conf}}
";

/// Waits until the tasks of the service run with this secret, and this config where it has one.
fn all_have(cluster: &Cluster, service: &str, count: usize, content: &str) {
    wait_until(&format!("{service} runs with {content:?}"), SOON, || {
        let tasks = cluster.running(1, service);
        let file =
            |pid: u32, path: &str| std::fs::read_to_string(format!("/proc/{pid}/root{path}")).unwrap_or_default();
        let has = |pid: u32| {
            file(pid, "/run/secrets/key") == content && (service != "shop_web" || file(pid, "/etc/app.conf") == content)
        };
        tasks.len() == count && tasks.iter().all(|task| has(task.pid))
    });
}

fn names(cluster: &Cluster, path: &str) -> Vec<String> {
    let found = cluster.api(1, path);
    let name =
        |object: &serde_json::Value| object["Spec"]["Name"].as_str().or(object["Name"].as_str()).map(str::to_owned);
    let mut names: Vec<String> = found.as_array().into_iter().flatten().filter_map(name).collect();
    names.retain(|name| name.starts_with("shop_"));
    names
}

#[test]
fn a_stack_is_deployed_whole_or_not_at_all_and_goes_back_as_a_whole() {
    let cluster = Cluster::up("stack", 3);
    cluster.load_app(1);
    cluster.load_app(2);
    let write = |name: &str, text: &str| std::fs::write(cluster.dir.path().join(name), text).expect("it is writable");
    let contents = |text: &str| ["key", "conf"].map(|name| write(name, text));
    contents("first");

    // The port is taken by a service that is not the stack's: only the cluster can know.
    cluster.swarm(1, &["service", "create", "--detach", "--name", "other", "-p", "8081:8080", "app:1"]);
    let impossible = STACK.replace("  worker:\n", "  worker:\n    ports: ['8081:8080']\n");
    write("shop.yml", &impossible);
    let file = cluster.dir.path().join("shop.yml").display().to_string();
    let refused = cluster.try_swarm(2, &["stack", "deploy", "--resolve-image=never", "-c", &file, "shop"]);
    let words = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert!(!refused.status.success() && words.contains("port '8081' is already in use by service 'other'"), "{words}");
    for path in ["/services", "/networks", "/secrets", "/configs"] {
        assert_eq!(names(&cluster, path), [""; 0], "{path} after a refusal");
    }

    cluster.deploy(2, "shop", STACK);
    all_have(&cluster, "shop_web", 2, "first");
    all_have(&cluster, "shop_worker", 1, "first");
    contents("second");
    let worker = STACK.find("  worker:").expect("it is there");
    let changed = format!("{}networks:{}", &STACK[..worker], STACK.rsplit_once("networks:").expect("the last").1);
    write("shop.yml", &changed);
    cluster.swarm(3, &["stack", "deploy", "--resolve-image=never", "--prune", "-c", &file, "shop"]);
    all_have(&cluster, "shop_web", 2, "second");
    assert_eq!(names(&cluster, "/services"), ["shop_web"]);

    let refused = cluster.try_swarm(1, &["stack", "rollback", "shop"]);
    assert!(String::from_utf8_lossy(&refused.stderr).contains("--accept secret-reverted"), "{refused:?}");
    let said = cluster.swarm(1, &["stack", "rollback", "--accept=secret-reverted", "shop"]);
    assert!(said.contains("Creating service shop_worker\n") && said.contains("Updating secret shop_key\n"), "{said}");
    all_have(&cluster, "shop_web", 2, "first");
    all_have(&cluster, "shop_worker", 1, "first");
    // The files of then are what runs: nothing differs, and to deploy them changes nothing.
    contents("first");
    write("shop.yml", STACK);
    let diff = ["stack", "diff", "--resolve-image=never", "-c", &file, "shop"];
    assert_eq!(cluster.swarm(1, &diff), "");
    cluster.deploy(3, "shop", STACK);
    write("conf", "other");
    let differs = cluster.try_swarm(2, &diff);
    let said = String::from_utf8_lossy(&differs.stdout).into_owned();
    assert!(
        differs.status.code() == Some(1) && said.contains("    -first\n") && said.contains("    +other\n"),
        "{said}"
    );
    let history = cluster.swarm(2, &["stack", "history", "-q", "shop"]);
    assert_eq!(history, "3\n2\n1\n");
    let removed = cluster.swarm(2, &["stack", "rm", "shop"]);
    assert!(removed.contains("Removing history of stack shop (3 revisions)\n"), "{removed}");
    assert!(!cluster.try_swarm(1, &["stack", "history", "shop"]).status.success());
}
