//! Compares what `swarm node plan-loss` said before a host was lost with what happens.

use std::collections::BTreeSet;

use super::checker::{RECOVERY_LIMIT, retry};
use super::journal::Check;
use super::site::Site;
use crate::harness::Probe as _;

#[derive(Default)]
pub struct Forecast {
    node: String,
    running: BTreeSet<String>,
    down: BTreeSet<String>,
}

/// The servers with a running task on a node other than `except`.
fn running(site: &Site, except: &str) -> BTreeSet<String> {
    let services = site.must(site.manager(), "service ls --format {{.Name}}={{.Mode}}");
    let servers = services.lines().filter_map(|line| line.split_once('=')).filter(|(_, mode)| !mode.contains("job"));
    let runs = |name: &&str| site.cluster.running(site.manager(), name).iter().any(|task| task.node != except);
    servers.map(|(name, _)| name).filter(runs).map(str::to_owned).collect()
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
        Self { node, running: running(site, ""), down }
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
