//! Decides which of our rules a foreign forward chain needs, and where. Pure; serves nftables and iptables-legacy.

/// The chain in which administrators of Docker hosts restrict container traffic.
pub(super) const DOCKER_USER: &str = "DOCKER-USER";

#[derive(Clone, Copy, Debug)]
pub(super) enum Goal {
    /// `has_user_chain`: the table has a `DOCKER-USER` chain.
    Open {
        has_user_chain: bool,
    },
    /// An output chain: only the rules that accept packets to our interfaces.
    Output,
    Closed,
}

/// Whether an output chain's rules single out link-local addresses, as those of Oracle Cloud's images do. The host's
/// connections to its published ports go to such addresses. Other output chains are left alone.
pub(super) fn filters_link_local(rules: &str) -> bool {
    rules.contains("169.254.0.0")
}

/// A rule of ours: it matches packets on our interfaces and nothing else.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Rule {
    /// Matches the input interface, not the output interface.
    pub input: bool,
    /// Jumps to `DOCKER-USER` instead of accepting.
    pub jumps: bool,
    /// Matches packets to the uplinks' addresses on any other interface. After DNAT, an output chain still sees the
    /// interface of the original destination.
    pub is_translated: bool,
}

/// Releases that did not know `DOCKER-USER` left the last two, in this order.
pub(super) const RULES: [Rule; 4] = [
    Rule { input: false, jumps: true, is_translated: false },
    Rule { input: true, jumps: true, is_translated: false },
    Rule { input: false, jumps: false, is_translated: false },
    Rule { input: true, jumps: false, is_translated: false },
];

pub(super) const OUTPUT_RULES: [Rule; 2] = [RULES[2], Rule { is_translated: true, ..RULES[2] }];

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
    let is_ours = |line: &Line| matches!(line, Line::Ours(_));
    let has = |rules: &[Rule]| lines.iter().copied().filter(is_ours).eq(rules.iter().copied().map(Line::Ours));
    let jump = lines.iter().position(|line| *line == Line::UserJump);
    // A rule ahead of the jump may reject everything.
    let after = jump.filter(|jump| lines[..*jump].iter().all(is_ours));
    let is_behind_jump = jump.is_some_and(|jump| !lines[..jump].iter().any(is_ours));
    let rules: &[Rule] = match goal {
        Goal::Closed => &[],
        Goal::Output => &OUTPUT_RULES,
        Goal::Open { .. } if is_behind_jump && has(&RULES[2..]) => return None,
        Goal::Open { has_user_chain: true } if after.is_none() => &RULES,
        Goal::Open { .. } => &RULES[2..],
    };
    let must_move = after.is_some() && !rules.is_empty();
    (must_move || !has(rules)).then_some(Rewrite { after, rules })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn our_rules_follow_the_jump_only_if_it_comes_first_and_then_stay() {
        let [two, four] = [&RULES[2..], &RULES].map(|rules| rules.iter().copied().map(Line::Ours).collect::<Vec<_>>());
        let (jump, other) = (&[Line::UserJump][..], &[Line::Other][..]);
        let open = |parts: &[&[Line]]| rewrite(&parts.concat(), Goal::Open { has_user_chain: true });
        assert_eq!(open(&[other, jump]), Some(Rewrite { after: None, rules: &RULES }));
        assert_eq!(open(&[&two, other, jump]), Some(Rewrite { after: None, rules: &RULES }));
        assert_eq!(open(&[jump, &four, other]), Some(Rewrite { after: Some(0), rules: &RULES[2..] }));
        assert_eq!(open(&[&two, jump]), Some(Rewrite { after: Some(2), rules: &RULES[2..] }));
        // Docker or a second instance inserts rules ahead of ours.
        assert_eq!(open(&[other, &four, other, jump]), None);
        assert_eq!(open(&[other, jump, other, &two]), None);
    }
}
