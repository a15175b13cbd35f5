//! Generates `docs/cli.md` from the command tree. `REGENERATE=1` rewrites the file.

use super::{GROUPS, examples};
use clap::{Arg, Command};
use std::collections::BTreeMap;
use std::path::Path;

const INTRODUCTION: &str = "\
# CLI reference
<!-- Generated from the help text. To update: REGENERATE=1 cargo test -p swarm --lib help::reference -->

`swarm COMMAND --help` prints the same text. Global options go before the command. A boolean flag also takes a value,
as in `--detach=false`. Durations are written like `1m30s`, sizes like `64m`.
";

/// Left out of `--help` to keep it short, but meant for users.
const HIDDEN_BUT_DOCUMENTED: &str = "context";

#[derive(Default)]
struct Page {
    text: String,
    /// The first command that had each description and option list, so that its other names link to it.
    seen: BTreeMap<String, String>,
}

impl Page {
    fn command(&mut self, command: &Command, path: &str) {
        let about = command.get_long_about().or(command.get_about()).map(ToString::to_string).unwrap_or_default();
        let about = format!("{}.", escape(about.trim_end_matches('.')));
        let options = options(command);
        self.text += &format!("\n### swarm {path}\n");
        let first = self.seen.entry(format!("{about}{options}")).or_insert_with(|| path.to_owned());
        if first != path {
            self.text += &format!("Same as {}.\n", link(first));
            return;
        }
        let usage = command.clone().render_usage().to_string();
        self.text += &format!("{about}\n\n```text\n{}\n```\n", usage.trim_start_matches("Usage: "));
        let aliases: Vec<String> = command.get_visible_aliases().map(|alias| format!("`{alias}`")).collect();
        if !aliases.is_empty() {
            self.text += &format!("\nAliases: {}\n", aliases.join(", "));
        }
        self.text += &options;
        if let Some(examples) = examples::of(path) {
            self.text += &format!("\nExamples:\n\n```sh\n{examples}\n```\n");
        }
        for child in command.get_subcommands().filter(|child| !child.is_hide_set()) {
            self.command(child, &format!("{path} {}", child.get_name()));
        }
    }
}

fn link(path: &str) -> String {
    format!("[`swarm {path}`](#swarm-{})", path.replace(' ', "-"))
}

/// Escapes what Markdown would otherwise interpret.
fn escape(text: &str) -> String {
    text.replace('|', "\\|").replace('<', "\\<").replace('*', "\\*").replace('$', "\\$")
}

/// One table per heading.
fn options(command: &Command) -> String {
    let is_listed = |arg: &&Arg| !arg.is_hide_set() && arg.get_help().is_some() && arg.get_id() != "help";
    let mut tables = vec![("Argument", String::new()), ("Option", String::new())];
    for arg in command.get_arguments().filter(is_listed) {
        let heading = arg.get_help_heading().unwrap_or(if arg.is_positional() { "Argument" } else { "Option" });
        match tables.iter_mut().find(|(known, _)| *known == heading) {
            Some((_, rows)) => rows.push_str(&row(arg)),
            None => tables.push((heading, row(arg))),
        }
    }
    tables.retain(|(_, rows)| !rows.is_empty());
    tables.iter().map(|(heading, rows)| format!("\n| {heading} | Description |\n|---|---|\n{rows}")).collect()
}

fn row(arg: &Arg) -> String {
    let short = arg.get_short().map(|short| format!("-{short}, ")).unwrap_or_default();
    let name = format!("{short}{arg}").replace('|', "\\|");
    let mut help = arg.get_help().map(ToString::to_string).unwrap_or_default();
    if let Some(variable) = arg.get_env() {
        help += &format!(" [env: {}]", variable.display());
    }
    if arg.get_action().takes_values() {
        for default in arg.get_default_values().iter().filter(|default| !default.is_empty()) {
            help += &format!(" [default: {}]", default.display());
        }
        let values = arg.get_possible_values();
        let values: Vec<&str> = values.iter().map(|value| value.get_name()).filter(|name| !name.is_empty()).collect();
        if !values.is_empty() && !arg.is_hide_possible_values_set() {
            help += &format!(" [possible values: {}]", values.join(", "));
        }
    }
    format!("| `{name}` | {} |\n", escape(&help))
}

fn render() -> String {
    let mut root = super::command();
    root.build();
    let mut groups: Vec<(&str, Vec<&str>)> =
        GROUPS.iter().map(|(heading, names)| (*heading, names.split(' ').collect())).collect();
    groups.last_mut().expect("there are groups").1.push(HIDDEN_BUT_DOCUMENTED);
    let mut page = Page { text: format!("{INTRODUCTION}\n| Group | Commands |\n|---|---|\n"), ..Page::default() };
    for (heading, names) in &groups {
        let links: Vec<String> = names.iter().map(|name| format!("[{name}](#swarm-{name})")).collect();
        page.text += &format!("| {heading} | {} |\n", links.join(", "));
    }
    page.text += &format!("\n## Global options\n{}", options(&root).trim_start());
    for (heading, names) in &groups {
        page.text += &format!("\n## {heading}\n");
        for name in names {
            page.command(root.find_subcommand(name).expect("a group lists only commands"), name);
        }
    }
    page.text
}

#[test]
fn the_cli_reference_is_up_to_date() {
    let (path, generated) = (Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/cli.md"), render());
    if std::env::var_os("REGENERATE").is_some() {
        std::fs::write(&path, &generated).expect("docs/cli.md is writable");
    }
    let committed = std::fs::read_to_string(&path).unwrap_or_default();
    let first = committed.lines().zip(generated.lines()).find(|(old, new)| old != new);
    assert!(committed == generated, "docs/cli.md is stale; REGENERATE=1 rewrites it. First difference: {first:#?}");
}
