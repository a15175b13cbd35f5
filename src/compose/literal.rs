//! Compose has no templates, so `{{ }}` in its files is usually meant for the application. Escapes such text in the
//! fields that nodes expand, and leaves templates over `.Service`, `.Node` and `.Task` alone.

use super::report::Report;
use super::value::{Node, Value};
use std::cell::Cell;
use swarm_model::model::ContainerSpec;
use swarm_model::template::task::{check_container, is_template};
use swarm_model::template::{Mention, Template, Uses};

/// A template that expands to `{{`.
const ESCAPED: &str = r#"{{"{{"}}"#;

/// Paths of the templated values; `*` is every item or member.
const TEMPLATED: [&[&str]; 7] = [
    &["services", "*", "environment", "*"],
    &["services", "*", "hostname"],
    &["services", "*", "tmpfs", "*"],
    &["services", "*", "volumes", "*", "source"],
    &["services", "*", "volumes", "*", "target"],
    &["volumes", "*", "name"],
    &["volumes", "*", "labels", "*"],
];

pub(crate) fn escape_templates(root: &mut Node, report: &mut Report) {
    for path in TEMPLATED {
        escape(root, path, report);
    }
}

/// The text that an escaped value expands to.
pub(crate) fn unescape(text: &str) -> String {
    text.replace(ESCAPED, "{{")
}

fn escape(node: &mut Node, path: &[&str], report: &mut Report) {
    match (&mut node.value, path) {
        (Value::Text { text, .. }, []) if is_template(text) && !is_task_template(text) => {
            let Some(()) = report.spend(text.matches("{{").count() * ESCAPED.len(), node.pos, "") else { return };
            *text = text.replace("{{", ESCAPED);
        }
        (Value::List(items), ["*", rest @ ..]) => items.iter_mut().for_each(|item| escape(item, rest, report)),
        (Value::Map(map), [key, rest @ ..]) => {
            for entry in map.0.iter_mut().filter(|entry| *key == "*" || entry.key == *key) {
                escape(&mut entry.node, rest, report);
            }
        }
        _ => {}
    }
}

/// Whether `text` is a valid template that uses a field of the task, its service or its node.
fn is_task_template(text: &str) -> bool {
    let (has_field, labels) = (Cell::new(false), Cell::new(Vec::new()));
    let note = |mention: Mention<'_>| {
        if let Mention::Field(path @ [_, _, ..]) = mention {
            has_field.set(true);
            let mut known = labels.take();
            known.extend(path.get(2).map(|label| (label.clone(), String::new())));
            labels.set(known);
        }
        Ok(())
    };
    let is_valid = Template::parse(text, Uses::Fields).and_then(|template| template.check(&note)).is_ok();
    // Any label counts as known here. The dry run rejects one that the service lacks.
    let container = ContainerSpec { hostname: text.to_owned(), ..ContainerSpec::default() };
    is_valid && has_field.get() && check_container(&container, &labels.take().into_iter().collect()).is_ok()
}
