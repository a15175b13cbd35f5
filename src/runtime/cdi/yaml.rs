//! YAML, and with it JSON, as data: as much of it as descriptions of devices have.

use saphyr_parser::{Event, Parser, ScalarStyle};
use serde_json::{Map, Value};

/// Deepest nesting; a description has about eight.
const DEPTH_MAX: usize = 32;

/// The first document. Anchors and aliases are refused: no vendor writes them, and they can blow a text up.
pub(super) fn read(text: &str) -> Result<Value, String> {
    let mut parser = Parser::new_from_str(text);
    loop {
        match next(&mut parser)? {
            Event::Nothing | Event::StreamStart | Event::DocumentStart(_) => {}
            Event::StreamEnd | Event::DocumentEnd => return Ok(Value::Null),
            event => return value(&mut parser, event, 0),
        }
    }
}

fn next<'t>(parser: &mut Parser<'t, saphyr_parser::StrInput<'t>>) -> Result<Event<'t>, String> {
    match parser.next_event() {
        Some(Ok((event, _))) => Ok(event),
        Some(Err(error)) => Err(error.to_string()),
        None => Err("unexpected end of file".to_owned()),
    }
}

fn value<'t>(
    parser: &mut Parser<'t, saphyr_parser::StrInput<'t>>,
    event: Event<'t>,
    depth: usize,
) -> Result<Value, String> {
    if depth > DEPTH_MAX {
        return Err(format!("values are nested more than {DEPTH_MAX} deep"));
    }
    match event {
        Event::Scalar(text, ScalarStyle::Plain, ..) => Ok(plain(&text)),
        Event::Scalar(text, ..) => Ok(Value::String(text.into_owned())),
        Event::SequenceStart(..) => {
            let mut items = Vec::new();
            loop {
                match next(parser)? {
                    Event::SequenceEnd => return Ok(Value::Array(items)),
                    event => items.push(value(parser, event, depth + 1)?),
                }
            }
        }
        Event::MappingStart(..) => {
            let mut map = Map::new();
            loop {
                let key = match next(parser)? {
                    Event::MappingEnd => return Ok(Value::Object(map)),
                    Event::Scalar(key, ..) => key.into_owned(),
                    _ => return Err("a key is not a string".to_owned()),
                };
                let event = next(parser)?;
                map.insert(key, value(parser, event, depth + 1)?);
            }
        }
        Event::Alias(_) => Err("YAML aliases are not supported".to_owned()),
        Event::Nothing
        | Event::StreamStart
        | Event::StreamEnd
        | Event::DocumentStart(_)
        | Event::DocumentEnd
        | Event::SequenceEnd
        | Event::MappingEnd => Err("a value is missing".to_owned()),
    }
}

/// YAML 1.2, core schema, without fractions: no description has one that is not a version.
fn plain(text: &str) -> Value {
    match text {
        "" | "~" | "null" => Value::Null,
        "true" => Value::Bool(true),
        "false" => Value::Bool(false),
        text => text.parse::<i64>().map_or_else(|_| Value::String(text.to_owned()), Value::from),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn yaml_and_json_say_the_same() {
        let wanted = json!({ "a": [1, "2", true, null], "b": { "c": "0.5.0" } });
        assert_eq!(read("a:\n- 1\n- \"2\"\n- true\n-\nb: {c: 0.5.0}\n"), Ok(wanted.clone()));
        assert_eq!(read(&wanted.to_string()), Ok(wanted));
        assert!(read("a: &x [1]\nb: *x\n").is_err());
        assert!(read(&"[".repeat(100)).is_err());
    }
}
