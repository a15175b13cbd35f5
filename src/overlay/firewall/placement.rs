//! Decides which of our rules a foreign forward chain needs, and where. Pure; serves nftables and iptables-legacy.

/// The chain in which administrators of Docker hosts restrict container traffic.
pub(super) const DOCKER_USER: &str = "DOCKER-USER";

#[derive(Clone, Copy, Debug)]
pub(super) enum Goal {
    /// `has_user_chain`: the table has a `DOCKER-USER` chain.
    Open {
        has_user_chain: bool,
    },
    Closed,
}

/// A rule of ours: it matches our interfaces and nothing else.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Rule {
    /// Matches the input interface, not the output interface.
    pub input: bool,
    /// Jumps to `DOCKER-USER` instead of accepting.
    pub jumps: bool,
}

/// Releases that did not know `DOCKER-USER` left the last two, in this order.
pub(super) const RULES: [Rule; 4] = [
    Rule { input: false, jumps: true },
    Rule { input: true, jumps: true },
    Rule { input: false, jumps: false },
    Rule { input: true, jumps: false },
];

/// A rule of a chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Line {
    Ours(Rule),
    /// An unconditional jump to `DOCKER-USER`, as Docker adds it.
    UserJump,
    Other,
}

/// All our rules are deleted, and `rules` are inserted after the line with index `after`, or at the top.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Rewrite {
    pub after: Option<usize>,
    pub rules: &'static [Rule],
}

/// `None`: the chain is as it should be. Rules that others have put ahead of ours stay there.
pub(super) fn rewrite(lines: &[Line], goal: Goal) -> Option<Rewrite> {
    let after = lines.iter().position(|line| *line == Line::UserJump);
    let rules: &[Rule] = match goal {
        Goal::Closed => &[],
        Goal::Open { has_user_chain: true } if after.is_none() => &RULES,
        Goal::Open { .. } => &RULES[2..],
    };
    let is_ours = |line: &Line| matches!(line, Line::Ours(_));
    let is_complete = lines.iter().copied().filter(is_ours).eq(rules.iter().copied().map(Line::Ours));
    let is_behind_jump = !lines[..after.unwrap_or(0)].iter().any(is_ours);
    (!(is_complete && is_behind_jump)).then_some(Rewrite { after, rules })
}
