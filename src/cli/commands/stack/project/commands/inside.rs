//! `swarm compose logs`, `exec` and `cp`.

use super::services::{self, Services};
use crate::commands::containers::{copy, exec};
use crate::commands::log_options::TaskLogOptions;
use crate::commands::stack;
use crate::error::{CliError, Result};
use api_types::services::Service;
use clap::Args;

#[derive(Debug, Args)]
pub struct LogsArgs {
    #[command(flatten)]
    options: TaskLogOptions,
    /// Services [default: all]
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
}

#[derive(Debug, Args)]
#[command(mut_arg("interactive", |arg| arg.help("Forward standard input, which is the default").default_value("true")))]
pub struct ExecArgs {
    #[command(flatten)]
    options: exec::ExecOptions,
    /// Number of the replica [default: the first that runs]
    #[arg(long, value_name = "NUMBER")]
    index: Option<i64>,
    /// Service, followed by the command and its arguments
    #[arg(required = true, num_args = 2.., trailing_var_arg = true, value_names = ["SERVICE", "COMMAND"])]
    words: Vec<String>,
}

#[derive(Debug, Args)]
#[group(skip)]
pub struct CopyArgs {
    /// Number of the replica [default: from the first that runs, or into all]
    #[arg(long, value_name = "NUMBER")]
    index: Option<i64>,
    #[command(flatten)]
    copy: copy::CopyArgs,
}

pub async fn logs(services: &Services, args: LogsArgs) -> Result<()> {
    print_logs(services, &services.select(&args.services)?, &args.options).await
}

pub async fn print_logs(services: &Services, chosen: &[&Service], options: &TaskLogOptions) -> Result<()> {
    if chosen.is_empty() {
        return Ok(());
    }
    let names = Vec::from_iter(chosen.iter().map(|service| services::name(service))).join(",");
    options.as_compose(names).print(&services.client, &stack::path(&services.project, "/logs"), 1, false).await
}

pub async fn exec(services: &Services, args: ExecArgs) -> Result<()> {
    let (key, command) = exec::parted(&args.words)?;
    let containers = services.replicas(key, args.index).await?;
    args.options.with_terminal_if_in_one().run(&services.client, &containers[0].id, command).await
}

pub async fn copy(services: &Services, CopyArgs { index, copy: args }: CopyArgs) -> Result<()> {
    if let Some((key, path)) = copy::in_container(&args.from) {
        let from = format!("{}:{path}", services.replicas(key, index).await?[0].id);
        return copy::run(&services.client, copy::CopyArgs { from, ..args }).await;
    }
    let (key, path) = copy::in_container(&args.to).ok_or_else(|| CliError::usage("one side must be SERVICE:PATH"))?;
    let containers = services.replicas(key, index).await?;
    if args.from == "-" && containers.len() > 1 {
        return Err(CliError::hinted("standard input can be copied only once", "choose a replica with --index"));
    }
    for container in containers {
        copy::run(&services.client, copy::CopyArgs { to: format!("{}:{path}", container.id), ..args.clone() }).await?;
    }
    Ok(())
}
