//! A route's options as fields of `--route`, and in the API.

use crate::units::{go_duration, parse_bytes, parse_duration_ns};
use serde_json::{Map, Value};
use swarm_model::model::{MAINTENANCE_DEFAULT, Sticky, maintenance_text};

#[derive(Clone, Copy)]
enum Kind {
    Text,
    Duration,
    Bytes,
    Switch,
    Sticky,
    /// `true`, `false` or a message.
    Message,
    /// The key is repeated for each item.
    List,
    /// Likewise, as `NAME:VALUE`.
    Headers,
}

const OPTIONS: [(&str, &str, Kind); 15] = [
    ("timeout", "Timeout", Kind::Duration),
    ("max-body", "MaxBody", Kind::Bytes),
    ("sticky", "Sticky", Kind::Sticky),
    ("basic-auth", "BasicAuthSecret", Kind::Text),
    ("forward-auth", "ForwardAuth", Kind::Text),
    ("forward-auth-headers", "ForwardAuthHeaders", Kind::List),
    ("allow", "Allow", Kind::List),
    ("rate-limit", "RateLimit", Kind::Text),
    ("request-headers", "RequestHeaders", Kind::Headers),
    ("response-headers", "ResponseHeaders", Kind::Headers),
    ("redirect", "Redirect", Kind::Text),
    ("strip-prefix", "StripPrefix", Kind::Switch),
    ("compress", "Compress", Kind::Switch),
    ("maintenance", "Maintenance", Kind::Message),
    ("check", "Check", Kind::Text),
];

/// Adds one field to `route`; `None` if `key` is no option. The value `off` gives null, which removes the option. An
/// empty one is an error, since it may be an unset variable in place of a protection.
pub fn add(route: &mut Map<String, Value>, key: &str, value: Option<&str>) -> Option<Result<(), String>> {
    let key = key.replace('_', "-");
    let (_, field, kind) =
        OPTIONS.into_iter().find(|(name, ..)| *name == key || name.strip_suffix('s') == Some(&key))?;
    let added = parse(kind, value).and_then(|value| {
        match (route.get_mut(field), value) {
            (Some(Value::Array(items)), Value::Array(more)) => items.extend(more),
            (Some(Value::Object(headers)), Value::Object(more)) if more.keys().all(|it| !headers.contains_key(it)) => {
                headers.extend(more);
            }
            (Some(_), _) => return Err("it is given twice".to_owned()),
            (None, value) => drop(route.insert(field.to_owned(), value)),
        }
        Ok(())
    });
    Some(added.map_err(|why| format!("{key}: {why}")))
}

fn parse(kind: Kind, value: Option<&str>) -> Result<Value, String> {
    Ok(match (kind, value) {
        (_, Some("off")) | (Kind::Switch | Kind::Sticky | Kind::Message, Some("false")) => Value::Null,
        (Kind::Switch, None | Some("true")) => true.into(),
        (Kind::Sticky, None | Some("true")) => Sticky::Cookie.name().into(),
        (Kind::Message, None | Some("true")) => MAINTENANCE_DEFAULT.into(),
        (_, None | Some("")) => return Err("it has no value; write off to remove the option".to_owned()),
        (Kind::Switch, Some(_)) => return Err("it must be true or false".to_owned()),
        (Kind::Message, Some(text)) => Some(maintenance_text(text.to_owned())).filter(|text| !text.is_empty()).into(),
        (Kind::Text | Kind::Sticky, Some(text)) => text.into(),
        (Kind::Duration, Some(text)) => parse_duration_ns(text)?.into(),
        (Kind::Bytes, Some(text)) => parse_bytes(text)?.into(),
        (Kind::List, Some(text)) => text.split(',').map(str::trim).collect(),
        (Kind::Headers, Some(text)) => {
            let (name, value) = text.split_once(':').ok_or("write NAME:VALUE, or NAME: to remove a header")?;
            [(name.trim(), value.trim())].into_iter().collect()
        }
    })
}

/// The options of a route of the API, as `KEY=VALUE` fields.
pub fn fields(route: &Value) -> Vec<String> {
    let values = |kind, value: &Value| match (kind, value) {
        (_, Value::Null) => Vec::new(),
        (Kind::Duration, _) => vec![go_duration(value.as_i64().unwrap_or(0))],
        (_, Value::String(text)) => vec![text.clone()],
        (_, Value::Array(items)) => items.iter().filter_map(Value::as_str).map(str::to_owned).collect(),
        (_, Value::Object(headers)) => {
            headers.iter().map(|(name, value)| format!("{name}:{}", value.as_str().unwrap_or_default())).collect()
        }
        (_, Value::Bool(_) | Value::Number(_)) => vec![value.to_string()],
    };
    let field = |key: &str, value: String| {
        if value.contains(',') { format!("{key}=\"{value}\"") } else { format!("{key}={value}") }
    };
    OPTIONS
        .iter()
        .flat_map(|(key, name, kind)| values(*kind, &route[name]).into_iter().map(|it| field(key, it)))
        .collect()
}
