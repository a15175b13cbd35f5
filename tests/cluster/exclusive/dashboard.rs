//! The dashboard in Chromium. The steps are in `src/ui/e2e`; this starts the clusters that they use.

use serde_json::json;

use crate::harness::registry::{LOGIN, Registry};
use crate::harness::{Cluster, browser};

/// Three managers with TLS listeners, the images `app:1` and `app:2`, and the backup target `offsite`.
fn cluster(scenario: &str) -> Cluster {
    let cluster = Cluster::up_with(scenario, 3, &["-H", "tcp://0.0.0.0:2376", "--insecure-registry", "10.0.0.0/8"]);
    cluster.load_app(1);
    cluster.load_app(2);
    crate::stack_restore::create_target(&cluster);
    cluster
}

#[test]
fn the_dashboard_operates_a_cluster_and_survives_its_faults() {
    prereq::require!("node", "chromium", "restic");
    if browser::is_built() {
        cluster("dashboard").browse("main.ts", &json!({}));
    }
}

mod long {
    use super::*;

    #[test]
    #[ignore = "a long scenario"]
    fn a_stack_s_page_agrees_with_the_status_through_releases_restores_and_outages() {
        prereq::require!("node", "chromium", "restic", "docker-registry");
        if browser::is_built() {
            let cluster = cluster("application");
            let registry = Registry::start(&cluster);
            cluster.browse(
                "application/main.ts",
                &json!({ "registry": registry.name, "user": LOGIN.0, "password": LOGIN.1 }),
            );
        }
    }
}
