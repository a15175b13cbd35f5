//! What drivers attach to a container's lines: templates such as `tag`, and selected labels and environment variables.

use super::{BadOption, Kind};
use crate::model::{Labels, LogDriver};
use crate::template::{Limits, Mention, Mode, Template, Uses};
use regex::bytes::{Regex, RegexBuilder};
use serde_json::{Value, json};

const TAG_DEFAULT: &str = "{{.ID}}";
const TEMPLATE_LIMITS: Limits = Limits { output_bytes: 1 << 10, work_bytes: 1 << 20 };
/// Memory of one compiled pattern.
const PATTERN_BYTES_MAX: usize = 256 << 10;
/// All attributes together. They are repeated in every message, which may have to fit a datagram.
const ATTRIBUTES_BYTES_MAX: usize = 32 << 10;
const SHORT_ID: usize = 12;

/// A container, as drivers describe it.
#[derive(Clone, Default)]
pub struct Container {
    pub id: String,
    /// Without a leading slash.
    pub name: String,
    pub image_id: String,
    pub image_name: String,
    /// The entrypoint and its arguments.
    pub command: Vec<String>,
    pub env: Vec<String>,
    pub labels: Labels,
    /// Of the node.
    pub hostname: String,
}

impl Container {
    pub fn short_id(&self) -> &str {
        short(&self.id)
    }

    fn fields(&self) -> Value {
        let (entrypoint, args) = self.command.split_at(self.command.len().min(1));
        json!({
            "ID": self.short_id(), "FullID": self.id, "Name": self.name, "ImageID": short(&self.image_id),
            "ImageFullID": self.image_id, "ImageName": self.image_name, "DaemonName": "docker",
            "Hostname": self.hostname, "Command": self.command.join(" "), "ContainerID": self.id,
            "ContainerName": format!("/{}", self.name), "ContainerEntrypoint": entrypoint.concat(),
            "ContainerArgs": args, "ContainerImageID": self.image_id, "ContainerImageName": self.image_name,
            "ContainerEnv": self.env, "ContainerLabels": self.labels,
        })
    }

    /// Fills in the template of the option `key`.
    pub fn expand(&self, key: &str, text: &str) -> Result<String, BadOption> {
        let rendered = template(key, text)?.render(&self.fields(), Mode::Strict, TEMPLATE_LIMITS);
        let rendered =
            rendered.map_err(|fault| BadOption::new(key, format!("cannot fill in the template: {fault}")))?;
        // A line break would start a message of its own in a syslog stream.
        Ok(rendered.replace(char::is_control, "_"))
    }

    /// The option `tag`, filled in; never empty.
    pub fn tag(&self, driver: &LogDriver) -> Result<String, BadOption> {
        let tag = self.expand("tag", driver.options.get("tag").map_or(TAG_DEFAULT, String::as_str))?;
        Ok(if tag.is_empty() { self.short_id().to_owned() } else { tag })
    }

    /// The labels and variables that `labels`, `env` and their `-regex` forms select. A variable overrides a label.
    pub fn attributes(&self, driver: &LogDriver) -> Result<Labels, BadOption> {
        let labels: Vec<_> = self.labels.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
        let env = self.env.iter().filter_map(|entry| entry.split_once('=')).collect();
        let mut selected = Labels::new();
        for (key, pattern_key, all) in [("labels", "labels-regex", labels), ("env", "env-regex", env)] {
            let names: Vec<&str> = driver.options.get(key).into_iter().flat_map(|list| list.split(',')).collect();
            let pattern = pattern(driver, pattern_key)?;
            for (name, value) in all.into_iter().filter(|(name, _)| !name.is_empty()) {
                if names.contains(&name) || pattern.as_ref().is_some_and(|pattern| pattern.is_match(name.as_bytes())) {
                    selected.insert(name.to_owned(), value.to_owned());
                }
            }
            if selected.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>() > ATTRIBUTES_BYTES_MAX {
                return Err(BadOption::new(key, "the selected labels and variables exceed 32 KiB: select fewer"));
            }
        }
        Ok(selected)
    }
}

fn short(id: &str) -> &str {
    id.get(..SHORT_ID).unwrap_or(id)
}

/// Parses a template and checks the fields that it names.
pub(super) fn template(key: &str, text: &str) -> Result<Template, BadOption> {
    let fields = Container::default().fields();
    let known = |mention: Mention<'_>| match mention {
        Mention::Field([name, ..]) if fields.get(name).is_none() => Err(format!("unknown field .{name}")),
        Mention::Field(_) | Mention::Named(..) => Ok(()),
    };
    let checked = Template::parse(text, Uses::Fields).and_then(|template| template.check(&known).map(|()| template));
    checked.map_err(|fault| {
        BadOption::new(key, format!("invalid template: {fault}; use fields such as {{{{.Name}}}} and {{{{.ID}}}}"))
    })
}

fn pattern(driver: &LogDriver, key: &str) -> Result<Option<Regex>, BadOption> {
    let compile = |text: &String| {
        // Classes such as `\w` are ASCII, as in Go.
        RegexBuilder::new(text).unicode(false).size_limit(PATTERN_BYTES_MAX).build().map_err(|error| {
            let error = error.to_string();
            let reason = error.lines().last().unwrap_or_default().trim_start_matches("error: ");
            BadOption::new(key, format!("invalid regular expression: {reason}; use RE2 syntax, such as ^APP_"))
        })
    };
    driver.options.get(key).filter(|text| !text.is_empty()).map(compile).transpose()
}

/// Not a rule of the store: releases of the regex library may differ in what they accept.
pub fn check_patterns(driver: &LogDriver) -> Result<(), BadOption> {
    if Kind::of(driver).is_some() {
        pattern(driver, "labels-regex")?;
        pattern(driver, "env-regex")?;
    }
    Ok(())
}
