//! The project in the current directory, for commands that otherwise take a stack's or a service's full name.

use super::commands::services::{Services, key};
use super::location::Location;
use crate::Context;
use crate::error::{CliError, Result};
use clap::Args;

#[derive(Debug, Args)]
pub struct StackName {
    /// Stack name [default: that of the Compose project in this directory]
    #[arg(value_name = "STACK")]
    stack: Option<String>,
}

impl StackName {
    pub fn get(&self) -> Result<String> {
        let unknown =
            |error| CliError::hinted(format!("STACK is required: {error}"), "\"swarm stack ls\" lists the stacks");
        self.stack.clone().map_or_else(|| Location::default().name().map_err(unknown), Ok)
    }
}

/// Adds a hint if the name that was not found is that of a service of this project. It never acts on a guess, because
/// the command might remove something.
pub async fn suggest(context: &Context, error: CliError) -> CliError {
    let message = error.to_string();
    if error.hint().is_some() || !error.is_not_found() && !message.to_lowercase().contains("no such") {
        return error;
    }
    let hint = async {
        let project = Location::default().name().ok()?;
        let client = context.client().await.ok()?;
        let services = Services::fetch(&client, &project).await.ok()?;
        let is_named = |name: &str| message.split_whitespace().any(|word| word == name);
        let service = services.all.iter().find(|it| is_named(key(it)) || is_named(&it.spec.name))?;
        let (key, name, verb) = (key(service), &service.spec.name, context.command.rsplit(' ').next()?);
        let takes_keys = ["logs", "exec", "run", "ps", "cp", "restart", "stop", "start"].contains(&verb);
        let other = if takes_keys { format!("; \"swarm compose {verb}\" takes {key}") } else { String::new() };
        Some(format!("{key} is the service {name} of this project{other}"))
    };
    match hint.await {
        Some(hint) if error.code() == 1 => CliError::hinted(message, hint),
        Some(_) | None => error,
    }
}
