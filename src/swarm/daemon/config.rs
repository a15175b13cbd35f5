//! The configuration file, `/etc/swarm/daemon.json`. Keys have dockerd's names where dockerd has the setting.
//!
//! A flag or an environment variable replaces the file's value; lists are not merged.

use super::DaemonArgs;
use super::args::DATA_DIR;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::collections::BTreeMap;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

const DEFAULT_PATH: &str = "/etc/swarm/daemon.json";
const BYTES_MAX: u64 = 1 << 20;
/// Jaro-Winkler similarity above which an unknown key is taken for a typo.
const SIMILAR: f64 = 0.88;
const LEVELS: [&str; 5] = ["error", "warn", "info", "debug", "trace"];

/// The file cannot be used. Nothing was changed.
#[derive(Debug, thiserror::Error)]
#[error("{}: {problem}", path.display())]
pub(super) struct ConfigError {
    path: PathBuf,
    problem: Problem,
}

#[derive(Debug, thiserror::Error)]
enum Problem {
    #[error("cannot read the configuration file: {0}")]
    Read(#[from] io::Error),
    #[error("the configuration file is larger than 1 MiB")]
    TooLarge,
    #[error("the configuration file is not valid text: {0}")]
    Encoding(#[from] swarm_core::text::NotText),
    #[error("invalid JSON (comments and trailing commas are not allowed): {0}")]
    Syntax(serde_json::Error),
    #[error("{0}")]
    Type(serde_json::Error),
    #[error("unknown key {key:?} (did you mean {meant:?}?)")]
    Typo { key: String, meant: String },
    #[error("unknown key {key:?}: remove it; the supported keys are {}", known.join(", "))]
    Unknown { key: String, known: Vec<String> },
    #[error("\"{key}\" {rule}")]
    Value { key: &'static str, rule: &'static str },
    #[error("{0}")]
    Registry(#[from] runtime::image::ImageError),
    #[error("{0}")]
    LogDriver(String),
}

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "kebab-case")]
struct File {
    data_root: Option<PathBuf>,
    exec_root: Option<PathBuf>,
    hosts: Option<Vec<String>>,
    group: Option<String>,
    tls: Option<bool>,
    tlsverify: Option<bool>,
    tlscacert: Option<PathBuf>,
    tlscert: Option<PathBuf>,
    tlskey: Option<PathBuf>,
    tls_san: Option<Vec<String>>,
    metrics_addr: Option<String>,
    insecure_registries: Option<Vec<String>>,
    registry_mirrors: Option<Vec<String>>,
    image_gc_high_threshold: Option<u8>,
    image_gc_low_threshold: Option<u8>,
    image_gc_min_age: Option<String>,
    labels: Option<Vec<String>>,
    max_tasks: Option<std::num::NonZeroU32>,
    node_generic_resources: Option<Vec<String>>,
    runtimes: Option<super::runtimes::Entries>,
    data_path_shards: Option<u8>,
    no_big_tso: Option<bool>,
    allow_upgrade: Option<bool>,
    maintenance_command: Option<String>,
    userns_pool: Option<runtime::userns::Pool>,
    debug: Option<bool>,
    log_driver: Option<String>,
    log_opts: Option<BTreeMap<String, String>>,
    log_level: Option<String>,
    log_format: Option<String>,
    live_restore: Option<bool>,
}

/// Returns `flags` with the file's values for everything that they leave at its default.
pub(super) fn apply(flags: &DaemonArgs) -> Result<DaemonArgs, ConfigError> {
    let args = merge(flags, load(flags.config_file.as_deref())?);
    // An error that a flag may have caused is not the file's, and is reported later.
    if !flags.explicit.contains("log_driver") && !flags.explicit.contains("log_opts") {
        let path = flags.config_file.clone().unwrap_or_else(|| DEFAULT_PATH.into());
        args.default_log_driver().map_err(|error| ConfigError { path, problem: Problem::LogDriver(error) })?;
    }
    Ok(args)
}

/// The data directory of a daemon that is started without flags.
pub fn configured_data_dir() -> Result<PathBuf, String> {
    if let Some(dir) = std::env::var_os("SWARM_DATA_DIR") {
        return Ok(dir.into());
    }
    let path = std::env::var_os("SWARM_CONFIG_FILE").map(PathBuf::from);
    let file = load(path.as_deref()).map_err(|error| error.to_string())?;
    Ok(file.data_root.unwrap_or_else(|| DATA_DIR.into()))
}

/// The keys whose values differ and that a reload does not apply.
pub(super) fn changes_that_need_a_restart(old: &DaemonArgs, new: &DaemonArgs) -> Vec<&'static str> {
    let changes = [
        ("data-root", old.data_dir != new.data_dir),
        ("exec-root", old.run_dir != new.run_dir),
        ("hosts", old.hosts != new.hosts),
        ("group", old.group != new.group),
        ("tlscacert", old.tls.tlscacert != new.tls.tlscacert),
        ("tlscert", old.tls.tlscert != new.tls.tlscert),
        ("tlskey", old.tls.tlskey != new.tls.tlskey),
        ("tls-san", old.tls.names != new.tls.names),
        ("metrics-addr", old.metrics_addr != new.metrics_addr),
        ("labels", old.labels != new.labels),
        ("max-tasks", old.max_tasks != new.max_tasks),
        ("runtimes", old.runtimes != new.runtimes),
        ("node-generic-resources", old.generic_resources != new.generic_resources),
        ("data-path-shards", old.data_path_shards != new.data_path_shards),
        ("no-big-tso", old.no_big_tso != new.no_big_tso),
        ("maintenance-command", old.maintenance_command != new.maintenance_command),
        ("userns-pool", old.userns_pool != new.userns_pool),
        ("allow-upgrade", old.allow_upgrade != new.allow_upgrade),
        ("log-driver", old.log_driver != new.log_driver),
        ("log-opts", old.log_opts != new.log_opts),
        ("log-format", old.log_format != new.log_format),
    ];
    changes.into_iter().filter(|(_, changed)| *changed).map(|(key, _)| key).collect()
}

fn merge(flags: &DaemonArgs, file: File) -> DaemonArgs {
    fn fill<T>(flags: &DaemonArgs, name: &str, field: &mut T, value: Option<T>) {
        if let Some(value) = value.filter(|_| !flags.explicit.contains(name)) {
            *field = value;
        }
    }
    let mut args = flags.clone();
    fill(flags, "data_dir", &mut args.data_dir, file.data_root);
    fill(flags, "run_dir", &mut args.run_dir, file.exec_root);
    fill(flags, "hosts", &mut args.hosts, file.hosts);
    fill(flags, "group", &mut args.group, file.group.map(Some));
    // The two ways to get a server certificate exclude each other, so a flag for either replaces both.
    if flags.tls.tlscert.is_none() && flags.tls.names.is_empty() {
        (args.tls.tlscacert, args.tls.tlscert, args.tls.tlskey) = (file.tlscacert, file.tlscert, file.tlskey);
        args.tls.names = file.tls_san.unwrap_or_default();
    }
    fill(flags, "metrics_addr", &mut args.metrics_addr, file.metrics_addr.map(Some));
    fill(flags, "insecure_registries", &mut args.insecure_registries, file.insecure_registries);
    fill(flags, "registry_mirrors", &mut args.registry_mirrors, file.registry_mirrors);
    fill(flags, "image_gc_high_threshold", &mut args.image_gc_high_threshold, file.image_gc_high_threshold);
    fill(flags, "image_gc_low_threshold", &mut args.image_gc_low_threshold, file.image_gc_low_threshold.map(Some));
    fill(flags, "image_gc_min_age", &mut args.image_gc_min_age, file.image_gc_min_age);
    fill(flags, "labels", &mut args.labels, file.labels);
    fill(flags, "max_tasks", &mut args.max_tasks, file.max_tasks);
    fill(flags, "runtimes", &mut args.runtimes, file.runtimes.map(super::runtimes::of_file));
    fill(flags, "generic_resources", &mut args.generic_resources, file.node_generic_resources);
    fill(flags, "data_path_shards", &mut args.data_path_shards, file.data_path_shards.map(Some));
    fill(flags, "no_big_tso", &mut args.no_big_tso, file.no_big_tso);
    fill(flags, "maintenance_command", &mut args.maintenance_command, file.maintenance_command.map(Some));
    fill(flags, "userns_pool", &mut args.userns_pool, file.userns_pool);
    fill(flags, "allow_upgrade", &mut args.allow_upgrade, file.allow_upgrade);
    fill(flags, "log_driver", &mut args.log_driver, file.log_driver.map(Some));
    let options = file.log_opts.map(|options| options.iter().map(|(key, value)| format!("{key}={value}")).collect());
    fill(flags, "log_opts", &mut args.log_opts, options);
    let level = if file.debug == Some(true) { Some("debug".to_owned()) } else { file.log_level };
    fill(flags, "log_level", &mut args.log_level, level);
    fill(flags, "log_format", &mut args.log_format, file.log_format);
    args
}

/// Only the default file may be missing.
fn load(path: Option<&Path>) -> Result<File, ConfigError> {
    let chosen = path.unwrap_or(Path::new(DEFAULT_PATH));
    let mut bytes = Vec::new();
    let file = match std::fs::File::open(chosen).and_then(|file| file.take(BYTES_MAX + 1).read_to_end(&mut bytes)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound && path.is_none() => Ok(File::default()),
        Err(error) => Err(error.into()),
        Ok(length) if length as u64 > BYTES_MAX => Err(Problem::TooLarge),
        Ok(_) => parse(&bytes),
    };
    file.map_err(|problem| ConfigError { path: chosen.to_owned(), problem })
}

fn parse(bytes: &[u8]) -> Result<File, Problem> {
    let text = &swarm_core::text::decode(bytes)?;
    if text.trim().is_empty() {
        return Ok(File::default());
    }
    let classify =
        |error: serde_json::Error| if error.is_data() { Problem::Type(error) } else { Problem::Syntax(error) };
    let keys: Map<String, Value> = serde_json::from_str(text).map_err(classify)?;
    keys.keys().try_for_each(|key| check_key(key))?;
    // From the text again, for line numbers and duplicate keys.
    let file: File = serde_json::from_str(text).map_err(classify)?;
    check_values(&file).map(|()| file)
}

fn check_key(key: &str) -> Result<(), Problem> {
    let all = serde_json::to_value(File::default()).map_err(Problem::Type)?;
    let known: Vec<String> = all.as_object().into_iter().flat_map(Map::keys).cloned().collect();
    if known.iter().any(|name| name == key) {
        return Ok(());
    }
    // The flags of these settings have other names.
    let typed = match key.to_lowercase().replace('_', "-").as_str() {
        "data-dir" => "data-root".to_owned(),
        "run-dir" => "exec-root".to_owned(),
        other => other.chars().take(64).collect(),
    };
    let scored = known.iter().map(|name| (strsim::jaro_winkler(&typed, name), name));
    match scored.filter(|(score, _)| *score >= SIMILAR).max_by(|a, b| a.0.total_cmp(&b.0)) {
        Some((_, meant)) => Err(Problem::Typo { key: key.to_owned(), meant: meant.clone() }),
        None => Err(Problem::Unknown { key: key.to_owned(), known }),
    }
}

fn check_values(file: &File) -> Result<(), Problem> {
    const ABSOLUTE: &str = "must be an absolute path";
    const ALWAYS_TLS: &str = "cannot be false: TCP listeners always use TLS and authenticate clients";
    const _: () = assert!(overlay::SHARDS_MAX == 16, "update the rule of data-path-shards");
    let (insecure, mirrors) = (file.insecure_registries.as_deref(), file.registry_mirrors.as_deref());
    runtime::image::RegistrySettings::parse(insecure.unwrap_or_default(), mirrors.unwrap_or_default())?;
    let relative = |path: &Option<PathBuf>| path.as_ref().is_some_and(|path| path.is_relative());
    let tls_files = [&file.tlscacert, &file.tlscert, &file.tlskey].into_iter().flatten().count();
    // `target=level` directives are checked when the filter is built.
    let bad_level = |level: &String| !level.contains('=') && !LEVELS.contains(&level.to_lowercase().as_str());
    let rules = [
        ("data-root", relative(&file.data_root), ABSOLUTE),
        ("exec-root", relative(&file.exec_root), ABSOLUTE),
        ("tlscacert", relative(&file.tlscacert), ABSOLUTE),
        ("tlscert", relative(&file.tlscert), ABSOLUTE),
        ("tlskey", relative(&file.tlskey), ABSOLUTE),
        ("tlscert", !matches!(tls_files, 0 | 3), "must be set together with \"tlscacert\" and \"tlskey\""),
        ("tls-san", tls_files > 0 && file.tls_san.is_some(), "cannot be combined with \"tlscert\""),
        ("tls", file.tls == Some(false), ALWAYS_TLS),
        ("tlsverify", file.tlsverify == Some(false), ALWAYS_TLS),
        ("live-restore", file.live_restore == Some(false), "cannot be false: containers always outlive the daemon"),
        ("hosts", file.hosts.as_ref().is_some_and(Vec::is_empty), "must list at least one address"),
        (
            "data-path-shards",
            file.data_path_shards.is_some_and(|shards| !(1..=overlay::SHARDS_MAX).contains(&shards)),
            "must be from 1 to 16",
        ),
        ("log-level", file.log_level.as_ref().is_some_and(bad_level), "must be error, warn, info, debug or trace"),
        (
            "log-format",
            file.log_format.as_deref().is_some_and(|format| !matches!(format, "text" | "json")),
            "must be text or json",
        ),
    ];
    match rules.into_iter().find(|(_, broken, _)| *broken) {
        Some((key, _, rule)) => Err(Problem::Value { key, rule }),
        None => Ok(()),
    }
}

#[cfg(test)]
#[path = "config_tests.rs"]
pub(super) mod tests;
