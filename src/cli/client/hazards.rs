//! The hazards that the user accepts, with `--accept` or by answering a question.

use crate::error::{CliError, Result};
use crate::output::{escape, prompt};
use api_types::hazards::RefusedHazard;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Their codes. Clones share them, so that a command asks once although it sends a dry run first.
#[derive(Clone, Debug, Default)]
pub struct Accepted(Arc<Mutex<BTreeSet<String>>>);

impl Accepted {
    pub fn of(codes: impl IntoIterator<Item = String>) -> Self {
        Self(Arc::new(Mutex::new(codes.into_iter().collect())))
    }

    fn lock(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn codes(&self) -> Vec<String> {
        self.lock().iter().cloned().collect()
    }

    /// Asks whether to go on in spite of `hazards`, and fails unless the user says so.
    pub(super) async fn ask(&self, hazards: Vec<RefusedHazard>) -> Result<()> {
        let is_open = |hazard: &RefusedHazard| hazard.can_accept && !self.lock().contains(&hazard.code);
        if !prompt::is_possible() || !hazards.iter().all(is_open) {
            return Err(CliError::Hazards(hazards));
        }
        eprintln!("{}", describe(&hazards));
        // On its own thread, so that a command that handles Ctrl-C can still do so.
        let answer = tokio::task::spawn_blocking(|| prompt::confirm("Continue anyway?")).await;
        if !answer.map_err(|error| CliError::usage(format!("cannot read the answer: {error}")))?? {
            return Err(CliError::usage("nothing was changed"));
        }
        self.lock().extend(hazards.into_iter().map(|hazard| hazard.code));
        Ok(())
    }
}

/// Two lines for each.
pub(crate) fn describe(hazards: &[RefusedHazard]) -> String {
    let line = |text: String| escape::except(&text, &[]).into_owned();
    let lines =
        hazards.iter().map(|hazard| format!("Error: {}\nhint: {}", line(hazard.summary()), line(hazard.hint())));
    lines.collect::<Vec<_>>().join("\n")
}
