//! Execs leave no files in the run directory, which is a tmpfs with a fixed number of inodes on real hosts.

use crate::support::{Host, LONG};
use futures_util::future::join_all;
use runtime::spec::ProcessSpec;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

fn files(directory: &Path) -> BTreeSet<PathBuf> {
    let paths = std::fs::read_dir(directory).expect("a directory").map(|entry| entry.expect("an entry").path());
    paths.flat_map(|path| if path.is_dir() { files(&path) } else { [path].into() }).collect()
}

async fn wait_for_files(directory: &Path, expected: &BTreeSet<PathBuf>) {
    let deadline = Instant::now() + LONG;
    while files(directory) != *expected {
        assert!(Instant::now() < deadline, "{:?}", &files(directory) ^ expected);
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test]
async fn no_file_remains_after_concurrent_or_failed_execs_or_a_recovery() {
    let host = Host::new().await;
    host.run("a", &host.spec(&["sleep", "1000"])).await;
    let run_dir = host.dir.path().join("run/a");
    let before = files(&run_dir);
    for (command, tty) in [("true", false), ("true", true), ("missing", false), ("missing", true)] {
        let process = ProcessSpec { args: vec![command.to_owned()], tty, ..ProcessSpec::default() };
        let series = async |_| {
            for _ in 0..5 {
                let error = host.containers.exec("a", &process).await.err();
                assert_eq!(error.is_some(), command == "missing", "{error:?}");
            }
        };
        join_all((0..4).map(series)).await;
        wait_for_files(&run_dir, &before).await;
    }
    std::fs::write(run_dir.join("rt/c/tenant-notify-1.sock"), "").expect("write");
    host.containers.recover(vec!["a".to_owned()]).await.expect("recover");
    wait_for_files(&run_dir, &before).await;
}
