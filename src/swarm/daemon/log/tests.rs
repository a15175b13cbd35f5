use super::*;
use serde_json::Value;

/// What `log` writes, in the given format. The writer is stalled until `log` returns.
fn written(format: fn(&Record) -> String, log: impl FnOnce(&Shared)) -> Vec<String> {
    let ((lines, written), (resume, stalled)) = (mpsc::channel(), mpsc::channel::<()>());
    let (queue, flush) = spawn(move |record| {
        let _ = stalled.recv();
        lines.send(format(record)).unwrap();
    })
    .unwrap();
    let shared = queue.shared.clone();
    tracing::subscriber::with_default(tracing_subscriber::registry().with(queue), || log(&shared));
    drop(resume);
    flush.records.send(None).unwrap();
    written.iter().collect()
}

#[test]
fn a_value_cannot_forge_a_field_or_a_line() {
    const TEXT: &str = "x\" node=m1\nPRIORITY=0\r\u{1b}[2J\u{2028}";
    let log = |_: &Shared| tracing::warn!(service = "web", error = %TEXT, code = 3, "failed: {TEXT}");
    let text = written(Record::text, log).concat();
    let escaped = r#"node=m1\nPRIORITY=0\r\u001b[2J\u2028"#;
    assert!(text.ends_with(&format!("failed: x\" {escaped} service=web error=\"x\\\" {escaped}\" code=3\n")), "{text}");
    assert_eq!((&text[26..34], text.lines().count()), ("Z  WARN ", 1));

    let json: Value = serde_json::from_str(&written(Record::json, log).concat()).unwrap();
    assert_eq!((json["fields"]["error"].as_str(), json["level"].as_str()), (Some(TEXT), Some("WARN")));

    let entry = written(Record::journal, log).concat();
    let keys: Vec<_> = entry.lines().map(|line| line.split_once('=').unwrap().0).collect();
    let expected = "PRIORITY SYSLOG_IDENTIFIER SWARM_TARGET MESSAGE SWARM_SERVICE SWARM_ERROR SWARM_CODE";
    assert_eq!((keys.join(" ").as_str(), entry.lines().next()), (expected, Some("PRIORITY=4")));
    assert!(written(Record::text, |_| tracing::warn!(error = "é".repeat(9000))).concat().len() < 2200);
}

#[test]
fn repeats_are_counted_and_hide_no_other_object() {
    let fail = |service: &str, task: u32| tracing::warn!(service, task, "task failed");
    let lines = written(Record::text, |shared| {
        (0..1000).for_each(|task| fail("web", task));
        fail("db", 0);
        let summaries = shared.limiter().end_window();
        let text = summaries.iter().map(Record::text).collect::<String>();
        assert!(
            text.contains("suppressed 995 similar lines; the last was: task failed service=web task=999"),
            "{text}"
        );
        (0..3).for_each(|task| fail("web", task));
    });
    let count = |part: &str| lines.iter().filter(|line| line.contains(part)).count();
    assert_eq!((count("service=db"), count("suppressed=2 "), lines.len()), (1, 1, 5 + 1 + 1 + 1), "{lines:?}");
}

#[test]
fn a_flood_about_many_objects_takes_bounded_lines_and_memory() {
    let lines = written(Record::text, |shared| {
        (0..5000).for_each(|number| tracing::warn!(node = number.to_string(), "node is down"));
        assert_eq!(shared.limiter().size(), 101);
    });
    assert!(lines.len() == 101 && lines[100].contains("suppressed=4900"), "{:?}", lines.last());
}

#[test]
fn a_stalled_writer_blocks_nobody_and_lost_lines_are_counted() {
    let total = QUEUED_RECORDS_MAX + 100;
    let mut lines = written(Record::text, |_| (0..total).for_each(|_| tracing::info!(target: AUDIT, "audit")));
    let last = lines.pop().unwrap();
    assert!(
        lines.len() >= QUEUED_RECORDS_MAX && last.ends_with(&format!("dropped={}\n", total - lines.len())),
        "{last}"
    );
}
