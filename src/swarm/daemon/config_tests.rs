//! Parsing of `daemon.json`, and its precedence against flags.

use super::*;
use clap::Parser;

const FULL: &str = r#"{
  "data-root": "/srv/swarm", "exec-root": "/run/other", "hosts": ["unix:///run/a.sock"], "group": "ops",
  "tls-san": ["a.example"], "insecure-registries": ["reg.lan:5000"], "labels": ["zone=a"],
  "node-generic-resources": ["gpu=1"], "data-path-shards": 3, "no-big-tso": true,
  "log-level": "warn", "log-format": "json", "tlsverify": true, "live-restore": true
}
"#;

pub fn flags(line: &str) -> DaemonArgs {
    #[derive(Parser)]
    struct Cli {
        #[command(flatten)]
        args: DaemonArgs,
    }
    Cli::parse_from(std::iter::once("daemon").chain(line.split_whitespace())).args
}

fn merged(line: &str, file: &[u8]) -> DaemonArgs {
    merge(&flags(line), parse(file).unwrap())
}

#[test]
fn the_file_replaces_every_default() {
    let args = merged("", FULL.as_bytes());
    let changed = changes_that_need_a_restart(&flags(""), &args).join(" ");
    let expected =
        "data-root exec-root hosts group tls-san labels node-generic-resources data-path-shards no-big-tso log-format";
    assert_eq!(changed, expected);
    assert_eq!((args.data_dir.to_str(), args.log_level.as_str()), (Some("/srv/swarm"), "warn"));
    assert_eq!(args.insecure_registries, ["reg.lan:5000"]);
    assert_eq!(merged("", br#"{"debug": true, "log-level": "warn"}"#).log_level, "debug");
}

#[test]
fn flags_override_the_file_even_when_they_repeat_a_default() {
    let line = "--data-dir /var/lib/swarm --run-dir /run/swarm -H fd:// -G docker --tlscacert /a --tlscert /b --tlskey /c \
                --insecure-registry other --label zone=b --node-generic-resource gpu=2 --data-path-shards 1 --no-big-tso \
                --log-level info --log-format text";
    assert_eq!(format!("{:?}", merged(line, FULL.as_bytes())), format!("{:?}", flags(line)));
}

#[test]
fn editors_do_not_change_the_meaning() {
    let windows = format!("\u{feff}{}", FULL.replace('\n', "\r\n"));
    let little: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let big: Vec<u8> = windows.encode_utf16().flat_map(u16::to_be_bytes).collect();
    for variant in [windows.as_bytes(), &little, &big] {
        assert_eq!(format!("{:?}", parse(variant).unwrap()), format!("{:?}", parse(FULL.as_bytes()).unwrap()));
    }
    assert_eq!(format!("{:?}", parse(b" \n").unwrap()), format!("{:?}", File::default()));
}

#[test]
fn mistakes_are_named_with_a_remedy() {
    for (text, message) in [
        (r#"{"insecure-registry": []}"#, r#"did you mean "insecure-registries"?"#),
        (r#"{"Log_Level": "warn"}"#, r#"did you mean "log-level"?"#),
        (r#"{"data-dir": "/srv"}"#, r#"did you mean "data-root"?"#),
        (r#"{"storage-driver": "zfs"}"#, r#"unknown key "storage-driver": remove it; the supported keys are "#),
        ("{\n\"labels\": \"a=b\"}", "expected a sequence at line 2"),
        (r#"{"group": "a", "group": "b"}"#, "duplicate field `group`"),
        (r#"{"debug": true,}"#, "trailing commas are not allowed"),
        ("[]", "expected a map"),
        (r#"{"data-root": "srv"}"#, r#""data-root" must be an absolute path"#),
        (r#"{"tlskey": "/k"}"#, "must be set together"),
        (r#"{"tlsverify": false}"#, "always use TLS"),
        (r#"{"log-level": "verbose"}"#, "must be error, warn"),
        (r#"{"insecure-registries": ["reg/path"]}"#, "use HOST, HOST:PORT or a subnet"),
        (r#"{"registry-mirrors": ["mirror.lan"]}"#, "starts with https://"),
        (r#"{"data-path-shards": 0}"#, "must be from 1"),
        (r#"{"hosts": []}"#, "at least one"),
    ] {
        let error = parse(text.as_bytes()).unwrap_err().to_string();
        assert!(error.contains(message), "{text}: {error}");
    }
}

#[test]
fn a_named_file_must_exist_and_be_small() {
    let error = |path: &str| load(Some(Path::new(path))).unwrap_err().to_string();
    assert!(error("/nonexistent/daemon.json").starts_with("/nonexistent/daemon.json: cannot read"));
    assert!(error("/dev/zero").contains("larger than 1 MiB"));
}

#[test]
fn the_default_log_driver_is_checked_with_its_options() {
    let file = br#"{"log-driver": "gelf", "log-opts": {"tag": "a=b"}}"#;
    assert!(merged("", file).default_log_driver().unwrap_err().starts_with("log-opts.gelf-address: is required"));
    assert_eq!(merged("--log-driver syslog", file).default_log_driver().unwrap().options["tag"], "a=b");
}
