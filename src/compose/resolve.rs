//! What a compose file leaves to its surroundings: environment files, variables without a value, paths relative
//! to the file, names of external objects.
//!
//! Called by `read` for each file after `normal`, for services after those they extend are merged in. What a value
//! means depends on the file that it is written in. Reads files only through [`Files`].

use super::budget::VALUE_BYTES;
use super::host::security_option;
use super::interpolate::{Environment, join};
use super::local_mounts::{self, Base};
use super::origin::Origins;
use super::parse::brief;
use super::report::Report;
use super::value::{Entry, Map, Mark, Node, Value};
use super::{Files, SourceFile, compose_rules, dotenv, paths, words};
use swarm_model::seccomp;
use swarm_model::warning::WarningCode;

/// Most bytes of an environment file.
const ENV_FILE_BYTES_MAX: usize = 1024 * 1024;

pub(crate) struct Resolver<'a> {
    pub origins: &'a Origins,
    pub files: &'a dyn Files,
    pub report: &'a mut Report,
}

impl Resolver<'_> {
    /// Resolves all of a file in canonical form but its services.
    pub fn sections(&mut self, root: &mut Node) {
        let Some(root) = root.as_map_mut() else { return };
        for section in ["networks", "volumes", "secrets", "configs"] {
            let Some(members) = root.get_mut(section).and_then(Node::as_map_mut) else { continue };
            for entry in &mut members.0 {
                let path = join(section, &entry.key);
                if let Some(member) = entry.node.as_map_mut() {
                    self.external(&entry.key, member, &path);
                    self.absolute(member, "file");
                }
            }
        }
        if let Some(choices) =
            root.get_mut(local_mounts::KEY).and_then(Node::as_map_mut).filter(|_| self.report.is_compose())
        {
            let absolute =
                |entry: Entry| Entry { key: paths::join(&self.origins.of(entry.pos).path(&entry.key), "."), ..entry };
            *choices = Map::from_entries(std::mem::take(&mut choices.0).into_iter().map(absolute));
        }
    }

    /// Resolves the paths of volumes that bind a directory, once all files are merged.
    pub fn devices(&mut self, root: &mut Node) {
        let volumes = root.as_map_mut().and_then(|root| root.get_mut("volumes")?.as_map_mut());
        for entry in volumes.into_iter().flat_map(|volumes| &mut volumes.0) {
            let Some(device) = local_mounts::device(&entry.node) else { continue };
            self.note_base(device, &join("volumes", &entry.key));
            let options = entry.node.as_map_mut().and_then(|volume| volume.get_mut("driver_opts")?.as_map_mut());
            if let Some(options) = options.filter(|_| self.report.is_compose()) {
                self.absolute(options, "device");
            }
        }
    }

    /// Remembers that the source of a mount was written as a relative path.
    fn note_base(&mut self, source: &Node, path: &str) {
        let Some(base) = source.as_text().and_then(Base::of) else { return };
        if base == Base::Home && self.report.is_compose() && self.origins.of(source.pos).home().is_none() {
            self.report.error(source.pos, path, "~ needs the variable HOME; set it, or write the path in full");
        }
        self.report.relative_sources.insert(source.pos, base);
    }

    /// Resolves a service in canonical form.
    pub fn service(&mut self, service: &mut Node, path: &str) {
        if let Some(service) = service.as_map_mut() {
            self.environment(service, path);
            self.hooks(service);
            self.labels(service, path);
            self.mounts(service, path);
            self.seccomp(service, path);
        }
    }

    /// Replaces `seccomp=FILE` by `seccomp=JSON`, the form in which the API takes a profile.
    fn seccomp(&mut self, service: &mut Map, path: &str) {
        let Some(Node { value: Value::List(options), .. }) = service.get_mut("security_opt") else { return };
        for (index, option) in options.iter_mut().enumerate() {
            let ("seccomp", value) = security_option(option.as_text().unwrap_or_default()) else { continue };
            if matches!(value, "" | "unconfined" | "builtin") || self.report.budget.is_exceeded() {
                continue;
            }
            let at = format!("{path}.security_opt[{index}]");
            let profile = if value.starts_with('{') {
                seccomp::compact(value).map_err(|error| error.to_string())
            } else {
                let full = self.origins.of(option.pos).path(value);
                let read = self.files.read(&full).map_err(|why| format!("cannot read {full}: {why}"));
                if self.report.spend(read.as_ref().map_or(0, Vec::len), option.pos, &at).is_none() {
                    return;
                }
                read.and_then(|bytes| {
                    let text = super::decode(&bytes).map_err(|why| format!("cannot read {full}: {why}"))?;
                    seccomp::compact(&text).map_err(|error| format!("{full}: {error}"))
                })
            };
            match profile {
                Ok(profile) => *option = Node::text(option.pos, format!("seccomp={profile}")).marked(option.mark),
                Err(message) => self.report.error(option.pos, &at, message),
            }
        }
    }

    /// The object's name is settled: `name`, else the key; what external excludes is refused.
    fn external(&mut self, key: &str, member: &mut Map, path: &str) {
        let Some(external) = member.entry("external").filter(|entry| !entry.node.is_reset()).cloned() else { return };
        let inner = external.node.get("name").cloned();
        if external.node.as_bool() == Some(false) {
            member.remove("external");
            return;
        }
        let others = ["name", "external", "x-cluster-spec", "template_driver"];
        let odd: Vec<_> = member
            .0
            .iter()
            .filter(|e| !others.contains(&e.key.as_str()) && !e.key.starts_with("x-") && !e.node.is_zero())
            .collect();
        for odd in odd {
            // Docker rejects these on a volume and ignores them elsewhere.
            if path.starts_with("volumes.") {
                let message = format!("{} cannot be set on an external resource, which already exists", odd.key);
                self.report.error(odd.pos, path, message);
                break;
            }
            let message = format!("{} is ignored for an external resource, which already exists", odd.key);
            self.report.warn(WarningCode::NoEffect, odd.pos, path, message);
        }
        if let Some(driver) = member.entry("template_driver").filter(|entry| !entry.node.is_zero()) {
            let message =
                "template_driver is ignored for an external resource: it was set when the resource was created";
            self.report.warn(WarningCode::NoEffect, driver.pos, path, message);
        }
        if inner.is_some() && member.get("name").is_some_and(|name| !name.is_zero()) {
            self.report.error(external.pos, path, "both external.name and name are given; write only name");
        }
        let pos = external.pos;
        let name = inner.or_else(|| member.get("name").cloned()).filter(|name| !name.is_zero());
        member.put("name", pos, name.unwrap_or_else(|| Node::text(pos, key)));
        member.put("external", pos, Node::new(pos, Value::Bool(true)));
    }

    fn absolute(&self, map: &mut Map, key: &str) {
        if let Some(node) = map.get_mut(key) {
            self.absolute_text(node);
        }
    }

    fn absolute_text(&self, node: &mut Node) {
        if let Some(text) = node.as_text().filter(|text| !text.is_empty()) {
            *node = Node::text(node.pos, self.origins.of(node.pos).path(text)).marked(node.mark);
        }
    }

    fn mounts(&mut self, service: &mut Map, path: &str) {
        let Some(Node { value: Value::List(mounts), .. }) = service.get_mut("volumes") else { return };
        for mount in mounts {
            if mount.get("type").and_then(Node::as_text) == Some("bind")
                && let Some(mount) = mount.as_map_mut()
            {
                if let Some(source) = mount.get("source") {
                    self.note_base(source, &join(path, "volumes"));
                }
                self.absolute(mount, "source");
                let is_relative = |source: &&Node| source.as_text().is_some_and(|text| text.starts_with(['.', '~']));
                if let Some(source) = mount.get("source").filter(is_relative) {
                    let message =
                        "the file has no directory for a relative path; use an absolute path or a named volume";
                    self.report.error(source.pos, &join(path, "volumes"), message);
                }
            }
        }
    }

    /// Environment files first, then what the service itself says; a name without a value takes the caller's. A name
    /// that is reset stays away, also where an environment file has it.
    fn environment(&mut self, service: &mut Map, path: &str) {
        let mut all = Vec::new();
        let files = service.get("env_file").filter(|files| !files.is_reset()).cloned();
        let own = service.get("environment").cloned();
        let entries = own.iter().flat_map(Node::entries).cloned();
        let mut all = if self.report.is_compose() {
            // A reset removes the service's own value, and uncovers that of an env file.
            let (reset, entries): (Vec<_>, Vec<_>) = entries.partition(|entry| entry.node.is_reset());
            let values = entries.iter().filter_map(|entry| Some((entry.key.clone(), entry.node.as_text()?.to_owned())));
            all = self.dotenv_files(files.clone(), Some(&values.collect()), &join(path, "env_file"));
            Map::from_entries(reset.into_iter().chain(all).chain(entries))
        } else {
            for file in files.iter().flat_map(Node::items) {
                self.env_file(file, &join(path, "env_file"), &mut all);
            }
            let mut all = Map::from_entries(all.into_iter().chain(entries));
            self.fill_empty(&mut all, path);
            all
        };
        self.fill(&mut all);
        // What the service resets or overrides is gone from the earlier files already; their environment files stay.
        if let Some(pos) = own.as_ref().or(files.as_ref()).map(|node| node.pos) {
            service.put("environment", pos, Node::new(pos, Value::Map(all)));
        }
    }

    /// `docker stack` takes an empty value for a missing one if the caller exports the variable.
    fn fill_empty(&mut self, variables: &mut Map, path: &str) {
        for entry in variables.0.iter_mut().filter(|entry| entry.node.as_text() == Some("")) {
            let value = self.origins.first.env.get(&entry.key).filter(|value| !value.is_empty());
            if let Some(value) = value.filter(|_| self.files.is_exported(&entry.key))
                && self.report.spend(value.len(), entry.pos, "").is_some()
            {
                let name = brief(&entry.key);
                let message =
                    format!("{name} is empty, so it takes its value from your environment, as with docker stack");
                self.report.warn(WarningCode::OtherMeaning, entry.pos, &join(path, "environment"), message);
                entry.node = Node::text(entry.node.pos, value.clone());
            }
        }
    }

    /// A name without a value takes the caller's.
    fn fill(&mut self, variables: &mut Map) {
        for entry in &mut variables.0 {
            if !entry.node.is_null() || entry.node.mark != Mark::Plain {
                continue;
            }
            let env = &self.origins.of(entry.node.pos).env;
            self.report.inputs.variable(&entry.key, env);
            if let Some(value) = env.get(&entry.key)
                && self.report.spend(value.len(), entry.pos, "").is_some()
            {
                entry.node = Node::text(entry.node.pos, value.clone());
            }
        }
    }

    fn hooks(&mut self, service: &mut Map) {
        for key in ["pre_start", "post_start", "pre_stop"] {
            let Some(Node { value: Value::List(hooks), .. }) = service.get_mut(key) else { continue };
            for hook in hooks.iter_mut().filter_map(Node::as_map_mut) {
                if let Some(variables) = hook.get_mut("environment").and_then(Node::as_map_mut) {
                    self.fill(variables);
                }
            }
        }
    }

    /// Files of variables that a file of another directory names are named so that they are found from here; before
    /// services are merged, so that two files of one name in two directories stay two.
    pub fn settle(&self, service: &mut Node) {
        let Some(service) = service.as_map_mut() else { return };
        for key in ["env_file", "label_file"] {
            let Some(Node { value: Value::List(files), .. }) = service.get_mut(key) else { continue };
            for file in files.iter_mut().filter(|file| self.origins.is_elsewhere(file.pos)) {
                match file.as_map_mut() {
                    Some(map) => self.absolute(map, "path"),
                    None => self.absolute_text(file),
                }
            }
        }
    }

    fn env_file(&mut self, file: &Node, path: &str, all: &mut Vec<Entry>) {
        let around = self.origins.of(file.pos).clone();
        for (name, value) in self.pairs(file, path) {
            // Compose would take them away, `docker stack` does not: whoever comes from the one is told.
            if file.get("format").is_none() && value.as_deref().is_some_and(is_quoted) {
                let name = brief(&name);
                let words = "are part of the value, as with docker stack; remove them, or set format: raw next to path";
                self.report.warn(
                    WarningCode::OtherMeaning,
                    file.pos,
                    path,
                    format!("the quotes around the value of {name} {words}"),
                );
            }
            let inherited = around.env.get(&name).filter(|_| value.is_none());
            if self.report.spend(inherited.map_or(0, String::len), file.pos, path).is_none() {
                return;
            }
            if let Some(value) = value.or_else(|| inherited.cloned()) {
                all.push(Entry { key: name, pos: file.pos, node: Node::text(file.pos, value) });
            }
        }
    }

    /// Files of labels first, then what the service itself says; nothing behind knows the files.
    fn labels(&mut self, service: &mut Map, path: &str) {
        let Some(files) = service.remove("label_file") else { return };
        let mut all = Vec::new();
        if self.report.is_compose() {
            all = self.dotenv_files(Some(files.clone()), None, &join(path, "label_file"));
        } else {
            for file in files.items() {
                for (name, value) in self.pairs(file, &join(path, "label_file")) {
                    all.push(Entry { key: name, pos: file.pos, node: Node::text(file.pos, value.unwrap_or_default()) });
                }
            }
        }
        all.extend_from_slice(service.get("labels").map_or(&[][..], Node::entries));
        let all = Map::from_entries(all);
        service.put("labels", files.pos, Node::new(files.pos, Value::Map(all)));
    }

    /// The variables of env or label files, as Compose reads them. With `own`, the service's variables, references see
    /// the caller's and these before those of the files.
    fn dotenv_files(&mut self, mut files: Option<Node>, own: Option<&Environment>, path: &str) -> Vec<Entry> {
        let (mut all, mut earlier) = (Vec::new(), Environment::new());
        let name = |file: &Node| file.get("path").unwrap_or(file).as_text().unwrap_or_default().to_owned();
        if let Some(files) = &mut files {
            compose_rules::unique(files, |file| self.origins.of(file.pos).path(&name(file)));
        }
        for file in files.iter().flat_map(Node::items) {
            let first = all.len();
            if file.get("format").is_some_and(|format| !format.is_zero()) {
                self.env_file(file, path, &mut all);
            } else if let Some(source) = self.source(file, path) {
                let outer = own.map_or(Vec::new(), |own| vec![&*self.origins.of(file.pos).env, own]);
                let read = dotenv::service_file(&source, &outer, &earlier).unwrap_or_else(|errors| {
                    errors.iter().for_each(|error| self.report.error(file.pos, path, error.to_string()));
                    dotenv::Variables::default()
                });
                read.warnings
                    .iter()
                    .for_each(|warning| self.report.warn(warning.code, file.pos, path, warning.to_string()));
                for name in read.references.iter().filter(|name| own.is_some_and(|own| !own.contains_key(*name))) {
                    self.report.inputs.variable(name, &self.origins.of(file.pos).env);
                }
                // The text has been charged; references add to it.
                let bytes = read.environment.values().map(String::len).sum::<usize>();
                if self.report.spend(bytes.saturating_sub(source.text.len()), file.pos, path).is_none() {
                    break;
                }
                let entry = |(key, value)| Entry { key, pos: file.pos, node: Node::text(file.pos, value) };
                all.extend(read.environment.into_iter().map(entry));
            }
            if own.is_some() {
                let names = all[first..].iter().map(|entry| &entry.key);
                self.report.inputs.env_file(self.origins.of(file.pos).path(&name(file)), names);
            }
            earlier.extend(
                all[first..].iter().filter_map(|entry| Some((entry.key.clone(), entry.node.as_text()?.to_owned()))),
            );
        }
        all
    }

    /// The text of an env or label file. `None` if an optional file is missing, or after an error.
    fn source(&mut self, file: &Node, path: &str) -> Option<SourceFile> {
        let optional = file.get("required").and_then(Node::as_bool) == Some(false);
        let full = self.origins.of(file.pos).path(file.get("path").unwrap_or(file).as_text()?);
        self.report.spend(0, file.pos, path)?;
        let read = self.files.read(&full);
        self.report.spend(read.as_deref().map_or(0, cost_of_lines), file.pos, path)?;
        let text = match read {
            Err(_) if optional => return None,
            Err(why) => Err(format!("cannot read {full}: {why}")),
            Ok(bytes) if bytes.len() > ENV_FILE_BYTES_MAX => {
                Err(format!("{full} is longer than {ENV_FILE_BYTES_MAX} bytes"))
            }
            Ok(bytes) => super::decode(&bytes).map_err(|why| format!("cannot read {full}: {why}")),
        };
        let text = text.map_err(|message| self.report.error(file.pos, path, message)).ok()?;
        Some(SourceFile { name: brief(&full), text })
    }

    /// The lines of a file of `NAME=value`, taken literally. Errors go to the report.
    fn pairs(&mut self, file: &Node, path: &str) -> Vec<words::Variable> {
        let Some(SourceFile { name, text }) = self.source(file, path) else { return Vec::new() };
        let values = text.lines().zip(1..).filter(|(text, _)| !text.trim_start().starts_with('#'));
        for (line, (_, why)) in values.filter_map(|(text, line)| Some((line, super::lookalike(text.trim_start())?))) {
            self.report.warn(WarningCode::LikelyMistake, file.pos, path, format!("{name}:{line}: {why}"));
        }
        words::env_file(&text).unwrap_or_else(|(line, why)| {
            self.report.error(file.pos, path, format!("{name}:{line}: {why}"));
            Vec::new()
        })
    }
}

/// The cost of one use of an environment file. Comments count a little, because they take time to read.
fn cost_of_lines(file: &[u8]) -> usize {
    // A longer file is rejected for that.
    let file = if file.len() > ENV_FILE_BYTES_MAX { &[] } else { file };
    let lines = file.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii_start);
    let variables = lines.filter(|line| line.first().is_some_and(|first| *first != b'#'));
    file.len() / 8 + variables.map(|line| VALUE_BYTES + line.len()).sum::<usize>()
}

fn is_quoted(value: &str) -> bool {
    ['"', '\''].into_iter().any(|quote| value.strip_prefix(quote).is_some_and(|rest| rest.ends_with(quote)))
}
