//! `swarm task`.

use crate::Context;
use crate::client::segment;
use crate::commands::common::InspectArgs;
use crate::commands::containers::exec;
use crate::commands::log_options::TaskLogOptions;
use crate::commands::tasks;
use crate::error::Result;
use crate::json::flag;
use crate::output::go_names::Object;
use clap::{Args, Subcommand};

#[derive(Debug, Subcommand)]
pub enum TaskCommand {
    /// Show details of tasks
    Inspect(InspectArgs),
    /// Run a command in a task's container
    Exec(Box<exec::TaskExecArgs>),
    /// Show a task's logs
    Logs(LogsArgs),
}

#[derive(Debug, Args)]
pub struct LogsArgs {
    #[command(flatten)]
    options: TaskLogOptions,
    #[arg(value_name = "TASK")]
    task: String,
}

pub async fn run(context: &Context, command: TaskCommand) -> Result<()> {
    let client = context.client().await?;
    match command {
        TaskCommand::Inspect(args) => args.run(&client, Object::Task, "/tasks").await,
        TaskCommand::Exec(args) => exec::in_task(&client, *args).await,
        TaskCommand::Logs(args) => {
            let path = format!("/tasks/{}", segment(&args.task));
            let task = client.get(&path).await?;
            let tty = flag(&task, "/Spec/ContainerSpec/TTY");
            args.options.print(&client, &format!("{path}/logs"), tasks::slot(&task), tty).await
        }
    }
}
