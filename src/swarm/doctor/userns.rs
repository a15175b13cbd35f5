//! Whether `userns_mode: auto` works on this host. Other containers run without it, so this check only warns.

use super::facts::{self, Trial};
use super::report::{Check, Topic};
use std::path::Path;

/// Creates a user namespace, and mounts an overlay on ID-mapped layers in the data directory.
pub fn trial(data_dir: &Path) -> Trial {
    Trial::as_root(|| {
        let check = |dir: &Path| runtime::userns::check_support(dir).map_err(|error| error.to_string());
        Trial::of(facts::in_scratch(&facts::existing(data_dir), check))
    })
}

pub fn judge(trial: &Trial) -> Check {
    let topic = Topic("userns");
    match trial {
        Trial::Passed => topic.ok("user namespaces and ID-mapped layers work, so userns_mode auto is available"),
        Trial::NotRun(reason) => topic.skipped(reason),
        Trial::Failed(error) => topic.warning(
            format!("containers with userns_mode auto will fail on this host: {error}"),
            "use Linux 5.19 or later with the data directory on ext4, XFS or Btrfs, or keep such services off this node \
             with a placement constraint",
        ),
    }
}
