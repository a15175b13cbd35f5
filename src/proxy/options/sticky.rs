//! Sticky sessions. Every node chooses the same task for a client, and none keeps state for it.

use std::net::IpAddr;

use hyper::header::{COOKIE, HeaderMap, HeaderValue};
use ring::digest::{SHA256, digest};

use crate::protocol::Sticky;
use crate::state::Task;

/// What ties a request to a task.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Affinity {
    /// [`Task::key`], and the task's [`crate::protocol::Backend::canary`] when the cookie was set.
    Cookie { task: u64, canary: u64 },
    /// A hash of the client's address.
    Address(u64),
}

/// The same in every release, or an upgrade would move all sessions.
pub(crate) fn hash(bytes: &[u8]) -> u64 {
    digest(&SHA256, bytes).as_ref().iter().take(8).fold(0, |hash, byte| hash << 8 | u64::from(*byte))
}

impl Affinity {
    pub fn of(sticky: Sticky, service: &str, client: IpAddr, headers: &HeaderMap) -> Option<Self> {
        if sticky == Sticky::Address {
            return Some(Self::Address(hash(client.to_string().as_bytes())));
        }
        let mut cookies = headers.get_all(COOKIE).iter().flat_map(|field| field.as_bytes().split(|byte| *byte == b';'));
        cookies.find_map(|cookie| {
            let value = str::from_utf8(cookie).ok()?.trim().strip_prefix("swarm-")?.strip_prefix(service)?;
            let (task, canary) = value.strip_prefix('=')?.split_once('.')?;
            Some(Self::Cookie { task: u64::from_str_radix(task, 16).ok()?, canary: canary.parse().ok()? })
        })
    }
}

/// The `Set-Cookie` for a request that went to `task`, unless the client has that cookie.
pub(crate) fn cookie(had: Option<Affinity>, service: &str, task: &Task, https: bool) -> Option<HeaderValue> {
    let (key, canary) = (task.key, task.canary());
    // It grants nothing, so requests from other sites may carry it too. Browsers allow that only over HTTPS.
    let scope = if https { "SameSite=None; Secure" } else { "SameSite=Lax" };
    let is_new = had != Some(Affinity::Cookie { task: key, canary });
    is_new.then(|| format!("swarm-{service}={key:x}.{canary}; Path=/; HttpOnly; {scope}"))?.parse().ok()
}
