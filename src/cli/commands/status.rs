//! `swarm status`: the health of the cluster on one screen, and in the exit code.

use crate::Context;
use crate::error::{CliError, Result};
use crate::json::{flag, int, list, text};
use crate::output::escape;
use crate::output::table::{Output, Table, write_out};
use crate::units::binary_size;
use clap::{Args, ValueEnum};
use serde_json::Value;

/// The cluster answered, and something needs attention. 1 means that it could not be asked.
const EXIT_ATTENTION: u8 = 2;
/// Problems of one kind that are printed; the rest are counted.
const SHOWN_MAX: usize = 10;

const PROBLEMS: Table = Table {
    headers: &[("Kind", "KIND"), ("Name", "NAME"), ("Message", "PROBLEM")],
    template: "{{.Kind}}\t{{.Name}}\t{{.Message}}",
    quiet: "Name",
    ..Table::OURS
};

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Format {
    Text,
    Json,
}

#[derive(Debug, Args)]
pub struct StatusArgs {
    /// Output format; json lists every problem
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
}

pub async fn run(context: &Context, args: StatusArgs) -> Result<()> {
    let status = context.client().await?.get("/swarm/status").await.map_err(super::backup::hint_upgrade)?;
    write_out(&match args.format {
        Format::Text => render(&status)?,
        Format::Json => format!("{status}\n"),
    });
    if flag(&status, "/Healthy") { Ok(()) } else { Err(CliError::Exit(EXIT_ATTENTION)) }
}

fn render(status: &Value) -> Result<String> {
    let number = |path| int(status, path);
    let quorum = match flag(status, "/Managers/Quorum") {
        true => format!(
            "leader {}, {} more may fail",
            escape::line(text(status, "/Managers/Leader")),
            number("/Managers/MayFail")
        ),
        false => format!("NO QUORUM ({} needed)", number("/Managers/Needed")),
    };
    let elected = match number("/Managers/Wanted") {
        0 => String::new(),
        wanted => format!(" (elected, {wanted} wanted)"),
    };
    let mut out = format!(
        "Managers:  {} of {} reachable{elected}, {quorum}\nNodes:     {} of {} ready\nServices:  {} of {} at their replica \
         count\nStore:     {} of {}\n{}\n",
        number("/Managers/Reachable"),
        number("/Managers/Total"),
        number("/Nodes/Ready"),
        number("/Nodes/Total"),
        number("/Services/Complete"),
        number("/Services/Total"),
        binary_size(number("/Store/Bytes")),
        binary_size(number("/Store/QuotaBytes")),
        super::backup::scheduled::summary(list(status, "/Backups")),
    );
    if status["Maintenance"].is_object() {
        out += &format!("In progress: {}\n\n", super::maintenance::summary(&status["Maintenance"]));
    }
    let problems = list(status, "/Problems");
    if problems.is_empty() {
        return Ok(out + "Nothing needs attention.\n");
    }
    let kinds = problems.chunk_by(|one, next| one["Kind"] == next["Kind"]);
    let shown: Vec<Value> = kinds.flat_map(|kind| kind.iter().take(SHOWN_MAX)).cloned().collect();
    out += &PROBLEMS.render(&shown, &Output { quiet: false, format: None })?;
    if shown.len() < problems.len() {
        out += &format!("and {} more; --format json lists all\n", problems.len() - shown.len());
    }
    Ok(out)
}
