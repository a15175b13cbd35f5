//! Tells users of [`Dialect::Stack`] where Compose reads their files differently. The files are loaded a second time, in
//! [`Dialect::Compose`], and the two trees are compared. Warnings name keys and variables, never values.

use super::accessors::flag;
use super::budget::{EXPANDED_BYTES_MAX, VALUE_BYTES};
use super::interpolate::join;
use super::parse::brief;
use super::report::{ComposeError, Report};
use super::value::{Node, Value};
use super::{Dialect, Files, emit, schema};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use swarm_model::warning::WarningCode;

/// Keys that are not compared: their effect is compared elsewhere, or has a warning of its own.
const SKIPPED: [&str; 2] = ["env_file", "driver_opts"];

pub(crate) const OTHER_VALUE: &str = "has a different value with docker compose and swarm deploy";

/// Reads each file once for both loads, because a pipe cannot be read twice. Keeps at most [`EXPANDED_BYTES_MAX`].
pub(crate) struct Cached<'a> {
    files: &'a dyn Files,
    pub dialect: Cell<Dialect>,
    contents: RefCell<BTreeMap<String, Vec<u8>>>,
    bytes: Cell<usize>,
    outputs: RefCell<Outputs>,
}

/// By command and directory. A command may ask for a passphrase, so it runs once even if it fails.
type Outputs = BTreeMap<(Vec<String>, String), Result<Vec<u8>, String>>;

impl<'a> Cached<'a> {
    pub fn new(files: &'a dyn Files) -> Self {
        Self {
            files,
            dialect: Cell::new(files.dialect()),
            contents: RefCell::default(),
            bytes: Cell::new(0),
            outputs: RefCell::default(),
        }
    }
}

impl Files for Cached<'_> {
    fn directory(&self) -> &str {
        self.files.directory()
    }

    fn read(&self, path: &str) -> Result<Vec<u8>, String> {
        if let Some(content) = self.contents.borrow().get(path) {
            return Ok(content.clone());
        }
        let content = self.files.read(path)?;
        self.bytes.set(self.bytes.get().saturating_add(VALUE_BYTES + path.len() + content.len()));
        if self.bytes.get() <= EXPANDED_BYTES_MAX {
            self.contents.borrow_mut().insert(path.to_owned(), content.clone());
        }
        Ok(content)
    }

    fn run(&self, command: &[String], directory: &str) -> Result<Vec<u8>, String> {
        let key = (command.to_vec(), directory.to_owned());
        self.outputs.borrow_mut().entry(key).or_insert_with(|| self.files.run(command, directory)).clone()
    }

    fn is_exported(&self, name: &str) -> bool {
        self.files.is_exported(name)
    }

    fn dialect(&self) -> Dialect {
        self.dialect.get()
    }
}

/// Adds the remedy to errors about files that load in [`Dialect::Compose`].
pub(crate) fn suggest_deploy(errors: &mut [ComposeError]) {
    for ComposeError(note) in errors.iter_mut().filter(|error| !error.0.message.contains("swarm deploy")) {
        note.message.push_str("; swarm deploy accepts this");
    }
}

/// Warns of each key that has another value in `compose` than in `stack`.
pub(crate) fn warn(stack: &Node, compose: Node, report: &mut Report) {
    let (stack, compose) = (emit::prune(schema::TOP, stack.clone()), emit::prune(schema::TOP, compose));
    for section in ["services", "networks", "volumes", "secrets", "configs"] {
        for (name, ours, theirs) in differing(stack.get(section), compose.get(section)) {
            let Some((ours, theirs)) = ours.zip(theirs) else { continue };
            // The other keys of an external object have no effect, and `merge` warns of a volume that stops being one.
            if flag(theirs, "external") && (flag(ours, "external") || section == "volumes") {
                continue;
            }
            for (key, ..) in differing(Some(ours), Some(theirs)).filter(|(key, ..)| !SKIPPED.contains(key)) {
                warn_of_key(&join(&join(section, name), key), key, ours, theirs.get(key), report);
            }
        }
    }
}

/// `theirs` is what Compose has for the `key` of `owner`.
fn warn_of_key(path: &str, key: &str, owner: &Node, theirs: Option<&Node>, report: &mut Report) {
    let ours = owner.get(key);
    let pos = ours.unwrap_or(owner).pos;
    if matches!(key, "environment" | "labels") {
        let files = owner.get("env_file").map_or(&[][..], Node::items);
        let files: BTreeSet<_> = files.iter().map(|file| file.pos).collect();
        for (name, ours, _) in differing(ours, theirs) {
            let (name, pos) = (brief(name), ours.map_or(pos, |node| node.pos));
            let why =
                if files.contains(&pos) { ", which resolve references, comments and quotes in env files" } else { "" };
            if !report.has_warning(pos, &format!("{name} ")) {
                report.warn(WarningCode::OtherMeaning, pos, path, format!("{name} {OTHER_VALUE}{why}"));
            }
        }
        return;
    }
    let is_ordered = matches!(key, "command" | "entrypoint");
    if (is_ordered || items(ours).is_none() || items(ours) != items(theirs)) && !report.has_warning(pos, "") {
        let remedy = match ours {
            None if key == "entrypoint" => "to remove the image's entrypoint, write [\"\"]",
            _ if is_ordered => "write it as a list of arguments",
            _ => "compare with docker compose config",
        };
        report.warn(
            WarningCode::OtherMeaning,
            pos,
            path,
            format!("docker compose and swarm deploy read this differently; {remedy}"),
        );
    }
}

/// The items of a list, without their order and repetitions.
fn items(list: Option<&Node>) -> Option<BTreeSet<String>> {
    let Value::List(items) = &list?.value else { return None };
    Some(items.iter().map(emit::yaml).collect())
}

/// The members that two mappings do not have in common.
fn differing<'a>(
    ours: Option<&'a Node>,
    theirs: Option<&'a Node>,
) -> impl Iterator<Item = (&'a str, Option<&'a Node>, Option<&'a Node>)> {
    let mut pairs = BTreeMap::<&str, [Option<&Node>; 2]>::new();
    for (side, node) in [ours, theirs].into_iter().enumerate() {
        for entry in node.map_or(&[][..], Node::entries) {
            pairs.entry(&entry.key).or_default()[side] = Some(&entry.node);
        }
    }
    let pairs = pairs.into_iter().map(|(key, [ours, theirs])| (key, ours, theirs));
    pairs.filter(|(_, ours, theirs)| ours.map(emit::yaml) != theirs.map(emit::yaml))
}
