//! `swarm service top` and `swarm node top`: current resource usage, from `GET /usage`.

use crate::client::Client;
use crate::commands::common::{natural, own_node};
use crate::error::{CliError, Result};
use crate::json::{int, list, text};
use crate::output::table::{Output, Table, write_out, write_raw};
use crate::output::warnings::line as warning_line;
use crate::output::{escape, terminal};
use crate::units::{binary_size, human_size, short_id};
use clap::{Args, ValueEnum};
use serde_json::{Value, json};
use std::io::IsTerminal as _;
use std::time::Duration;
use swarm_model::warning::WarningCode;

const REFRESH_INTERVAL: Duration = Duration::from_secs(2);
/// Nodes without data that get a warning of their own.
const WARNINGS_MAX: usize = 5;

const HEADERS: &[(&str, &str)] = &[
    ("ID", "ID"),
    ("Name", "NAME"),
    ("Node", "NODE"),
    ("Tasks", "TASKS"),
    ("Containers", "CONTAINERS"),
    ("CPUs", "CPUS"),
    ("CPUPerc", "CPU %"),
    ("MemUsage", "MEM USAGE / LIMIT"),
    ("MemPerc", "MEM %"),
    ("NetIO", "NET I/O PER SEC"),
    ("BlockIO", "BLOCK I/O PER SEC"),
    ("DiskUsage", "DISK USAGE / SIZE"),
    ("DiskPerc", "DISK %"),
    ("Requests", "REQ/S"),
    ("ErrorPerc", "FAILED %"),
    ("Latency", "LATENCY"),
];

/// The default columns of services when some have routes.
const WITH_TRAFFIC: &str = "{{.Name}}\t{{.Tasks}}\t{{.CPUPerc}}\t{{.MemUsage}}\t{{.MemPerc}}\t{{.NetIO}}\t{{.BlockIO}}\t\
                            {{.Requests}}\t{{.ErrorPerc}}\t{{.Latency}}";

#[derive(Debug, Args)]
pub struct TopOptions {
    /// Output format: table, "table TEMPLATE", json, or a Go template
    #[arg(long, value_name = "TEMPLATE")]
    format: Option<String>,
    /// Print one sample and exit, as when the output is not a terminal
    #[arg(long)]
    no_stream: bool,
    /// Do not truncate IDs
    #[arg(long)]
    no_trunc: bool,
    /// Order of the rows
    #[arg(long, value_enum, default_value = "cpu")]
    sort: Sort,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Sort {
    Cpu,
    Memory,
    Name,
}

#[derive(Debug, Args)]
pub struct ServiceTopArgs {
    #[command(flatten)]
    options: TopOptions,
    /// Show each task of these services [default: one row per service]
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
}

#[derive(Debug, Args)]
pub struct NodeTopArgs {
    #[command(flatten)]
    options: TopOptions,
    /// Show each container on these nodes [default: one row per node]
    #[arg(value_name = "NODE")]
    nodes: Vec<String>,
}

/// What a row stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rows {
    Nodes,
    Services,
    Containers,
}

impl Rows {
    /// Their list in the response, and the default columns.
    fn layout(self) -> (&'static str, &'static str) {
        match self {
            Self::Nodes => (
                "/Nodes",
                "{{.Name}}\t{{.Containers}}\t{{.CPUPerc}}\t{{.MemUsage}}\t{{.MemPerc}}\t{{.DiskPerc}}\t{{.NetIO}}\t{{.BlockIO}}",
            ),
            Self::Services => (
                "/Services",
                "{{.Name}}\t{{.Tasks}}\t{{.CPUPerc}}\t{{.MemUsage}}\t{{.MemPerc}}\t{{.NetIO}}\t{{.BlockIO}}",
            ),
            Self::Containers => (
                "/Containers",
                "{{.Name}}\t{{.Node}}\t{{.CPUPerc}}\t{{.MemUsage}}\t{{.MemPerc}}\t{{.NetIO}}\t{{.BlockIO}}",
            ),
        }
    }
}

pub async fn services(client: &Client, args: ServiceTopArgs) -> Result<()> {
    let rows = if args.services.is_empty() { Rows::Services } else { Rows::Containers };
    run(client, rows, "service", &args.services, &args.options).await
}

pub async fn nodes(client: &Client, mut args: NodeTopArgs) -> Result<()> {
    for node in args.nodes.iter_mut().filter(|node| *node == "self") {
        *node = own_node(client).await?;
    }
    let rows = if args.nodes.is_empty() { Rows::Nodes } else { Rows::Containers };
    run(client, rows, "node", &args.nodes, &args.options).await
}

async fn run(client: &Client, rows: Rows, filter: &str, names: &[String], options: &TopOptions) -> Result<()> {
    let mut query: Vec<_> = names.iter().map(|name| (filter, Some(name.as_str()))).collect();
    query.push(("containers", (rows == Rows::Containers).then_some("1")));
    let mut usage = client.get_with("/usage", &query).await?;
    if rows == Rows::Nodes && list(&usage, "/Nodes").is_empty() && list(&usage, "/Missing").is_empty() {
        return Err(CliError::hinted("a stack token cannot see the usage of nodes", "use \"swarm service top\""));
    }
    if options.no_stream || !std::io::stdout().is_terminal() {
        write_out(&render(&usage, rows, options)?);
        warnings(&usage).iter().for_each(|warning| eprintln!("{warning}"));
        return Ok(());
    }
    let mut notes = warnings(&usage);
    loop {
        write_raw(&screen(&render(&usage, rows, options)?, &notes, terminal::size()));
        tokio::time::sleep(REFRESH_INTERVAL).await;
        (usage, notes) = match client.get_with("/usage", &query).await {
            Ok(usage) => {
                let notes = warnings(&usage);
                (usage, notes)
            }
            // An election or a daemon restart passes.
            Err(error) if error.is_transient() => {
                (Value::Null, vec![format!("retrying: {}", escape::line(&error.to_string()))])
            }
            Err(error) => return Err(error),
        };
    }
}

fn number(entry: &Value, path: &str) -> f64 {
    entry.pointer(path).and_then(Value::as_f64).unwrap_or(0.0)
}

/// A node's percentage is of all its CPUs; the others' is of one CPU, as in `stats`.
fn cpu_percent(entry: &Value) -> f64 {
    number(entry, "/Usage/CPU") * 100.0 / number(entry, "/CPUs").max(1.0)
}

fn render(usage: &Value, rows: Rows, options: &TopOptions) -> Result<String> {
    let (path, template) = rows.layout();
    let mut entries: Vec<&Value> = list(usage, path).iter().collect();
    let weight = |entry: &Value| match options.sort {
        Sort::Cpu => cpu_percent(entry),
        Sort::Memory => number(entry, "/Usage/Memory"),
        Sort::Name => 0.0,
    };
    entries.sort_by(|a, b| weight(b).total_cmp(&weight(a)).then_with(|| natural(text(a, "/Name"), text(b, "/Name"))));
    let cells: Vec<Value> = entries.iter().map(|entry| row(entry, rows, options.no_trunc)).collect();
    let template = if entries.iter().any(|entry| entry["Traffic"].is_object()) { WITH_TRAFFIC } else { template };
    let table = Table { headers: HEADERS, template, ..Table::OURS };
    table.render(&cells, &Output { quiet: false, format: options.format.as_deref() })
}

/// `USED / LIMIT` and the percentage. A limit of zero is none.
fn of_limit(used: i64, limit: i64) -> (String, String) {
    if limit == 0 {
        return (format!("{} / --", binary_size(used)), "--".to_owned());
    }
    (format!("{} / {}", binary_size(used), binary_size(limit)), format!("{:.2}%", used as f64 / limit as f64 * 100.0))
}

fn row(entry: &Value, rows: Rows, no_trunc: bool) -> Value {
    let pair = |first, second| format!("{} / {}", human_size(int(entry, first), 3), human_size(int(entry, second), 3));
    let limit = int(entry, if rows == Rows::Nodes { "/MemoryTotal" } else { "/MemoryLimit" });
    let (memory, memory_percent) = of_limit(int(entry, "/Usage/Memory"), limit);
    let id = text(entry, "/ID");
    let mut row = json!({
        "ID": if no_trunc { id } else { short_id(id) },
        "Name": text(entry, "/Name"),
        "CPUPerc": format!("{:.2}%", cpu_percent(entry)),
        "MemUsage": memory,
        "MemPerc": memory_percent,
        "NetIO": pair("/Usage/NetworkRx", "/Usage/NetworkTx"),
        "BlockIO": pair("/Usage/DiskRead", "/Usage/DiskWrite"),
    });
    match rows {
        Rows::Nodes => {
            let (disk, disk_percent) = of_limit(int(entry, "/DiskUsed"), int(entry, "/DiskTotal"));
            row["DiskUsage"] = disk.into();
            row["DiskPerc"] = disk_percent.into();
            row["CPUs"] = int(entry, "/CPUs").to_string().into();
            row["Containers"] = int(entry, "/Containers").to_string().into();
        }
        Rows::Services => {
            row["Tasks"] = int(entry, "/Tasks").to_string().into();
            let [requests, errors, latency] =
                ["Requests", "Errors", "Latency"].map(|name| entry["Traffic"][name].as_f64());
            let failed =
                errors.zip(requests.filter(|requests| *requests > 0.0)).map(|(errors, all)| errors / all * 100.0);
            let cell = |text: Option<String>| Value::from(text.unwrap_or_else(|| "--".to_owned()));
            row["Requests"] = cell(requests.map(|requests| format!("{requests:.1}")));
            row["ErrorPerc"] = cell(failed.map(|percent| format!("{percent:.1}%")));
            row["Latency"] = cell(latency.map(|seconds| format!("{:.1}ms", seconds * 1e3)));
        }
        Rows::Containers => {
            row["Node"] = text(entry, "/NodeName").into();
            let name = text(entry, "/Name").strip_suffix(&format!(".{}", text(entry, "/TaskID")));
            if let Some(name) = name.filter(|_| !no_trunc) {
                row["Name"] = name.into();
            }
        }
    }
    row
}

fn warnings(usage: &Value) -> Vec<String> {
    let missing = list(usage, "/Missing");
    let message = |node| format!("no data: node {} {}", text(node, "/Name"), text(node, "/Reason"));
    let mut messages: Vec<_> = missing.iter().take(WARNINGS_MAX).map(message).collect();
    if missing.len() > WARNINGS_MAX {
        messages.push(format!("no data from {} more nodes", missing.len() - WARNINGS_MAX));
    }
    messages.into_iter().map(|message| warning_line(&WarningCode::Incomplete.with(message))).collect()
}

/// Redraws the terminal. The table is cut to fit, since scrolling or wrapping would push the busiest rows out of view.
fn screen(table: &str, notes: &[String], size: Option<terminal::Size>) -> String {
    let (height, width) = size.map_or((usize::MAX, usize::MAX), |size| (size.rows.into(), size.columns.into()));
    let table = escape::text(table);
    let lines = table.lines().take(height.saturating_sub(notes.len() + 1)).chain(notes.iter().map(String::as_str));
    let lines = lines.map(|line| format!("\x1b[K{}\n", line.chars().take(width).collect::<String>()));
    format!("\x1b[H{}\x1b[J", lines.collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn show(usage: &Value, rows: Rows, sort: Sort, format: &str) -> String {
        let options = TopOptions { format: Some(format.to_owned()), no_stream: true, no_trunc: false, sort };
        render(usage, rows, &options).unwrap()
    }

    #[test]
    fn rows_are_sorted_and_a_node_s_cpu_is_of_all_its_cores() {
        let usage = json!({
            "Nodes": [{"Name": "a", "CPUs": 4, "MemoryTotal": 4096, "DiskUsed": 1, "DiskTotal": 8,
                "Usage": {"CPU": 1, "Memory": 1024, "NetworkRx": 1500}}],
            "Containers": [
                {"Name": "web.10.t", "TaskID": "t", "Usage": {"CPU": 1.5, "Memory": 1024}},
                {"Name": "web.2.u", "TaskID": "u", "MemoryLimit": 4096, "Usage": {"CPU": 0.25, "Memory": 2048}},
            ],
        });
        let format = "{{.Name}} {{.CPUPerc}} {{.MemUsage}} {{.MemPerc}}";
        let (busy, large) = ("web.10 150.00% 1KiB / -- --\n", "web.2 25.00% 2KiB / 4KiB 50.00%\n");
        assert_eq!(show(&usage, Rows::Containers, Sort::Cpu, format), [busy, large].concat());
        assert_eq!(show(&usage, Rows::Containers, Sort::Memory, format), [large, busy].concat());
        assert_eq!(show(&usage, Rows::Containers, Sort::Name, format), [large, busy].concat());
        let format = "{{.CPUPerc}} {{.MemPerc}} {{.DiskPerc}} {{.NetIO}}";
        assert_eq!(show(&usage, Rows::Nodes, Sort::Cpu, format), "25.00% 25.00% 12.50% 1.5kB / 0B\n");
    }

    #[test]
    fn a_small_terminal_keeps_the_first_rows_and_the_warnings() {
        let size = terminal::Size { rows: 4, columns: 4 };
        let drawn = screen("NAME\nfirst\nsecond\n", &["warning".to_owned()], Some(size));
        assert_eq!(drawn, "\x1b[H\x1b[KNAME\n\x1b[Kfirs\n\x1b[Kwarn\n\x1b[J");
    }
}
