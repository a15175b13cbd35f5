//! Prints the summary of a deploy.

use super::super::of_stack;
use super::deployed::Deployed;
use super::mounts::Plan;
use crate::client::{Client, filter};
use crate::commands::tasks::Names;
use crate::error::Result;
use crate::json::{list, text};
use api_types::dry_run::Step;
use api_types::services;
use api_types::summary::{self, Section};
use compose::Stack;
use serde_json::Value;
use std::collections::BTreeSet;

pub use api_types::summary::key;

const COLUMNS: usize = 100;
const INDENT: usize = 14;

/// The items after a title, with as many on each line as fit. Nothing if there are none.
pub fn section(title: &str, items: impl IntoIterator<Item = String>) -> String {
    let mut lines: Vec<String> = Vec::new();
    for item in items.into_iter().map(|item| item.replace(char::is_control, "?")) {
        match lines.last_mut() {
            Some(line) if line.len() + item.len() + 2 <= COLUMNS => line.extend([", ", &item]),
            Some(_) => lines.push(format!("{:INDENT$}{item}", "")),
            None => lines.push(format!("{:INDENT$}{item}", format!("{title}: "))),
        }
    }
    lines.into_iter().map(|line| line + "\n").collect()
}

fn render(sections: Vec<Section>) -> String {
    sections.into_iter().map(|Section { title, items, .. }| section(&title, items)).collect()
}

/// `files` are those that were read. `is_filled`: the deploy copies another stack's data into its volumes.
pub fn page(
    files: Vec<String>,
    stack: &Stack,
    plan: &Plan,
    deployed: &Deployed,
    orphans: &[&services::Service],
    is_filled: bool,
) -> String {
    let shared = summary::sections(stack, deployed.existing(), orphans, is_filled);
    [section("Files", files), render(shared), section("Left out", plan.left_out.clone())].concat()
}

/// The hosts of the services that keep data: where they run, or would after the `steps` of a dry run.
pub async fn hosts(client: &Client, stack: &Stack, steps: &[Step]) -> Result<String> {
    let filters = filter::with(&[], &[("label", of_stack(&stack.name).as_str()), ("desired-state", "running")])?;
    let query = [("filters", filters.as_deref())];
    let (tasks, names) = tokio::try_join!(client.list("/tasks", &query), Names::fetch(client))?;
    let running = tasks.iter().map(|task| (names.service(text(task, "/ServiceID")), names.node(text(task, "/NodeID"))));
    let planned = steps.iter().map(|step| (step.service.as_str(), step.to_hostname.as_str()));
    // Only a task has the volumes that its image declares.
    let has_volume = |task: &&Value| {
        list(task, "/Spec/ContainerSpec/Mounts")
            .iter()
            .any(|it| text(it, "/Type") == "volume" && text(it, "/Source").contains(".Task.Slot"))
    };
    let with_volumes: BTreeSet<&str> =
        tasks.iter().filter(has_volume).map(|it| names.service(text(it, "/ServiceID"))).collect();
    Ok(render(summary::hosts(stack, &Vec::from_iter(running.chain(planned)), &with_volumes)))
}
