//! The stack that the files describe: core specifications under the names docker gives them (`shop_web`,
//! `shop_default`), references to other objects still by name.
//!
//! Built once by `load`. The caller makes or finds the objects, then turns each service into a
//! [`ServiceSpec`] with [`StackService::resolve`].

use super::builds::{self, ServiceBuild};
use super::context::Context;
use super::interpolate::join;
use super::local_mounts::{self, LocalMount};
use super::origin::Origins;
use super::report::Report;
use super::value::{Entry, Node};
use super::{Files, accessors, depends, dry_run, networks, service, unsupported, unused};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use swarm_model::model::{
    CONFIG_BYTES_MAX, ConfigReference, ConfigSpec, FileTarget, IpamSubnet, NetworkDriver, NetworkSpec, NetworkTarget,
    RouteTls, SECRET_BYTES_MAX, SecretReference, SecretSpec, ServiceSpec, TlsSecrets,
};
use swarm_model::warning::WarningCode;
use swarm_model::{ConfigId, NetworkId, SecretId, Sensitive, spec};

/// What the files describe. Names are final.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stack {
    pub name: String,
    /// To be made: those that a service uses, sorted by name.
    pub networks: Vec<NetworkSpec>,
    /// Names of networks that must exist already.
    pub external_networks: BTreeSet<String>,
    /// To be made.
    pub secrets: Vec<SecretSpec>,
    /// Names of secrets that must exist already and are used.
    pub external_secrets: BTreeSet<String>,
    /// To be made.
    pub configs: Vec<ConfigSpec>,
    /// Names of configs that must exist already and are used.
    pub external_configs: BTreeSet<String>,
    /// Sorted by name.
    pub services: Vec<StackService>,
    /// Mounts of paths on the client, in the order of the files. Empty in [`super::Dialect::Stack`].
    pub local_mounts: Vec<LocalMount>,
    /// The names of the volumes that the files declare, by key. That is how a mount such as `./data` gets another volume.
    pub volume_names: BTreeMap<String, String>,
    /// Of volumes that no service mounts yet. Empty in [`super::Dialect::Stack`].
    pub unattached_backups: Vec<super::VolumeBackup>,
    /// To be attached once all volumes have their names. `None` in [`super::Dialect::Stack`], where it has been.
    pub project_backup: Option<super::ProjectBackup>,
    /// Likewise.
    pub standbys: super::Standbys,
    /// See [`Self::source_report`]. Empty in [`super::Dialect::Stack`].
    pub inputs: super::Inputs,
}

/// A service whose networks, secrets and configs are known by name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StackService {
    /// Complete but for `task.networks`, `task.container.secrets` and `.configs`, which are empty, and the IDs of the
    /// routes' secrets.
    pub spec: ServiceSpec,
    /// The files give a replica count. Without one, a service that exists keeps the count that it has.
    pub has_replicas: bool,
    /// The files say when to restart it, or make it a job.
    pub has_restart_condition: bool,
    /// The files give `deploy.update_config.order`.
    pub has_update_order: bool,
    /// Whether the file sets `deploy.rollback_config.order`. If not, a rollback has the order of an update.
    pub has_rollback_order: bool,
    /// The file says what a failed update does.
    pub has_failure_action: bool,
    pub networks: Vec<Attachment>,
    pub secrets: Vec<FileUse>,
    pub configs: Vec<FileUse>,
    pub build: Option<ServiceBuild>,
}

/// A network of a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attachment {
    pub network: String,
    pub aliases: Vec<String>,
    pub driver_options: BTreeMap<String, String>,
    /// That its one task is to have there.
    pub address: Option<IpAddr>,
    pub address6: Option<IpAddr>,
}

/// A secret or config of a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileUse {
    pub name: String,
    pub file: FileTarget,
}

/// From names to ids, in the cluster the stack goes to.
pub trait Lookup {
    fn network(&self, name: &str) -> Option<NetworkId>;
    fn secret(&self, name: &str) -> Option<SecretId>;
    fn config(&self, name: &str) -> Option<ConfigId>;
}

/// A service names what the cluster does not have. Nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("service {service}: {kind} {name} does not exist; create it first, or declare it in the file without external")]
pub struct UnknownName {
    pub service: String,
    /// `network`, `secret` or `config`.
    pub kind: &'static str,
    pub name: String,
}

impl StackService {
    /// The specification with ids in place of names.
    pub fn resolve(&self, lookup: &dyn Lookup) -> Result<ServiceSpec, UnknownName> {
        let unknown = |kind, name: &str| UnknownName { service: self.spec.name.clone(), kind, name: name.to_owned() };
        let mut spec = self.spec.clone();
        for attachment in &self.networks {
            let target = lookup.network(&attachment.network).ok_or_else(|| unknown("network", &attachment.network))?;
            let (aliases, driver_options) = (attachment.aliases.clone(), attachment.driver_options.clone());
            spec.task.networks.push(NetworkTarget {
                target,
                aliases,
                driver_options,
                address: attachment.address,
                address6: attachment.address6,
            });
        }
        for FileUse { name, file } in &self.secrets {
            let id = lookup.secret(name).ok_or_else(|| unknown("secret", name))?;
            spec.task.container.secrets.push(SecretReference {
                id,
                name: name.clone(),
                file: file.clone(),
                version: 0,
            });
        }
        for FileUse { name, file } in &self.configs {
            let id = lookup.config(name).ok_or_else(|| unknown("config", name))?;
            spec.task.container.configs.push(ConfigReference {
                id,
                name: name.clone(),
                file: file.clone(),
                version: 0,
            });
        }
        for route in &mut spec.endpoint.routes {
            if let Some(secret) = &mut route.options.basic_auth {
                secret.id = lookup.secret(&secret.name).ok_or_else(|| unknown("secret", &secret.name))?;
            }
            let RouteTls::Secrets(TlsSecrets { certificate, key }) = &mut route.tls else { continue };
            for secret in [certificate, key] {
                secret.id = lookup.secret(&secret.name).ok_or_else(|| unknown("secret", &secret.name))?;
            }
        }
        Ok(spec)
    }
}

/// The stack's name: given by the caller, else written in the file.
fn stack_name<'a>(root: &'a Node, given: Option<&'a str>, report: &mut Report) -> Option<&'a str> {
    let written = root.get("name").filter(|node| !node.is_zero());
    let name = given.or_else(|| written.and_then(Node::as_text));
    let Some(name) = name else {
        report.error(root.pos, "", "the stack has no name; give one on the command line or with name: in the file");
        return None;
    };
    if let Some(node) = written
        && node.as_text() != Some(name)
        && !report.is_compose()
    {
        report.warn(
            WarningCode::OtherMeaning,
            node.pos,
            "name",
            format!("the stack is deployed as {name}, the name in the file is not used"),
        );
    }
    if let Err(refusal) = spec::stack_name(name) {
        let pos = written.map_or(root.pos, |node| node.pos);
        report.error(pos, "name", refusal.to_string());
        return None;
    }
    Some(name)
}

/// Makes the stack of the merged tree. `None`, or errors in `report`: do not use it. Without `files`, it has no
/// secrets and configs.
pub(crate) fn build(
    root: &Node,
    given: Option<&str>,
    origins: &Origins,
    files: Option<&dyn Files>,
    report: &mut Report,
) -> Option<Stack> {
    let name = stack_name(root, given, report)?;
    let mut context = Context {
        root,
        stack: name,
        origins,
        awaited: depends::awaited(root),
        local_mounts: Vec::new(),
        report,
        used_networks: BTreeSet::new(),
        used_secrets: BTreeSet::new(),
        used_configs: BTreeSet::new(),
    };
    let declared = root.get("services").map_or(&[][..], Node::entries);
    if declared.is_empty() {
        context.report.error(root.pos, "services", "the stack has no services");
    }
    let mut services: Vec<StackService> = declared.iter().map(|entry| service::service(&mut context, entry)).collect();
    networks::link(&mut context, &mut services);
    let unattached_backups = super::backup::attach(&mut context, &mut services);
    let mut project_backup = super::backup::of_project(&mut context);
    if let Some(backup) = project_backup.take_if(|_| !context.report.is_compose()) {
        backup.attach(&mut services, false);
    }
    let mut standbys = super::standby::read(&mut context);
    if !context.report.is_compose() {
        let pos = root.get("x-standby").or(root.get("volumes")).map_or(root.pos, |node| node.pos);
        match std::mem::take(&mut standbys).attach(&mut services) {
            Ok(warnings) => warnings
                .into_iter()
                .for_each(|warning| context.report.warn(warning.code, pos, "x-standby", warning.note.message)),
            Err(why) => context.report.error(pos, "x-standby", why),
        }
    }
    let dropped = depends::break_cycles(root, context.report);
    for (entry, service) in declared.iter().zip(&mut services) {
        service.build = builds::read(&mut context, entry, origins);
        let Some(dropped) = dropped.get(&entry.key) else { continue };
        let dropped: BTreeSet<String> = dropped.iter().map(|key| context.service_name(key)).collect();
        service.spec.depends_on.retain(|dependency| !dropped.contains(&dependency.service));
    }
    for found in unsupported::find(root) {
        context.report.error(found.pos, &found.path, format!("not supported: {}", found.instead));
    }
    local_mounts::check_choices(&mut context);
    services.sort_by(|a, b| a.spec.name.cmp(&b.spec.name));
    let volumes = root.get("volumes").map_or(&[][..], Node::entries).iter();
    let mut stack = Stack {
        volume_names: volumes.map(|entry| (entry.key.clone(), context.full_name("volumes", &entry.key))).collect(),
        name: name.to_owned(),
        networks: Vec::new(),
        external_networks: BTreeSet::new(),
        secrets: Vec::new(),
        external_secrets: BTreeSet::new(),
        configs: Vec::new(),
        external_configs: BTreeSet::new(),
        services,
        local_mounts: std::mem::take(&mut context.local_mounts),
        unattached_backups,
        project_backup,
        standbys,
        inputs: if context.report.is_compose() { context.report.inputs.clone() } else { super::Inputs::default() },
    };
    declared_networks(&mut context, &mut stack);
    unused::warn(&mut context);
    let Some(files) = files else { return Some(stack) };
    contents(&mut context, &mut stack, origins, files);
    // A closer look is only worth it, and only possible, when each part is right by itself.
    if !context.report.failed() {
        dry_run::rehearse(&mut context, &stack);
    }
    Some(stack)
}

fn external(node: &Node) -> bool {
    node.get("external").and_then(Node::as_bool) == Some(true)
}

fn declared_networks(context: &mut Context<'_>, stack: &mut Stack) {
    stack.external_networks.extend(networks::named_by_mode(&stack.services).map(str::to_owned));
    for key in context.used_networks.clone() {
        let name = context.full_name("networks", &key);
        let declared = context.root.get("networks").and_then(|networks| networks.get(&key));
        match declared {
            Some(node) if external(node) => {
                if let Some(policy) = node.get("x-policy") {
                    let message = "a stack cannot modify an external network; set the policy on the services";
                    context.report.error(policy.pos, &format!("networks.{key}.x-policy"), message);
                }
                stack.external_networks.insert(name);
            }
            Some(node) => stack.networks.push(network(context, name, node, &join("networks", &key))),
            // Only `default` is used without a declaration.
            None => {
                let labels = context.labels(None);
                stack.networks.push(NetworkSpec { name, labels, ..NetworkSpec::default() });
            }
        }
    }
    stack.networks.sort_by(|a, b| a.name.cmp(&b.name));
}

/// Why there is no network of this driver.
pub(crate) fn driver_trouble(driver: &str) -> Option<&'static str> {
    match driver {
        "" | "overlay" | "default" | "bridge" | "macvlan" | "ipvlan" | "cni" => None,
        "host" | "none" => Some("this network already exists; declare it with external: true and its name"),
        _ => Some("unknown driver; overlay, macvlan, ipvlan and cni are supported"),
    }
}

fn network(context: &mut Context<'_>, name: String, node: &Node, path: &str) -> NetworkSpec {
    let flag = |key| node.get(key).and_then(Node::as_bool) == Some(true);
    if let Some(driver) = node.get("driver") {
        let word = driver.as_text().unwrap_or_default();
        if word == "bridge" && !context.report.is_compose() {
            let message = "a bridge network is local to one host; an overlay network is created instead";
            context.report.warn(WarningCode::OtherMeaning, driver.pos, &join(path, "driver"), message);
        } else if let Some(trouble) = driver_trouble(word) {
            context.report.error(driver.pos, &join(path, "driver"), trouble);
        }
    }
    let driver = match node.get("driver").and_then(Node::as_text) {
        Some("macvlan") => NetworkDriver::Macvlan,
        Some("ipvlan") => NetworkDriver::Ipvlan,
        Some("cni") => NetworkDriver::Cni,
        Some(_) | None => NetworkDriver::Overlay,
    };
    let policy = super::policy::policy(context, node, path);
    let path = join(path, "ipam.config");
    let mut ipam = Vec::new();
    let config = node.get("ipam").and_then(|ipam| ipam.get("config"));
    for (index, item) in config.map_or(&[][..], Node::items).iter().enumerate() {
        ipam.extend(subnet(context, item, &format!("{path}[{index}]")));
    }
    // A file may switch IPv6 off by a variable, and keep its subnet. Docker then ignores that.
    if context.report.is_compose() && node.get("enable_ipv6").and_then(Node::as_bool) == Some(false) {
        ipam.retain(|it| it.subnet.addr().is_ipv4());
    }
    NetworkSpec {
        name,
        labels: context.labels(node.get("labels")),
        driver,
        driver_options: accessors::pairs(node.get("driver_opts")),
        internal: flag("internal"),
        attachable: flag("attachable"),
        ingress: false,
        ipv6: flag("enable_ipv6"),
        ipv6_only: node.get("enable_ipv4").and_then(Node::as_bool) == Some(false),
        ipam,
        policy,
    }
}

fn subnet(context: &mut Context<'_>, item: &Node, path: &str) -> Option<IpamSubnet> {
    let Some(subnet) = item.get("subnet").filter(|subnet| !subnet.is_zero()) else {
        context.report.error(item.pos, path, "subnet is missing");
        return None;
    };
    Some(IpamSubnet {
        subnet: accessors::parsed(context, Some(subnet), &join(path, "subnet"), "a subnet such as 10.1.0.0/24")?,
        gateway: accessors::parsed(context, item.get("gateway"), &join(path, "gateway"), "an IP address"),
        range: accessors::parsed(
            context,
            item.get("ip_range"),
            &join(path, "ip_range"),
            "a subnet such as 10.1.0.0/26",
        ),
        auxiliary: auxiliary(context, item, path),
    })
}

fn auxiliary(context: &mut Context<'_>, item: &Node, path: &str) -> BTreeMap<String, IpAddr> {
    let entries = item.get("aux_addresses").map_or(&[][..], Node::entries).iter();
    let read = entries.filter_map(|entry| {
        let at = join(path, &format!("aux_addresses.{}", entry.key));
        let address = accessors::parsed(context, Some(&entry.node), &at, "an IP address")?;
        Some((entry.key.clone(), address))
    });
    read.collect()
}

fn contents(context: &mut Context<'_>, stack: &mut Stack, origins: &Origins, files: &dyn Files) {
    let root = context.root;
    // Compose does not read secrets and configs that no service uses.
    let is_compose = context.report.is_compose();
    let of_builds = builds::secret_keys(root);
    for entry in root.get("secrets").map_or(&[][..], Node::entries) {
        // A secret that only builds use stays on the client.
        if (is_compose || of_builds.contains(entry.key.as_str())) && !context.used_secrets.contains(&entry.key) {
            continue;
        }
        let name = context.full_name("secrets", &entry.key);
        if external(&entry.node) {
            if context.used_secrets.contains(&entry.key) {
                stack.external_secrets.insert(name);
            }
        } else if let Some(data) = content(context, "secrets", entry, SECRET_BYTES_MAX, origins, files) {
            let labels = context.labels(entry.node.get("labels"));
            let templated = templated(context, "secrets", entry);
            stack.secrets.push(SecretSpec { name, labels, data: Sensitive::new(data), templated });
        }
    }
    for entry in root.get("configs").map_or(&[][..], Node::entries) {
        if is_compose && !context.used_configs.contains(&entry.key) {
            continue;
        }
        let name = context.full_name("configs", &entry.key);
        if external(&entry.node) {
            if context.used_configs.contains(&entry.key) {
                stack.external_configs.insert(name);
            }
        } else if let Some(data) = content(context, "configs", entry, CONFIG_BYTES_MAX, origins, files) {
            let labels = context.labels(entry.node.get("labels"));
            let templated = templated(context, "configs", entry);
            stack.configs.push(ConfigSpec { name, labels, data, templated });
        }
    }
    stack.secrets.sort_by(|a, b| a.name.cmp(&b.name));
    stack.configs.sort_by(|a, b| a.name.cmp(&b.name));
}

/// Whether the content is a template.
fn templated(context: &mut Context<'_>, section: &str, entry: &Entry) -> bool {
    let Some(node) = entry.node.get("template_driver").filter(|node| !node.is_zero()) else { return false };
    let driver = node.as_text().unwrap_or_default();
    if driver != "golang" {
        let path = join(&join(section, &entry.key), "template_driver");
        context.report.error(node.pos, &path, format!("unknown template driver {driver}; use golang"));
    }
    true
}

/// The bytes of a secret or config, from a file, a variable or the compose file itself.
fn content(
    context: &mut Context<'_>,
    section: &str,
    entry: &Entry,
    bytes_max: usize,
    origins: &Origins,
    files: &dyn Files,
) -> Option<Vec<u8>> {
    let path = join(section, &entry.key);
    for key in ["driver", "driver_opts"] {
        if let Some(node) = entry.node.get(key).filter(|node| !node.is_zero()) {
            context.report.error(
                node.pos,
                &join(&path, key),
                "not supported: secret drivers are not available; use file or environment",
            );
            return None;
        }
    }
    // Compose demands one of the other keys, so a file for both programs has one beside the command.
    let has_command = section == "secrets" && entry.node.get("x-command").is_some();
    let keys: &[&str] = if has_command { &["x-command"] } else { &["file", "environment", "content"] };
    let sources: Vec<(&str, &Node)> =
        keys.iter().copied().filter_map(|key| entry.node.get(key).map(|node| (key, node))).collect();
    let [(kind, node)] = sources.as_slice() else {
        let wanted = if section == "configs" { "file, content, environment" } else { "file, environment" };
        let message = format!("needs exactly one of {wanted}, or external: true");
        context.report.error(entry.pos, &path, message);
        return None;
    };
    let text = node.as_text().unwrap_or_default();
    context.report.spend(0, node.pos, &path)?;
    let data = match *kind {
        "content" => Ok(text.as_bytes().to_vec()),
        "x-command" if context.report.failed() => return None,
        "x-command" => super::secrets::output(node, &origins.of(node.pos).path("."), files),
        "environment" => match origins.of(node.pos).env.get(text) {
            Some(value) => Ok(value.as_bytes().to_vec()),
            None => Err(format!("the variable {text} is not set")),
        },
        _ => files.read(text).map_err(|why| format!("cannot read {text}: {why}")),
    };
    if *kind != "content" {
        let bytes = context.report.budget.cost_of_reading(text, data.as_ref().map_or(0, Vec::len));
        context.report.spend(bytes, node.pos, &path)?;
    }
    match data {
        Ok(data) if data.len() > bytes_max => {
            let message = format!("has {} bytes; at most {bytes_max} are allowed", data.len());
            context.report.error(node.pos, &join(&path, kind), message);
            None
        }
        Ok(data) => Some(data),
        Err(why) => {
            context.report.error(node.pos, &join(&path, kind), why);
            None
        }
    }
}
