//! The client builds without the daemon: `cli` reaches none of its crates, not even through others.

use std::collections::BTreeSet;
use tidy::root;

const DAEMON_ONLY: [&str; 5] = ["api", "axum", "node", "quinn", "redb"];

fn read(path: &str) -> String {
    std::fs::read_to_string(root().join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// The direct dependencies of every version of `package`, for all features and targets.
fn dependencies<'a>(lock: &'a str, package: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    let head = format!("name = \"{package}\"\n");
    let entries = lock.split("[[package]]\n").filter(move |entry| entry.starts_with(&head));
    entries.flat_map(str::lines).filter_map(|line| line.strip_prefix(" \"")?.split([' ', '"']).next())
}

fn daemon_crates_below(package: &str) -> Vec<&'static str> {
    let lock = read("Cargo.lock");
    let (mut reached, mut queue) = (BTreeSet::new(), vec![package]);
    while let Some(package) = queue.pop() {
        // The lock file lists optional dependencies too. The second test covers this one.
        let used = dependencies(&lock, package).filter(|used| (package, *used) != ("api-types", "axum"));
        queue.extend(used.filter(|used| reached.insert(*used)));
    }
    DAEMON_ONLY.into_iter().filter(|name| reached.contains(name)).collect()
}

#[test]
fn the_client_does_not_depend_on_the_daemon() {
    assert_eq!(daemon_crates_below("swarm"), DAEMON_ONLY, "the lock file was not understood");
    assert_eq!(daemon_crates_below("cli"), [""; 0], "\"cargo tree -p cli -i NAME\" shows the path");
}

#[test]
fn the_client_takes_the_api_types_without_axum() {
    let types = read("src/api-types/Cargo.toml");
    assert!(types.lines().any(|line| line.starts_with("axum") && line.contains("optional = true")));
    assert!(!types.lines().any(|line| line.starts_with("default")), "api-types has default features");
    for path in ["Cargo.toml", "src/cli/Cargo.toml"] {
        assert!(!read(path).lines().any(|line| line.contains("api-types") && line.contains("server")), "{path}");
    }
}
