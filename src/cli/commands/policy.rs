//! `--allow` of services and networks.

use super::service::parse::fields;
use crate::error::{CliError, Result};
use crate::json::{list, list_mut, set, texts};
use clap::Args;
use serde_json::{Value, json};

/// Of a rule: in the flag, and in the API.
const FIELDS: [(&str, &str); 3] = [("from", "/From"), ("to", "/To"), ("port", "/Ports")];

#[derive(Debug, Args)]
pub struct PolicyOptions {
    /// Network policy: accept connections from other containers only if they match a rule,
    /// from=SERVICE|SUBNET,port=PORT[/udp], plus to=... for a network. Fields and the flag are repeatable, and replace
    /// all existing rules; "none" denies everything, "" removes the policy
    #[arg(long = "allow", value_name = "RULE")]
    allow: Vec<String>,
}

impl PolicyOptions {
    /// Sets the policy of `spec`, if one was given.
    pub fn apply(&self, spec: &mut Value) -> Result<()> {
        let policy = match self.allow.as_slice() {
            [] => return Ok(()),
            [word] if word.is_empty() => Value::Null,
            [word] if word == "none" => json!({ "Allow": [] }),
            rules => json!({ "Allow": rules.iter().map(|text| rule(text)).collect::<Result<Value>>()? }),
        };
        set(spec, "/Swarm/Policy", policy);
        Ok(())
    }
}

fn rule(text: &str) -> Result<Value> {
    let mut rule = json!({});
    for (key, value) in fields(text) {
        let known = FIELDS.into_iter().find(|(name, _)| *name == key);
        let Some(((_, path), value)) = known.zip(value) else {
            return Err(CliError::hinted(
                format!("invalid --allow \"{text}\""),
                "use from=web,from=10.1.0.0/24,port=5432",
            ));
        };
        list_mut(&mut rule, path).push(value.into());
    }
    Ok(rule)
}

/// A policy as the flag takes it, its rules one after the other.
pub fn in_words(policy: &Value) -> String {
    let words = |rule| {
        let fields = FIELDS
            .iter()
            .flat_map(|(name, path)| texts(rule, path).into_iter().map(move |one| format!("{name}={one}")));
        Some(fields.collect::<Vec<_>>().join(",")).filter(|words| !words.is_empty()).unwrap_or("all".to_owned())
    };
    match list(policy, "/Allow") {
        [] => if policy.is_null() { "all" } else { "none" }.to_owned(),
        rules => rules.iter().map(words).collect::<Vec<_>>().join(" "),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::output::diff::all_differences;

    #[test]
    fn a_change_of_policy_is_told_in_the_words_of_the_flag() {
        let spec = |rules: &str| {
            let mut spec = json!({});
            PolicyOptions { allow: rules.split(' ').map(String::from).collect() }.apply(&mut spec).map(|()| spec)
        };
        for rules in ["none", "from=a,from=b,port=80 to=c"] {
            assert_eq!(all_differences(&spec("").unwrap(), &spec(rules).unwrap()), [format!("allow all -> {rules}")]);
        }
        assert!(spec("web").is_err() && spec("none from=a").is_err());
    }
}
