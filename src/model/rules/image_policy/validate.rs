//! Changes to the policy, with their validation and limits.

use super::name::ANY;
use super::{PatternError, parse_pattern};
use crate::model::{AdmissionHook, ImagePolicy, ImageRule};
use std::net::IpAddr;
use std::time::Duration;

/// Every node gets the whole policy at each change.
const RULES_MAX: usize = 100;
const KEYS_MAX: usize = 8;
const URL_BYTES_MAX: usize = 1024;
const TOKEN_BYTES_MAX: usize = 4096;
pub const HOOK_TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);
const HOOK_TIMEOUT_MAX: Duration = Duration::from_secs(60);

/// Why a change was rejected; the policy is unchanged. No variant repeats the URL or the token.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PolicyError {
    #[error(transparent)]
    Pattern(#[from] PatternError),
    #[error("the image policy has no rule for {pattern}")]
    NoSuchRule { pattern: String },
    #[error("the image policy has no admission hook")]
    NoHook,
    #[error("a rule in {mode} mode needs at least one public key (--key)")]
    KeyMissing { mode: &'static str },
    #[error("a rule in {mode} mode checks no signatures, so it takes no keys")]
    KeyUnused { mode: &'static str },
    #[error("too many {what}: the limit is {limit}")]
    TooMany { what: &'static str, limit: usize },
    #[error("the hook's URL must be http(s)://HOST[:PORT][/PATH], of at most {URL_BYTES_MAX} ASCII characters")]
    Url,
    #[error("the hook's URL must have no credentials and no query, because it is displayed; use a token instead")]
    SecretInUrl,
    #[error("the hook's token must be one word of at most {TOKEN_BYTES_MAX} ASCII characters")]
    Token,
    #[error("the hook's token would be sent in clear text: use https, or a loopback address")]
    TokenInClear,
    #[error("the hook's timeout must be between 1ms and {HOOK_TIMEOUT_MAX:?}")]
    Timeout,
}

impl ImagePolicy {
    /// Adds the rule, or replaces the one with its pattern. Without keys, a rule that needs some keeps those it has.
    pub fn set_rule(&mut self, mut rule: ImageRule) -> Result<(), PolicyError> {
        rule.pattern = parse_pattern(&rule.pattern)?;
        let place = self.rules.binary_search_by(|other| other.pattern.cmp(&rule.pattern));
        let (mode, needs_keys) = (rule.mode.name(), rule.mode.checks_signatures());
        if let (Ok(at), true) = (place, needs_keys && rule.keys.is_empty()) {
            rule.keys.clone_from(&self.rules[at].keys);
        }
        rule.keys.sort_by(|a, b| a.der.cmp(&b.der));
        rule.keys.dedup();
        match (rule.keys.len(), place) {
            (0, _) if needs_keys => return Err(PolicyError::KeyMissing { mode }),
            (1.., _) if !needs_keys => return Err(PolicyError::KeyUnused { mode }),
            (keys, _) if keys > KEYS_MAX => return Err(PolicyError::TooMany { what: "keys", limit: KEYS_MAX }),
            (_, Ok(at)) => self.rules[at] = rule,
            (_, Err(at)) if self.rules.len() < RULES_MAX => self.rules.insert(at, rule),
            (_, Err(_)) => return Err(PolicyError::TooMany { what: "rules", limit: RULES_MAX }),
        }
        Ok(())
    }

    pub fn remove_rule(&mut self, pattern: &str) -> Result<(), PolicyError> {
        let pattern = parse_pattern(pattern)?;
        let at = self.rules.iter().position(|rule| rule.pattern == pattern);
        self.rules.remove(at.ok_or(PolicyError::NoSuchRule { pattern })?);
        Ok(())
    }

    /// Sets or replaces the hook. Without patterns it is asked about every image.
    pub fn set_hook(&mut self, mut hook: AdmissionHook) -> Result<(), PolicyError> {
        let is_word = |text: &str, max| text.len() <= max && text.bytes().all(|byte| byte.is_ascii_graphic());
        let (scheme, rest) = hook.url.split_once("://").ok_or(PolicyError::Url)?;
        let authority = rest.split('/').next().unwrap_or_default();
        if authority.contains('@') || rest.contains(['?', '#']) {
            return Err(PolicyError::SecretInUrl);
        }
        let is_authority = crate::spec::is_reference(&format!("{authority}/x"));
        if !matches!(scheme, "http" | "https") || !is_authority || !is_word(&hook.url, URL_BYTES_MAX) {
            return Err(PolicyError::Url);
        }
        if !is_word(hook.token.expose(), TOKEN_BYTES_MAX) {
            return Err(PolicyError::Token);
        }
        if scheme == "http" && !hook.token.expose().is_empty() && !is_loopback(authority) {
            return Err(PolicyError::TokenInClear);
        }
        if !(Duration::from_millis(1)..=HOOK_TIMEOUT_MAX).contains(&hook.timeout) {
            return Err(PolicyError::Timeout);
        }
        if hook.patterns.len() > RULES_MAX {
            return Err(PolicyError::TooMany { what: "patterns", limit: RULES_MAX });
        }
        hook.patterns = match hook.patterns.is_empty() {
            true => vec![ANY.to_owned()],
            false => hook.patterns.iter().map(|pattern| parse_pattern(pattern)).collect::<Result<_, _>>()?,
        };
        self.hook = Some(hook);
        Ok(())
    }

    pub fn remove_hook(&mut self) -> Result<(), PolicyError> {
        self.hook.take().map(drop).ok_or(PolicyError::NoHook)
    }
}

fn is_loopback(authority: &str) -> bool {
    let host = authority.rsplit_once(':').filter(|(_, port)| !port.ends_with(']')).map_or(authority, |(host, _)| host);
    host == "localhost" || host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}
