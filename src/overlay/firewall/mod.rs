//! Lets container traffic through the other firewalls of this host.
//!
//! A forwarded packet must pass every base chain: an accept in ours overrides no drop in another. Docker sets the policy
//! of `FORWARD` to drop, and ufw and firewalld end with a reject. So each foreign forward chain gets accept rules for our
//! interfaces, except firewalld's: it is asked to put them into a zone. Administrators filter in `DOCKER-USER`, which
//! stays ahead of those rules, or in a table of their own that we create and never write to.

mod firewalld;
pub(crate) mod legacy;
mod placement;
pub(crate) mod probe;
pub(crate) mod ruleset;

use crate::error::{FabricError, Result};
use crate::names::{HOST_TABLE_PREFIX, USER_TABLE};
use crate::netns::Netns;
use crate::nft;
use placement::{DOCKER_USER, Goal};
use ruleset::{Chain, Table};
use std::time::Duration;
use swarm_model::model::Family;

/// Between two checks while firewalld is awaited.
pub(crate) const ZONE_POLL: Duration = Duration::from_millis(100);

/// The host's firewalls, for the interfaces whose names start with a prefix.
pub(crate) struct Firewalls {
    host: Netns,
    prefix: String,
    zone: firewalld::Zone,
}

impl Firewalls {
    pub fn new(host: &Netns, prefix: String) -> Self {
        Self { host: host.clone(), prefix, zone: firewalld::Zone::default() }
    }

    /// Adds what is missing. One chain that fails does not stop the others; it is a `Firewall` error if it may drop.
    pub fn open(&mut self) -> Vec<FabricError> {
        let chains = match ruleset::chains(&self.host) {
            Ok(chains) => chains,
            Err(error) => return vec![error],
        };
        let mut errors = Vec::new();
        if !chains.iter().any(Chain::is_firewalld) {
            self.zone = firewalld::Zone::default();
        }
        if !chains.iter().any(|chain| chain.table == USER_TABLE && chain.name == "forward") {
            let script =
                format!("table inet {USER_TABLE} {{\nchain forward {{ type filter hook forward priority -10; }}\n}}\n");
            errors.extend(nft::apply(&self.host, "the administrators' chain", &script).err());
        }
        for chain in chains.iter().filter(|chain| chain.is_foreign_filter()) {
            let has_user_chain = chains.iter().any(|other| other.name == DOCKER_USER && other.shares_table(chain));
            let goal = Goal::Open { has_user_chain };
            let opened =
                if chain.is_firewalld() { self.open_firewalld(chain, goal) } else { self.open_chain(chain, goal) };
            errors.extend(opened.err().map(|source| FabricError::Firewall {
                chain: chain.to_string(),
                links: format!("{}*", self.prefix),
                source: Box::new(source),
            }));
        }
        for chain in chains.iter().filter(|chain| chain.is_foreign_output()) {
            errors.extend(chain.sync(&self.host, &self.prefix, Goal::Output).err());
        }
        errors.extend(
            Family::BOTH.into_iter().filter_map(|family| legacy::sync(&self.host, family, &self.prefix, true).err()),
        );
        errors
    }

    /// Whether firewalld has yet to answer.
    pub fn is_pending(&self) -> bool {
        self.zone.is_pending()
    }

    /// Whether new containers should wait for that answer, which `open` collects. True for a limited time.
    pub fn is_awaited(&self) -> bool {
        self.zone.is_awaited()
    }

    fn open_chain(&self, chain: &Chain, goal: Goal) -> Result<()> {
        chain.sync(&self.host, &self.prefix, goal).or_else(|error| {
            // A table that we cannot change may be harmless, or its owner may have provided for us.
            let table = Table::list(&self.host, chain)?;
            if table.may_drop() && !table.accepts_links(&self.prefix) { Err(error) } else { Ok(()) }
        })
    }

    fn open_firewalld(&mut self, chain: &Chain, goal: Goal) -> Result<()> {
        // Whichever zone has them: an administrator may have chosen another.
        if Table::list(&self.host, chain)?.names_links(&self.prefix) {
            self.zone = firewalld::Zone::default();
            return Ok(());
        }
        // The table may be a saved copy, with no firewalld behind it.
        self.zone.join(&self.prefix).or_else(|error| chain.sync(&self.host, &self.prefix, goal).or(Err(error)))
    }

    /// Takes back what `open` did. The administrators' table goes with the last of our own tables, if it is empty.
    pub fn close(&self) -> Vec<FabricError> {
        let Self { host, prefix, .. } = self;
        let chains = match ruleset::chains(host) {
            Ok(chains) => chains,
            Err(error) => return vec![error],
        };
        let mut steps = Vec::new();
        for chain in chains.iter().filter(|chain| chain.is_foreign_filter()) {
            steps.push(chain.sync(host, prefix, Goal::Closed));
            if chain.is_firewalld() && Table::list(host, chain).is_ok_and(|table| table.names_links(prefix)) {
                firewalld::leave(prefix);
            }
        }
        let output = chains.iter().filter(|chain| chain.is_foreign_output());
        steps.extend(output.map(|chain| chain.sync(host, prefix, Goal::Closed)));
        steps.extend(Family::BOTH.map(|family| legacy::sync(host, family, prefix, false)));
        let ours: Vec<_> = chains.iter().filter(|chain| chain.table.starts_with(HOST_TABLE_PREFIX)).collect();
        if let [chain] = ours[..]
            && chain.table == USER_TABLE
            && Table::list(host, chain).is_ok_and(|table| table.is_empty())
        {
            let script = format!("add table inet {USER_TABLE}\ndelete table inet {USER_TABLE}\n");
            steps.push(nft::apply(host, "the administrators' chain", &script));
        }
        steps.into_iter().filter_map(Result::err).collect()
    }
}
