//! `Swarm.Policy` of a service or a network, both ways. Beyond the API.

use super::object::Object;
use crate::error::ApiError;
use serde_json::{Value, json};
use std::str::FromStr;
use swarm_model::model::{Policy, PolicyRule};

/// `Policy` of `owner`: `{"Allow": [{"From": ["web"], "To": [], "Ports": ["80/tcp"]}]}`.
pub(super) fn read_policy(owner: &mut Object) -> Result<Option<Policy>, ApiError> {
    let Some(mut policy) = owner.object("Policy")? else { return Ok(None) };
    let mut allow = Vec::new();
    for mut rule in policy.objects("Allow")? {
        allow.push(PolicyRule {
            from: list(&mut rule, "From")?,
            to: list(&mut rule, "To")?,
            ports: list(&mut rule, "Ports")?,
        });
        rule.finish()?;
    }
    policy.finish().map(|()| Some(Policy { allow }))
}

fn list<T: FromStr<Err = String>>(rule: &mut Object, name: &str) -> Result<Vec<T>, ApiError> {
    let read = rule.strings(name)?.iter().map(|text| text.parse()).collect::<Result<_, String>>();
    read.map_err(|why| ApiError::bad(format!("{}: {why}", rule.path(name))))
}

pub fn write_policy(policy: &Policy) -> Value {
    fn texts(all: &[impl ToString]) -> Value {
        all.iter().map(ToString::to_string).collect()
    }
    let rule =
        |rule: &PolicyRule| json!({ "From": texts(&rule.from), "To": texts(&rule.to), "Ports": texts(&rule.ports) });
    json!({ "Allow": policy.allow.iter().map(rule).collect::<Value>() })
}
