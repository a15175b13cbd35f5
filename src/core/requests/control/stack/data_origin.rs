//! What a deploy does differently for a stack that has a [copy of another's data](DataOrigin).

use super::Deployment;
use crate::control::Refusal;
use crate::model::{DataOrigin, ServiceSpec};
use crate::store::View;
use crate::{feature, hazard, spec};

/// That of the stack's record. Once the stack is removed, its volumes still have that data.
pub fn of_stack(view: &View, stack: &str) -> Option<DataOrigin> {
    match view.stack_by_name(stack) {
        Some(record) => record.data_origin.clone(),
        None => {
            let origin = view.removed_project(stack)?.data_origin.clone();
            origin.filter(|_| !hazard::volumes_with_data(view, stack).is_empty())
        }
    }
}

impl Deployment {
    /// Records that the stack gets the data of the stack `from`.
    pub fn take_data_from(&mut self, from: &str, is_trial: bool) -> Result<(), Refusal> {
        feature::require_level(&self.start, 5, "a copy of a stack's data")?;
        spec::stack_name(from)?;
        if from == self.name {
            return spec::invalid(format!(
                "stack {from} cannot get a copy of its own data; name another stack with -p"
            ));
        }
        self.data_origin = Some(DataOrigin { stack: from.to_owned(), is_trial });
        Ok(())
    }

    /// The copy is deployed from the same files as the original, which ask for its backups and standbys.
    pub(super) fn confine_copy(&self, spec: &mut ServiceSpec) {
        if self.data_origin.is_some() {
            spec.backups.clear();
            spec.task.standby = None;
        }
    }
}
