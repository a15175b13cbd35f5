//! Maintenance runs.

use crate::convert::{Wire, WireError, enumeration, message};
use crate::pb::objects::maintenance_action::Action;
use crate::pb::{dispatch, objects as pb};
use swarm_model::maintenance::{Instruction, Report};
use swarm_model::model::*;

enumeration!(MaintenanceState => pb::MaintenanceState { Running, Paused, Completed, Failed, Cancelled });
enumeration!(StepPhase => pb::StepPhase { Checking, Draining, Stopping, Running, Verifying });
enumeration!(StepOutcome => pb::StepOutcome { Succeeded, Failed, RolledBack, Declined, Skipped });
message!(Maintenance => pb::Maintenance { previous; meta, run });
message!(UpgradeTarget => pb::UpgradeTarget { sha256, size, version, source, ready_timeout });
message!(LockHolder => pb::LockHolder { name, ends_with_reboot });
message!(MaintenanceSpec => pb::MaintenanceSpec { drain, force, timeout; action });
message!(MaintenanceRun => pb::MaintenanceRun {
    id, state, reason, cancelling, started, ended, announced, pending, step, finished, attempts; spec
});
message!(MaintenanceStep => pb::MaintenanceStep { id, node, phase, since, waiting, restore, services, result });
message!(ServiceBaseline => pb::ServiceBaseline { service, elsewhere, total });
message!(StepResult => pb::StepResult { outcome, message });
message!(FinishedNode => pb::FinishedNode { node; result });
message!(Instruction => dispatch::MaintenanceInstruction { step; action });
message!(Report => dispatch::MaintenanceReport { step; result });

impl Wire for MaintenanceAction {
    type Pb = pb::MaintenanceAction;

    fn to_wire(&self) -> Self::Pb {
        let action = match self {
            Self::Command => Action::Command(true),
            Self::Upgrade(target) => Action::Upgrade(target.to_wire()),
            Self::Lock(holder) => Action::Lock(holder.to_wire()),
        };
        pb::MaintenanceAction { action: Some(action) }
    }

    fn from_wire(pb: Self::Pb) -> Result<Self, WireError> {
        Ok(match pb.action.ok_or(WireError::Missing("MaintenanceAction.action"))? {
            Action::Command(_) => Self::Command,
            Action::Upgrade(target) => Self::Upgrade(Wire::from_wire(target)?),
            Action::Lock(holder) => Self::Lock(Wire::from_wire(holder)?),
        })
    }
}
