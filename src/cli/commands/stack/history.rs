//! `swarm stack history`: what a stack was, as `stack rollback --to` takes it.

use super::path;
use crate::client::{Client, decode};
use crate::error::Result;
use crate::json::text;
use crate::output::diff::differences;
use crate::output::table::{Output, Table};
use crate::units::{ago, ellipsis, short_id};
use api_types::stacks::{Revision, RevisionObjects, StackRecord};
use clap::Args;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use time::OffsetDateTime;

/// Characters of the changes in a table.
const CHANGES_WIDTH: usize = 80;

const REVISIONS: Table = Table {
    headers: &[
        ("Revision", "REVISION"),
        ("Outcome", "OUTCOME"),
        ("Written", "WRITTEN"),
        ("By", "BY"),
        ("Commit", "COMMIT"),
        ("Author", "AUTHOR"),
        ("Changes", "CHANGES"),
        ("Error", "ERROR"),
    ],
    template: "{{.Revision}}\t{{.Outcome}}\t{{.Written}}\t{{.By}}\t{{.Commit}}\t{{.Changes}}",
    quiet: "Number",
    ..Table::OURS
};

#[derive(Debug, Args)]
pub struct HistoryArgs {
    /// Output format: table, "table TEMPLATE", json, or a Go template
    #[arg(long, value_name = "TEMPLATE")]
    format: Option<String>,
    /// Print only revision numbers
    #[arg(short, long)]
    quiet: bool,
    /// Do not truncate changes
    #[arg(long)]
    no_trunc: bool,
    #[command(flatten)]
    stack: super::StackName,
}

pub async fn run(client: &Client, args: HistoryArgs) -> Result<()> {
    let stack: StackRecord = decode(client.get(&path(&args.stack.get()?, "")).await?)?;
    let rows = rows(&stack.revisions, args.no_trunc, OffsetDateTime::now_utc());
    REVISIONS.print(&rows, &Output { quiet: args.quiet, format: args.format.as_deref() })
}

/// Newest first, each told by what it changed of the one below it.
fn rows(revisions: &[Revision], whole: bool, now: OffsetDateTime) -> Vec<Value> {
    let before = revisions.iter().skip(1).map(|revision| revision.objects.as_ref()).chain([None]);
    let row = |(at, (revision, before)): (usize, (&Revision, Option<&RevisionObjects>))| {
        let number = revision.revision;
        let mut words = Vec::from_iter(revision.restores.map(|restored| format!("back to {restored}")));
        if revision.found {
            words.push("not deployed as a whole".to_owned());
        }
        words.extend(before.zip(revision.objects.as_ref()).into_iter().flat_map(|(old, new)| changes(old, new)));
        let words = words.join("; ");
        json!({
            "Number": number,
            "Revision": if at == 0 { format!("{number} *") } else { number.to_string() },
            "Current": at == 0,
            "Written": ago(&revision.written_at, now),
            "Author": revision.author,
            "Caller": revision.caller,
            "By": if revision.is_automatic { "the cluster".to_owned() } else { by(&revision.caller, &revision.author) },
            "Outcome": revision.outcome.map_or("", |outcome| outcome.as_str()),
            "Error": revision.failure.as_ref().map(|it| format!("{}: {}", it.service, it.reason)).unwrap_or_default(),
            "Commit": if whole { revision.commit.clone() } else { short_commit(&revision.commit) },
            "Changes": if whole { words } else { ellipsis(&words, CHANGES_WIDTH) },
        })
    };
    revisions.iter().zip(before).enumerate().map(row).collect()
}

/// The caller that the manager authenticated, and what the client says of itself if that adds anything.
fn by(caller: &str, author: &str) -> String {
    match caller.is_empty() || author.split('@').next() == Some(caller) {
        true => author.to_owned(),
        false if author.is_empty() => caller.to_owned(),
        false => format!("{caller} ({author})"),
    }
}

fn short_commit(commit: &str) -> String {
    let (hash, suffix) = commit.split_at(commit.find('-').unwrap_or(commit.len()));
    format!("{}{suffix}", short_id(hash))
}

/// `+service api; web: image web:1 -> web:2; config conf: content changed`, by name.
fn changes(before: &RevisionObjects, after: &RevisionObjects) -> Vec<String> {
    fn named(objects: &[Value]) -> BTreeMap<&str, &Value> {
        objects.iter().map(|object| (text(object, "/Name"), object)).collect()
    }
    let mut out = Vec::new();
    for (kind, old, new) in [
        ("service", &before.services, &after.services),
        ("network", &before.networks, &after.networks),
        ("secret", &before.secrets, &after.secrets),
        ("config", &before.configs, &after.configs),
    ] {
        let (old, new) = (named(old), named(new));
        out.extend(new.keys().filter(|name| !old.contains_key(*name)).map(|name| format!("+{kind} {name}")));
        out.extend(old.keys().filter(|name| !new.contains_key(*name)).map(|name| format!("-{kind} {name}")));
        for (name, (old, new)) in new.iter().filter_map(|(name, new)| Some((name, (old.get(name)?, new)))) {
            match kind {
                "service" | "network" => {
                    let words = differences(old, new);
                    out.extend((!words.is_empty()).then(|| format!("{name}: {}", words.join(", "))));
                }
                _ if old != new => out.push(format!("{kind} {name}: content changed")),
                _ => {}
            }
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_revision_is_told_by_what_it_changed_of_the_one_before() {
        let service =
            |name: &str, image: &str| json!({"Name": name, "TaskTemplate": {"ContainerSpec": {"Image": image}}});
        let revisions = [
            json!({"Revision": 3, "WrittenAt": "2024-05-01T10:00:00Z", "Author": "ann@ops", "Restores": 1,
                "Services": [service("web", "web:1")], "Configs": [{"Name": "conf", "ContentVersion": 3}]}),
            json!({"Revision": 2, "WrittenAt": "2024-05-01T09:00:00Z", "Author": "bob@ops",
                "Caller": "token ci", "Commit": "0123456789abcdef0123-dirty",
                "Services": [service("api", "api:1"), service("web", "web:2")],
                "Configs": [{"Name": "conf", "ContentVersion": 2}]}),
            json!({"Revision": 1, "WrittenAt": "2024-05-01T08:00:00Z", "Found": true,
                "Services": [service("web", "web:1")], "Configs": [{"Name": "conf", "ContentVersion": 2}]}),
        ];
        let now = crate::units::parse_time("2024-05-01T10:02:00Z").unwrap_or(OffsetDateTime::UNIX_EPOCH);
        let revisions: Vec<Revision> = decode(json!(revisions)).unwrap();
        let table = REVISIONS.render(&rows(&revisions, true, now), &Output::default()).unwrap_or_default();
        let expected = "\
REVISION OUTCOME WRITTEN BY COMMIT CHANGES
3 * 2 minutes ago ann@ops back to 1; -service api; web: image web:2 -> web:1; config conf: content changed
2 About an hour ago token ci (bob@ops) 0123456789abcdef0123-dirty +service api; web: image web:1 -> web:2
1 2 hours ago not deployed as a whole";
        let squeezed = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
        assert_eq!(squeezed(&table), squeezed(expected));
        assert_eq!(rows(&revisions, false, now)[1]["Commit"], "0123456789ab-dirty");
    }
}
