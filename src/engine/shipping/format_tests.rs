//! The expected values of fluentd, gelf and syslog are those that `tests/docker/probes/log_drivers.py` compares with
//! Docker 28's.

use super::format::Format;
use runtime::container::{LogEntry, LogPart, LogPosition, Output};
use serde_json::{Value, json};
use std::io::Read as _;
use swarm_core::logging::Container;
use swarm_core::model::{Labels, LogDriver};

const ID: &str = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";
/// 2023-11-14T22:13:20.123456789Z
const TIME_NS: u64 = 1_700_000_000_123_456_789;
const ATTRIBUTES: &str = r"labels=team labels-regex=^x env=_A env-regex=^APP_\w tag={{.DaemonName}}/{{.ImageName}}";

fn pairs(text: &str) -> Labels {
    text.split(' ').filter_map(|pair| pair.split_once('=')).map(|(key, value)| (key.into(), value.into())).collect()
}

pub(super) fn format(name: &str, options: &str) -> Format {
    let container = Container {
        id: ID.to_owned(),
        name: "web".to_owned(),
        image_id: "sha256:ff".to_owned(),
        image_name: "app:1".to_owned(),
        command: vec!["sh".to_owned(), "-c".to_owned(), "true".to_owned()],
        env: ["_A=1", "APP_B=2\n3", "C=no"].map(str::to_owned).into(),
        labels: pairs("team=blue x.y=z other=no com.docker.stack.namespace=shop"),
        hostname: "node1".to_owned(),
    };
    let driver = LogDriver { name: name.to_owned(), options: pairs(options) };
    Format::new(&driver, &container, 1_500_000_000).expect("valid options").expect("a driver that ships")
}

pub(super) fn entry(text: &str) -> LogEntry {
    let position = LogPosition { number: 7, time_ns: TIME_NS, offset: 0 };
    LogEntry { position, stream: Output::Stdout, text: text.to_owned(), part: None }
}

fn encode(format: &Format, entry: &LogEntry) -> Vec<u8> {
    let mut out = Vec::new();
    format.encode(entry, &mut out).expect("encoded");
    out
}

fn read_map(bytes: &mut &[u8]) -> Value {
    let count = rmp::decode::read_map_len(bytes).expect("a map");
    let mut text = || {
        let (text, rest) = rmp::decode::read_str_from_slice(*bytes).expect("a string");
        *bytes = rest;
        text.to_owned()
    };
    (0..count).map(|_| (text(), text())).collect()
}

#[test]
fn fluentd_gets_dockers_record() {
    let message = encode(&format("fluentd", ATTRIBUTES), &entry(""));
    let mut rest = message.strip_prefix(b"\x94\xacdocker/app:1\xce\x65\x53\xf1\x00").expect("tag and seconds");
    let record = json!({
        "container_id": ID, "container_name": "/web", "source": "stdout", "log": "",
        "team": "blue", "x.y": "z", "_A": "1", "APP_B": "2\n3",
    });
    assert_eq!((read_map(&mut rest), rest), (record, &b"\x80"[..]));

    let format = format("fluentd", "fluentd-request-ack=1 fluentd-sub-second-precision=1");
    let part =
        LogEntry { stream: Output::Stderr, part: Some(LogPart { first: 6, ordinal: 2, last: true }), ..entry("x") };
    let message = encode(&format, &part);
    let mut rest =
        message.strip_prefix(b"\x94\xac0123456789ab\xd7\0\x65\x53\xf1\0\x07\x5b\xcd\x15").expect("EventTime");
    let record = json!({
        "container_id": ID, "container_name": "/web", "source": "stderr", "log": "x", "partial_message": "true",
        "partial_id": format!("{ID:.48}0000000000000006"), "partial_ordinal": "2", "partial_last": "true",
    });
    assert_eq!([read_map(&mut rest), read_map(&mut rest)], [record, json!({ "chunk": format.chunk(&part) })]);
}

#[test]
fn gelf_gets_dockers_fields() {
    let format = format("gelf", &format!("gelf-address=tcp://a:1 {ATTRIBUTES}"));
    let message = encode(&format, &LogEntry { stream: Output::Stderr, ..entry("\"café\"\0") });
    let expected = json!({
        "version": "1.1", "host": "node1", "short_message": "\"café\"\0", "timestamp": 1_700_000_000.123, "level": 3,
        "_container_id": ID, "_container_name": "web", "_image_id": "sha256:ff", "_image_name": "app:1",
        "_command": "sh -c true", "_tag": "docker/app:1", "_created": "1970-01-01T00:00:01.5Z",
        "_team": "blue", "_x.y": "z", "_A": "1", "_APP_B": "2\n3",
    });
    assert_eq!(serde_json::from_slice::<Value>(message.strip_suffix(b"\0").expect("a NUL")).expect("JSON"), expected);
    assert_eq!(encode(&format, &entry("")), b"");
}

#[test]
fn gelf_datagrams_are_compressed_and_chunked() {
    let text: String = (10_000..13_000).map(|number| format!("{number},")).collect();
    for compression in ["", "zlib", "none"] {
        let format = format("gelf", &format!("gelf-address=udp://a:1 gelf-compression-type={compression}"));
        let message = encode(&format, &entry(&text));
        let chunks = format.datagrams(message.clone()).expect("compressed").expect("it fits");
        for (index, chunk) in (0..).zip(&chunks) {
            assert_eq!(chunk[..12], [&[0x1e, 0x0f], &chunks[0][2..10], &[index, chunks.len() as u8]].concat());
        }
        assert_eq!(chunks[0].len(), 1420);
        let (joined, mut plain) =
            (chunks.iter().flat_map(|chunk| &chunk[12..]).copied().collect::<Vec<_>>(), Vec::new());
        let read = match compression {
            "" => flate2::read::GzDecoder::new(&joined[..]).read_to_end(&mut plain),
            "zlib" => flate2::read::ZlibDecoder::new(&joined[..]).read_to_end(&mut plain),
            _ => joined.as_slice().read_to_end(&mut plain),
        };
        assert!(read.is_ok() && plain == message, "{compression}");
    }
    let format = format("gelf", "gelf-address=udp://a:1 gelf-compression-type=none");
    assert_eq!(format.datagrams(vec![0; 128 * 1408 + 1]).expect("not compressed"), None);
}

#[test]
fn syslog_has_dockers_four_formats() {
    for (options, start, end) in [
        ("", "<30>Nov 1", " t[PID]: hi\n"),
        ("syslog-format=rfc3164 syslog-facility=local3", "<158>Nov 1", ":20 node1 t[PID]: hi\n"),
        ("syslog-format=rfc5424", "<30>1 2023-11-1", " node1 t PID t - hi\n"),
        ("syslog-format=rfc5424micro", "<30>1 2023-11-1", " node1 t PID t - hi\n"),
    ] {
        let over = |scheme: &str| {
            let format = format("syslog", &format!("syslog-address={scheme}://a tag=t {options}"));
            String::from_utf8(encode(&format, &entry("hi"))).expect("UTF-8")
        };
        let (message, end) = (over("tcp"), end.replace("PID", &std::process::id().to_string()));
        assert!(message.starts_with(start) && message.ends_with(&end), "{message}");
        assert_eq!(message.contains(":20.123456"), options.ends_with("micro"));
        let length = if options.contains("5424") { format!("{} ", message.len()) } else { String::new() };
        assert_eq!(over("tcp+tls"), length + &message);
    }
}

#[test]
fn a_value_with_a_newline_stays_one_journal_field() {
    let message = String::from_utf8(encode(&format("journald", ATTRIBUTES), &entry("hi"))).expect("UTF-8");
    let expected = format!(
        "PRIORITY=6\nMESSAGE=hi\nSYSLOG_TIMESTAMP=2023-11-14T22:13:20.123456789Z\nCONTAINER_LOG_ORDINAL=7\nA=1\n\
         APP_B\n\x03\0\0\0\0\0\0\x002\n3\nCONTAINER_ID=0123456789ab\nCONTAINER_ID_FULL={ID}\nCONTAINER_LOG_EPOCH={ID}\n\
         CONTAINER_NAME=web\nCONTAINER_TAG=docker/app:1\nIMAGE_NAME=app:1\nSYSLOG_IDENTIFIER=docker/app:1\nTEAM=blue\n\
         X_Y=z\n"
    );
    assert_eq!(message, expected);
}
