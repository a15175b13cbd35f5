//! Where docker's client keeps the credentials for registries: its configuration file, or the helper programs that the file
//! names (`credsStore`, `credHelpers`; protocol of docker-credential-helpers). Those in `DOCKER_AUTH_CONFIG` come first.

use crate::client::config_file;
use crate::error::{CliError, Result};
use crate::json::text;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Map, Value, json};
use std::process::Stdio;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::Command;

/// The key of the default registry, and its name in images.
pub const DEFAULT_KEY: &str = "https://index.docker.io/v1/";
pub const DEFAULT_REGISTRY: &str = "docker.io";

/// The `auths` of a configuration file, as CI systems pass them.
const CONFIG_VARIABLE: &str = "DOCKER_AUTH_CONFIG";
/// For a helper to answer: it may ask a person for a passphrase.
const HELPER_TIME_MAX: Duration = Duration::from_secs(60);
/// Bytes of a helper's answer.
const ANSWER_BYTES_MAX: u64 = 64 << 10;
/// The user under which a helper keeps an identity token.
const TOKEN_USER: &str = "<token>";

/// What a registry is kept under: its host, or for the default one an address of old.
pub fn key(server: &str) -> &str {
    match hostname(server) {
        "" | DEFAULT_REGISTRY | "index.docker.io" => DEFAULT_KEY,
        host => host,
    }
}

/// `https://host:5000/v2/` is `host:5000`.
fn hostname(server: &str) -> &str {
    let rest = server.trim_start_matches("https://").trim_start_matches("http://");
    rest.split('/').next().unwrap_or_default()
}

/// The credentials for a registry, as API `AuthConfig`; none when none are kept.
pub async fn find(server: &str) -> Result<Option<Value>> {
    let key = key(server);
    match of_variable(&std::env::var(CONFIG_VARIABLE).unwrap_or_default(), key) {
        Ok(None) => {}
        Ok(found) => return Ok(found),
        Err(why) => eprintln!("WARNING: ignoring {CONFIG_VARIABLE}: {why}"),
    }
    let Some((path, config)) = config_file::read()? else { return Ok(None) };
    if let Some(helper) = helper(&config, key) {
        let answer = Helper::named(helper)?.run("get", key).await?;
        if let Some(found) = answer.map(|answer| of_helper(&answer, key)).transpose()? {
            return Ok(Some(found));
        }
    }
    let kept = of_file(&config, key);
    kept.map_err(|why| CliError::usage(format!("{}: credentials for {}: {why}", path.display(), hostname(key))))
}

/// The name of the program that keeps what is under a key.
fn helper<'a>(config: &'a Value, key: &str) -> Option<&'a str> {
    let own = config["credHelpers"].as_object().and_then(|helpers| under(helpers, key));
    own.or(config.get("credsStore")).and_then(Value::as_str).filter(|name| !name.is_empty())
}

/// What is under a key, in any of the ways that versions of docker wrote it.
fn under<'a>(map: &'a Map<String, Value>, key: &str) -> Option<&'a Value> {
    map.get(key).or_else(|| map.iter().find(|(known, _)| self::key(known) == key).map(|(_, value)| value))
}

/// The error does not quote the text, which is secret.
fn of_variable(text: &str, key: &str) -> std::result::Result<Option<Value>, &'static str> {
    match text.trim() {
        "" => Ok(None),
        text => of_file(&serde_json::from_str(text).map_err(|_| "not valid JSON")?, key),
    }
}

fn of_file(config: &Value, key: &str) -> std::result::Result<Option<Value>, &'static str> {
    let Some(entry) = config["auths"].as_object().and_then(|auths| under(auths, key)) else { return Ok(None) };
    if !text(entry, "/identitytoken").is_empty() {
        return Ok(Some(json!({ "identitytoken": text(entry, "/identitytoken"), "serveraddress": key })));
    }
    if !text(entry, "/registrytoken").is_empty() {
        return Ok(Some(json!({ "registrytoken": text(entry, "/registrytoken"), "serveraddress": key })));
    }
    if text(entry, "/auth").is_empty() {
        let (username, password) = (text(entry, "/username"), text(entry, "/password"));
        let auth = json!({ "username": username, "password": password, "serveraddress": key });
        return Ok((!username.is_empty()).then_some(auth));
    }
    let decoded = STANDARD.decode(text(entry, "/auth")).ok().and_then(|bytes| String::from_utf8(bytes).ok());
    let decoded = decoded.ok_or("invalid base64")?;
    let (username, password) = decoded.split_once(':').ok_or("not USER:PASSWORD")?;
    let password = password.trim_end_matches('\0');
    Ok(Some(json!({ "username": username, "password": password, "serveraddress": key })))
}

fn of_helper(answer: &Value, key: &str) -> Result<Value> {
    let mut answer = answer.clone();
    config_file::respell(&mut answer, &["Username", "Secret"]);
    let (username, secret) = (text(&answer, "/Username"), text(&answer, "/Secret"));
    Ok(match username {
        TOKEN_USER => json!({ "identitytoken": secret, "serveraddress": key }),
        _ => json!({ "username": username, "password": secret, "serveraddress": key }),
    })
}

/// Keeps credentials (API `AuthConfig`) for a registry. Says where, when that is a file anybody with its rights can read.
pub async fn keep(server: &str, auth: &Value) -> Result<Option<std::path::PathBuf>> {
    let (key, config) = (key(server), config_file::read()?.map(|(_, config)| config).unwrap_or_default());
    let (username, token) = (text(auth, "/username"), text(auth, "/identitytoken"));
    if let Some(helper) = helper(&config, key) {
        let (username, secret) =
            if token.is_empty() { (username, text(auth, "/password")) } else { (TOKEN_USER, token) };
        let kept = json!({ "ServerURL": key, "Username": username, "Secret": secret });
        Helper::named(helper)?.run("store", &kept.to_string()).await?;
        // Docker, too, notes in the file for which registries there are some.
        return config_file::change(|config| put(config, key, json!({}))).map(|_| None);
    }
    let entry = match token {
        "" => json!({ "auth": STANDARD.encode(format!("{username}:{}", text(auth, "/password"))) }),
        token => json!({ "auth": STANDARD.encode(format!("{username}:")), "identitytoken": token }),
    };
    config_file::change(|config| put(config, key, entry)).map(Some)
}

fn put(config: &mut Map<String, Value>, key: &str, entry: Value) {
    let auths = config.entry("auths").or_insert_with(|| json!({}));
    if !auths.is_object() {
        *auths = json!({});
    }
    auths[key] = entry;
}

/// Forgets the credentials for a registry, under whatever name they are. None being there is fine.
pub async fn forget(server: &str) -> Result<()> {
    let Some((_, config)) = config_file::read()? else { return Ok(()) };
    let key = key(server);
    if let Some(helper) = helper(&config, key) {
        Helper::named(helper)?.run("erase", key).await?;
    }
    if config["auths"].as_object().is_none_or(|auths| under(auths, key).is_none()) {
        return Ok(());
    }
    let remove = |config: &mut Map<String, Value>| {
        if let Some(auths) = config.get_mut("auths").and_then(Value::as_object_mut) {
            auths.retain(|known, _| self::key(known) != key);
        }
    };
    config_file::change(remove).map(drop)
}

/// A program that keeps credentials.
struct Helper(String);

impl Helper {
    fn named(name: &str) -> Result<Self> {
        match name.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.')) {
            true => Ok(Self(format!("docker-credential-{name}"))),
            false => Err(CliError::usage(format!(
                "invalid credential helper name \"{name}\": use only letters, digits, '-', '_' and '.'"
            ))),
        }
    }

    /// Its answer, or none when it has no credentials. What it is given and says never is in an error, but for its words
    /// on a failure, which are for people.
    async fn run(&self, action: &str, input: &str) -> Result<Option<Value>> {
        let failed = |why: String| CliError::usage(format!("{} {action}: {why}", self.0));
        let mut spawned = Err(std::io::ErrorKind::NotFound.into());
        for suffix in crate::platform::PROGRAM_SUFFIXES {
            let mut command = Command::new(format!("{}{suffix}", self.0));
            command.arg(action).stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
            spawned = spawned.or_else(|_| command.spawn());
        }
        let mut child = spawned.map_err(|error| failed(error.to_string()))?;
        let (stdin, stdout) = (child.stdin.take(), child.stdout.take());
        let talk = async {
            if let Some(mut stdin) = stdin {
                // One that does not read has its reasons, which its answer tells.
                let _ = stdin.write_all(input.as_bytes()).await;
            }
            let mut answer = Vec::new();
            if let Some(stdout) = stdout {
                stdout.take(ANSWER_BYTES_MAX).read_to_end(&mut answer).await?;
            }
            Ok::<_, std::io::Error>((answer, child.wait().await?))
        };
        let talked = tokio::time::timeout(HELPER_TIME_MAX, talk).await;
        let talked = talked.map_err(|_| failed(format!("no response within {} s", HELPER_TIME_MAX.as_secs())))?;
        let (answer, status) = talked.map_err(|error| failed(error.to_string()))?;
        if !status.success() {
            let words = String::from_utf8_lossy(&answer).trim().to_owned();
            return match words.contains("credentials not found") {
                true => Ok(None),
                false => Err(failed(if words.is_empty() { status.to_string() } else { words })),
            };
        }
        if action != "get" {
            return Ok(None);
        }
        serde_json::from_slice(&answer).map(Some).map_err(|_| failed("its output is not valid JSON".to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_registry_has_one_key_however_it_is_written() {
        for (server, expected) in [
            ("", DEFAULT_KEY),
            ("docker.io", DEFAULT_KEY),
            ("https://index.docker.io/v1/", DEFAULT_KEY),
            ("host:5000", "host:5000"),
            ("https://host:5000/v2/", "host:5000"),
        ] {
            assert_eq!(key(server), expected, "{server}");
        }
    }

    #[test]
    fn credentials_are_found_by_registry() {
        let config = json!({"auths": {"https://host:5000/v1/": {"auth": STANDARD.encode("me:secret")}, "x": {}}});
        let found = of_file(&config, "host:5000").ok().flatten().unwrap_or_default();
        assert_eq!(found, json!({"username": "me", "password": "secret", "serveraddress": "host:5000"}));
        assert_eq!(of_file(&config, DEFAULT_KEY), Ok(None));
        assert_eq!(of_file(&config, "x"), Ok(None));
        assert!(of_file(&json!({"auths": {"x": {"auth": "?"}}}), "x").is_err());
    }

    #[test]
    fn a_registry_s_own_helper_counts_more_than_that_of_all() {
        let config = json!({"credsStore": "pass", "credHelpers": {"host:5000": "own"}});
        assert_eq!((helper(&config, "host:5000"), helper(&config, "other")), (Some("own"), Some("pass")));
        assert_eq!(helper(&json!({"credsStore": ""}), "x"), None);
        assert!(Helper::named("../x").is_err());
    }
}
