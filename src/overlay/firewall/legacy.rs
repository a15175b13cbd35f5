//! Edits the `FORWARD` and `OUTPUT` chains of iptables-legacy, where that is in use.

use super::placement::{self, DOCKER_USER, Goal, Line, OUTPUT_RULES, RULES, Rule};
use crate::error::{FabricError, Result};
use crate::netns::Netns;
use crate::nft;
use crate::uplink::LINK_POOL;
use std::fmt::Write;
use swarm_model::model::Family;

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

/// Adds our rules or removes them.
pub(super) fn sync(host: &Netns, family: Family, prefix: &str, open: bool) -> Result<()> {
    let Some(listing) = list(host, family)? else { return Ok(()) };
    let has_user_chain = listing.lines().any(|line| line.strip_prefix("-N ") == Some(DOCKER_USER));
    let needs_output =
        listing.lines().any(|line| line.starts_with("-A OUTPUT ") && placement::filters_link_local(line));
    let chains = [("FORWARD", Some(Goal::Open { has_user_chain })), ("OUTPUT", needs_output.then_some(Goal::Output))];
    chains.into_iter().try_for_each(|(name, goal)| {
        sync_chain(host, family, prefix, (&listing, name), goal.filter(|_| open).unwrap_or(Goal::Closed))
    })
}

/// In one transaction.
fn sync_chain(host: &Netns, family: Family, prefix: &str, (listing, name): (&str, &str), goal: Goal) -> Result<()> {
    let text = |rule: &Rule| {
        let (side, target) = (if rule.input { "-i" } else { "-o" }, if rule.jumps { DOCKER_USER } else { "ACCEPT" });
        let pool = if rule.is_translated { format!("-d {LINK_POOL} ! ") } else { String::new() };
        format!("{pool}{side} {prefix}+ -j {target}")
    };
    let classify = |line: &str| match RULES.into_iter().chain(OUTPUT_RULES).find(|rule| text(rule) == line) {
        Some(rule) => Line::Ours(rule),
        None if line.strip_prefix("-j ") == Some(DOCKER_USER) => Line::UserJump,
        None => Line::Other,
    };
    let lines: Vec<_> =
        listing.lines().filter_map(|line| line.strip_prefix(&format!("-A {name} "))).map(classify).collect();
    let Some(rewrite) = placement::rewrite(&lines, goal) else { return Ok(()) };
    let (mut script, mut position) = ("*filter\n".to_owned(), 1);
    for (index, line) in lines.iter().enumerate() {
        match line {
            Line::Ours(rule) => script += &format!("-D {name} {}\n", text(rule)),
            Line::UserJump | Line::Other => position += usize::from(Some(index) <= rewrite.after),
        }
    }
    for rule in rewrite.rules.iter().rev() {
        let _ = writeln!(script, "-I {name} {position} {}", text(rule));
    }
    let chain = format!("{} {name}", program(family));
    match run(host, &format!("{}-restore", program(family)), "--noflush", &(script + "COMMIT\n")) {
        Ok(_) => tracing::info!(chain, "updated the rules for container traffic in a host firewall"),
        Err(error) => return Err(FabricError::Firewall { chain, links: format!("{prefix}*"), source: error.into() }),
    }
    Ok(())
}
