//! What a dry run tells: objects that would be made, changed and removed, and what would become of tasks.

use crate::client::decode;
use crate::error::{CliError, Result};
use crate::output::diff::{all_differences, differences};
use crate::output::table::{Output, Table, write_out};
use crate::output::warnings::show;
use crate::units::go_duration;
use api_types::dry_run::{ChangedObject, Order, Outlook, Report, Step, TaskAction};
use api_types::stacks::Action;
use clap::Args;
use serde_json::{Value, json};

/// The parameter that asks for a dry run.
pub const DRY_RUN: (&str, Option<&str>) = ("dryRun", Some("1"));

/// Exit code when there is something to do, where it was asked for.
const EXIT_CHANGES: u8 = 2;

/// A longer report of `swarm deploy` is abridged.
const SCREEN_LINES: usize = 20;

const ACTIONS: Table = Table {
    headers: &[("Step", "STEP"), ("After", "AFTER"), ("Task", "TASK"), ("Action", "ACTION"), ("Node", "NODE")],
    template: "{{.Step}}\t{{.After}}\t{{.Task}}\t{{.Action}}\t{{.Node}}",
    quiet: "Task",
    ..Table::OURS
};

/// How the end of a dry run is told.
#[derive(Clone, Copy, Debug, Default, Args)]
pub struct EndOptions {
    /// In a dry run, exit with 2 if there are changes and 0 if there are none
    #[arg(long)]
    detailed_exitcode: bool,
}

#[derive(Clone, Copy, Debug, Default, Args)]
pub struct DryRunOptions {
    /// Show what would change without changing anything
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    end: EndOptions,
}

impl DryRunOptions {
    /// Prints the response to a dry run.
    pub fn print(self, response: Value) -> Result<()> {
        self.end.print(response)
    }

    /// Unless `is_verbose`, a long report has only what does not go as usual.
    pub fn print_report(self, report: &Report, is_verbose: bool) -> Result<()> {
        let whole = page(report)?;
        let is_abridged = !is_verbose && whole.lines().count() > SCREEN_LINES;
        self.end.write(report, &if is_abridged { abridged(report) } else { whole })
    }
}

impl EndOptions {
    pub fn print(self, response: Value) -> Result<()> {
        let report = decode(response)?;
        self.write(&report, &page(&report)?)
    }

    fn write(self, report: &Report, page: &str) -> Result<()> {
        show(&report.warnings.0);
        write_out(page);
        if self.detailed_exitcode && has_changes(report) { Err(CliError::Exit(EXIT_CHANGES)) } else { Ok(()) }
    }
}

/// Waiting tasks alone change nothing.
fn has_changes(report: &Report) -> bool {
    report.objects.iter().any(ChangedObject::differs) || report.tasks.iter().any(|step| step.action != TaskAction::Wait)
}

/// The objects that would be created, changed and removed.
pub fn objects(report: &Report) -> String {
    let changes = report.objects.iter().filter(|object| object.differs()).map(|object| line(object, differences));
    changes.chain(checkpoint_line(report)).collect()
}

/// It also explains the pause that follows in a real deploy.
fn checkpoint_line(report: &Report) -> Option<String> {
    report.takes_checkpoint.then(|| "The volumes are copied first, so that the data can be taken back\n".to_owned())
}

/// Counts what is created, names what changes, and gives the reason of each task that would wait.
fn abridged(report: &Report) -> String {
    let objects = report.objects.iter().filter(|object| object.differs());
    let (created, changed): (Vec<_>, Vec<_>) = objects.partition(|object| object.action == Action::Create);
    let mut out = String::new();
    for kind in created.iter().map(|object| &object.kind).collect::<std::collections::BTreeSet<_>>() {
        let count = created.iter().filter(|object| object.kind == *kind).count();
        out += &format!("+ {count} {kind}{}\n", if count == 1 { "" } else { "s" });
    }
    out.extend(changed.into_iter().map(|object| line(object, differences)));
    out.extend(checkpoint_line(report));
    for step in report.tasks.iter().filter(|step| step.action == TaskAction::Wait) {
        out += &format!("{} would wait: {}\n", step.service, step.reason);
    }
    let up: u64 = report.services.iter().map(|service| service.up).sum();
    let wanted: u64 = report.services.iter().map(|service| service.wanted).sum();
    let when = if report.is_whole { "in the end" } else { "when the dry run reached its limit" };
    format!("{out}{up} of {wanted} tasks up or completed {when}; --verbose shows each step\n")
}

fn page(report: &Report) -> Result<String> {
    let mut out = objects(report);
    let rows: Vec<Value> = report.tasks.iter().map(row).collect();
    if !rows.is_empty() {
        out += &ACTIONS.render(&rows, &Output::default())?;
    }
    if !report.is_whole {
        out += "more steps of the same kind follow; the dry run stopped at its limit, so the counts are not final\n";
    }
    if out.is_empty() {
        return Ok("nothing would change\n".to_owned());
    }
    for Outlook { name, up, wanted, is_job, is_removed, message, .. } in &report.services {
        let state = if *is_job { "completed" } else { "up" };
        let counts = format!("{name}: {up} of {wanted} tasks {state} in the end");
        out += &if *is_removed {
            format!("{name}: removed in the end\n")
        } else if message.is_empty() {
            format!("{counts}\n")
        } else {
            format!("{counts}; {message}\n")
        };
    }
    Ok(out)
}

/// One object with all that differs, each on a line.
pub fn whole(object: &ChangedObject) -> String {
    line(object, all_differences)
}

fn line(object: &ChangedObject, differences: fn(&Value, &Value) -> Vec<String>) -> String {
    let ChangedObject { kind, name, .. } = object;
    match object.action {
        Action::Create => format!("+ {kind} {name}\n"),
        Action::Remove => format!("- {kind} {name}\n"),
        Action::Update | Action::Keep => {
            let mut words = differences(&object.before, &object.after);
            if object.content_changed {
                words.push("content".to_owned());
            }
            let words: String = words.iter().map(|word| format!("    {word}\n")).collect();
            format!("~ {kind} {name}\n{words}")
        }
    }
}

fn row(step: &Step) -> Value {
    let place = step.slot.map_or_else(|| step.place_hostname.clone(), |slot| slot.to_string());
    let (from, to) = (&step.from_hostname, &step.to_hostname);
    let (words, node) = match step.action {
        TaskAction::Start => ("start", to.clone()),
        TaskAction::Stop => ("stop", from.clone()),
        TaskAction::Move => ("move", format!("{from} -> {to}")),
        TaskAction::Wait => ("wait", step.reason.clone()),
        TaskAction::Replace if step.order == Some(Order::StartFirst) => ("replace, start first", between(from, to)),
        TaskAction::Replace => ("replace", between(from, to)),
    };
    let waits = step.action == TaskAction::Wait;
    json!({
        "Step": if waits { "-".to_owned() } else { step.number.to_string() },
        "After": if waits { "-".to_owned() } else { go_duration(i64::try_from(step.after).unwrap_or(i64::MAX)) },
        "Task": format!("{}.{place}", step.service),
        "Action": words,
        "Node": node,
    })
}

fn between(from: &str, to: &str) -> String {
    if from == to { to.to_owned() } else { format!("{from} -> {to}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dry_run_tells_objects_tasks_and_the_end() {
        let spec = |image: &str| json!({"TaskTemplate": {"ContainerSpec": {"Image": image}}});
        let told = json!({"Whole": true,
            "Objects": [
                {"Action": "create", "Kind": "network", "Name": "shop_back"},
                {"Action": "update", "Kind": "service", "Name": "web", "Before": spec("web:1"), "After": spec("web:2")},
                {"Action": "update", "Kind": "config", "Name": "same", "Before": {"Name": "same"}, "After": {"Name": "same"}},
            ],
            "Tasks": [
                {"Step": 1, "After": 0, "Service": "web", "Slot": 1, "Action": "replace", "Order": "stop-first",
                    "FromHostname": "host1", "ToHostname": "host2"},
                {"Step": 2, "After": 10_000_000_000i64, "Service": "web", "Slot": 2, "Action": "start", "ToHostname": "host1"},
                {"Step": 3, "After": 0, "Service": "web", "Slot": 3, "Action": "wait", "Reason": "no suitable node"},
            ],
            "Services": [
                {"Name": "load", "Up": 5, "Wanted": 5, "Message": "", "Job": true},
                {"Name": "web", "Up": 2, "Wanted": 3, "Message": "update completed"},
            ],
        });
        let told = decode(told).unwrap();
        let expected = "\
+ network shop_back
~ service web
    image web:1 -> web:2
STEP AFTER TASK ACTION NODE
1 0s web.1 replace host1 -> host2
2 10s web.2 start host1
- - web.3 wait no suitable node
load: 5 of 5 tasks completed in the end
web: 2 of 3 tasks up in the end; update completed
";
        let page = page(&told).unwrap_or_default();
        let squeezed = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
        assert_eq!(squeezed(&page), squeezed(expected));
        assert!(has_changes(&told));
        let short =
            "+ 1 network\n~ service web\n    image web:1 -> web:2\nweb would wait: no suitable node\n7 of 8 tasks up";
        assert!(abridged(&told).starts_with(short), "{}", abridged(&told));
    }

    #[test]
    fn what_is_written_as_it_is_changes_nothing() {
        let object =
            json!({"Action": "update", "Kind": "service", "Name": "web", "Before": {"a": 1}, "After": {"a": 1}});
        let told = json!({"Whole": true, "Objects": [object], "Tasks": [], "Services": [{"Name": "web"}]});
        let told = decode(told).unwrap();
        assert_eq!(page(&told).ok().as_deref(), Some("nothing would change\n"));
        assert!(!has_changes(&told));
    }
}
