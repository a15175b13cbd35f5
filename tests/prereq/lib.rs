//! Prerequisites of tests: external programs, data sets and kernel features.
//!
//! Rust's test harness cannot skip a test at run time, so a test that lacks something returns early and records that
//! here. `make test` prints the records when it ends. With `CI` set, a missing program fails the test.
#![forbid(unsafe_code)]

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Names the file to which skipped tests are appended, one per line.
const SKIP_LOG_VARIABLE: &str = "SWARM_SKIP_LOG";
/// The oldest docker CLI that has every flag the tests use.
const DOCKER_MAJOR_MIN: u32 = 28;
/// The tests that read other projects' files, which a clone does not have.
const OUTSIDE_DATA_TESTS: &[&str] = &[
    "real_files_are_read_as_docker_reads_them",
    "every_file_is_deployed_or_refused_with_a_reason",
    "no_key_of_a_file_is_dropped_without_a_word",
    "responses_are_checked_against_the_published_definitions",
    "the_validator_finds_what_is_wrong",
];

/// Skips the calling test, by returning from it, unless all the named programs are installed.
#[macro_export]
macro_rules! require {
    ($($program:expr),+) => {
        if $($crate::program($program).is_none())|+ {
            return;
        }
    };
}

/// Where `scripts/setup.sh` puts what it does not install system-wide.
pub fn tools_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../target/tools")
}

/// The path of a program. If it is not installed, the calling test is recorded as skipped.
pub fn program(name: &str) -> Option<PathBuf> {
    let found = find(name);
    if found.is_none() {
        let version = if name == "docker" { format!(" {DOCKER_MAJOR_MIN} or later") } else { String::new() };
        missing(&format!("{name}{version} is not in target/tools or PATH"));
    }
    found
}

/// The path of a program that the test has already asked for with [`require!`].
#[track_caller]
pub fn tool(name: &str) -> PathBuf {
    find(name).unwrap_or_else(|| panic!("{name} is not installed: start the test with prereq::require!({name:?})"))
}

/// The major version of a docker CLI.
pub fn docker_major(docker: &Path) -> Option<u32> {
    let output = Command::new(docker).arg("--version").output().ok()?;
    String::from_utf8_lossy(&output.stdout).strip_prefix("Docker version ")?.split('.').next()?.parse().ok()
}

/// Records that the calling test, or a part of it, is skipped for want of something that can be installed.
///
/// # Panics
/// If `CI` is set.
#[track_caller]
pub fn missing(reason: &str) {
    assert!(!is_ci(std::env::var("CI").ok().as_deref()), "{reason}, and CI may not skip this test");
    record(reason);
}

/// Records that the calling test is skipped for want of data that is not part of the repository. CI allows that only for
/// the tests in `OUTSIDE_DATA_TESTS`, and only if `variable`, which names the data's directory, is not set.
#[track_caller]
pub fn missing_outside_data(what: &str, variable: &str) {
    assert!(std::env::var_os(variable).is_none(), "{variable} does not name a directory");
    let reason = format!("{what} not found (set {variable})");
    let is_listed = std::thread::current().name().is_some_and(|test| OUTSIDE_DATA_TESTS.contains(&test));
    if is_listed { record(&reason) } else { missing(&reason) }
}

/// Records that the calling test is skipped because the running kernel cannot do it. This is allowed in CI.
pub fn unsupported_kernel(feature: &str) {
    record(&format!("this host does not have {feature}; `make test-vm` runs the test"));
}

fn is_ci(value: Option<&str>) -> bool {
    !matches!(value, None | Some("" | "0" | "false"))
}

fn find(name: &str) -> Option<PathBuf> {
    static DOCKER: std::sync::OnceLock<Option<PathBuf>> = std::sync::OnceLock::new();
    let path = std::env::var_os("PATH").unwrap_or_default();
    let dirs = [tools_dir()].into_iter().chain(std::env::split_paths(&path)).chain(["/usr/sbin".into()]);
    let mut installed = dirs.map(|dir| dir.join(name)).filter(|path| path.is_file());
    if name == "docker" {
        return DOCKER.get_or_init(|| installed.find(|path| docker_major(path) >= Some(DOCKER_MAJOR_MIN))).clone();
    }
    installed.next()
}

fn record(reason: &str) {
    // The test harness names each test's thread after the test.
    let test = std::thread::current().name().unwrap_or("unnamed test").to_owned();
    let binary = std::env::var("NEXTEST_BINARY_ID").map(|id| id + " ").unwrap_or_default();
    let line = format!("SKIPPED {binary}{test}: {reason}\n");
    // Unlike `eprintln!`, a direct write is not captured by `cargo test`.
    std::io::stderr().write_all(line.as_bytes()).expect("stderr is writable");
    if let Some(log) = std::env::var_os(SKIP_LOG_VARIABLE) {
        let file = std::fs::File::options().create(true).append(true).open(&log);
        let written = file.and_then(|mut file| file.write_all(line.as_bytes()));
        written.unwrap_or_else(|error| panic!("cannot append to {}: {error}", log.display()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "the child process of the test below"]
    fn child() {
        unsupported_kernel("feature X");
        require!("sh", "no-such-program");
        panic!("the test went on without its program");
    }

    /// Whether `child` passed, and what it recorded.
    fn run_child(ci: &str) -> (bool, String) {
        let log = std::env::temp_dir().join(format!("swarm-skips-{}-{ci}", std::process::id()));
        let mut command = Command::new(std::env::current_exe().expect("the test binary"));
        command.args(["--ignored", "--exact", "tests::child"]).env_remove("NEXTEST_BINARY_ID");
        let output = command.env("CI", ci).env(SKIP_LOG_VARIABLE, &log).output().expect("the test binary runs");
        let recorded = std::fs::read_to_string(&log).expect("the child wrote its log");
        std::fs::remove_file(log).expect("the log is removable");
        (output.status.success(), recorded)
    }

    #[test]
    fn a_missing_program_is_reported_by_test_name_and_fails_only_in_ci() {
        let kernel = "SKIPPED tests::child: this host does not have feature X; `make test-vm` runs the test\n";
        let program = "SKIPPED tests::child: no-such-program is not in target/tools or PATH\n";
        assert_eq!(run_child("false"), (true, [kernel, program].concat()));
        assert_eq!(run_child("true"), (false, kernel.to_owned()));
    }
}
