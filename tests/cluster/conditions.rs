//! A problem of a host is reported by `swarm status`, and goes away with its cause.

use crate::harness::{Cluster, wait_for, wait_until};
use std::time::Duration;

/// A node checks its host every 10 s, and reports what it finds twice in a row.
const REPORTED_WITHIN: Duration = Duration::from_secs(40);

mod long {
    use super::*;

    #[test]
    #[ignore = "a long scenario"]
    fn a_nearly_full_disk_is_reported_until_space_is_freed() {
        Cluster::limit_disk("pressure", 1, "size=200m");
        let cluster = Cluster::up("pressure", 1);
        cluster.swarm(1, &["status"]);

        let filler = cluster.host(1).data.join("filler");
        let disk = nix::sys::statvfs::statvfs(&cluster.host(1).data).expect("the directory exists");
        let bytes = (disk.blocks_available() - disk.blocks() / 20) * disk.fragment_size();
        std::fs::write(&filler, vec![1; bytes.try_into().expect("200 MB fit")]).expect("5% stay free");
        let status = wait_for("the status needs attention", REPORTED_WITHIN, || {
            Some(cluster.try_swarm(1, &["status"])).filter(|output| output.status.code() == Some(2))
        });
        let report = String::from_utf8_lossy(&status.stdout);
        assert!(report.contains("DiskPressure"), "{report}");

        std::fs::remove_file(filler).expect("the filler exists");
        wait_until("the status is good again", REPORTED_WITHIN, || cluster.try_swarm(1, &["status"]).status.success());
    }
}
