//! Generates `docs/compose.schema.json` from the schema. It must accept every file that we accept, so it leaves scalars
//! open: any of them may be a variable, and any value may be null in an override.

use super::reference::{assert_up_to_date, nested};
use crate::schema::{self, Key, Kind, Standing};
use serde_json::{Map, Value, json};

fn mapping(keys: &[Key]) -> Value {
    let property = |key: &Key| {
        let mut value = value(&key.kind);
        if let Standing::Ignored(_, why) | Standing::Refused(why) = key.in_compose.unwrap_or(key.standing) {
            value["deprecationMessage"] = why.into();
        }
        (key.name.to_owned(), value)
    };
    // An unknown key of a build fails only when the image is built.
    let is_open = schema::is_open(keys) || std::ptr::eq(keys, schema::BUILD);
    let properties: Map<String, Value> = keys.iter().map(property).collect();
    json!({ "properties": properties, "patternProperties": { "^x-": {} }, "additionalProperties": is_open })
}

fn value(kind: &Kind) -> Value {
    match (kind, nested(kind)) {
        (_, Some((suffix, keys))) => match suffix.as_str() {
            "" => mapping(keys),
            "[]" => json!({ "items": mapping(keys) }),
            _ => json!({ "patternProperties": { "^x-": {} }, "additionalProperties": mapping(keys) }),
        },
        (Kind::Choice(words), _) => json!({ "examples": words }),
        (Kind::Bool | Kind::Switch, _) => json!({ "type": ["boolean", "string", "null"] }),
        (Kind::Text | Kind::TextOrNull | Kind::Duration, _) => json!({ "type": ["string", "null"] }),
        (Kind::Int | Kind::Count | Kind::Number | Kind::Bytes | Kind::Size, _) => {
            json!({ "type": ["number", "string", "null"] })
        }
        (Kind::Texts | Kind::Scalars | Kind::List(_), _) => json!({ "type": ["array", "null"] }),
        (_, None) => json!({}),
    }
}

#[test]
fn the_reference_for_editors_is_up_to_date() {
    let mut schema = mapping(schema::TOP);
    schema["$schema"] = "http://json-schema.org/draft-07/schema#".into();
    // Compose ignores it, whatever it is.
    schema["properties"]["version"] = json!({});
    schema["title"] = "A compose file for swarm".into();
    assert_up_to_date("compose.schema.json", &format!("{schema:#}\n"));
}
