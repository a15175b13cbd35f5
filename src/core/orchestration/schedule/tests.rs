use super::*;

fn at(text: &str) -> WallTime {
    WallTime(text.parse::<jiff::Timestamp>().expect("a time").as_millisecond())
}

fn schedule(cron: &str, timezone: &str) -> Schedule {
    Schedule { cron: cron.to_owned(), timezone: timezone.to_owned(), ..Schedule::default() }
}

#[track_caller]
fn assert_due(cron: &str, timezone: &str, after: &str, expected: &[&str]) {
    let calendar = Calendar::of(&schedule(cron, timezone)).expect("valid");
    let due = std::iter::successors(calendar.next(at(after)), |due| calendar.next(*due));
    assert_eq!(due.take(expected.len()).collect::<Vec<_>>(), expected.iter().map(|time| at(time)).collect::<Vec<_>>());
}

#[test]
fn expressions_are_read_as_cron_reads_them() {
    assert_due("30 3 * * MON-FRI", "", "2027-01-01T03:30:00.5Z", &["2027-01-04T03:30Z", "2027-01-05T03:30Z"]);
    assert_due("*/20 * * * * *", "UTC", "2027-01-01T00:00:19.999Z", &["2027-01-01T00:00:20Z", "2027-01-01T00:00:40Z"]);
    assert_due("@daily", "Asia/Kolkata", "2027-01-01T00:00Z", &["2027-01-01T18:30Z"]);
    assert_due("0 0 29 2 *", "", "2027-01-01T00:00Z", &["2028-02-29T00:00Z", "2032-02-29T00:00Z"]);
    assert_due("0 0 2 * 7", "", "2027-01-01T00:00Z", &["2027-01-02T00:00Z", "2027-01-03T00:00Z"]);
}

#[test]
fn a_fixed_time_runs_once_in_a_gap_and_once_in_a_repeated_hour() {
    let berlin = "Europe/Berlin";
    assert_due("30 2 * * *", berlin, "2027-03-27T12:00Z", &["2027-03-28T03:00+02:00", "2027-03-29T02:30+02:00"]);
    assert_due("30 2 * * *", berlin, "2027-10-30T12:00Z", &["2027-10-31T02:30+02:00", "2027-11-01T02:30+01:00"]);
    assert_due("30 2 * * *", berlin, "2027-10-31T02:10+01:00", &["2027-11-01T02:30+01:00"]);
    assert_due("30 2,14 * * *", berlin, "2027-10-30T20:00Z", &["2027-10-31T02:30+02:00", "2027-10-31T14:30+01:00"]);
}

#[test]
fn an_hourly_job_keeps_its_interval_across_daylight_saving() {
    let berlin = "Europe/Berlin";
    assert_due("30 * * * *", berlin, "2027-03-28T00:00Z", &["2027-03-28T00:30Z", "2027-03-28T01:30Z"]);
    let hours = ["2027-10-31T00:30Z", "2027-10-31T01:30Z", "2027-10-31T02:30Z"];
    assert_due("30 * * * *", berlin, "2027-10-31T00:00Z", &hours);
}

#[test]
fn invalid_schedules_are_rejected_with_the_reason() {
    for (cron, timezone, expected) in [
        ("", "", "expected 5 or 6 fields, found 0"),
        ("0 0 3 * * * 2030", "", "found 7"),
        ("61 * * * *", "", "invalid cron expression \"61 * * * *\": "),
        ("*/0 * * * *", "", "invalid cron expression"),
        ("0 3 * * *\n\u{1b}", "", "* *\\n\\u{1b}\": only printable ASCII"),
        ("@reboot", "", "unsupported name"),
        ("@every 5m", "", "takes no arguments"),
        ("0 0 30 2 *", "", "matches no date"),
        (&"1,".repeat(200), "", "at most 256 bytes"),
        ("@daily", "Mars/Olympus", "unknown time zone \"Mars/Olympus\""),
        ("@daily", "../../etc/passwd", "unknown time zone"),
        ("@daily", "Etc/Unknown", "unknown time zone"),
    ] {
        let error = Calendar::check(&schedule(cron, timezone)).expect_err(cron).to_string();
        assert!(error.contains(expected), "{error}");
    }
}
