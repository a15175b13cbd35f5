//! Chooses a manager that responds, among those that a context knows.
//!
//! The choice is made with reads, before the command sends anything, and holds for the whole command. So a write whose
//! connection breaks is never repeated on another manager.

use super::Client;
use super::endpoint::{Endpoint, Host};
use crate::error::{CliError, Result};
use crate::json::text;
use crate::output::warnings::warn;
use futures_util::{StreamExt as _, stream::FuturesUnordered};
use serde::{Deserialize, Serialize};
use std::time::Duration;
use swarm_model::warning::WarningCode;

/// Before the next host is tried beside a silent one. On a terminal, ssh may be waiting for a passphrase.
const HEAD_START: Duration = Duration::from_secs(3);
const HEAD_START_WITH_PROMPTS: Duration = Duration::from_secs(15);
/// For all hosts to respond, after the last one was dialled.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The further hosts of a context.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Fallback {
    /// The ID of their cluster. A host may have been reused for another one since. Empty if a token vouches for them.
    pub cluster: String,
    pub hosts: Vec<String>,
}

/// The commands that mean the same on every manager. `leave` or `volume rm` must never reach another host.
const CLUSTER_COMMANDS: &[&str] = &[
    "audit",
    "backup",
    "build",
    "compose",
    "config",
    "debug",
    "deploy",
    "image build",
    "image outdated",
    "image-policy",
    "join-token",
    "machine",
    "node",
    "notify",
    "port-forward",
    "route",
    "secret",
    "service",
    "stack",
    "status",
    "task",
    "token",
    "ui",
    "volume adopt",
    "volume backup",
    "volume move",
    "volume promote",
    "volume release",
    "volume restore",
    "volume snapshots",
    "volume standbys",
    "volume verify",
];
/// Without an argument, these are about the node that is asked.
const EXCEPTIONS: [&str; 2] = ["node lock", "node ps"];

/// `command` is as in [`crate::Context::command`], and `arguments` are all words of the command line.
pub(crate) fn applies_to(command: &str, arguments: &[std::ffi::OsString]) -> bool {
    let is = |name: &&str| format!("{command} ").starts_with(&format!("swarm {name} "));
    CLUSTER_COMMANDS.iter().any(is)
        && !EXCEPTIONS.iter().any(is)
        && !arguments.iter().any(|it| it == "self" || it.to_string_lossy().ends_with("=self"))
}

/// The cluster of a manager. `None` if the caller's token may not read it.
pub(crate) async fn cluster_of(endpoint: &Endpoint) -> Result<Option<String>> {
    let client = Client::connect(endpoint.clone()).await?;
    match client.get("/swarm").await {
        Ok(swarm) => Ok(Some(text(&swarm, "/ID").to_owned())),
        // A token is valid in one cluster only. Any token can list configs, but only a manager with a quorum responds.
        Err(CliError::Daemon { status: 403, .. }) => {
            client.get_with("/configs", &[("filters", Some(r#"{"name":["-"]}"#))]).await.map(|_| None)
        }
        Err(error) => Err(error),
    }
}

impl Fallback {
    /// `first` with another address. Its credentials only suit the same transport.
    pub(crate) fn endpoint(first: &Endpoint, host: &str) -> Result<Endpoint> {
        let parsed = Host::parse(host, if first.tls.is_some() { 2376 } else { 2375 })?;
        if parsed.is_open() != first.host.is_open() {
            return Err(CliError::usage(format!(
                "{host} and {} cannot share a context: use tcp:// for all or for none",
                first.host
            )));
        }
        Ok(Endpoint { stands_in_for: Some(first.host.clone()), ..first.at(parsed) })
    }

    /// The first manager with a quorum. Failing that, the first host that responds at all, for `swarm status`.
    pub(crate) async fn choose(&self, first: Endpoint) -> Result<Endpoint> {
        let others = self.hosts.iter().map(|host| Self::endpoint(&first, host));
        let all: Vec<Endpoint> = [Ok(first.clone())].into_iter().chain(others).collect::<Result<_>>()?;
        let may_prompt = matches!(first.host, Host::Ssh(_)) && crate::output::prompt::is_possible();
        let head_start = if may_prompt { HEAD_START_WITH_PROMPTS } else { HEAD_START };
        let mut errors: Vec<CliError> = all.iter().map(|_| CliError::usage("no response")).collect();
        let (mut waiting, mut attempts) = (all.iter().enumerate(), FuturesUnordered::new());
        loop {
            attempts.extend(waiting.next().map(|(at, endpoint)| async move { (at, self.check(endpoint, at).await) }));
            let has_response = errors.iter().any(is_response);
            let last_wait = if has_response { 4 * HEAD_START } else { TIMEOUT };
            match tokio::time::timeout(if waiting.len() > 0 { head_start } else { last_wait }, attempts.next()).await {
                Ok(Some((at, Ok(())))) => return Ok(announce(&all, at, &errors[0])),
                Ok(Some((at, Err(error)))) => errors[at] = error,
                Err(_) if waiting.len() > 0 => {}
                Ok(None) | Err(_) => break,
            }
        }
        for (at, endpoint) in all.iter().enumerate().filter(|(at, _)| is_response(&errors[*at])) {
            if at == 0 || self.is_manager_without_quorum(endpoint).await {
                return Ok(announce(&all, at, &errors[0]));
            }
        }
        let lines = all.iter().zip(&errors).map(|(endpoint, error)| format!("\n  {}: {error}", endpoint.host));
        Err(CliError::usage(format!(
            "no manager of this context can be used; nothing was changed{}",
            lines.collect::<String>()
        )))
    }

    async fn check(&self, endpoint: &Endpoint, at: usize) -> Result<()> {
        match cluster_of(endpoint).await? {
            // The context's own host is what the user chose, whatever it has become.
            Some(other) if at > 0 => self.admit(&other, endpoint.token.is_some()),
            Some(_) | None => Ok(()),
        }
    }

    /// A list that was set with a token names no cluster, so only a token can show that a host belongs to it.
    fn admit(&self, cluster: &str, has_token: bool) -> Result<()> {
        match self.cluster.as_str() {
            "" if has_token => Ok(()),
            "" => Err(CliError::usage(
                "the context does not know its cluster; run \"swarm context fallback\" again without a token",
            )),
            own if own == cluster => Ok(()),
            _ => Err(CliError::usage("it belongs to another cluster")),
        }
    }

    async fn is_manager_without_quorum(&self, endpoint: &Endpoint) -> bool {
        let status = async { Client::connect(endpoint.clone()).await?.get("/swarm/status").await };
        status.await.is_ok_and(|status| {
            status["ClusterID"].as_str().is_some_and(|id| self.admit(id, endpoint.token.is_some()).is_ok())
        })
    }
}

fn is_response(error: &CliError) -> bool {
    matches!(error, CliError::Daemon { .. })
}

fn announce(all: &[Endpoint], chosen: usize, first_error: &CliError) -> Endpoint {
    if chosen > 0 {
        warn(WarningCode::ClientSetup, format!("using {} instead of {}: {first_error}", all[chosen].host, all[0].host));
    }
    all[chosen].clone()
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_list_without_a_cluster_needs_a_token() {
        let list = super::Fallback::default();
        assert_eq!([true, false].map(|has_token| list.admit("c1", has_token).is_ok()), [true, false]);
    }

    #[test]
    fn a_command_about_one_host_never_goes_to_another() {
        let applies =
            |command: &str, argument: &str| super::applies_to(&format!("swarm {command}"), &[argument.into()]);
        assert!(applies("deploy", "") && applies("node update", "host2") && applies("volume move", "data"));
        for command in ["leave", "init", "volume rm", "system prune", "rm", "node lock", "buildx", "unlock"] {
            assert!(!applies(command, ""), "{command}");
        }
        assert!(!applies("node update", "self") && !applies("volume move", "--to=self"));
    }
}
