//! Docker's configuration file (`~/.docker/config.json`, or in `$DOCKER_CONFIG`). Logging in and out writes it, and leaves
//! what else is in it as it is.

use crate::error::{CliError, Result};
use crate::platform;
use pki::write_private_file;
use serde::Serialize as _;
use serde_json::{Map, Value};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

/// The file and what is in it; none when there is none.
///
/// # Errors
/// When it cannot be read, or is no JSON.
pub fn read() -> Result<Option<(PathBuf, Value)>> {
    let Some(path) = path() else { return Ok(None) };
    let bytes = match std::fs::read(&path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(CliError::file("read", &path, &error)),
    };
    let invalid = |why: String| CliError::usage(format!("{} is not a valid Docker config file: {why}", path.display()));
    // Not lossy, because a login writes the file back.
    let text = swarm_model::text::decode(&bytes).map_err(|error| invalid(error.to_string()))?;
    let config = parse(&text).map_err(|error| invalid(error.to_string()))?;
    Ok(Some((path, config)))
}

/// An empty file is an empty configuration. The keys about credentials match in any letter case, as in Docker.
fn parse(text: &str) -> serde_json::Result<Value> {
    let text = text.trim();
    let mut config: Value = serde_json::from_str(if text.is_empty() { "{}" } else { text })?;
    respell(&mut config, &["auths", "credsStore", "credHelpers"]);
    for entry in config.get_mut("auths").and_then(Value::as_object_mut).into_iter().flat_map(Map::values_mut) {
        respell(entry, &["auth", "username", "password", "identitytoken", "registrytoken"]);
    }
    Ok(config)
}

/// Renames the keys that differ from one of `names` only in letter case.
pub(super) fn respell(object: &mut Value, names: &[&str]) {
    let Some(object) = object.as_object_mut() else { return };
    let spell =
        |key: String| names.iter().find(|name| name.eq_ignore_ascii_case(&key)).map_or(key, |n| (*n).to_owned());
    *object = std::mem::take(object).into_iter().map(|(key, value)| (spell(key), value)).collect();
}

/// The variables by which programs in containers find the proxy that the configuration names for this daemon, or for
/// all; each in both ways to write it. Those that are given count more.
pub fn proxies(host: &str, given: &[String]) -> Vec<String> {
    let Ok(Some((_, config))) = read() else { return Vec::new() };
    proxies_of(&config["proxies"], host, given)
}

fn proxies_of(proxies: &Value, host: &str, given: &[String]) -> Vec<String> {
    const NAMES: [(&str, &str); 5] = [
        ("httpProxy", "HTTP_PROXY"),
        ("httpsProxy", "HTTPS_PROXY"),
        ("noProxy", "NO_PROXY"),
        ("ftpProxy", "FTP_PROXY"),
        ("allProxy", "ALL_PROXY"),
    ];
    let meant = proxies.get(host).unwrap_or(&proxies["default"]);
    let is_given = |name: &str| given.iter().any(|word| word.split('=').next() == Some(name));
    let set =
        NAMES.iter().filter_map(|(key, name)| Some((*name, meant[*key].as_str().filter(|value| !value.is_empty())?)));
    let both = set.flat_map(|(name, value)| [name.to_owned(), name.to_lowercase()].map(|name| (name, value)));
    both.filter(|(name, _)| !is_given(name)).map(|(name, value)| format!("{name}={value}")).collect()
}

/// Changes the file, or makes it; its place. It is replaced as a whole, and only its owner can read it.
pub fn change(change: impl FnOnce(&mut Map<String, Value>)) -> Result<PathBuf> {
    let config = match read()? {
        Some((_, Value::Object(config))) => config,
        Some((path, _)) => {
            return Err(CliError::usage(format!("{} is not a valid Docker config file", path.display())));
        }
        None => Map::new(),
    };
    let path = path()
        .ok_or_else(|| CliError::usage("no home directory to store credentials in: set HOME or DOCKER_CONFIG"))?;
    // A link stays, and what it leads to changes.
    let path = path.canonicalize().unwrap_or(path);
    let mut config = config;
    change(&mut config);
    write(&path, &config.into()).map_err(|error| CliError::file("write", &path, &error))?;
    Ok(path)
}

fn write(path: &Path, config: &Value) -> std::io::Result<()> {
    if let Some(folder) = path.parent() {
        platform::create_private_directory(folder)?;
    }
    let mut text = Vec::new();
    // As docker writes it.
    let formatter = serde_json::ser::PrettyFormatter::with_indent(b"\t");
    config.serialize(&mut serde_json::Serializer::with_formatter(&mut text, formatter))?;
    write_private_file(path, &text)
}

fn path() -> Option<PathBuf> {
    Some(folder()?.join("config.json"))
}

/// The folder that the command line names.
static NAMED: OnceLock<PathBuf> = OnceLock::new();

/// From now on the configuration is in this folder (`--config`).
pub fn use_folder(folder: PathBuf) {
    // The command line is read once.
    let _ = NAMED.set(folder);
}

/// Where docker's command line keeps what is the user's.
pub fn folder() -> Option<PathBuf> {
    if let Some(named) = NAMED.get() {
        return Some(named.clone());
    }
    let set = |name| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    set("DOCKER_CONFIG").or_else(|| Some(platform::home()?.join(".docker")))
}

/// What the user wants by default, by docker's name for it, such as `psFormat` or `detachKeys`.
///
/// A file that cannot be read says nothing: a list is no place to fail for it, and what needs the file says so.
pub fn setting(name: &str) -> Option<String> {
    if name.is_empty() {
        return None;
    }
    let (_, config) = read().ok()??;
    config[name].as_str().filter(|text| !text.is_empty()).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn credentials_are_read_in_any_letter_case() {
        let config = parse("{\"Auths\": {\"Reg\": {\"AUTH\": \"x\"}}, \"credsstore\": \"pass\"}\r\n").ok();
        assert_eq!(config, Some(json!({ "auths": { "Reg": { "auth": "x" } }, "credsStore": "pass" })));
        assert_eq!(parse("\n").ok(), Some(json!({})));
    }

    #[test]
    fn a_proxy_is_given_to_containers_unless_they_have_one() {
        let proxies = json!({ "default": { "httpProxy": "a:1" }, "tcp://x:1": { "noProxy": "b" } });
        let found = |host, given: &[&str]| {
            proxies_of(&proxies, host, &given.iter().map(|word| (*word).to_owned()).collect::<Vec<_>>())
        };
        assert_eq!(found("unix:///a", &[]), ["HTTP_PROXY=a:1", "http_proxy=a:1"]);
        assert_eq!(found("unix:///a", &["HTTP_PROXY=c"]), ["http_proxy=a:1"]);
        assert_eq!(found("tcp://x:1", &[]), ["NO_PROXY=b", "no_proxy=b"]);
        assert!(proxies_of(&Value::Null, "x", &[]).is_empty());
    }
}
