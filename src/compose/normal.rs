//! Checks a tree against the tables of `schema` and brings every value into its long form.
//!
//! Called by `compose` for each file, after variables are put in and before files are merged.

use super::interpolate::join;
use super::parse::brief;
use super::report::{Report, closest};
use super::schema::{Key, Kind, Standing};
use super::value::{Entry, Map, Node, Pos, Value, float_text_up_to};
use super::{forms, near_miss, schema, units, words};
use swarm_model::warning::WarningCode;

/// Brings `node` into the form of `kind`. `None`: it is wrong, and `report` says why.
pub(crate) fn normal(kind: &Kind, node: Node, path: &str, report: &mut Report) -> Option<Node> {
    Normal { report }.value(kind, node, path)
}

pub(crate) struct Normal<'r> {
    pub report: &'r mut Report,
}

impl Normal<'_> {
    pub fn wrong(&mut self, node: &Node, path: &str, wanted: &str) -> Option<Node> {
        self.report.error(node.pos, path, format!("must be {wanted}, got {}", node.kind()));
        None
    }

    /// What is reset stays as it is: it is not looked at.
    pub fn value(&mut self, kind: &Kind, node: Node, path: &str) -> Option<Node> {
        let mark = node.mark;
        if node.is_reset() { Some(node) } else { self.shape(kind, node, path).map(|node| node.marked(mark)) }
    }

    fn shape(&mut self, kind: &Kind, node: Node, path: &str) -> Option<Node> {
        match kind {
            Kind::Text => self.text(node, path),
            Kind::TextOrNull if node.is_null() => Some(node),
            Kind::TextOrNull => self.text(node, path),
            Kind::Scalar => self.scalar(node, path),
            Kind::Bool => self.boolean(node, path),
            Kind::Int => self.integer(node, path, i64::MIN),
            Kind::Count => self.integer(node, path, 0),
            Kind::Number => self.number(node, path),
            Kind::Duration => self.duration(node, path),
            Kind::Bytes => self.bytes(node, path).map(|(pos, size)| Node::text(pos, size.to_string())),
            Kind::Size => self.bytes(node, path).map(|(pos, size)| Node::new(pos, Value::Int(size))),
            Kind::Choice(words) => self.choice(words, node, path),
            Kind::Words => self.command(node, path),
            Kind::Test => self.test(node, path),
            Kind::Texts => self.list(&Kind::Text, node, path),
            Kind::TextOrTexts if node.as_text().is_some() => Some(alone(node)),
            Kind::TextOrTexts => self.list(&Kind::Text, node, path),
            Kind::Scalars => self.list(&Kind::Scalar, node, path),
            Kind::Pairs { nulls } => self.pairs(*nulls, true, node, path),
            Kind::Options => self.options(node, path),
            Kind::Hosts => self.hosts(node, path),
            Kind::Object(keys) => self.object(keys, node, path),
            Kind::Backup(_) if node.as_bool() == Some(false) => Some(node),
            Kind::Backup(_) if node.as_bool().is_some() => {
                self.wrong(&node, path, "a target's name, a mapping or false")
            }
            Kind::TextOr(_) | Kind::Backup(_) if node.as_text().is_some() => Some(node),
            Kind::TextOr(keys) | Kind::Backup(keys) => self.object(keys, node, path),
            Kind::TextOrList(_) if node.as_text().is_some() => Some(node),
            Kind::TextOrList(keys) => self.list(&Kind::Object(keys), node, path),
            Kind::ObjectOrNull(_) if node.is_null() => Some(node),
            Kind::ObjectOrNull(keys) => self.object(keys, node, path),
            Kind::List(item) => self.list(item, node, path),
            Kind::Members(member) => self.members(member, node, path),
            Kind::DependsOn => super::depends::normal(self, node, path),
            Kind::EnvFile => self.env_file(node, path),
            Kind::Ports => forms::ports(self, node, path),
            Kind::Volumes => forms::volumes(self, node, path),
            Kind::ServiceNetworks => self.networks(node, path),
            Kind::FileReferences => self.references(node, path),
            Kind::Ulimits => self.ulimits(node, path),
            Kind::External => self.external(node, path),
            Kind::Build => self.build(node, path),
            Kind::FileMode => self.file_mode(node, path),
            Kind::Switch if node.as_bool().is_some() => Some(node),
            Kind::Switch => self.text(node, path),
            Kind::Tls => super::routes::normal_tls(self, node, path),
            Kind::MountChoices if self.report.is_compose() => self.options(node, path),
            Kind::MountChoices | Kind::Anything => Some(node),
        }
    }

    pub(super) fn text(&mut self, node: Node, path: &str) -> Option<Node> {
        if node.as_text().is_some() {
            return Some(node);
        }
        let quote = matches!(node.value, Value::Int(_) | Value::Float(_) | Value::Bool(_));
        self.wrong(&node, path, if quote { "a string (put it in quotes)" } else { "a string" })
    }

    pub(super) fn scalar(&mut self, node: Node, path: &str) -> Option<Node> {
        match node.scalar_text() {
            Some(text) => Some(Node::text(node.pos, text)),
            None => self.wrong(&node, path, "a string or a number"),
        }
    }

    pub(super) fn boolean(&mut self, node: Node, path: &str) -> Option<Node> {
        let value = match &node.value {
            Value::Bool(value) => Some(*value),
            Value::Text { text, .. } => match text.to_ascii_lowercase().as_str() {
                "y" | "yes" | "true" | "on" => Some(true),
                "n" | "no" | "false" | "off" => Some(false),
                _ => None,
            },
            Value::Null | Value::Int(_) | Value::Float(_) | Value::List(_) | Value::Map(_) => None,
        };
        match value {
            Some(value) => Some(Node::new(node.pos, Value::Bool(value))),
            None => self.wrong(&node, path, "true or false"),
        }
    }

    pub(super) fn integer(&mut self, node: Node, path: &str, least: i64) -> Option<Node> {
        let value = match &node.value {
            Value::Int(value) => Some(*value),
            Value::Float(value) if value.fract() == 0.0 && value.abs() < 9e15 => Some(*value as i64),
            Value::Text { text, .. } => text.parse().ok(),
            Value::Null | Value::Bool(_) | Value::Float(_) | Value::List(_) | Value::Map(_) => None,
        };
        match value {
            Some(value) if value >= least => Some(Node::new(node.pos, Value::Int(value))),
            Some(value) => {
                self.report.error(node.pos, path, format!("must be at least {least}, got {value}"));
                None
            }
            None => self.wrong(&node, path, "an integer"),
        }
    }

    fn number(&mut self, node: Node, path: &str) -> Option<Node> {
        let value = match &node.value {
            Value::Text { text, .. } => text.parse::<f64>().ok(),
            Value::Null | Value::Bool(_) | Value::Int(_) | Value::Float(_) | Value::List(_) | Value::Map(_) => {
                node.as_float()
            }
        };
        match value.filter(|value| value.is_finite()) {
            Some(value) => Some(Node::new(node.pos, Value::Float(value))),
            None => self.wrong(&node, path, "a number"),
        }
    }

    fn duration(&mut self, node: Node, path: &str) -> Option<Node> {
        let Some(text) = node.as_text() else {
            return self.wrong(&node, path, "a duration such as 1m30s");
        };
        match units::duration(text).or_else(|| units::long_duration(text).filter(|_| self.report.is_compose())) {
            Some(value) => Some(Node::text(node.pos, units::duration_text(value))),
            None => {
                let message = format!("\"{}\" is not a valid duration; use a form such as 1m30s or 500ms", brief(text));
                self.report.error(node.pos, path, message);
                None
            }
        }
    }

    fn bytes(&mut self, node: Node, path: &str) -> Option<(Pos, i64)> {
        let text = node.scalar_text();
        let size = text.as_deref().and_then(units::bytes);
        if size.is_none() {
            let written = text.map_or_else(|| node.kind().to_owned(), |text| format!("\"{}\"", brief(&text)));
            self.report.error(node.pos, path, format!("must be a size such as 64m or 2g, got {written}"));
        }
        size.map(|size| (node.pos, size))
    }

    fn choice(&mut self, words: &[&str], node: Node, path: &str) -> Option<Node> {
        let node = self.text(node, path)?;
        let text = node.as_text().unwrap_or_default();
        if let Some(word) = words.iter().chain(&[""]).find(|word| word.eq_ignore_ascii_case(text)) {
            return Some(Node::text(node.pos, *word));
        }
        let message = format!("must be one of {}, got \"{}\"", words.join(", "), brief(text));
        self.report.error(node.pos, path, message);
        None
    }

    fn command(&mut self, node: Node, path: &str) -> Option<Node> {
        let Some(text) = node.as_text() else {
            return if node.is_null() { Some(node) } else { self.list(&Kind::Text, node, path) };
        };
        let split = match self.report.is_compose() {
            true => words::split_like_compose(text).map(|(words, operator)| {
                let warning = |c| format!("everything from the unquoted {c} on is dropped, as by Compose; use sh -c to run a shell command");
                (words, operator.map(warning))
            }),
            false => words::split_like_docker(text).map(|words| {
                let warning = "a backslash is removed or a # starts a comment, as with docker stack; write the command as a list to keep them";
                let differs = words::split(text).is_ok_and(|plain| plain != words);
                (words, differs.then(|| warning.to_owned()))
            }),
        };
        match split {
            Ok((words, warning)) => {
                if let Some(warning) = warning {
                    self.report.warn(WarningCode::OtherMeaning, node.pos, path, warning);
                }
                let words = words.into_iter().map(|word| Node::text(node.pos, word)).collect();
                Some(Node::new(node.pos, Value::List(words)))
            }
            Err(why) => {
                self.report.error(node.pos, path, format!("cannot be split into arguments: {why}; write it as a list"));
                None
            }
        }
    }

    fn test(&mut self, node: Node, path: &str) -> Option<Node> {
        if node.as_text().is_some() {
            let pos = node.pos;
            return Some(Node::new(pos, Value::List(vec![Node::text(pos, "CMD-SHELL"), node])));
        }
        self.list(&Kind::Text, node, path)
    }

    pub fn list(&mut self, item: &Kind, node: Node, path: &str) -> Option<Node> {
        let Value::List(items) = node.value else {
            return self.wrong(&node, path, "a list");
        };
        let items = items.into_iter().enumerate();
        let items: Vec<_> = items.map(|(index, node)| self.value(item, node, &format!("{path}[{index}]"))).collect();
        Some(Node::new(node.pos, Value::List(items.into_iter().collect::<Option<_>>()?)))
    }

    /// `nulls`: a key without a value stays null. `truths`: true and false are taken, as the words they are.
    fn pairs(&mut self, nulls: bool, truths: bool, node: Node, path: &str) -> Option<Node> {
        let mut map = Map::default();
        match node.value {
            Value::Map(written) => {
                for entry in written.0 {
                    let value = if entry.node.is_reset() {
                        entry.node
                    } else if entry.node.is_null() {
                        if nulls { entry.node } else { Node::text(entry.node.pos, "") }
                    } else if let (Value::Float(number), true) = (&entry.node.value, self.report.is_compose()) {
                        Node::text(entry.node.pos, float_text_up_to(*number, 1e6))
                    } else if let Some(text) = entry.node.scalar_text() {
                        Node::text(entry.node.pos, text)
                    } else if let Some(truth) = entry.node.as_bool().filter(|_| truths) {
                        Node::text(entry.node.pos, truth.to_string())
                    } else {
                        let path = join(path, &entry.key);
                        let wanted = match truths {
                            true => "a string, a number, true, false or null",
                            false => "a string, a number or null (put it in quotes)",
                        };
                        self.wrong(&entry.node, &path, wanted)?
                    };
                    map.put(&entry.key, entry.pos, value);
                }
            }
            Value::List(items) => {
                for (index, item) in items.into_iter().enumerate() {
                    let item = self.text(item, &format!("{path}[{index}]"))?;
                    let text = item.as_text().unwrap_or_default();
                    let (key, value) = match text.split_once('=') {
                        Some((key, value)) => (key, Node::text(item.pos, value)),
                        None if nulls => (text, Node::new(item.pos, Value::Null)),
                        None => (text, Node::text(item.pos, "")),
                    };
                    map.put(key, item.pos, value);
                }
            }
            Value::Null | Value::Bool(_) | Value::Int(_) | Value::Float(_) | Value::Text { .. } => {
                return self.wrong(&node, path, "a mapping or a list of KEY=value");
            }
        }
        Some(Node::new(node.pos, Value::Map(map)))
    }

    fn options(&mut self, node: Node, path: &str) -> Option<Node> {
        if node.as_map().is_none() {
            return self.wrong(&node, path, "a mapping");
        }
        self.pairs(false, false, node, path)
    }

    /// A mapping with the keys of a table; `x-…` is kept as it is.
    pub fn object(&mut self, keys: &[Key], node: Node, path: &str) -> Option<Node> {
        let Value::Map(map) = node.value else {
            return self.wrong(&node, path, "a mapping");
        };
        let mut out = Map::default();
        let mut good = true;
        for mut entry in map.0 {
            let known = keys.iter().find(|key| schema::is_open(keys) && key.name.eq_ignore_ascii_case(&entry.key));
            if let Some(known) = known.filter(|known| out.get(known.name).is_none()) {
                known.name.clone_into(&mut entry.key);
            }
            let here = join(path, &entry.key);
            match self.member(keys, entry.node, &entry.key, entry.pos, &here) {
                Some(node) => out.0.push(Entry { key: entry.key, pos: entry.pos, node }),
                None => good = false,
            }
        }
        good.then(|| Node::new(node.pos, Value::Map(out)))
    }

    fn member(&mut self, keys: &[Key], node: Node, name: &str, pos: Pos, path: &str) -> Option<Node> {
        let Some(key) = keys.iter().find(|key| key.name == name) else {
            if name.starts_with("x-") {
                // At the top, names such as x-volumes are customary for fragments.
                let plain = || near_miss::plain(keys, name).filter(|_| path != name);
                let meant = near_miss::extension(keys, name).or_else(plain);
                let is_fragment = path == name && self.report.anchored.contains(&node.pos);
                if let Some(meant) = meant.filter(|_| !is_fragment && !node.is_reset()) {
                    if near_miss::is_protection(name) {
                        let message = format!("unknown extension ({meant}); if it is for another tool, rename it");
                        self.report.error(pos, path, message);
                        return None;
                    }
                    self.report.warn(
                        WarningCode::LikelyMistake,
                        pos,
                        path,
                        format!("unknown extension, ignored ({meant})"),
                    );
                }
                return Some(node);
            }
            if schema::is_open(keys) {
                self.report.warn(
                    WarningCode::LikelyMistake,
                    pos,
                    path,
                    format!("ignored: {}", Self::unknown(keys, name)),
                );
                return Some(node);
            }
            self.report.error(pos, path, Self::unknown(keys, name));
            return None;
        };
        if node.is_reset() {
            return Some(node);
        }
        let written = node.as_text().or(node.as_bool().map(|truth| if truth { "true" } else { "false" }));
        let in_compose = key.in_compose.as_ref().filter(|_| self.report.is_compose());
        let is_fine =
            written.is_some_and(|text| key.fine.contains(&text)) && (in_compose.is_some() || key.in_compose.is_none());
        match *in_compose.unwrap_or(&key.standing) {
            Standing::Honoured => {}
            Standing::Ignored(..) | Standing::Refused(_) if is_fine => {}
            Standing::Ignored(code, instead) => self.report.warn(code, pos, path, instead),
            Standing::Refused(instead) => {
                self.report.error(pos, path, format!("not supported: {instead}"));
                return None;
            }
        }
        self.value(&key.kind, node, path)
    }

    pub(super) fn unknown(keys: &[Key], name: &str) -> String {
        let names = keys.iter().filter(|key| !matches!(key.standing, Standing::Refused(_))).map(|key| key.name);
        // A word of several, as `cpu` of `cpu_percent`, is no slip of the keyboard.
        let longer = names.clone().find(|known| known.strip_prefix(name).is_some_and(|rest| rest.starts_with('_')));
        let meant = closest(&name.to_lowercase(), names).or(longer).map(|meant| format!("did you mean {meant}?"));
        match meant.or_else(|| near_miss::extension(keys, name)) {
            Some(meant) => format!("unknown key ({meant})"),
            None => "unknown key; remove it, or begin its name with x-".to_owned(),
        }
    }

    pub(super) fn members(&mut self, member: &Kind, node: Node, path: &str) -> Option<Node> {
        let Value::Map(map) = node.value else {
            return self.wrong(&node, path, "a mapping");
        };
        let mut out = Map::default();
        let mut good = true;
        for entry in map.0 {
            let here = join(path, &entry.key);
            let fine = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'_' | b'-');
            if entry.key.is_empty() || !entry.key.bytes().all(fine) {
                self.report.error(
                    entry.pos,
                    &here,
                    "a name may contain only letters, digits, dots, dashes and underscores",
                );
                good = false;
                continue;
            }
            match self.value(member, entry.node, &here) {
                Some(node) => out.0.push(Entry { key: entry.key, pos: entry.pos, node }),
                None => good = false,
            }
        }
        good.then(|| Node::new(node.pos, Value::Map(out)))
    }
}

/// A list of one.
pub(crate) fn alone(node: Node) -> Node {
    Node::new(node.pos, Value::List(vec![node]))
}

/// A mapping of one.
pub(crate) fn single(key: &str, node: Node) -> Node {
    let pos = node.pos;
    Node::new(pos, Value::Map(Map(vec![Entry { key: key.to_owned(), pos, node }])))
}
