//! Edits the `FORWARD` chain of iptables-legacy, where that is in use.

use super::placement::{self, DOCKER_USER, Goal, Line, RULES, Rule};
use crate::error::{FabricError, Result};
use crate::netns::Netns;
use crate::nft;
use std::fmt::Write;
use swarm_core::model::Family;

/// For the lock that all iptables-legacy commands share.
const LOCK_TIMEOUT_S: &str = "5";

/// Whether the calling thread's namespace has the filter table. Any other way to ask would create it.
pub(super) fn is_loaded(family: Family) -> bool {
    let names = std::fs::read_to_string(format!("/proc/thread-self/net/{}_tables_names", family.pick("ip", "ip6")));
    names.is_ok_and(|names| names.lines().any(|name| name == "filter"))
}

fn run(host: &Netns, program: &str, option: &str, input: &str) -> Result<String> {
    let failed = |message| FabricError::Command { program: program.to_owned(), message };
    let output = host.enter(|| nft::run(program, &["-w", LOCK_TIMEOUT_S, option], input))?;
    output.map_err(|error| failed(error.to_string()))?.map_err(failed)
}

fn program(family: Family) -> &'static str {
    family.pick("iptables-legacy", "ip6tables-legacy")
}

/// The filter table as `iptables -S` prints it; `None` if it is not in use.
pub(crate) fn list(host: &Netns, family: Family) -> Result<Option<String>> {
    host.enter(|| is_loaded(family))?.then(|| run(host, program(family), "-S", "")).transpose()
}

/// Adds our rules or removes them, in one transaction.
pub(super) fn sync(host: &Netns, family: Family, prefix: &str, open: bool) -> Result<()> {
    let Some(listing) = list(host, family)? else { return Ok(()) };
    let text = |rule: &Rule| {
        let (side, target) = (if rule.input { "-i" } else { "-o" }, if rule.jumps { DOCKER_USER } else { "ACCEPT" });
        format!("{side} {prefix}+ -j {target}")
    };
    let classify = |line: &str| match RULES.into_iter().find(|rule| text(rule) == line) {
        Some(rule) => Line::Ours(rule),
        None if line.strip_prefix("-j ") == Some(DOCKER_USER) => Line::UserJump,
        None => Line::Other,
    };
    let lines: Vec<_> = listing.lines().filter_map(|line| line.strip_prefix("-A FORWARD ")).map(classify).collect();
    let has_user_chain = listing.lines().any(|line| line.strip_prefix("-N ") == Some(DOCKER_USER));
    let goal = if open { Goal::Open { has_user_chain } } else { Goal::Closed };
    let Some(rewrite) = placement::rewrite(&lines, goal) else { return Ok(()) };
    let (mut script, mut position) = ("*filter\n".to_owned(), 1);
    for (index, line) in lines.iter().enumerate() {
        match line {
            Line::Ours(rule) => script += &format!("-D FORWARD {}\n", text(rule)),
            Line::UserJump | Line::Other => position += usize::from(Some(index) <= rewrite.after),
        }
    }
    for rule in rewrite.rules.iter().rev() {
        let _ = writeln!(script, "-I FORWARD {position} {}", text(rule));
    }
    let chain = format!("{} FORWARD", program(family));
    match run(host, &format!("{}-restore", program(family)), "--noflush", &(script + "COMMIT\n")) {
        Ok(_) => tracing::info!(chain, "updated the rules for container traffic in a host firewall"),
        Err(error) => return Err(FabricError::Firewall { chain, links: format!("{prefix}*"), source: error.into() }),
    }
    Ok(())
}
