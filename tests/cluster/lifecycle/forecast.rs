//! Compares what `swarm node plan-loss` said before a host was lost with what happens.

use std::collections::BTreeSet;

use super::checker::{RECOVERY_LIMIT, retry};
use super::client::Rows;
use super::journal::{Check, lock};
use super::project::Project;
use super::site::Site;
use crate::harness::Probe as _;

#[derive(Default)]
pub struct Forecast {
    node: String,
    running: BTreeSet<String>,
    down: BTreeSet<String>,
    /// A line for each effect, with its name and its message.
    messages: String,
}

/// The servers with a running task on a node other than `except`.
fn running(site: &Site, except: &str) -> BTreeSet<String> {
    let services = site.must(site.manager(), "service ls --format {{.Name}}={{.Mode}}");
    let servers = services.lines().filter_map(|line| line.split_once('=')).filter(|(_, mode)| !mode.contains("job"));
    let runs = |name: &&str| site.cluster.running(site.manager(), name).iter().any(|task| task.node != except);
    servers.map(|(name, _)| name).filter(runs).map(str::to_owned).collect()
}

/// The rows so far, once the project's standby has them. `None` if it has no standby.
pub fn rows_in_standby(site: &Site, project: &Project) -> Option<Rows> {
    project.checkout.compose.get("x-standby")?;
    let (rows, since, volume) =
        (lock(&project.client).rows.clone(), std::time::Instant::now(), format!("{}_data", project.name));
    crate::harness::wait_until("a standby round ends", RECOVERY_LIMIT, || {
        let (passed, groups) = (since.elapsed().as_millis(), site.cluster.api(site.manager(), "/standbys"));
        let own = groups.as_array().into_iter().flatten().find(|it| it["Volumes"].to_string().contains(&volume));
        own.and_then(|it| it["Copy"]["AgeMs"].as_u64()).is_some_and(|age| u128::from(age) < passed)
    });
    Some(rows)
}

impl Forecast {
    /// Empty under a release without the command.
    pub fn of(site: &Site, host: u8) -> Self {
        if !site.must(site.manager(), "node --help").contains("plan-loss") {
            return Self::default();
        }
        let node = site.cluster.node_id(host);
        let lines = site.must(
            site.manager(),
            &format!("node plan-loss --format {{{{.Outcome}}}}/{{{{.Kind}}}}/{{{{.Name}}}} {node}"),
        );
        let down = lines.lines().filter_map(|line| line.strip_prefix("down/service/")).map(str::to_owned).collect();
        let messages =
            site.must(site.manager(), &format!("node plan-loss --format {{{{.Name}}}}/{{{{.Message}}}} {node}"));
        Self { node, messages, running: running(site, ""), down }
    }

    /// It must name the copy whose rows the checker demands after the loss.
    pub fn check_data(&self, site: &Site, project: &Project, has_standby: bool) {
        for store in project.checkout.stores.iter().filter(|_| !self.node.is_empty()) {
            let Some(volume) = project.volume(store) else { continue };
            let since_backup = "what was written since the backup";
            let is_recorded = project.saved.contains_key(&store.path) && !project.is_backup_forgotten;
            let expected: &[&str] = match (has_standby, project.is_backed_up(store)) {
                (true, _) => &["what was written since its standby"],
                (false, true) if is_recorded => &[since_backup],
                // Its first scheduled backup may or may not have run.
                (false, true) => &[since_backup, "everything that is not in an earlier snapshot"],
                (false, false) => &["everything, because"],
            };
            if !expected.iter().any(|it| self.messages.contains(&format!("{volume}/{it}"))) {
                site.journal.fail(
                    &project.name,
                    Check::Truth,
                    format!("plan-loss does not say that {volume} loses {}", expected.join(" or ")),
                );
            }
        }
    }

    pub fn check(&self, site: &Site) {
        let expected = &self.down & &self.running;
        let compare = || {
            let down = &self.running - &running(site, &self.node);
            if down == expected { Ok(()) } else { Err(down) }
        };
        if let Err(down) = retry(RECOVERY_LIMIT, compare) {
            site.journal.fail("", Check::Truth, format!("plan-loss said that {expected:?} stay down, but {down:?} do"));
        }
    }
}
