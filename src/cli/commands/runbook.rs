//! `swarm status explain`: the runbook, built in so that it is at hand when the cluster is not.

use crate::error::{CliError, Result};

const RUNBOOK: &str = include_str!("../../../docs/runbook.md");

fn sections() -> impl Iterator<Item = (&'static str, &'static str)> {
    RUNBOOK.split("\n## ").skip(1).filter_map(|section| section.split_once('\n'))
}

/// `problem` is `KIND/CODE`, or an ID, which has the object's name between the two.
pub(super) fn section(problem: &str) -> Result<String> {
    let (kind, code) = (problem.split('/').next().unwrap_or_default(), problem.rsplit('/').next().unwrap_or_default());
    let found = sections().find(|(name, _)| name.split_once('/') == Some((kind, code)));
    found.map(|(_, text)| text.replace("](", " (see docs/").replace('[', "")).ok_or_else(|| {
        CliError::hinted(
            format!("the runbook has no section {problem:?}"),
            "give one that \"swarm status\" names, such as node/disk",
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_model::runbook::CODES;

    #[test]
    fn each_code_has_one_section() {
        let codes = CODES.iter().flat_map(|(kind, codes)| codes.iter().map(|code| format!("{}/{code}", kind.as_str())));
        assert_eq!(Vec::from_iter(codes), Vec::from_iter(sections().map(|(name, _)| name)));
        assert!(section("node/host1/disk").unwrap().starts_with("A test write"));
        assert!(section("disk").is_err());
    }
}
