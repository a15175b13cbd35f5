//! `swarm stack quota`.

use crate::client::{Client, decode, segment};
use crate::commands::common::each;
use crate::error::{CliError, Result};
use crate::output::table::{Output, Table, write_out};
use crate::output::warnings::relay;
use crate::units::{binary_size, parse_bytes, parse_count, parse_cpus};
use api_types::quotas::{Quota, QuotaChange};
use clap::{ArgGroup, Args, Subcommand};
use serde_json::{Value, json};

const QUOTAS: Table = Table {
    headers: &[("Stack", "STACK"), ("Tasks", "TASKS"), ("CPUs", "CPUS"), ("Memory", "MEMORY")],
    template: "{{.Stack}}\t{{.Tasks}}\t{{.CPUs}}\t{{.Memory}}",
    quiet: "Stack",
    ..Table::OURS
};

#[derive(Debug, Subcommand)]
pub enum QuotaCommand {
    /// Limit what a stack's services may ask for together; limits that are not given stay
    Set(SetArgs),
    /// List quotas, with what each stack asks for
    #[command(visible_alias = "list")]
    Ls(LsArgs),
    /// Remove the quotas of stacks
    #[command(visible_alias = "remove")]
    Rm(RemoveArgs),
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("limits").required(true).multiple(true)))]
pub struct SetArgs {
    /// Number of tasks (0 for no limit)
    #[arg(long, value_name = "N", value_parser = parse_count, group = "limits")]
    tasks: Option<u64>,
    /// Sum of the tasks' CPU limits, which every service must then have (0 for no limit)
    #[arg(long, value_name = "CPUS", value_parser = parse_cpus, group = "limits")]
    cpus: Option<i64>,
    /// Sum of the tasks' memory limits, which every service must then have (0 for no limit)
    #[arg(long, value_name = "BYTES", value_parser = parse_bytes, group = "limits")]
    memory: Option<i64>,
    #[arg(value_name = "STACK")]
    stack: String,
}

#[derive(Debug, Args)]
pub struct LsArgs {
    /// Output format: table, "table TEMPLATE", json, or a Go template
    #[arg(long, value_name = "TEMPLATE")]
    format: Option<String>,
}

#[derive(Debug, Args)]
pub struct RemoveArgs {
    #[arg(required = true, value_name = "STACK")]
    stacks: Vec<String>,
}

pub async fn run(client: &Client, command: QuotaCommand) -> Result<()> {
    let path = |stack: &str| format!("/quotas/{}", segment(stack));
    match command {
        QuotaCommand::Set(args) => {
            let amount = |given: Option<i64>| {
                given.map(u64::try_from).transpose().map_err(|_| CliError::flag("a limit cannot be negative"))
            };
            let request = json!(QuotaChange {
                tasks: args.tasks,
                nano_cpus: amount(args.cpus)?,
                memory_bytes: amount(args.memory)?
            });
            let response = client.post(&format!("{}/set", path(&args.stack)), &[], Some(&request)).await?;
            relay(&response);
            write_out(&format!("{}\n", args.stack));
            Ok(())
        }
        QuotaCommand::Ls(args) => {
            let quotas: Vec<Quota> = decode(client.get("/quotas").await?)?;
            QUOTAS.print(
                &quotas.iter().map(row).collect::<Vec<_>>(),
                &Output { quiet: false, format: args.format.as_deref() },
            )
        }
        QuotaCommand::Rm(args) => {
            each(&args.stacks, async |stack| client.delete(&path(&stack), &[]).await.map(drop)).await
        }
    }
}

fn row(Quota { stack, limits, used }: &Quota) -> Value {
    let cell = |used: u64, limit: u64, write: fn(u64) -> String| {
        format!("{} / {}", write(used), if limit == 0 { "--".to_owned() } else { write(limit) })
    };
    json!({
        "Stack": stack,
        "Tasks": cell(used.tasks, limits.tasks, |tasks| tasks.to_string()),
        "CPUs": cell(used.nano_cpus, limits.nano_cpus, |nano| (nano as f64 / 1e9).to_string()),
        "Memory": cell(used.memory_bytes, limits.memory_bytes, |bytes| binary_size(i64::try_from(bytes).unwrap_or(i64::MAX))),
    })
}
