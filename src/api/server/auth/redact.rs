//! Removes from a read-only token's responses the values that usually hold passwords: those of variables, the contents
//! of configs, and the arguments and options into which compose files interpolate variables.
//!
//! It works on the JSON that leaves the server, by the names of fields. So it also covers a new route, and the response of
//! another node, which does not know who asks.

use axum::body::{Body, Bytes};
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use axum::response::Response;
use futures_util::{TryStreamExt as _, stream};
use serde_json::Value;

const HIDDEN: &str = "<hidden>";

/// Hides what is secret in the value of a field.
type Rule = fn(&mut Value);

const RULES: &[(&str, Rule)] = &[
    ("Env", keep_names),
    ("Data", remove_content),
    ("Command", keep_program),
    ("Entrypoint", keep_program),
    // Of a health check.
    ("Test", keep_program),
    // A step of an image's history, with its `ENV` and its build arguments.
    ("CreatedBy", keep_program),
    // The hooks of a backup.
    ("Before", keep_program),
    ("After", keep_program),
    ("Verify", keep_program),
    ("Args", keep_count),
    ("Cmd", keep_count),
    ("RequestHeaders", keep_keys),
    ("LogDriver", |driver| driver.get_mut("Options").into_iter().for_each(keep_keys)),
    ("LogConfig", |config| config.get_mut("Config").into_iter().for_each(keep_keys)),
    // The mount options of a volume, such as the login of an SMB share.
    ("o", |options| *options = HIDDEN.into()),
];

/// Users choose the keys of the first two. The third has the commands of a remedy, which the cluster itself writes.
const EXEMPT: [&str; 3] = ["Labels", "Attributes", "Commands"];

fn keep_names(variables: &mut Value) {
    for variable in variables.as_array_mut().into_iter().flatten() {
        if let Some((name, _)) = variable.as_str().and_then(|text| text.split_once('=')) {
            *variable = format!("{name}={HIDDEN}").into();
        }
    }
}

/// A storage driver's `Data` is an object, and stays.
fn remove_content(data: &mut Value) {
    if data.is_string() {
        *data = Value::Null;
    }
}

fn keep_program(command: &mut Value) {
    match command {
        Value::String(line) => {
            if let Some((program, _)) = line.trim().split_once(char::is_whitespace) {
                *line = format!("{program} {HIDDEN}");
            }
        }
        Value::Array(words) => {
            words.first_mut().into_iter().for_each(keep_program);
            words.iter_mut().skip(1).for_each(|word| *word = HIDDEN.into());
        }
        _ => {}
    }
}

fn keep_count(arguments: &mut Value) {
    arguments.as_array_mut().into_iter().flatten().for_each(|word| *word = HIDDEN.into());
}

fn keep_keys(map: &mut Value) {
    map.as_object_mut().into_iter().flatten().for_each(|(_, value)| *value = HIDDEN.into());
}

fn redact(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(redact),
        Value::Object(fields) => {
            for (name, field) in fields.iter_mut().filter(|(name, _)| !EXEMPT.contains(&name.as_str())) {
                if let Some((_, rule)) = RULES.iter().find(|(known, _)| known == name) {
                    rule(field);
                }
                redact(field);
            }
        }
        _ => {}
    }
}

/// Redacts whole lines. The server writes each JSON document on one line, and a line that is none is never sent.
fn redact_lines(lines: &[u8]) -> serde_json::Result<Vec<u8>> {
    let mut output = Vec::with_capacity(lines.len());
    for line in lines.split_inclusive(|byte| *byte == b'\n') {
        // Each record of `application/json-seq` begins with a separator.
        let document = line.strip_prefix(b"\x1e").unwrap_or(line);
        let framing = &line[..line.len() - document.len()];
        let mut value = serde_json::from_slice(document)?;
        redact(&mut value);
        output.extend_from_slice(framing);
        serde_json::to_writer(&mut output, &value)?;
        output.extend(line.ends_with(b"\n").then_some(b'\n'));
    }
    Ok(output)
}

async fn redacted(lines: Vec<u8>) -> Result<Bytes, axum::Error> {
    // The list of all tasks has many megabytes.
    let work = tokio::task::spawn_blocking(move || {
        let text = String::from_utf8_lossy(&lines);
        let has_rule = RULES.iter().any(|(name, _)| text.contains(&format!("\"{name}\"")));
        if has_rule { redact_lines(&lines) } else { Ok(lines) }
    });
    work.await.map_err(axum::Error::new)?.map(Bytes::from).map_err(axum::Error::new)
}

/// The response as a read-only token gets it. A stream stays a stream.
pub fn for_read_only(mut response: Response) -> Response {
    let media_type = response.headers().get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
    if !media_type.is_some_and(|media_type| media_type.contains("json")) {
        return response;
    }
    response.headers_mut().remove(CONTENT_LENGTH);
    response.map(|body| {
        let lines = stream::try_unfold(Some((body.into_data_stream(), Vec::new())), |state| async move {
            let Some((mut chunks, mut pending)) = state else { return Ok(None) };
            while let Some(chunk) = chunks.try_next().await? {
                let Some(end) = chunk.iter().rposition(|byte| *byte == b'\n') else {
                    pending.extend_from_slice(&chunk);
                    continue;
                };
                pending.extend_from_slice(&chunk[..=end]);
                return Ok(Some((redacted(pending).await?, Some((chunks, chunk[end + 1..].to_vec())))));
            }
            redacted(pending).await.map(|rest| Some((rest, None)))
        });
        Body::from_stream(lines)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::response::IntoResponse as _;
    use http_body_util::BodyExt as _;
    use serde_json::json;

    async fn filtered(text: &str) -> Result<String, axum::Error> {
        let chunks: Vec<_> = text.as_bytes().chunks(3).map(|chunk| Ok::<_, axum::Error>(chunk.to_vec())).collect();
        let response = ([(CONTENT_TYPE, "application/x-ndjson")], Body::from_stream(stream::iter(chunks)));
        let body = for_read_only(response.into_response()).into_body().collect().await?.to_bytes();
        Ok(String::from_utf8(body.to_vec()).unwrap())
    }

    #[tokio::test]
    async fn a_stream_is_redacted_however_it_is_cut_and_a_broken_line_is_not_sent() {
        let lines = "{\"Env\":[\"A=b=c\",\"B\"]}\n{\"Type\":\"ping\"}\n[{\"Command\":\"redis -a b\"}]";
        let expected = "{\"Env\":[\"A=<hidden>\",\"B\"]}\n{\"Type\":\"ping\"}\n[{\"Command\":\"redis <hidden>\"}]";
        assert_eq!(filtered(lines).await.unwrap(), expected);
        assert!(filtered("{\"Env\":[\"A=b").await.is_err());
    }

    #[test]
    fn hooks_headers_and_the_options_of_drivers_are_hidden() {
        let mut value = json!({
            "Backup": { "Before": ["mysql", "-phunter2"], "After": ["mysql -phunter2"], "Verify": ["check", "hunter2"] },
            "RequestHeaders": { "Authorization": "Bearer hunter2" },
            "DriverConfig": { "Options": { "type": "cifs", "o": "password=hunter2" } },
            "LogDriver": { "Name": "loki", "Options": { "loki-url": "https://a:hunter2@b" } },
            "LogConfig": { "Type": "loki", "Config": { "loki-url": "https://a:hunter2@b" } },
        });
        redact(&mut value);
        let text = value.to_string();
        assert!(!text.contains("hunter2") && text.contains("Authorization") && text.contains("cifs"), "{text}");
    }

    #[test]
    fn labels_and_the_commands_of_a_remedy_stay() {
        let original = json!({ "Labels": { "Data": "a", "Command": "a b" }, "Commands": [{ "Args": ["node", "rm"] }] });
        let mut value = original.clone();
        redact(&mut value);
        assert_eq!(value, original);
    }
}
