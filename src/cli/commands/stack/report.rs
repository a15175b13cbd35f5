//! `swarm stack report`: the history of a stack, as the dashboard's charts show it.

use super::{StackName, path};
use crate::client::{Client, decode};
use crate::error::Result;
use crate::output::escape;
use crate::output::table::{align, write_out};
use crate::output::warnings::show;
use crate::units::{binary_size, local_rfc3339, parse_long_duration_ns, parse_moment};
use api_types::report::{Report, RouteHistory, ServiceHistory, SlowPath, VolumeHistory};
use clap::{Args, ValueEnum};
use time::OffsetDateTime;

/// Without `--step`, the table has at most about this many rows.
const ROWS: &str = "30";
const ABSENT: &str = "-";

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Format {
    Text,
    Json,
}

#[derive(Debug, Args)]
pub struct ReportArgs {
    /// Start at this timestamp (2024-01-02T13:23:37Z) or relative time (2h, 7d)
    #[arg(long, value_name = "TIME", default_value = "1h")]
    since: String,
    /// End at this timestamp or relative time [default: now]
    #[arg(long, value_name = "TIME")]
    until: Option<String>,
    /// Time for each row, in whole minutes; at least 1h beyond the last two days [default: about 30 rows]
    #[arg(long, value_name = "DURATION", value_parser = parse_long_duration_ns)]
    step: Option<i64>,
    /// Output format; json has each step of each route, service and volume
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
    #[command(flatten)]
    stack: StackName,
}

pub async fn run(client: &Client, args: ReportArgs) -> Result<()> {
    client.require_progress()?;
    let now = OffsetDateTime::now_utc();
    let since = parse_moment(&args.since, now)?;
    let until = args.until.as_deref().map(|until| parse_moment(until, now)).transpose()?;
    let step = args.step.map(|nanos| (nanos / 1_000_000_000).to_string());
    let query = [
        ("since", Some(since.as_str())),
        ("until", until.as_deref()),
        ("step", step.as_deref()),
        ("points", Some(ROWS)),
    ];
    let response = client.get_with(&path(&args.stack.get()?, "/report"), &query).await?;
    let report: Report = decode(response.clone())?;
    show(&report.warnings.0);
    write_out(&match args.format {
        Format::Text => render(&report),
        Format::Json => format!("{response}\n"),
    });
    Ok(())
}

fn render(report: &Report) -> String {
    let steps = (0..report.time.len()).map(|step| step_row(report, step));
    let tables = [
        table("TIME\tREQUESTS\tERRORS\tMEDIAN\tP95\tSLOWEST PATH\tMOST CPU\tEVENTS", steps),
        table("ROUTE\tSERVICE\tREQUESTS\tERRORS\tHIGHEST P95", report.routes.iter().map(route_row)),
        table("SLOWEST PATHS\tSLOW REQUESTS\tMEAN\tLONGEST", report.slowest_paths.iter().map(path_row)),
        table("SERVICE\tHIGHEST CPU\tHIGHEST MEMORY\tRESTARTS", report.services.iter().map(service_row)),
        table("VOLUME\tFIRST SIZE\tLAST SIZE", report.volumes.iter().map(volume_row)),
    ];
    tables.into_iter().flatten().collect::<Vec<_>>().join("\n")
}

/// `None` without rows.
fn table(header: &str, rows: impl Iterator<Item = Vec<String>>) -> Option<String> {
    let line = |cells: Vec<String>| cells.iter().map(|cell| escape::line(cell)).collect::<Vec<_>>().join("\t");
    let lines: Vec<String> = [header.to_owned()].into_iter().chain(rows.map(line)).collect();
    (lines.len() > 1).then(|| align(&lines))
}

fn step_row(report: &Report, step: usize) -> Vec<String> {
    let start = report.time[step];
    let period = start * 1000..(start + report.step) * 1000;
    let marks = report.marks.iter().filter(|mark| period.contains(&mark.time));
    let mut events: Vec<String> = marks.map(|mark| mark.text.clone()).collect();
    events.dedup();
    for service in &report.services {
        match service.restarts.get(step) {
            None | Some(0) => {}
            Some(1) => events.push(format!("{} restarted", service.name)),
            Some(count) => events.push(format!("{} restarted {count} times", service.name)),
        }
    }
    let loads = report.services.iter().filter_map(|service| Some((at(&service.cpu, step)?, &service.name)));
    let busiest = loads.max_by(|one, other| one.0.total_cmp(&other.0));
    let traffic = &report.traffic;
    vec![
        local_minute(start),
        cell(at(&traffic.requests, step), |count| count.to_string()),
        cell(at(&traffic.errors, step), |count| count.to_string()),
        cell(at(&traffic.median, step), latency),
        cell(at(&traffic.p95, step), latency),
        cell(at(&report.slowest_path, step), |path| path),
        cell(busiest, |(cores, name)| format!("{name} {}", percent(cores))),
        events.join("; "),
    ]
}

fn route_row(RouteHistory { route, service, traffic }: &RouteHistory) -> Vec<String> {
    let sum = |counts: &[Option<u64>]| counts.iter().flatten().sum::<u64>().to_string();
    vec![
        route.clone(),
        service.clone(),
        sum(&traffic.requests),
        sum(&traffic.errors),
        cell(highest(&traffic.p95), latency),
    ]
}

fn path_row(slow: &SlowPath) -> Vec<String> {
    vec![slow.path.clone(), slow.requests.to_string(), latency(slow.mean), latency(slow.longest)]
}

fn service_row(service: &ServiceHistory) -> Vec<String> {
    vec![
        service.name.clone(),
        cell(highest(&service.cpu), percent),
        cell(service.memory.iter().flatten().max(), size),
        service.restarts.iter().sum::<u32>().to_string(),
    ]
}

fn volume_row(volume: &VolumeHistory) -> Vec<String> {
    let sizes = || volume.size.iter().flatten();
    vec![volume.name.clone(), cell(sizes().next(), size), cell(sizes().next_back(), size)]
}

fn at<T: Clone>(column: &[Option<T>], step: usize) -> Option<T> {
    column.get(step)?.clone()
}

fn highest(column: &[Option<f32>]) -> Option<f32> {
    column.iter().flatten().copied().max_by(f32::total_cmp)
}

fn cell<T>(value: Option<T>, format: impl FnOnce(T) -> String) -> String {
    value.map_or_else(|| ABSENT.to_owned(), format)
}

/// As `2027-01-09 14:05`.
fn local_minute(seconds: i64) -> String {
    local_rfc3339(seconds).chars().take("2027-01-09T14:05".len()).collect::<String>().replace('T', " ")
}

fn latency(seconds: f32) -> String {
    match seconds {
        1.0.. => format!("{seconds:.1}s"),
        0.01.. => format!("{:.0}ms", seconds * 1000.0),
        _ => format!("{:.1}ms", seconds * 1000.0),
    }
}

/// Of one core.
fn percent(cores: f32) -> String {
    format!("{:.0}%", cores * 100.0)
}

fn size(bytes: &u64) -> String {
    binary_size(bytes.cast_signed())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn each_step_has_its_events_and_a_gap_is_no_zero() {
        let traffic =
            json!({ "Requests": [null, 240], "Errors": [null, 2], "Median": [null, 0.0042], "P95": [null, 2.1] });
        let report = json!({
            "Step": 300, "Time": [0, 300], "Seconds": [0, 300], "Traffic": traffic, "Routes": [], "Volumes": [],
            "Services": [
                { "Name": "db", "CPU": [null, 0.96], "Memory": [null, 1_048_576], "Restarts": [0, 0] },
                { "Name": "web", "CPU": [null, 0.1], "Memory": [null, null], "Restarts": [0, 3] },
            ],
            "SlowestPath": [null, "desk.example/tickets"],
            "SlowestPaths": [{ "Path": "desk.example/tickets", "Requests": 30, "Mean": 0.5, "Longest": 3.0 }],
            "Marks": [{ "Time": 599_999, "Kind": "release", "Text": "revision 7 by\ta\u{1b}" }],
        });
        let text = render(&decode(report).unwrap());
        let rows: Vec<String> =
            text.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect();
        assert!(rows[1].ends_with(" - - - - - -"), "{text}");
        assert!(rows[2].contains(" 240 2 4.2ms 2.1s desk.example/tickets db 96% revision 7 by"), "{text}");
        assert!(rows[2].ends_with("; web restarted 3 times") && !text.contains(['\t', '\u{1b}']), "{text}");
        assert_eq!(rows[4..6], ["SLOWEST PATHS SLOW REQUESTS MEAN LONGEST", "desk.example/tickets 30 500ms 3.0s"]);
        assert_eq!(rows[8..], ["db 96% 1MiB 0", "web 10% - 3"]);
    }
}
