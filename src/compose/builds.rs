//! A service's `build` key: what to ask of a builder, with absolute paths and the values of variables.
//!
//! A stack can be deployed without building it, so what only a build needs is not an error here. It is collected in
//! [`ServiceBuild::problems`].

use super::accessors::{flag, pairs, text, texts};
use super::context::Context;
use super::interpolate::join;
use super::origin::{Origins, is_remote};
use super::parse::brief;
use super::value::{Entry, Node, Pos, Value};
use std::collections::BTreeSet;
use swarm_model::Sensitive;
use swarm_model::platform::ImagePlatform;
use swarm_model::warning::WarningCode;

/// The inputs of a build. Equal values give the same image.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Build {
    /// An absolute directory, or a URL.
    pub context: String,
    pub dockerfile: Dockerfile,
    pub target: String,
    /// `NAME=VALUE`.
    pub args: Vec<String>,
    /// `NAME=VALUE`.
    pub labels: Vec<String>,
    pub secrets: Vec<BuildSecret>,
    /// `ID` or `ID=PATH`.
    pub ssh: Vec<String>,
    /// `NAME=PATH`, `NAME=URL` or `NAME=service:KEY`.
    pub additional_contexts: Vec<String>,
    pub network: String,
    /// `HOST:ADDRESS`.
    pub extra_hosts: Vec<String>,
    pub shm_size: String,
    /// `NAME=SOFT:HARD`.
    pub ulimits: Vec<String>,
    pub entitlements: Vec<String>,
    pub cache_from: Vec<String>,
    pub cache_to: Vec<String>,
    pub no_cache: bool,
    /// Stages that are built without the cache.
    pub no_cache_filter: Vec<String>,
    pub pull: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Dockerfile {
    /// The one at the top of the context.
    #[default]
    Default,
    /// Absolute, or relative to a context that is a URL.
    Path(String),
    Inline(String),
}

/// A secret for `RUN --mount=type=secret`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BuildSecret {
    pub id: String,
    pub source: SecretSource,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SecretSource {
    /// An absolute path.
    File(String),
    Value(Sensitive<String>),
}

/// How a service's image is built.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServiceBuild {
    /// The service's key, by which a `service:` context names it.
    pub service: String,
    pub build: Build,
    /// Empty: those of the nodes that the service can run on.
    pub platforms: Vec<ImagePlatform>,
    /// Names of the image besides the service's.
    pub tags: Vec<String>,
    /// The service has an `image` key, so a registry may have the image.
    pub has_image: bool,
    /// `pull_policy: build`: every deploy builds it.
    pub always: bool,
    /// Why it cannot be built, each with its file and line.
    pub problems: Vec<String>,
}

/// Whether a context is fetched by the builder.
pub fn is_remote_context(context: &str) -> bool {
    is_remote(context) || context.starts_with("github.com/")
}

/// The image name of a service that has none: Compose's, reduced to what a reference may contain.
pub(crate) fn default_image(stack: &str, service: &str) -> String {
    let name = format!("{stack}-{service}").to_ascii_lowercase();
    let mut out = String::new();
    let mut rest = name.trim_matches(|c: char| !c.is_ascii_alphanumeric());
    while let Some(start) = rest.find(|c: char| !c.is_ascii_alphanumeric()) {
        let end = rest[start..].find(|c: char| c.is_ascii_alphanumeric()).map_or(rest.len(), |length| start + length);
        let separator = &rest[start..end];
        let is_valid = matches!(separator, "." | "_" | "__") || separator.bytes().all(|byte| byte == b'-');
        out.extend([&rest[..start], if is_valid { separator } else { "-" }]);
        rest = &rest[end..];
    }
    format!("{out}{rest}:latest")
}

/// Makes the paths of builds absolute where they are written in a file of another directory, so that the merged
/// tree means the same when it is printed.
pub(crate) fn settle(root: &mut Node, origins: &Origins) {
    let absolute = |node: &mut Node| {
        if origins.is_elsewhere(node.pos) && node.as_text().is_some() {
            *node = Node::text(node.pos, location(node, origins));
        }
    };
    let services = root.as_map_mut().and_then(|root| root.get_mut("services")?.as_map_mut());
    for service in services.into_iter().flat_map(|services| &mut services.0) {
        let Some(build) = service.node.as_map_mut().and_then(|service| service.get_mut("build")) else { continue };
        let pos = build.pos;
        let Some(build) = build.as_map_mut() else { continue };
        if build.get("context").is_none() && origins.is_elsewhere(pos) {
            build.put("context", pos, Node::text(pos, "."));
        }
        for entry in &mut build.0 {
            match (entry.key.as_str(), &mut entry.node.value) {
                ("additional_contexts" | "ssh", Value::Map(map)) => {
                    map.0.iter_mut().filter(|one| !one.node.is_zero()).for_each(|one| absolute(&mut one.node));
                }
                ("context", _) => absolute(&mut entry.node),
                _ => {}
            }
        }
    }
}

/// A path as its file means it; URLs stay as they are.
fn location(node: &Node, origins: &Origins) -> String {
    match node.as_text().unwrap_or_default() {
        url if is_remote_context(url) || url.starts_with("service:") => url.to_owned(),
        path => origins.of(node.pos).path(path),
    }
}

/// The keys of the top-level secrets that builds use.
pub(crate) fn secret_keys(root: &Node) -> BTreeSet<&str> {
    let services = root.get("services").map_or(&[][..], Node::entries).iter();
    let used = services.filter_map(|service| service.node.get("build")?.get("secrets")).flat_map(Node::items);
    used.filter_map(|secret| secret.get("source")?.as_text()).collect()
}

/// The build of the service `entry`, if it has one.
pub(crate) fn read(context: &mut Context<'_>, entry: &Entry, origins: &Origins) -> Option<ServiceBuild> {
    let service = &entry.node;
    let node = service.get("build")?;
    let path = join("services", &entry.key);
    let mut reader = Reader { context, origins, node, path, problems: Vec::new() };
    if let Some(image) = service.get("image").filter(|image| image.as_text().is_some_and(|name| name.contains('@'))) {
        reader.problem(image.pos, "image", "a built image cannot be named by digest; remove the digest");
    }
    let (build, platforms) = (reader.build(), reader.platforms(service));
    Some(ServiceBuild {
        service: entry.key.clone(),
        build,
        platforms,
        tags: texts(node, "tags"),
        has_image: !text(service, "image").is_empty(),
        always: text(service, "pull_policy") == "build",
        problems: reader.problems,
    })
}

struct Reader<'a, 'c> {
    context: &'a mut Context<'c>,
    origins: &'a Origins,
    /// The value of `build`.
    node: &'a Node,
    /// Of the service.
    path: String,
    problems: Vec<String>,
}

impl<'a> Reader<'a, '_> {
    fn problem(&mut self, pos: Pos, key: &str, message: &str) {
        self.problems.push(format!("{}: {}.{key}: {message}", self.context.report.place(pos), self.path));
    }

    fn entries(&self, key: &str) -> &'a [Entry] {
        self.node.get(key).map_or(&[][..], Node::entries)
    }

    fn build(&mut self) -> Build {
        let (node, origins) = (self.node, self.origins);
        let context = node.get("context").map_or_else(|| origins.first.path("."), |node| location(node, origins));
        let ssh = self.entries("ssh").iter().map(|entry| match entry.node.is_zero() {
            true => entry.key.clone(),
            false => format!("{}={}", entry.key, location(&entry.node, origins)),
        });
        let ulimits = self.entries("ulimits").iter().map(|entry| {
            let limit = |key| entry.node.get(key).unwrap_or(&entry.node).as_int().unwrap_or(0);
            format!("{}={}:{}", entry.key, limit("soft"), limit("hard"))
        });
        let mut entitlements = texts(node, "entitlements");
        entitlements.extend(flag(node, "privileged").then(|| "security.insecure".to_owned()));
        Build {
            dockerfile: self.dockerfile(&context),
            context,
            target: text(node, "target"),
            args: self.args(),
            labels: pairs(node.get("labels")).iter().map(|(name, value)| format!("{name}={value}")).collect(),
            secrets: self.secrets(),
            ssh: ssh.collect(),
            additional_contexts: self.additional_contexts(),
            network: text(node, "network"),
            extra_hosts: texts(node, "extra_hosts"),
            shm_size: text(node, "shm_size"),
            ulimits: ulimits.collect(),
            entitlements,
            cache_from: texts(node, "cache_from"),
            cache_to: texts(node, "cache_to"),
            no_cache: flag(node, "no_cache"),
            no_cache_filter: texts(node, "no_cache_filter"),
            pull: flag(node, "pull"),
        }
    }

    fn dockerfile(&mut self, context: &str) -> Dockerfile {
        let path = text(self.node, "dockerfile").replace(self.origins.first.separators(), "/");
        let inline = text(self.node, "dockerfile_inline");
        match (path.is_empty(), inline.is_empty()) {
            (true, true) => Dockerfile::Default,
            (true, false) => Dockerfile::Inline(inline),
            (false, true) if super::paths::is_absolute(&path) || is_remote_context(context) => Dockerfile::Path(path),
            (false, true) => Dockerfile::Path(format!("{context}/{path}")),
            (false, false) => {
                self.problem(self.node.pos, "build", "dockerfile and dockerfile_inline are both set; remove one");
                Dockerfile::Default
            }
        }
    }

    /// An argument without a value takes the caller's variable. If that is not set, the Dockerfile's default applies.
    fn args(&mut self) -> Vec<String> {
        let mut args = Vec::new();
        for entry in self.entries("args") {
            let inherited = || self.origins.of(entry.node.pos).env.get(&entry.key).map(String::as_str);
            if let Some(value) = entry.node.as_text().or_else(inherited)
                && self.context.report.spend(value.len(), entry.pos, &self.path).is_some()
            {
                args.push(format!("{}={value}", entry.key));
            }
        }
        args.sort();
        args
    }

    fn additional_contexts(&self) -> Vec<String> {
        let context = |entry: &Entry| format!("{}={}", entry.key, location(&entry.node, self.origins));
        self.entries("additional_contexts").iter().map(context).collect()
    }

    fn secrets(&mut self) -> Vec<BuildSecret> {
        let mut secrets = Vec::new();
        for item in self.node.get("secrets").map_or(&[][..], Node::items) {
            for key in ["uid", "gid", "mode"].into_iter().filter(|key| item.get(key).is_some()) {
                let message = format!("{key} is ignored; set it in the Dockerfile's RUN --mount");
                self.context.report.warn(
                    WarningCode::SettingIgnored,
                    item.pos,
                    &join(&self.path, "build.secrets"),
                    message,
                );
            }
            let (key, target) = (text(item, "source"), text(item, "target"));
            match self.secret(&key) {
                Ok(source) => secrets.push(BuildSecret { id: if target.is_empty() { key } else { target }, source }),
                Err(why) => self.problem(item.pos, "build.secrets", &format!("secret {}: {why}", brief(&key))),
            }
        }
        secrets
    }

    fn secret(&mut self, key: &str) -> Result<SecretSource, String> {
        let declared = self.context.root.get("secrets").and_then(|secrets| secrets.get(key));
        let declared = declared.ok_or("it is not declared; add it under the top-level secrets: key")?;
        match (declared.get("file").and_then(Node::as_text), declared.get("environment")) {
            (Some(path), None) if !flag(declared, "external") => Ok(SecretSource::File(path.to_owned())),
            (None, Some(variable)) if !flag(declared, "external") => {
                let name = variable.as_text().unwrap_or_default();
                let value = self.origins.of(variable.pos).env.get(name);
                let value = value.ok_or_else(|| format!("the variable {} is not set", brief(name)))?;
                self.context.report.spend(value.len(), variable.pos, &self.path).ok_or("it is too large")?;
                Ok(SecretSource::Value(Sensitive::new(value.clone())))
            }
            _ => Err("a build needs exactly one of file and environment, and cannot read external secrets".to_owned()),
        }
    }

    /// `build.platforms`, else the service's `platform`.
    fn platforms(&mut self, service: &Node) -> Vec<ImagePlatform> {
        let mut platforms = Vec::new();
        for item in self.node.get("platforms").map_or(&[][..], Node::items) {
            match ImagePlatform::parse(item.as_text().unwrap_or_default()) {
                Ok(platform) => platforms.push(platform),
                Err(_) => self.problem(item.pos, "build.platforms", "must be a platform such as linux/arm64"),
            }
        }
        // `linux` alone names no processor.
        let own = service.get("platform").filter(|node| node.as_text() != Some("linux"));
        if let Some(node) = own
            && let Ok(own) = ImagePlatform::parse(node.as_text().unwrap_or_default())
        {
            if platforms.is_empty() {
                platforms.push(own);
            } else if !platforms.iter().any(|platform| platform.architecture == own.architecture) {
                self.problem(node.pos, "platform", "is not one of build.platforms; add it there");
            }
        }
        platforms
    }
}
