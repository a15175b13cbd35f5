//! Scheduled jobs: their flags, and their runs in `service ls` and `service inspect --pretty`.

use crate::error::{CliError, Result};
use crate::json::{int, list, object, object_mut, set, set_some, text};
use crate::units::{ago, go_duration, go_local_time, human_duration, parse_duration_ns, parse_time};
use clap::Args;
use serde_json::Value;
use swarm_model::model::Overlap;
use time::OffsetDateTime;

const AT: &str = "/Swarm/Schedule";

#[derive(Debug, Args)]
pub struct ScheduleOptions {
    /// Run the job on a cron schedule, such as "0 3 * * *" or @hourly ("off" removes the schedule)
    #[arg(long, value_name = "CRON")]
    schedule: Option<String>,
    /// Time zone of the schedule, such as Europe/Berlin [default: UTC]
    #[arg(long, value_name = "ZONE")]
    schedule_timezone: Option<String>,
    /// What to do when a run is due while another is active [default: forbid]
    #[arg(long, value_name = "POLICY", value_parser = Overlap::NAMES.map(|(name, _)| name))]
    schedule_overlap: Option<String>,
    /// How late a missed run may start: a duration, true (however late) or false (1m) [default: true]
    #[arg(long, value_name = "LIMIT", value_parser = parse_catch_up)]
    schedule_catch_up: Option<Value>,
}

fn parse_catch_up(text: &str) -> std::result::Result<Value, String> {
    match text {
        "true" => Ok(Value::Null),
        "false" => Ok(0.into()),
        _ => {
            parse_duration_ns(text).map(Value::from).map_err(|_| "use true, false or a duration such as 6h".to_owned())
        }
    }
}

impl ScheduleOptions {
    /// Sets what was given, and leaves the rest as it is.
    pub fn apply(&self, spec: &mut Value) -> Result<()> {
        match self.schedule.as_deref() {
            // `Swarm` stays, though it may be empty: without it nothing would be changed.
            Some("off") => drop(object_mut(spec, "/Swarm").remove("Schedule")),
            Some(cron) => set(spec, &format!("{AT}/Cron"), cron),
            None => {}
        }
        let is_scheduled = object(spec, AT).is_some();
        for (flag, field, value) in [
            ("timezone", "Timezone", self.schedule_timezone.clone().map(Value::from)),
            ("overlap", "Overlap", self.schedule_overlap.clone().map(Value::from)),
            ("catch-up", "CatchUp", self.schedule_catch_up.clone()),
        ] {
            if value.is_some() && !is_scheduled {
                return Err(CliError::usage(format!("--schedule-{flag} requires a schedule: add --schedule")));
            }
            set_some(spec, &format!("{AT}/{field}"), value);
        }
        Ok(())
    }
}

pub fn is_scheduled(service: &Value) -> bool {
    object(service, "/ScheduleStatus").is_some()
}

/// `in 5 hours`; empty for a service without a schedule.
pub fn next_run(service: &Value, now: OffsetDateTime) -> String {
    match parse_time(text(service, "/ScheduleStatus/NextRun")) {
        Some(at) if at <= now => "due".to_owned(),
        Some(at) => format!("in {}", human_duration((at - now).whole_seconds()).to_lowercase()),
        None if is_scheduled(service) => "suspended".to_owned(),
        None => String::new(),
    }
}

/// `running, previous failed 2 hours ago, 3 skipped`; empty for a service without a schedule.
pub fn last_run(service: &Value, now: OffsetDateTime) -> String {
    let Some(status) = service.get("ScheduleStatus") else { return String::new() };
    let ended = list(status, "/Ended").first();
    let ended = ended.map(|run| format!("{} {}", text(run, "/State"), ago(text(run, "/EndedAt"), now).to_lowercase()));
    let result = match (list(status, "/Active").is_empty(), ended) {
        (true, ended) => ended.unwrap_or_else(|| "never".to_owned()),
        (false, None) => "running".to_owned(),
        (false, Some(ended)) => format!("running, previous {ended}"),
    };
    match int(status, "/Skipped") {
        0 => result,
        skipped => format!("{result}, {skipped} skipped"),
    }
}

/// The section of `service inspect --pretty`.
pub fn describe(service: &Value, now: OffsetDateTime) -> String {
    let (Some(spec), Some(status)) = (service["Spec"].pointer(AT), service.get("ScheduleStatus")) else {
        return String::new();
    };
    let time = |value: &Value, path| parse_time(text(value, path)).map(|at| go_local_time(at.unix_timestamp()));
    let zone = Some(text(spec, "/Timezone")).filter(|zone| !zone.is_empty()).unwrap_or("UTC");
    let next = time(status, "/NextRun").map_or_else(String::new, |at| format!(", {at}"));
    let mut lines = vec![
        "Schedule:".to_owned(),
        format!(" Cron:\t\t{} ({zone})", text(spec, "/Cron")),
        format!(" Overlap:\t{}", text(spec, "/Overlap")),
        format!(" Catch-up:\t{}", spec["CatchUp"].as_i64().map_or_else(|| "no limit".to_owned(), go_duration)),
        format!(" Next run:\t{}{next}", next_run(service, now)),
        format!(" Last run:\t{}", last_run(service, now)),
    ];
    if let Some(due) = time(status, "/LastSkipped/DueAt") {
        lines.push(format!(" Last skipped:\t{due}: {}", text(status, "/LastSkipped/Reason")));
    }
    for run in list(status, "/Active").iter().rev().chain(list(status, "/Ended")) {
        let started = time(run, "/StartedAt").unwrap_or_default();
        let manual = if run.get("DueAt").is_none() { " (manual)" } else { "" };
        let error = run["Error"].as_str().map(|error| format!(": {}", crate::output::escape::line(error)));
        let (number, state, error) = (int(run, "/Iteration"), text(run, "/State"), error.unwrap_or_default());
        lines.push(format!(" Run {number}:\t\t{started}{manual}, {state}{error}"));
    }
    lines.join("\n") + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;
    use serde_json::json;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        options: ScheduleOptions,
    }

    fn after(words: &[&str], mut spec: Value) -> Value {
        let line = Line::try_parse_from(["x"].iter().chain(words)).expect("valid flags");
        line.options.apply(&mut spec).map_or_else(|error| json!(error.to_string()), |()| spec)
    }

    #[test]
    fn flags_change_only_what_they_name() {
        let spec = after(&["--schedule", "@daily", "--schedule-catch-up", "false"], json!({}));
        let spec = after(&["--schedule-overlap", "allow"], spec);
        assert_eq!(spec["Swarm"]["Schedule"], json!({"Cron": "@daily", "CatchUp": 0, "Overlap": "allow"}));
        let spec = after(&["--schedule-catch-up", "true"], spec);
        assert_eq!(spec["Swarm"]["Schedule"]["CatchUp"], Value::Null);
        assert_eq!(after(&["--schedule", "off"], spec), json!({"Swarm": {}}));
        assert_eq!(after(&[], json!({})), json!({}));
        let alone = after(&["--schedule-timezone", "UTC"], json!({}));
        assert_eq!(alone, "--schedule-timezone requires a schedule: add --schedule");
    }

    #[test]
    fn the_list_shows_the_next_run_and_the_last_result() {
        let cells = |status: Value| {
            let (service, now) =
                (json!({ "ScheduleStatus": status }), OffsetDateTime::UNIX_EPOCH + time::Duration::hours(2));
            [next_run(&service, now), last_run(&service, now)]
        };
        assert_eq!(cells(json!({})), ["suspended", "never"]);
        let ended = json!([{"State": "failed", "EndedAt": "1970-01-01T00:00:00Z"}]);
        let status = json!({"NextRun": "1970-01-01T07:00:00Z", "Active": [{}], "Ended": ended, "Skipped": 3});
        assert_eq!(cells(status), ["in 5 hours", "running, previous failed 2 hours ago, 3 skipped"]);
    }
}
