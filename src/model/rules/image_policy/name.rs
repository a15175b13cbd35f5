//! Image names and patterns in a normal form, so that no other spelling of a name escapes its rule.
//!
//! Patterns match repositories only. A tag cannot be part of one: `app:any@sha256:...` runs the digest whatever the tag.

use crate::distribution::is_image_id;
use crate::spec::is_reference;
use crate::store::images::{has_prefix, id_prefix};
use std::net::Ipv6Addr;

/// The pattern that matches every image.
pub(super) const ANY: &str = "*";
const HUB: &str = "docker.io";
const HUB_ALIASES: [&str; 3] = ["index.docker.io", "registry-1.docker.io", "registry.hub.docker.com"];
/// Characters of a rejected pattern that an error repeats.
const SHOWN_MAX: usize = 300;

/// Why a pattern is not valid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PatternError {
    #[error("invalid pattern {pattern:?}: a pattern covers all tags and digests of a repository, so leave them out")]
    Tagged { pattern: String },
    #[error("invalid pattern {pattern:?}: it names a registry; use \"{pattern}/*\" for all of its images")]
    Registry { pattern: String },
    #[error(
        "invalid pattern {pattern:?}: use a repository (registry.example/app), a prefix (registry.example/team/*) or *"
    )]
    Malformed { pattern: String },
}

/// Whether `text` is an image reference or an image ID.
pub fn is_image(text: &str) -> bool {
    is_reference(text) || is_image_id(text)
}

fn is_registry(first: &str) -> bool {
    first.contains(['.', ':']) || first == "localhost" || first.bytes().any(|byte| byte.is_ascii_uppercase())
}

/// In lower case, without the default ports, and with one name for Docker Hub.
fn normal_registry(registry: &str) -> String {
    let registry = registry.to_ascii_lowercase();
    let with_port = registry.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse::<u16>().ok()?)));
    let (host, port) = with_port.unwrap_or((&registry, 443));
    let address = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')?.parse::<Ipv6Addr>().ok());
    let host = address.map_or_else(|| host.to_owned(), |address| format!("[{address}]"));
    match port {
        80 | 443 if HUB_ALIASES.contains(&host.as_str()) => HUB.to_owned(),
        80 | 443 if is_registry(&host) => host,
        // Without a port it would read as an account on Docker Hub.
        80 | 443 => format!("{host}:443"),
        _ => format!("{host}:{port}"),
    }
}

/// The normalised repository of an image, as in `docker.io/library/redis`. `None` for an image ID.
pub fn repository(image: &str) -> Option<String> {
    if is_image_id(image) {
        return None;
    }
    let name = image.split_once('@').map_or(image, |(name, _)| name);
    let name = name.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')).map_or(name, |(name, _)| name);
    let (registry, path) = name.split_once('/').filter(|(first, _)| is_registry(first)).unwrap_or((HUB, name));
    let registry = normal_registry(registry);
    let library = if registry == HUB && !path.contains('/') { "library/" } else { "" };
    Some(format!("{registry}/{library}{path}"))
}

/// The normal form of a pattern.
pub fn parse_pattern(text: &str) -> Result<String, PatternError> {
    let pattern = text.chars().take(SHOWN_MAX).collect();
    if text == ANY {
        return Ok(pattern);
    }
    // Two components stand for the wildcard, so that `docker.io/*` does not become `docker.io/library/*`.
    let name = text.strip_suffix("/*").map_or_else(|| text.to_owned(), |prefix| format!("{prefix}/x/x"));
    let last = name.rsplit('/').next().unwrap_or_default();
    let is_host = |host: &str| host.contains('.') || host == "localhost";
    if !name.contains('/') && is_host(name.split(':').next().unwrap_or_default()) && is_reference(&format!("{name}/x"))
    {
        return Err(PatternError::Registry { pattern });
    }
    if last.contains([':', '@']) && !name.contains("://") {
        return Err(PatternError::Tagged { pattern });
    }
    let Some(normal) = repository(&name).filter(|_| is_reference(&name)) else {
        return Err(PatternError::Malformed { pattern });
    };
    Ok(match normal.strip_suffix("x/x").filter(|_| name != text) {
        Some(prefix) => format!("{prefix}*"),
        None => normal,
    })
}

pub(super) fn matches(pattern: &str, repository: &str) -> bool {
    pattern.strip_suffix('*').map_or(pattern == repository, |prefix| repository.starts_with(prefix))
}

/// Of the patterns that match one repository, no two have the same.
pub(super) fn specificity(pattern: &str) -> (bool, usize) {
    (!pattern.ends_with('*'), pattern.len())
}

/// The names under which a container uses the image `id`: the one that it asked for, or, if it asked by ID, all the
/// `names` that the image has on the node.
pub fn names_in_use(requested: &str, id: &str, names: impl IntoIterator<Item = String>) -> Vec<String> {
    match id_prefix(requested).is_some_and(|digits| has_prefix(id, digits)) {
        true => names.into_iter().collect(),
        false => vec![requested.to_owned()],
    }
}
