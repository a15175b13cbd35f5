//! The controller that has the nodes discard the staged binary when an upgrade ends.
//!
//! This is best effort: a node that is not reached removes its copy after a day. A late request can only remove a staged
//! copy, never an installed one. An upgrade that needed it pauses at that node.

use super::active;
use crate::NodeId;
use crate::controller::{CallError, Controller, Effects, Input, Now};
use crate::model::{MaintenanceAction, MaintenanceRun};
use crate::store::View;
use std::time::Duration;

#[derive(Debug)]
pub struct Discard {
    pub node: NodeId,
    pub sha256: String,
}

#[derive(Debug, Default)]
pub struct UpgradeCleanup {
    has_started: bool,
    /// The last upgrade that was seen to have ended: the ID of its run, and the checksum of its binary.
    ended: Option<(u64, String)>,
}

impl Controller for UpgradeCleanup {
    const NAME: &'static str = "upgrade-cleanup";
    const INTERVAL: Duration = Duration::from_secs(1);
    type Request = Discard;
    type Response = Result<(), CallError>;

    fn input(&mut self, _: Now, view: &View, input: Input<Self::Response>, effects: &mut Effects<Discard>) {
        match input {
            Input::Wake => {
                let run = view.maintenance().map(|stored| &stored.run).filter(|_| active(view).is_none());
                let ended = run.and_then(|run| Some((run.id, binary_of(run)?.to_owned())));
                if ended.is_some() && ended != self.ended {
                    self.ended = ended;
                    // If it ended under an earlier leader, the same binary may be being uploaded again by now.
                    if self.has_started {
                        effects.read();
                    }
                }
                self.has_started = true;
            }
            Input::Read(_, Some(view)) => {
                let unneeded = self.ended.as_ref().filter(|(_, sha256)| run_for(&view, sha256).is_none());
                let Some((_, sha256)) = unneeded else { return };
                for node in view.nodes() {
                    effects.call(Discard { node: node.id, sha256: sha256.clone() });
                }
            }
            Input::Response(_, Ok(())) => effects.succeeded(),
            Input::Response(_, Err(error)) => {
                tracing::debug!(node = %error.node, %error, "failed to discard a staged binary");
            }
            Input::Read(_, None) | Input::Written(..) => {}
        }
    }
}

/// The unfinished run that installs this binary.
pub fn run_for<'a>(view: &'a View, sha256: &str) -> Option<&'a MaintenanceRun> {
    active(view).filter(|run| binary_of(run) == Some(sha256))
}

fn binary_of(run: &MaintenanceRun) -> Option<&str> {
    match &run.spec.action {
        MaintenanceAction::Upgrade(target) => Some(&target.sha256),
        MaintenanceAction::Command | MaintenanceAction::Lock(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::WallTime;
    use crate::control::maintenance::{cancel, start};
    use crate::controller::Driver;
    use crate::controller::testing::Harness;
    use crate::model::{MaintenanceSpec, UpgradeTarget};

    fn discards(harness: &mut Harness<UpgradeCleanup>) -> Vec<String> {
        let mut checksums = Vec::new();
        harness.driver.store_changed();
        harness.run(5, |request| {
            checksums.push(request.sha256);
            Ok(())
        });
        checksums
    }

    #[test]
    fn a_binary_is_discarded_once_by_the_leader_under_which_its_upgrade_ends() {
        let (mut harness, timeout) = (Harness::new(UpgradeCleanup::default(), []), Duration::from_secs(60));
        let target = UpgradeTarget {
            sha256: "ab".into(),
            size: 1,
            version: "".into(),
            source: NodeId(1),
            ready_timeout: timeout,
        };
        let spec = MaintenanceSpec { action: MaintenanceAction::Upgrade(target), drain: false, force: true, timeout };
        harness.commit(&start(&harness.store.view(), 1, spec, &[NodeId(1)], WallTime(0)).unwrap().0);
        assert!(discards(&mut harness).is_empty());
        harness.commit(&cancel(&harness.store.view(), true, WallTime(0)).unwrap());
        assert_eq!(discards(&mut harness), ["ab"; 3]);
        assert!(discards(&mut harness).is_empty());
        harness.driver = Driver::new(UpgradeCleanup::default(), Some(2));
        assert!(discards(&mut harness).is_empty());
    }
}
