//! A node's part in a maintenance run: carries out each instruction at most once, and reports the result in every
//! session that repeats the instruction.

mod command;
mod journal;

use command::Command;
use futures_util::future::BoxFuture;
use journal::{Journal, JournalError};
use std::path::PathBuf;
use std::sync::Arc;
use swarm_core::maintenance::{Instruction, Report};
use swarm_core::model::{MaintenanceAction, StepOutcome, StepResult, UpgradeTarget};
use tokio::sync::watch;

/// Installs a binary on this node.
pub trait Upgrader: Send + Sync {
    /// Called once per step. It need not return: if the daemon is replaced, the next one is called with `resumed` as
    /// soon as it is connected to the leader, and says how the step ended.
    fn upgrade<'a>(&'a self, step: u64, target: &'a UpgradeTarget, resumed: bool) -> BoxFuture<'a, StepResult>;
}

/// Connects the session with the leader to the [`Runner`]. Clones share their state.
#[derive(Clone, Debug, Default)]
pub struct Steps {
    instruction: watch::Sender<Option<Instruction>>,
    report: watch::Sender<Option<Report>>,
}

impl Steps {
    /// Passes on the leader's instruction; `None` also when the session ends.
    pub(crate) fn instruct(&self, instruction: Option<Instruction>) {
        self.instruction.send_replace(instruction);
    }

    /// The reports from now on.
    pub(crate) fn reports(&self) -> watch::Receiver<Option<Report>> {
        self.report.subscribe()
    }
}

/// Carries out this node's steps.
#[derive(Clone)]
pub struct Runner {
    pub steps: Steps,
    /// Holds the journal and the command's output.
    pub dir: PathBuf,
    /// For `/bin/sh -c`, from the daemon's configuration.
    pub command: Option<String>,
    pub upgrader: Option<Arc<dyn Upgrader>>,
}

impl Runner {
    /// Runs until it is dropped. A command that is running then goes on, and the next daemon reports it.
    pub async fn run(self) {
        let mut instructions = self.steps.instruction.subscribe();
        instructions.mark_changed();
        while instructions.changed().await.is_ok() {
            let Some(instruction) = instructions.borrow_and_update().clone() else { continue };
            let result = self.carry_out(&instruction, &boot_id()).await;
            let result = result.unwrap_or_else(|error| Some(StepResult::new(StepOutcome::Failed, error.to_string())));
            if let Some(result) = result {
                self.steps.report.send_replace(Some(Report { step: instruction.step, result }));
            }
        }
    }

    /// `None` if this node has nothing to report.
    async fn carry_out(&self, instruction: &Instruction, boot_id: &str) -> Result<Option<StepResult>, JournalError> {
        let (step, mut journal) = (instruction.step, Journal::open(&self.dir).await?);
        let earlier = journal.entry(step).cloned();
        if let Some(result) = earlier.as_ref().and_then(|entry| entry.result.clone()) {
            return Ok(Some(result));
        }
        let (resumed, rebooted) = (earlier.is_some(), earlier.is_some_and(|entry| entry.boot_id != boot_id));
        if !resumed {
            journal.begin(step, boot_id).await?;
        }
        let result = match (&instruction.action, &self.upgrader) {
            (MaintenanceAction::Command, _) => {
                let command = Command::new(&self.dir, step);
                let started = if resumed { Ok(()) } else { command.start(self.command.as_deref()) };
                match started {
                    Ok(()) => command.finished(rebooted).await,
                    Err(error) => StepResult::new(StepOutcome::Failed, error.to_string()),
                }
            }
            (MaintenanceAction::Upgrade(target), Some(upgrader)) => upgrader.upgrade(step, target, resumed).await,
            (MaintenanceAction::Upgrade(_), None) => StepResult::new(StepOutcome::Declined, "upgrades are not enabled"),
            (MaintenanceAction::Lock(holder), _) if holder.ends_with_reboot && rebooted => {
                StepResult::new(StepOutcome::Succeeded, "rebooted")
            }
            (MaintenanceAction::Lock(_), _) => return Ok(None),
        };
        tracing::info!(outcome = ?result.outcome, detail = result.message, "maintenance step ended");
        if let Err(error) = journal.end(step, result.clone()).await {
            tracing::warn!(%error, "failed to record the result of a maintenance step");
        }
        Ok(Some(result))
    }
}

/// Empty if the kernel does not say, so that no reboot is ever assumed.
fn boot_id() -> String {
    std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default().trim().to_owned()
}

#[cfg(test)]
mod tests;
