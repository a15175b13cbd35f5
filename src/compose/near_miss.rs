//! Near misses of our `x-` keys: misspelt, in another case, with other separators, at the wrong level, or with an `x-`
//! too few or too many. An unknown `x-` key is legal, so without a warning the setting would be lost silently.

use super::report::closest;
use super::schema::{Key, Standing};

/// Our extensions, and where they belong.
pub(crate) const HOMES: [(&str, &str); 26] = [
    ("x-at-most-one", "under deploy"),
    ("x-autonomous", "under deploy"),
    ("x-autoscale", "under deploy"),
    ("x-backoff-max", "under deploy.restart_policy"),
    ("x-backup", "at the top level, or on a top-level volume"),
    ("x-standby", "at the top level, or on a top-level volume"),
    ("x-balance", "under deploy"),
    ("x-canary", "under deploy.update_config"),
    ("x-canary-analysis", "under deploy.update_config"),
    ("x-canary-promote-after", "under deploy.update_config"),
    ("x-canary-weight", "under deploy.update_config"),
    ("x-deadline", "under deploy"),
    ("x-endpoints", "under deploy"),
    ("x-liveness", "under deploy"),
    ("x-min-available", "under deploy"),
    ("x-placement", "under deploy, or on a volume"),
    ("x-policy", "on a service or a network"),
    ("x-priority", "under deploy"),
    ("x-proxy-protocol", "on a port"),
    ("x-readiness", "under deploy"),
    ("x-replace-after", "under deploy"),
    ("x-role", "under deploy"),
    ("x-routes", "on a service"),
    ("x-scheduler", "under deploy"),
    ("x-scratch", "on a top-level volume"),
    ("x-schedule", "under deploy"),
];

/// Extensions of other tools that resemble a key of ours.
const FOREIGN: [&str; 1] = ["x-ports"];

/// The name in lower case, without `x-` and separators.
fn stem(name: &str) -> String {
    let lower = name.to_lowercase();
    let words = lower.split(|c: char| !c.is_alphanumeric()).skip_while(|word| *word == "x");
    words.collect::<String>().trim_end_matches("probe").to_owned()
}

/// The entry of [`HOMES`] that `name` resembles.
fn resembled(name: &str) -> Option<(&'static str, &'static str)> {
    let stems = HOMES.map(|(known, _)| stem(known));
    let meant = closest(&stem(name), stems.iter().map(String::as_str))?;
    Some(HOMES[stems.iter().position(|stem| stem == meant)?])
}

/// Whether `name` resembles an extension that protects data or restricts access. Nothing shows that such a setting is
/// lost until it is needed, so the file is rejected.
pub(crate) fn is_protection(name: &str) -> bool {
    resembled(name).is_some_and(|(known, _)| ["x-at-most-one", "x-backup", "x-policy", "x-standby"].contains(&known))
}

/// The extension that the unknown key `name` of a mapping with `keys` resembles, as a question.
pub(crate) fn extension(keys: &[Key], name: &str) -> Option<String> {
    let (known, home) = resembled(name)?;
    let is_here = keys.iter().any(|key| key.name == known && matches!(key.standing, Standing::Honoured));
    Some(if is_here { format!("did you mean {known}?") } else { format!("did you mean {known} {home}?") })
}

/// The key of `keys` that `name` is without its `x-`, as a question.
pub(crate) fn plain(keys: &[Key], name: &str) -> Option<String> {
    let wanted = stem(name);
    let key = keys.iter().find(|key| matches!(key.standing, Standing::Honoured) && stem(key.name) == wanted)?;
    (!FOREIGN.contains(&name)).then(|| format!("did you mean {}?", key.name))
}
