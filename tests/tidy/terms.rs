//! Checks that user-visible text uses standard terms, not the source-only names that `docs/internals/glossary.md`
//! lists.

use tidy::Source;

use crate::{assert_none, read_sources};

/// Words that have no standard meaning in this project, and what to write instead. Plurals match too.
const OLD_TERMS: &[(&str, &str)] = &[
    ("big frame", "BIG TCP"),
    ("diary", "dry-run report"),
    ("door", "listener, or conntrack zone"),
    ("doubt", "suspicion"),
    ("evening", "rebalancing"),
    ("folder", "directory"),
    ("keeper", "supervisor"),
    ("ledger", "reconciler"),
    ("lender", "network namespace owner"),
    ("once at most", "at-most-one"),
    ("patience", "timeout"),
    ("rehearsal", "dry run"),
    ("shelf", "node index"),
    ("stranger", "unauthenticated client"),
    ("tally", "filter rejection counts"),
    ("unserved", "unsupported"),
    ("way out", "egress"),
    ("wish", "request"),
];

/// The old terms in `text`. Format arguments such as `{door}`, identifiers and the route `/rehearsal` do not count.
fn old_terms(text: &str) -> Vec<(&'static str, &'static str)> {
    let text = text.to_lowercase().replace("/rehearsal", "");
    let words: Vec<&str> = text.split(|c: char| !c.is_alphanumeric() && !matches!(c, '_' | '{')).collect();
    let text = format!(" {} ", words.join(" "));
    let occurs = |term: &str| ["", "s", "es"].iter().any(|plural| text.contains(&format!(" {term}{plural} ")));
    OLD_TERMS.iter().copied().filter(|(term, _)| occurs(term)).collect()
}

/// The string literals of Rust `code`, with each escape sequence replaced by a space.
fn string_literals(code: &str) -> Vec<String> {
    let mut literals = Vec::new();
    let mut rest = code;
    while let Some(c) = rest.chars().next() {
        rest = if rest.starts_with("//") {
            rest.split_once('\n').map_or("", |(_, after)| after)
        } else if let Some(after) = ["'\"'", "'\\\"'"].into_iter().find_map(|quote| rest.strip_prefix(quote)) {
            after
        } else if let Some((literal, after)) = rest.strip_prefix("r#\"").and_then(|raw| raw.split_once("\"#")) {
            literals.push(literal.to_owned());
            after
        } else if c == '"' {
            let mut chars = rest[1..].chars();
            let mut literal = String::new();
            loop {
                match chars.next() {
                    None | Some('"') => break,
                    Some('\\') => {
                        chars.next();
                        literal.push(' ');
                    }
                    Some(other) => literal.push(other),
                }
            }
            literals.push(literal);
            chars.as_str()
        } else {
            &rest[c.len_utf8()..]
        };
    }
    literals
}

/// The texts of a file that users can see: the lines of a manual page, or the string literals of product code.
fn visible_texts(source: &Source) -> Vec<String> {
    let path = source.path.as_str();
    // The audit's invariants are printed only by tests and the simulator.
    let internal =
        ["src/sim/", "src/core/invariants/audit", "_tests/", "/benches/"].into_iter().any(|part| path.contains(part));
    if path == "README.md"
        || (path.starts_with("docs/") && path.ends_with(".md") && path != "docs/internals/glossary.md")
    {
        source.text.lines().map(str::to_owned).collect()
    } else if path.starts_with("src/") && source.is_rust() && !source.is_test() && !internal {
        // The route table has the route's name without its slash.
        string_literals(&source.code()).into_iter().filter(|literal| literal != "rehearsal").collect()
    } else {
        Vec::new()
    }
}

#[test]
fn user_visible_text_has_no_old_term() {
    let mut found = Vec::new();
    for source in read_sources() {
        for text in visible_texts(&source) {
            for (term, instead) in old_terms(&text) {
                found.push(format!("{}: \"{term}\" (write: {instead}) in: {text}", source.path));
            }
        }
    }
    assert_none("use the standard term (docs/internals/glossary.md)", &found);
}

#[test]
fn a_planted_term_is_found_only_in_visible_text() {
    let found = |path: &str, text: &str| -> Vec<&'static str> {
        let source = Source { path: path.to_owned(), text: text.to_owned() };
        visible_texts(&source).iter().flat_map(|text| old_terms(text)).map(|(term, _)| term).collect()
    };
    let code = r##"let ledger = ('"', "no \"x\"\nway out", r#"a "Folder""#, "{door} indoors"); // "shelf""##;
    assert_eq!(found("src/api/planted.rs", code), ["way out", "folder"]);
    assert!(found("src/sim/planted.rs", code).is_empty());
    let page = "Strangers may not `POST /rehearsal`.\nRun a rehearsal.";
    assert_eq!(found("docs/planted.md", page), ["stranger", "rehearsal"]);
    assert!(found("docs/internals/glossary.md", page).is_empty());
}

#[test]
fn advice_to_give_up_a_volume_says_what_is_lost() {
    let mut found = Vec::new();
    for source in read_sources().iter().filter(|source| source.is_rust() && !source.path.contains("/help/")) {
        for text in visible_texts(source) {
            let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
            let gives_up = ["swarm volume rm", "swarm volume release"].iter().any(|command| text.contains(command));
            if gives_up && !["deletes its data", "without its data"].iter().any(|loss| text.contains(loss)) {
                found.push(format!("{}: {text}", source.path));
            }
        }
    }
    assert_none("add \"deletes its data\" or \"without its data\"", &found);
}
