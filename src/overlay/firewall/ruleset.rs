//! Reads and edits the chains that other programs have in nftables, those of iptables-nft included.

use super::placement::{self, DOCKER_USER, Goal, Line, OUTPUT_RULES, RULES, Rule};
use crate::error::Result;
use crate::names::HOST_TABLE_PREFIX;
use crate::netns::Netns;
use crate::nft::{self, objects};
use crate::uplink::LINK_POOL;
use serde_json::{Value, json};
use std::fmt::{self, Write};

const FIREWALLD: &str = "firewalld";

#[derive(Debug)]
pub(crate) struct Chain {
    pub family: String,
    pub table: String,
    pub name: String,
    filters_forward: bool,
    filters_output: bool,
}

/// All chains that see IP packets.
pub(crate) fn chains(host: &Netns) -> Result<Vec<Chain>> {
    let listing = nft::list(host, &["list", "chains"])?;
    let chains = objects(&listing, "chain").map(|chain| {
        let text = |key: &str| chain[key].as_str().unwrap_or_default().to_owned();
        let filters_forward = chain["hook"] == "forward" && chain["type"] == "filter";
        let filters_output = chain["hook"] == "output" && chain["type"] == "filter";
        Chain { family: text("family"), table: text("table"), name: text("name"), filters_forward, filters_output }
    });
    Ok(chains.filter(|chain| ["ip", "ip6", "inet"].contains(&chain.family.as_str())).collect())
}

impl fmt::Display for Chain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.family, self.table, self.name)
    }
}

impl Chain {
    /// A forward chain that needs to be opened. What our own tables drop is meant to be dropped, and so is what
    /// firewalld's extra table drops during a reload or in panic mode.
    pub fn is_foreign_filter(&self) -> bool {
        self.filters_forward && !self.table.starts_with(HOST_TABLE_PREFIX) && self.table != "firewalld_policy_drop"
    }

    pub fn is_foreign_output(&self) -> bool {
        self.filters_output
            && self.family != "ip6"
            && !self.table.starts_with(HOST_TABLE_PREFIX)
            && !self.is_firewalld()
    }

    pub fn is_firewalld(&self) -> bool {
        self.table == FIREWALLD && self.family == "inet"
    }

    pub(super) fn shares_table(&self, other: &Self) -> bool {
        self.family == other.family && self.table == other.table
    }

    /// Brings our rules in this chain to `goal`, in one transaction.
    pub(super) fn sync(&self, host: &Netns, prefix: &str, goal: Goal) -> Result<()> {
        let listing = nft::list(host, &["list", "chain", &self.family, &self.table, &self.name])?;
        let (lines, handles): (Vec<_>, Vec<_>) =
            objects(&listing, "rule").map(|rule| (classify(rule, prefix), &rule["handle"])).unzip();
        let is_needed = !matches!(goal, Goal::Output) || placement::filters_link_local(&listing.to_string());
        let goal = if is_needed { goal } else { Goal::Closed };
        let Some(rewrite) = placement::rewrite(&lines, goal) else { return Ok(()) };
        let mut script = String::new();
        for (_, handle) in lines.iter().zip(&handles).filter(|(line, _)| matches!(line, Line::Ours(_))) {
            let _ = writeln!(script, "delete rule {self} handle {handle}");
        }
        let command = match rewrite.after {
            Some(index) => format!("add rule {self} position {}", handles[index]),
            None => format!("insert rule {self}"),
        };
        for rule in rewrite.rules.iter().rev() {
            let verdict = if rule.jumps { format!("jump {DOCKER_USER}") } else { "accept".to_owned() };
            let test = if rule.is_translated { &format!("ip daddr {LINK_POOL} oifname !=") } else { side(*rule) };
            let _ = writeln!(script, "{command} {test} \"{prefix}*\" counter {verdict}");
        }
        nft::apply(host, "that chain", &script)?;
        tracing::info!(chain = %self, "updated the rules for container traffic in a host firewall");
        Ok(())
    }
}

fn side(rule: Rule) -> &'static str {
    if rule.input { "iifname" } else { "oifname" }
}

fn classify(rule: &Value, prefix: &str) -> Line {
    let all = rule["expr"].as_array().into_iter().flatten();
    let expressions: Vec<_> = all.filter(|expression| expression.get("counter").is_none()).collect();
    let (jump, accept) = (json!({ "jump": { "target": DOCKER_USER } }), json!({ "accept": null }));
    let is = |rule: &Rule| {
        let left = json!({ "meta": { "key": side(*rule) } });
        let op = if rule.is_translated { "!=" } else { "==" };
        let links = json!({ "match": { "op": op, "left": left, "right": format!("{prefix}*") } });
        // iptables-restore may put the address before the interface or after it.
        let is_pool = |it: &&Value| {
            rule.is_translated && LINK_POOL.strip_suffix("/18") == it["match"]["right"]["prefix"]["addr"].as_str()
        };
        let rest: Vec<_> = expressions.iter().copied().filter(|it| !is_pool(it)).collect();
        rest == [&links, if rule.jumps { &jump } else { &accept }]
    };
    let ours = RULES.into_iter().chain(OUTPUT_RULES).find(is);
    if expressions == [&jump] { Line::UserJump } else { ours.map_or(Line::Other, Line::Ours) }
}

/// The table of a chain. Read as text, because nft 1.0.6 prints freed memory for a table's flags in JSON.
pub(crate) struct Table {
    text: String,
    chain: String,
}

impl Table {
    pub fn list(host: &Netns, chain: &Chain) -> Result<Self> {
        let text = nft::print(host, &["--terse", "list", "table", &chain.family, &chain.table])?;
        Ok(Self { text, chain: chain.name.clone() })
    }

    /// Only the process that created it can change it.
    pub fn is_owned(&self) -> bool {
        self.text.lines().any(|line| line.starts_with("\tflags ") && line.contains("owner"))
    }

    /// Whether the chain drops packets, or passes them to one that might.
    pub fn may_drop(&self) -> bool {
        let start = format!("\tchain {} {{", self.chain);
        let body = self.text.lines().skip_while(|line| !line.starts_with(&start)).take_while(|line| *line != "\t}");
        body.flat_map(|line| line.split([' ', '\t', ';', ',']))
            .any(|word| ["drop", "reject", "jump", "goto", "vmap"].contains(&word))
    }

    /// Whether a rule has a wildcard for interfaces whose names start with `prefix`.
    pub fn names_links(&self, prefix: &str) -> bool {
        has_wildcard(&self.text, prefix)
    }

    /// Whether one rule accepts packets from those interfaces, and another packets to them.
    pub fn accepts_links(&self, prefix: &str) -> bool {
        let matches = |rule: &str, side: &str| {
            let operand = rule.split_once(side).map_or("", |(_, rest)| rest);
            let end = if operand.starts_with('{') { '}' } else { ' ' };
            has_wildcard(operand.split(end).next().unwrap_or_default(), prefix)
        };
        let rules = self.text.lines().filter_map(|line| line.split(" comment ").next()?.strip_suffix(" accept"));
        let sides: Vec<_> = rules.map(|rule| (matches(rule, "iifname "), matches(rule, "oifname "))).collect();
        sides.contains(&(true, false)) && sides.contains(&(false, true))
    }

    /// It has nothing but the chain, which has no rule and accepts.
    pub(super) fn is_empty(&self) -> bool {
        // Two lines each for the table and the chain, and one for the hook.
        self.text.lines().count() == 5 && !self.may_drop()
    }
}

fn has_wildcard(text: &str, prefix: &str) -> bool {
    let mut stems = text.split('"').filter_map(|word| word.strip_suffix('*')).filter(|stem| !stem.is_empty());
    stems.any(|stem| prefix.starts_with(stem) || stem.starts_with(prefix))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_must_accept_both_directions() {
        for (rule, expected) in [
            (r#"oifname "sw*" accept"#, true),
            (r#"oifname { "br0", "sw*" } counter accept comment "containers""#, true),
            (r#"oifname "sw*" drop"#, false),
            (r#"oifname != "sw*" accept"#, false),
            (r#"iifname "sw*" oifname "sw*" accept"#, false),
            ("", false),
        ] {
            let table = Table { text: format!("\t\tiifname \"sw*\" accept\n\t\t{rule}\n"), chain: String::new() };
            assert_eq!(table.accepts_links("swabcde-"), expected, "{rule}");
        }
    }
}
