//! The dashboard in Chromium. The steps are in `src/ui/e2e`; this starts the cluster that they use.

use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::json;

use crate::harness::{Cluster, SWARM, http, tool};

#[test]
fn the_dashboard_operates_a_cluster_and_survives_its_faults() {
    prereq::require!("node", "chromium", "restic");
    let ui = Path::new(env!("CARGO_MANIFEST_DIR")).join("../ui");
    if !ui.join("dist/index.html").exists() || !ui.join("node_modules").exists() {
        return prereq::missing("the dashboard is not built (run make ui)");
    }
    let cluster = Cluster::up_with("dashboard", 3, &["-H", "tcp://0.0.0.0:2376"]);
    let page = http::api(&cluster.host(1).socket, "GET", "/ui/", None).expect("the daemon responds");
    assert_eq!(page.status, 200, "{}", page.text());
    cluster.load_app(1);
    cluster.load_app(2);
    crate::stack_restore::create_target(&cluster);
    let certificates = cluster.dir.path().join("admin").display().to_string();
    cluster.swarm(1, &["token", "create", "--cert", &certificates, "admin"]);

    let hosts = cluster.hosts.iter().map(|host| {
        json!({ "index": host.index, "name": format!("{}-{}", cluster.name, host.index), "address": host.address })
    });
    let setup = json!({
        "binary": SWARM, "name": cluster.name, "socket": cluster.docker_host(1), "certificates": certificates,
        "hosts": hosts.collect::<Vec<_>>(),
    });
    let mut node = Command::new(tool("node"));
    node.current_dir(ui).args(["e2e/main.ts", &setup.to_string()]).stdin(Stdio::null());
    let status = cluster.within(1, || node.status().expect("node starts"));
    assert!(status.success(), "the browser test failed; its output is above");
}
