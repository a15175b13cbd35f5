//! The rules of the tree that no compiler checks: who may depend on whom, how long a file may be,
//! where `unsafe` is forbidden, and what no file may contain.
//!
//! Each test prints every place that breaks its rule, not only the first.

mod client;
mod terms;

use std::collections::{BTreeMap, BTreeSet};

use tidy::{Manifest, Source, manifest, names_after, root, sources};

/// A file longer than this fails: nobody keeps more than this in mind at once.
const FILE_LINES_MAX: usize = 1000;
/// A file longer than this is listed, so that it is split before it fails.
const FILE_LINES_TARGET: usize = 500;

/// The crates of the workspace, by the name of their folder in `src/`.
const CRATES: [&str; 22] = [
    "model",
    "controller",
    "helper",
    "history",
    "api-types",
    "backup",
    "pki",
    "systemctl",
    "core",
    "compose",
    "fsutil",
    "wire",
    "overlay",
    "proxy",
    "runtime",
    "node",
    "api",
    "engine",
    "cli",
    "client",
    "sim",
    "swarm",
];

fn read_sources() -> Vec<Source> {
    sources(&root()).expect("the source tree is readable")
}

fn read_manifest(name: &str) -> Manifest {
    let path = root().join("src").join(name).join("Cargo.toml");
    manifest(&std::fs::read_to_string(&path).unwrap_or_else(|e| panic!("{}: {e}", path.display())))
}

fn assert_none(rule: &str, found: &[String]) {
    assert!(found.is_empty(), "{rule}:\n  {}", found.join("\n  "));
}

/// What one crate may use: its own crates by name, and what it must never see.
struct Imports {
    name: &'static str,
    ours: &'static [&'static str],
    never: &'static [&'static str],
    /// When set, nothing outside this list either.
    only: Option<&'static [&'static str]>,
}

/// The import table of the design.
const IMPORTS: [Imports; 22] = [
    Imports {
        name: "model",
        ours: &[],
        never: &[],
        only: Some(&[
            "serde",
            "serde_json",
            "thiserror",
            "ipnet",
            "imbl",
            "rand",
            "hex",
            "sha2",
            "base64",
            "encoding_rs",
            "idna",
            "croner",
            "jiff",
            "regex",
            "ts-rs",
        ]),
    },
    Imports {
        name: "core",
        ours: &["model"],
        never: &["tokio", "bollard", "bollard-stubs", "nix", "libc"],
        // Pure decisions: data, errors, the two protocol cores, persistent maps and codecs.
        only: Some(&[
            "serde",
            "serde_json",
            "thiserror",
            "tracing",
            "bytes",
            "ipnet",
            "foca",
            "raft",
            "protobuf",
            "prost",
            "slog",
            "imbl",
            "rand",
            "bincode",
            "hex",
            "sha2",
            "base64",
            "hex",
            "time",
            "jiff",
        ]),
    },
    Imports {
        name: "controller",
        ours: &["core"],
        never: &[],
        only: Some(&["futures-util", "tokio", "tokio-util", "tracing"]),
    },
    Imports { name: "helper", ours: &[], never: &[], only: Some(&["libc", "nix", "tokio"]) },
    Imports { name: "fsutil", ours: &[], never: &[], only: Some(&["tokio"]) },
    Imports {
        name: "compose",
        ours: &["model"],
        never: &[],
        only: Some(&["base64", "strsim", "thiserror", "saphyr-parser"]),
    },
    Imports {
        name: "wire",
        ours: &["model"],
        never: &["tokio", "bollard", "bollard-stubs"],
        only: Some(&["prost", "thiserror", "ipnet"]),
    },
    Imports {
        name: "overlay",
        ours: &["model", "fsutil", "helper"],
        never: &["bollard", "bollard-stubs", "axum", "quinn", "redb"],
        only: None,
    },
    Imports { name: "proxy", ours: &[], never: &["axum", "quinn", "redb"], only: None },
    Imports {
        name: "runtime",
        ours: &["model", "fsutil", "helper"],
        never: &["bollard", "bollard-stubs", "axum", "quinn", "redb"],
        only: None,
    },
    Imports {
        name: "node",
        ours: &["core", "controller", "fsutil", "wire", "backup", "pki", "systemctl"],
        never: &["axum", "bollard", "bollard-stubs", "clap"],
        only: None,
    },
    Imports {
        name: "api",
        ours: &["core", "compose", "controller", "fsutil", "api-types", "history"],
        never: &["bollard", "bollard-stubs", "quinn", "raft", "redb", "prost", "rtnetlink", "libcontainer", "clap"],
        only: None,
    },
    Imports {
        name: "engine",
        ours: &["core", "fsutil", "helper", "wire", "overlay", "proxy", "runtime", "node", "api", "backup", "pki"],
        never: &["axum", "clap", "raft", "redb", "quinn", "libcontainer"],
        only: None,
    },
    Imports { name: "api-types", ours: &["model", "compose"], never: &["tokio", "hyper", "nix", "libc"], only: None },
    Imports {
        name: "history",
        ours: &["model", "api-types", "fsutil"],
        never: &[],
        only: Some(&["bincode", "serde", "tracing", "zstd"]),
    },
    Imports { name: "pki", ours: &["model", "fsutil"], never: &["tokio", "nix", "libc"], only: None },
    Imports {
        name: "backup",
        ours: &["model", "wire", "pki"],
        never: &[],
        only: Some(&["argon2", "ring", "thiserror"]),
    },
    Imports { name: "systemctl", ours: &[], never: &[], only: Some(&["tokio"]) },
    Imports {
        name: "cli",
        ours: &["model", "compose", "api-types", "backup", "pki", "systemctl"],
        never: &["axum", "raft", "redb", "quinn", "prost", "rtnetlink", "libcontainer"],
        only: None,
    },
    Imports { name: "client", ours: &["api-types", "cli"], never: &[], only: Some(&[]) },
    Imports { name: "sim", ours: &["core"], never: &["tokio"], only: Some(&["bytes", "rand", "serde_json"]) },
    Imports {
        name: "swarm",
        ours: &["core", "fsutil", "overlay", "proxy", "runtime", "node", "api", "engine", "cli", "backup", "pki"],
        never: &["raft", "redb", "quinn", "prost", "libcontainer"],
        only: None,
    },
];

#[test]
fn a_crate_depends_only_on_what_the_import_table_allows() {
    let ours: BTreeSet<&str> = CRATES.into_iter().collect();
    let mut found = Vec::new();
    for rule in IMPORTS {
        let m = read_manifest(rule.name);
        let none_allowed = rule.only.is_some_and(<[_]>::is_empty);
        assert!(
            none_allowed || !m.normal.is_empty(),
            "src/{}/Cargo.toml: no dependencies read, is the reader broken?",
            rule.name
        );
        for dep in &m.normal {
            // The packages in `src/core` and `src/model` have this prefix.
            let dep = dep.strip_prefix("swarm-").unwrap_or(dep);
            let allowed = if ours.contains(dep) {
                rule.ours.contains(&dep)
            } else {
                !rule.never.contains(&dep) && rule.only.is_none_or(|list| list.contains(&dep))
            };
            if !allowed {
                found.push(format!("src/{}/Cargo.toml: {dep}", rule.name));
            }
        }
    }
    assert_none("these dependencies are not in the import table (tests/tidy/main.rs)", &found);
}

#[test]
fn every_crate_of_src_is_in_the_import_table() {
    let mut folders: Vec<String> = std::fs::read_dir(root().join("src"))
        .expect("src is readable")
        .map(|e| e.expect("src is readable").file_name().to_string_lossy().into_owned())
        .collect();
    // The dashboard, in TypeScript.
    folders.retain(|name| name != "ui");
    folders.sort();
    let mut known: Vec<String> = CRATES.iter().map(|s| (*s).to_owned()).collect();
    known.sort();
    assert_eq!(folders, known);
    let rules: BTreeSet<&str> = IMPORTS.iter().map(|r| r.name).collect();
    assert_eq!(rules, CRATES.into_iter().collect());
}

/// The lowest modules of core, in order. Each may use those before it, and every other module may use them all.
const CORE_BASE: [&str; 9] = ["sensitive", "text", "time", "ids", "platform", "codes", "warning", "reason", "model"];

/// Every other module of core and of the model, and what it may use beside [`CORE_BASE`].
const CORE_IMPORTS: &[(&str, &[&str])] = &[
    ("access", &["backup", "feature", "group", "guard", "image", "logging", "store"]),
    ("allocator", &["dependency", "store"]),
    ("audit", &["constraint", "maintenance", "plan", "store", "volume"]),
    ("audit_log", &["feature", "spec", "store"]),
    ("autoscale", &["store"]),
    ("backoff", &[]),
    (
        "backup",
        &[
            "constraint",
            "control",
            "controller",
            "copies",
            "database",
            "dependency",
            "feature",
            "group",
            "hazard",
            "health",
            "image",
            "plan",
            "schedule",
            "spec",
            "store",
            "template",
            "trash",
            "unit",
            "units",
            "volume",
            "volume_move",
        ],
    ),
    ("calendar", &[]),
    ("canary", &["controller", "store", "units"]),
    ("certificate", &["controller", "feature", "spec", "store"]),
    ("connections", &[]),
    ("consensus", &[]),
    ("constraint", &[]),
    (
        "control",
        &[
            "allocator",
            "backup",
            "calendar",
            "constraint",
            "copies",
            "database",
            "dependency",
            "feature",
            "group",
            "guard",
            "hazard",
            "health",
            "image",
            "image_policy",
            "location",
            "maintenance",
            "managers",
            "plan",
            "route_auth",
            "schedule",
            "scheduler",
            "spec",
            "standby",
            "store",
            "template",
            "trash",
            "trust",
            "unit",
            "volume",
            "volume_move",
        ],
    ),
    ("controller", &["store"]),
    ("copies", &["backup", "feature", "location", "spec", "store", "volume"]),
    ("database", &["spec", "store"]),
    ("database_files", &[]),
    ("dependency", &["database", "plan", "store"]),
    ("dispatch", &["fabric", "feature", "lease", "store"]),
    ("distribution", &["access", "dispatch", "feature", "image", "store"]),
    ("dns", &["fabric"]),
    ("error", &[]),
    ("fabric", &["feature", "location", "readiness", "route_auth", "spec", "store", "template"]),
    ("feature", &["spec", "store"]),
    ("group", &["copies", "feature", "spec", "store", "template", "volume"]),
    ("guard", &["calendar", "database", "spec", "store"]),
    (
        "hazard",
        &[
            "backup",
            "constraint",
            "copies",
            "database",
            "feature",
            "guard",
            "plan",
            "spec",
            "store",
            "template",
            "volume",
        ],
    ),
    (
        "health",
        &[
            "backup",
            "canary",
            "certificate",
            "control",
            "copies",
            "dependency",
            "dispatch",
            "feature",
            "group",
            "hazard",
            "image",
            "location",
            "maintenance",
            "managers",
            "plan",
            "route",
            "route_auth",
            "runbook",
            "schedule",
            "spec",
            "standby",
            "status",
            "store",
            "trust",
            "unit",
            "units",
            "volume",
        ],
    ),
    (
        "image",
        &[
            "access",
            "backoff",
            "constraint",
            "controller",
            "distribution",
            "feature",
            "maintenance",
            "monitor",
            "notify",
            "spec",
            "store",
            "volume_move",
        ],
    ),
    ("image_policy", &["distribution", "spec", "store"]),
    (
        "leader",
        &[
            "allocator",
            "audit_log",
            "consensus",
            "controller",
            "dependency",
            "feature",
            "group",
            "managers",
            "plan",
            "scheduler",
            "spec",
            "store",
            "trust",
            "unit",
            "volume",
        ],
    ),
    ("lease", &[]),
    ("location", &["spec"]),
    ("logging", &["template", "units"]),
    ("loss", &[]),
    (
        "maintenance",
        &["consensus", "constraint", "controller", "plan", "readiness", "scheduler", "standby", "store", "volume"],
    ),
    ("managers", &["consensus", "dispatch", "group", "location", "maintenance", "spec", "store", "units"]),
    ("membership", &["path"]),
    (
        "monitor",
        &[
            "backup",
            "canary",
            "controller",
            "dispatch",
            "fabric",
            "feature",
            "health",
            "notify",
            "plan",
            "runbook",
            "standby",
            "store",
            "trust",
            "units",
            "volume",
            "volume_move",
        ],
    ),
    ("notify", &["backoff", "controller", "feature", "health", "monitor", "store"]),
    ("path", &["location"]),
    (
        "plan",
        &[
            "canary",
            "constraint",
            "control",
            "copies",
            "database",
            "dependency",
            "dispatch",
            "feature",
            "group",
            "lease",
            "maintenance",
            "pod",
            "schedule",
            "scheduler",
            "spec",
            "store",
            "unit",
            "volume",
            "volume_move",
        ],
    ),
    ("pod", &["feature", "spec", "store"]),
    ("progress", &[]),
    ("readiness", &["fabric", "maintenance", "store"]),
    ("releases", &["control", "controller", "health", "progress", "store", "units"]),
    (
        "rehearsal",
        &[
            "access",
            "backup",
            "control",
            "copies",
            "dependency",
            "health",
            "image",
            "leader",
            "lease",
            "location",
            "loss",
            "plan",
            "spec",
            "standby",
            "store",
            "units",
            "volume",
            "volume_move",
        ],
    ),
    (
        "restore",
        &[
            "constraint",
            "control",
            "copies",
            "feature",
            "managers",
            "plan",
            "schedule",
            "spec",
            "store",
            "trust",
            "volume",
        ],
    ),
    ("route", &["fabric", "route_auth", "store"]),
    ("route_auth", &["store"]),
    ("runbook", &[]),
    ("schedule", &["calendar", "store"]),
    ("scheduler", &["constraint", "copies", "feature", "group", "pod", "spec", "store", "unit", "volume"]),
    ("seccomp", &[]),
    ("spec", &["constraint", "lease", "logging", "seccomp", "template", "units"]),
    ("standalone", &["spec"]),
    (
        "standby",
        &[
            "backup",
            "control",
            "controller",
            "copies",
            "database",
            "feature",
            "image",
            "lease",
            "maintenance",
            "spec",
            "store",
            "unit",
            "units",
            "volume",
            "volume_move",
        ],
    ),
    ("store", &["audit_log", "constraint", "database", "feature", "guard", "logging", "spec"]),
    ("template", &[]),
    ("status", &[]),
    ("trash", &["volume_files"]),
    ("trust", &["feature", "spec", "store"]),
    ("unit", &["constraint", "database", "dependency", "feature", "group", "image", "spec", "store", "volume"]),
    ("units", &[]),
    ("volume", &["constraint", "database", "group", "pod", "spec", "store", "template"]),
    ("volume_files", &[]),
    (
        "volume_move",
        &[
            "backup",
            "control",
            "controller",
            "copies",
            "dispatch",
            "distribution",
            "feature",
            "hazard",
            "image",
            "plan",
            "scheduler",
            "spec",
            "standby",
            "store",
            "trash",
            "unit",
            "volume",
        ],
    ),
    ("worker", &["connections", "lease", "spec"]),
];

fn core_modules() -> BTreeSet<&'static str> {
    CORE_BASE.into_iter().chain(CORE_IMPORTS.iter().map(|(module, _)| *module)).collect()
}

#[test]
fn every_module_of_core_is_in_the_import_table() {
    let sources = read_sources();
    let found: BTreeSet<&str> = sources.iter().filter_map(core_module).map(|(module, _)| module).collect();
    assert_eq!(found, core_modules());
}

/// The module of a file in one of core's directories, and the path below that directory.
fn core_module(source: &Source) -> Option<(&str, &str)> {
    let (folder, rest) =
        source.path.strip_prefix("src/core/").or(source.path.strip_prefix("src/model/"))?.split_once('/')?;
    let module = rest.split('/').next()?.trim_end_matches(".rs");
    (source.is_rust() && folder != "benches" && module != "mod").then_some((module, rest))
}

#[test]
fn a_module_of_core_uses_only_what_the_import_table_allows() {
    let modules = core_modules();
    let mut allowed: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    allowed.extend(CORE_BASE.iter().enumerate().map(|(at, module)| (*module, CORE_BASE[..at].to_vec())));
    allowed.extend(CORE_IMPORTS.iter().map(|(module, may)| (*module, [&CORE_BASE[..], may].concat())));
    let mut found = Vec::new();
    for s in read_sources().iter().filter(|s| s.is_rust() && !s.is_test()) {
        let Some((module, rest)) = core_module(s) else { continue };
        let Some(may) = allowed.get(module) else { continue };
        let code = s.code();
        let mut used = names_after(&code, "crate::");
        for folder in used.clone().into_iter().filter(|name| !modules.contains(name)) {
            used.extend(names_after(&code, &format!("crate::{folder}::")));
        }
        if matches!(&rest[module.len()..], ".rs" | "/mod.rs") {
            used.extend(names_after(&code, "super::"));
        }
        let forbidden =
            used.into_iter().filter(|name| modules.contains(name) && *name != module && !may.contains(name));
        found.extend(forbidden.map(|name| format!("{}: {module} uses {name}", s.path)));
    }
    assert_none("these imports are not in CORE_IMPORTS (tests/tidy/main.rs)", &found);
}

#[test]
fn the_store_and_the_model_do_not_know_the_decisions() {
    // Validation needs the grammars of constraints, templates, log options and profiles, the limits of leases and
    // the feature levels. The audit log is a table of the store. A rollback compares guards, among them schedules.
    let lower = [
        "audit_log",
        "spec",
        "store",
        "constraint",
        "template",
        "logging",
        "units",
        "seccomp",
        "lease",
        "feature",
        "guard",
        "calendar",
        "database",
    ];
    let rules = CORE_IMPORTS.iter().filter(|(module, _)| lower.contains(module));
    let edges = rules.flat_map(|(module, may)| may.iter().map(move |other| (*module, *other)));
    let upward = edges.filter(|edge| !lower.contains(&edge.1) || *edge == ("spec", "store"));
    let found: Vec<String> = upward.map(|(module, other)| format!("{module} may use {other}")).collect();
    assert_none("ids, time -> model -> spec -> store -> decisions: nothing points back", &found);
}

#[test]
fn handlers_of_the_api_do_not_use_the_route_table() {
    let mut found = Vec::new();
    for s in read_sources().iter().filter(|s| s.path.starts_with("src/api/handlers/")) {
        let code = s.code();
        let used = names_after(&code, "server::");
        found.extend(["routes", "dispatch"].iter().filter(|m| used.contains(*m)).map(|m| format!("{}: {m}", s.path)));
    }
    assert_none("the route table calls handlers, never the other way round", &found);
}

#[test]
fn only_the_route_table_imports_the_handlers_of_the_api() {
    let is_below = |s: &&Source| {
        ["backend", "executors", "peer", "server"].iter().any(|m| s.path.starts_with(&format!("src/api/{m}/")))
    };
    let imports =
        |s: &&Source| s.path != "src/api/server/routes.rs" && names_after(&s.code(), "crate::").contains("handlers");
    let found: Vec<String> = read_sources().iter().filter(is_below).filter(imports).map(|s| s.path.clone()).collect();
    assert_none("handlers use these modules, never the other way round", &found);
}

#[test]
fn the_reader_of_imports_sees_paths_and_groups() {
    let code = "use crate::{a, b::{inner, other}, c::X};\nuse crate::d::{self, e};\nfn f() { crate::g::h() }";
    assert_eq!(names_after(code, "crate::"), BTreeSet::from(["a", "b", "c", "d", "g"]));
}

#[test]
fn no_source_file_is_longer_than_the_limit() {
    let mut found = Vec::new();
    let mut long = Vec::new();
    for s in read_sources().iter().filter(|s| s.is_rust() && !s.is_generated()) {
        let lines = s.text.lines().count();
        if lines > FILE_LINES_MAX {
            found.push(format!("{}: {lines} lines", s.path));
        } else if lines > FILE_LINES_TARGET {
            long.push(format!("{}: {lines} lines", s.path));
        }
    }
    if !long.is_empty() {
        println!("over the target of {FILE_LINES_TARGET} lines:\n  {}", long.join("\n  "));
    }
    assert_none(&format!("files over {FILE_LINES_MAX} lines: split them by idea"), &found);
}

/// Looking for doctests would cost a pass of rustdoc over every crate, so no target does.
#[test]
fn no_comment_has_a_doctest() {
    let mut found = Vec::new();
    for source in read_sources().iter().filter(|source| source.is_rust()) {
        let comments = source.text.lines().filter_map(|line| {
            let line = line.trim_start();
            line.strip_prefix("///").or_else(|| line.strip_prefix("//!"))
        });
        let fences = comments.filter_map(|comment| comment.trim().strip_prefix("```"));
        if fences.step_by(2).any(|language| !["text", "yaml", "json", "sh"].contains(&language)) {
            found.push(source.path.clone());
        }
    }
    assert_none("no target runs doctests: write a unit test, or mark the block as text", &found);
}

#[test]
fn unsafe_code_is_forbidden_where_nothing_needs_it() {
    let mut found = Vec::new();
    for name in ["model", "core", "compose", "fsutil", "wire", "sim", "api", "api-types", "backup", "pki", "systemctl"]
    {
        let path = root().join("src").join(name).join("lib.rs");
        let text = std::fs::read_to_string(&path).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
        if !text.lines().any(|l| l.trim() == "#![forbid(unsafe_code)]") {
            found.push(format!("src/{name}/lib.rs"));
        }
    }
    assert_none("`#![forbid(unsafe_code)]` is missing", &found);
}

/// Texts no file of the tree may hold, and why. Written in two halves, so that this file passes.
fn forbidden() -> Vec<(String, &'static str)> {
    let join = |a: &str, b: &str| format!("{a}{b}");
    let checkout = tidy::root().canonicalize().expect("the checkout exists").display().to_string();
    vec![
        (join(&checkout, "/src/"), "a path of one machine"),
        (join(&checkout, "/target/"), "a path of one machine"),
        (join("todo", "!("), "what is missing is an error that names it"),
        (join("unimplemented", "!("), "what is missing is an error that names it"),
        (join("dbg", "!("), "left over from a search for a bug"),
        (join("FIX", "ME"), "fix it, or say what is missing where a user sees it"),
        (join("TO", "DO"), "do it, or say what is missing where a user sees it"),
        (join("<<<<", "<<< "), "a conflict that was not resolved"),
        (join(">>>>", ">>> "), "a conflict that was not resolved"),
        (join("ghcr", ".io"), "images are named as on the default registry, or after registry.example"),
        (join("quay", ".io"), "images are named as on the default registry, or after registry.example"),
        (join("gcr", ".io"), "images are named as on the default registry, or after registry.example"),
        (join("registry.k8s", ".io"), "images are named as on the default registry, or after registry.example"),
        (join("mcr.micro", "soft.com"), "images are named as on the default registry, or after registry.example"),
        (join("Co-auth", "ored-by"), "commit trailers have no place in the tree"),
    ]
}

#[test]
fn no_file_holds_a_leftover_or_the_path_of_this_checkout() {
    let words = forbidden();
    let mut found = Vec::new();
    for s in read_sources().iter().filter(|s| is_ours(s)) {
        for (n, line) in s.text.lines().enumerate() {
            for (word, why) in &words {
                if line.contains(word.as_str()) {
                    found.push(format!("{}:{}: {word} ({why})", s.path, n + 1));
                }
            }
        }
    }
    assert_none("these do not belong into the tree", &found);
}

#[test]
fn the_project_speaks_of_itself_alone() {
    let mut found = Vec::new();
    for s in read_sources().iter().filter(|s| is_ours(s)) {
        for (n, line) in s.text.lines().enumerate() {
            if let Some(word) = names_an_issue(line) {
                found.push(format!("{}:{}: {word}", s.path, n + 1));
            }
        }
    }
    assert_none("a reader of the tree cannot look these up", &found);
}

/// The number of a ticket, which means something only to a tracker.
fn names_an_issue(line: &str) -> Option<String> {
    let lower = line.to_ascii_lowercase();
    let at = lower.find("issue ").or_else(|| lower.find("issue #"))?;
    let number = lower[at + 5..].trim_start_matches([' ', '#']);
    let digits: String = number.chars().take_while(char::is_ascii_digit).collect();
    (!digits.is_empty()).then(|| format!("ticket number {digits}"))
}

/// The lock file and the licence text come from elsewhere, generated code from proto/, goldens from the product.
fn is_ours(s: &Source) -> bool {
    !matches!(s.path.as_str(), "Cargo.lock" | "src/ui/package-lock.json" | "LICENSE" | ".git")
        && !s.is_generated()
        && !s.path.contains("/testdata/")
}

#[test]
fn the_reader_of_manifests_sees_every_way_to_name_a_dependency() {
    let m = manifest(
        "[package]\nname = \"x\"\n[dependencies]\na.workspace = true\nb = \"1\" # why\n[dependencies.c]\nversion = \"1\"\n\
         [target.'cfg(unix)'.dependencies]\nd = { version = \"1\" }\n[dev-dependencies]\ne = \"1\"\n[features]\nf = []\n",
    );
    let set = |names: &[&str]| names.iter().map(|s| (*s).to_owned()).collect::<BTreeSet<String>>();
    assert_eq!(m, Manifest { normal: set(&["a", "b", "c", "d"]), dev: set(&["e"]) });
}

#[test]
fn an_issue_number_is_found_in_any_spelling() {
    assert_eq!(names_an_issue(&format!("see iss{} 12", "ue")), Some("ticket number 12".to_owned()));
    assert_eq!(names_an_issue(&format!("see Iss{} #7.", "ue")), Some("ticket number 7".to_owned()));
    assert_eq!(names_an_issue("an issue with the disk"), None);
}
