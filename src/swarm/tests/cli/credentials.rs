//! Credentials for registries are kept, found and forgotten as docker's client does it: each reads what the other wrote.

use crate::daemon::Daemon;
use crate::{docker, swarm};
use serde_json::{Value, json};
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

const SERVER: &str = "host:5000";

/// A credential helper (protocol of docker-credential-helpers) that keeps each server's credentials in a file.
const HELPER: &str = r#"#!/bin/sh
folder=$(dirname "$0")
input=$(cat)
case $1 in
store)
    server=$(printf %s "$input" | sed 's/.*"ServerURL":"\([^"]*\)".*/\1/')
    printf %s "$input" > "$folder/$server.kept" ;;
get)
    cat "$folder/$input.kept" 2>/dev/null || { echo 'credentials not found in native keychain'; exit 1; } ;;
erase) rm -f "$folder/$input.kept" ;;
esac
"#;

/// Runs a client with a home of its own; what it printed and whether it was content.
fn run(daemon: &Daemon, program: &Path, home: &Path, words: &[&str], input: &str) -> (String, bool) {
    let path = format!("{}:{}", home.display(), std::env::var("PATH").unwrap_or_default());
    let mut command = Command::new(program);
    command.arg("-H").arg(daemon.host()).args(words).env_clear().env("HOME", home).env("PATH", path);
    let mut child =
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("it starts");
    // It may not read.
    let _ = child.stdin.take().expect("piped").write_all(input.as_bytes());
    let done = child.wait_with_output().expect("it ends");
    (String::from_utf8_lossy(&done.stdout).into_owned(), done.status.success())
}

fn home(config: &Value) -> tempfile::TempDir {
    let home = tempfile::tempdir().expect("a home");
    std::fs::create_dir(home.path().join(".docker")).expect("it is new");
    std::fs::write(home.path().join(".docker/config.json"), config.to_string()).expect("it is writable");
    let helper = home.path().join("docker-credential-test");
    std::fs::write(&helper, HELPER).expect("it is writable");
    std::fs::set_permissions(&helper, PermissionsExt::from_mode(0o755)).expect("it is ours");
    home
}

fn config(home: &Path) -> Value {
    let text = std::fs::read_to_string(home.join(".docker/config.json")).expect("a configuration");
    serde_json::from_str(&text).expect("JSON")
}

#[test]
fn what_one_client_keeps_the_other_finds() {
    let daemon = Daemon::start();
    let clients: Vec<PathBuf> = [Some(swarm()), docker()].into_iter().flatten().collect();
    let log_in = ["login", "-u", "ann", "--password-stdin", SERVER];
    let auth = json!({ "username": "ann", "password": "s3cret", "serveraddress": SERVER });
    for settings in
        [json!({ "psFormat": "x" }), json!({ "credsStore": "test" }), json!({ "credHelpers": { SERVER: "test" } })]
    {
        for keeps in &clients {
            let home = home(&settings);
            let home = home.path();
            let kept = home.join(format!("{SERVER}.kept"));
            let said = run(&daemon, keeps, home, &log_in, "s3cret\n");
            assert_eq!(said, ("Login Succeeded\n".to_owned(), true), "{settings}");
            let with_helper = settings.get("psFormat").is_none();
            assert_eq!(kept.exists(), with_helper, "{settings}");
            for (key, value) in settings.as_object().expect("an object") {
                assert_eq!(config(home).get(key), Some(value), "what else is in the file stays");
            }
            daemon.take_auths();
            for finds in &clients {
                let (_, done) = run(&daemon, finds, home, &["push", "host:5000/team/web:1"], "");
                assert!(done, "{}", finds.display());
                assert_eq!(daemon.take_auths(), std::slice::from_ref(&auth), "{settings}: {}", finds.display());
            }
            let (said, done) = run(&daemon, keeps, home, &["logout", SERVER], "");
            assert_eq!((said.as_str(), done), ("Removing login credentials for host:5000\n", true));
            assert!(!kept.exists() && config(home).pointer("/auths/host:5000").is_none(), "{}", config(home));
        }
    }
}

#[test]
fn a_broken_helper_keeps_nobody_from_public_images_and_a_login_from_being_believed() {
    let daemon = Daemon::start();
    let home = home(&json!({ "credsStore": "missing" }));
    let (said, done) = run(&daemon, &swarm(), home.path(), &["pull", "-q", "host:5000/team/web:1"], "");
    assert_eq!((said.as_str(), done), ("host:5000/team/web:1\n", true));
    assert!(daemon.take_auths().is_empty());
    let log_in = ["login", "-u", "ann", "--password-stdin", SERVER];
    assert!(!run(&daemon, &swarm(), home.path(), &log_in, "s3cret\n").1);
    assert!(!run(&daemon, &swarm(), home.path(), &["logout", SERVER], "").1);
}

#[test]
fn a_login_that_cannot_ask_says_what_to_give() {
    let daemon = Daemon::start();
    let home = home(&json!({}));
    for words in [&["login"][..], &["login", "--password-stdin"], &["login", "-u", "a", "-p", "b", "--password-stdin"]]
    {
        for client in [Some(swarm()), docker()].into_iter().flatten() {
            let (said, done) = run(&daemon, &client, home.path(), words, "");
            assert!(!done && said.is_empty(), "{words:?}: {said}");
        }
    }
    assert!(daemon.take_requests().is_empty());
}

#[test]
fn docker_auth_config_comes_before_the_file() {
    let daemon = Daemon::start();
    // ann:file
    std::fs::create_dir(daemon.home().join(".docker")).expect("it is new");
    let file = json!({ "auths": { SERVER: { "auth": "YW5uOmZpbGU=" } } }).to_string();
    std::fs::write(daemon.home().join(".docker/config.json"), file).expect("it is writable");
    // ci:variable
    let variable = |server: &str| json!({ "auths": { server: { "auth": "Y2k6dmFyaWFibGU=" } } }).to_string();
    for (value, password, warning) in [
        (variable(SERVER), "variable", ""),
        (variable("other.test"), "file", ""),
        ("{secret".to_owned(), "file", "WARNING: ignoring DOCKER_AUTH_CONFIG: not valid JSON\n"),
    ] {
        let words = ["push", "host:5000/team/web:1"].map(str::to_owned);
        let mut command = crate::command(&daemon.host(), &daemon, &swarm(), &words);
        let done = command.env("DOCKER_AUTH_CONFIG", &value).output().expect("it runs");
        assert_eq!(String::from_utf8_lossy(&done.stderr), warning, "{value}");
        assert_eq!(daemon.take_auths()[0]["password"], password, "{value}");
    }
}
