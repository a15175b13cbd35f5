//! Batching of task status reports.

use super::*;

/// Reports a status for each of 2,000 tasks, one message each, and returns the first transaction.
fn report_all(status: &TaskStatus) -> (Bench, Vec<Change>) {
    let mut bench = Bench::new();
    let out = bench.open(SESSION);
    bench.commit(out.write.expect("the node's state"));
    bench.commit((1001..=3000).map(|id| Change::Create(task(id, NODE))).collect());
    for sequence in 1001..=3000 {
        let reports = vec![(TaskId(u128::from(sequence)), status.clone())];
        bench.give(Input::Reported { session: SESSION, heard: bench.now, sequence, reports });
    }
    let write = bench.pass(REPORT_DELAY).write.expect("the reports");
    (bench, write)
}

#[test]
fn a_backlog_of_reports_takes_one_transaction_and_one_acknowledgement() {
    let (mut bench, write) = report_all(&running());
    assert_eq!(write.len(), 2000);
    assert_eq!(bench.commit(write).sends, [(SESSION, Message::ReportsAck { sequence: 3000 })]);
}

#[test]
fn long_reports_are_split_by_size() {
    let text = "x".repeat(TaskStatus::TEXT_BYTES_MAX);
    let (mut bench, write) = report_all(&TaskStatus { message: text.clone(), err: text, ..running() });
    assert!(write.len() * 2 * TaskStatus::TEXT_BYTES_MAX <= REPORT_BYTES_PER_TXN_MAX);
    assert_eq!(bench.commit(write).sends, [], "the rest is not committed yet");
}
