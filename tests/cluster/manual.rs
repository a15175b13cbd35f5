//! The commands of the manual's quickstart page, run as they are written.

use crate::harness::{Cluster, SWARM, assert_success};
use std::path::Path;
use std::process::{Command, Stdio};

const PAGE: &str = include_str!("../../docs/quickstart.md");
/// The page waits in `until` loops, which have no limit of their own.
const LIMIT_SECONDS: &str = "200";

#[test]
fn the_getting_started_page_works_from_top_to_bottom() {
    prereq::require!("curl");
    let blocks: Vec<&str> = PAGE.split("```sh\n").skip(1).filter_map(|rest| rest.split("```").next()).collect();
    let name = Cluster::name_of("tour");
    let script = blocks.concat().replace("tour", &name);
    assert!(script.contains("swarm dev up") && script.contains("swarm dev down"), "{script}");

    let binaries = Path::new(SWARM).parent().expect("a directory").display();
    let path = format!("{binaries}:{}", std::env::var("PATH").expect("PATH is set"));
    let output = Command::new("timeout")
        .args([LIMIT_SECONDS, "bash", "-exc", &script])
        .current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../.."))
        .env("PATH", path)
        .env_remove("SWARM_HOST")
        .stdin(Stdio::null())
        .output()
        .expect("bash runs");
    if !output.status.success() {
        Command::new(SWARM).args(["dev", "down", "--name", &name]).status().expect("swarm runs");
    }
    assert_success("the quickstart page", &output);
}
