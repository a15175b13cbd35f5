//! The client builds without the daemon: `cli` reaches none of its crates, not even through others.

use std::collections::BTreeSet;
use tidy::root;

const DAEMON_ONLY: [&str; 6] = ["api", "axum", "node", "quinn", "redb", "swarm-core"];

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

/// Compiling for Windows would be exact, but needs a cross toolchain and minutes. `make test-windows` does that.
#[test]
fn only_the_platform_module_of_the_client_uses_one_system_s_interfaces() {
    const CRATES: [&str; 9] = ["api-types", "backup", "cli", "client", "compose", "model", "pki", "systemctl", "wire"];
    const NAMES: [&str; 10] = [
        "nix",
        "libc",
        "windows_sys",
        "os::unix",
        "os::linux",
        "os::fd",
        "os::windows",
        "signal::unix",
        "net::UnixStream",
        "UnixListener",
    ];
    let is_part = |c: char| c.is_alphanumeric() || c == '_';
    let mut found = Vec::new();
    for source in tidy::sources(&root()).expect("the source tree is readable") {
        let is_client = CRATES.iter().any(|name| source.path.starts_with(&format!("src/{name}/")));
        if is_client && source.is_rust() && !source.is_test() && !source.path.starts_with("src/cli/platform/") {
            let code = source.code();
            let uses = |name: &&&str| {
                let is_whole =
                    |at: usize| !code[..at].ends_with(is_part) && !code[at + name.len()..].starts_with(is_part);
                code.match_indices(**name).any(|(at, _)| is_whole(at))
            };
            found.extend(NAMES.iter().filter(uses).map(|name| format!("{}: {name}", source.path)));
        }
    }
    assert_eq!(found, [""; 0], "move this into cli::platform, with a version for each system");
}
