//! A row of figures, counted as docker counts them.

use crate::json::{int, list, object, text};
use crate::units::{binary_size, human_size, short_id};
use serde_json::{Value, json};

/// Stands for a figure that is not known.
const NONE: &str = "--";

/// The row of what API `ContainerStats` tells; none: nothing is known at the moment.
pub fn row(name: &str, found: Option<&Value>, whole: bool) -> Value {
    let Some(found) = found else {
        let two = format!("{NONE} / {NONE}");
        return json!({
            "Container": name, "Name": NONE, "ID": NONE, "CPUPerc": NONE, "MemUsage": two, "MemPerc": NONE,
            "NetIO": NONE, "BlockIO": NONE, "PIDs": NONE,
        });
    };
    let (used, limit) = (memory(found), int(found, "/memory_stats/limit"));
    let share = if limit == 0 { 0.0 } else { used as f64 / limit as f64 * 100.0 };
    let id = text(found, "/id");
    let both = |(one, other): (i64, i64)| format!("{} / {}", human_size(one, 3), human_size(other, 3));
    json!({
        "Container": name,
        "Name": text(found, "/name").trim_start_matches('/'),
        "ID": if whole { id } else { short_id(id) },
        "CPUPerc": format!("{:.2}%", cpu(found)),
        "MemUsage": format!("{} / {}", binary_size(used), binary_size(limit)),
        "MemPerc": format!("{share:.2}%"),
        "NetIO": both(network(found)),
        "BlockIO": both(blocks(found)),
        "PIDs": int(found, "/pids_stats/current").to_string(),
    })
}

/// Percent of one CPU since the figures before these.
fn cpu(found: &Value) -> f64 {
    let since =
        |path: &str| (int(found, &format!("/cpu_stats/{path}")) - int(found, &format!("/precpu_stats/{path}"))) as f64;
    let (own, host) = (since("cpu_usage/total_usage"), since("system_cpu_usage"));
    let cpus = match int(found, "/cpu_stats/online_cpus") {
        0 => list(found, "/cpu_stats/cpu_usage/percpu_usage").len() as i64,
        cpus => cpus,
    };
    if own > 0.0 && host > 0.0 { own / host * cpus as f64 * 100.0 } else { 0.0 }
}

/// Without the files that the kernel keeps in memory as long as nobody else needs it.
fn memory(found: &Value) -> i64 {
    let usage = int(found, "/memory_stats/usage");
    let inactive = ["total_inactive_file", "inactive_file"];
    let cache = inactive.map(|name| int(found, &format!("/memory_stats/stats/{name}"))).into_iter().find(|n| *n > 0);
    usage - cache.filter(|cache| *cache < usage).unwrap_or(0)
}

fn network(found: &Value) -> (i64, i64) {
    let all = || object(found, "/networks").into_iter().flatten().map(|(_, network)| network);
    (all().map(|network| int(network, "/rx_bytes")).sum(), all().map(|network| int(network, "/tx_bytes")).sum())
}

fn blocks(found: &Value) -> (i64, i64) {
    let all = list(found, "/blkio_stats/io_service_bytes_recursive");
    let sum = |what: &str| {
        let of = all.iter().filter(|entry| text(entry, "/op").to_lowercase().starts_with(what));
        of.map(|entry| int(entry, "/value")).sum()
    };
    (sum("r"), sum("w"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_of_the_cpu_is_of_one_cpu_and_memory_is_without_the_page_cache() {
        let found = json!({
            "id": "0123456789abcdef", "name": "/web", "pids_stats": { "current": 3 },
            "cpu_stats": { "cpu_usage": { "total_usage": 300 }, "system_cpu_usage": 2000, "online_cpus": 4 },
            "precpu_stats": { "cpu_usage": { "total_usage": 100 }, "system_cpu_usage": 1000 },
            "memory_stats": { "usage": 3 << 20, "limit": 4 << 20, "stats": { "inactive_file": 1 << 20 } },
            "networks": { "a": { "rx_bytes": 1000, "tx_bytes": 1 }, "b": { "rx_bytes": 500, "tx_bytes": 1 } },
            "blkio_stats": { "io_service_bytes_recursive": [{ "op": "Read", "value": 5 }, { "op": "write", "value": 7 }] },
        });
        let row = row("web", Some(&found), false);
        let cells = ["Name", "ID", "CPUPerc", "MemUsage", "MemPerc", "NetIO", "BlockIO", "PIDs"];
        let cells: Vec<&str> = cells.iter().filter_map(|cell| row[*cell].as_str()).collect();
        assert_eq!(cells, ["web", "0123456789ab", "80.00%", "2MiB / 4MiB", "50.00%", "1.5kB / 2B", "5B / 7B", "3"]);
    }
}
