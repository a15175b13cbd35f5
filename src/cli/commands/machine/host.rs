//! A host that was named on the command line, and what is installed and running on it.

use super::release::{Format, Wanted};
use super::shell::Shell;
use crate::client::ssh::Target;
use crate::error::{CliError, Result};
use crate::json::{int, text};
use serde_json::Value;
use std::collections::BTreeMap;

pub struct Machine {
    /// As the user wrote it.
    pub name: String,
    pub shell: Shell,
    pub facts: Facts,
}

/// The output of the step `probe`.
#[derive(Debug, Default)]
pub struct Facts {
    /// `uname -sm`.
    pub platform: String,
    pub hostname: String,
    pub boot_id: String,
    pub has_systemd: bool,
    /// swarm-containers.service is active, so containers may be running even if the daemon is not.
    pub has_containers_unit: bool,
    /// The default data directory holds the identity of a node.
    pub has_identity: bool,
    /// The node of a removal that was interrupted.
    pub leaving: Option<String>,
    /// `script` or `package`.
    pub installer: Option<String>,
    /// The path of the installed `swarm`.
    pub binary: Option<String>,
    /// The format of the distribution's packages, if swarm is published in it.
    pub native_format: Option<Format>,
    /// The format of the package that owns the installed binary, if one does.
    pub installed_format: Option<Format>,
    /// systemd runs the daemon, and can restart it without stopping its containers.
    pub is_restartable: bool,
    pub reads_token_from_stdin: bool,
    /// `GET /info`, if a daemon is running.
    pub info: Option<Value>,
}

impl Facts {
    pub async fn read(shell: &Shell) -> Result<Self> {
        let output = shell.run(&["probe"], b"").await?;
        let values: BTreeMap<&str, &str> = output.lines().filter_map(|line| line.split_once('=')).collect();
        let get = |key: &str| values.get(key).map(|value| crate::output::escape::line(value).into_owned());
        let info = values.get("info").map(|info| serde_json::from_str(info)).transpose();
        let package_format =
            |key: &str| [Format::Deb, Format::Rpm].into_iter().find(|it| values.get(key) == Some(&it.name()));
        Ok(Self {
            platform: get("platform").unwrap_or_default(),
            hostname: get("hostname").unwrap_or_default(),
            boot_id: get("boot").unwrap_or_default(),
            has_systemd: get("systemd").is_some(),
            has_containers_unit: get("containers").is_some(),
            has_identity: get("identity").is_some(),
            leaving: get("leaving"),
            installer: get("installer"),
            binary: get("binary"),
            native_format: package_format("native"),
            installed_format: package_format("format"),
            is_restartable: get("restartable").is_some(),
            reads_token_from_stdin: get("recent").is_some(),
            info: info.map_err(|error| CliError::usage(format!("cannot read the output of swarm info: {error}")))?,
        })
    }

    /// A new host prefers its distribution's format. An installation keeps the format that it has.
    pub fn wanted(&self) -> Wanted {
        let formats = match self.binary {
            None => self.native_format.into_iter().chain([Format::Tarball]).collect(),
            Some(_) => vec![self.installed_format.unwrap_or(Format::Tarball)],
        };
        Wanted { platform: self.platform.clone(), formats }
    }

    /// The host's node ID, if it is in a cluster. Fails if it is in one but cannot say which.
    pub fn node(&self) -> Result<Option<&str>> {
        let Some(info) = &self.info else {
            let hint =
                "start it with \"systemctl enable --now swarm\" there (after installing swarm, if it was removed)";
            let stopped = CliError::hinted("the host has the state of a cluster, but its daemon is not running", hint);
            return if self.has_identity { Err(stopped) } else { Ok(None) };
        };
        match (text(info, "/Swarm/NodeID"), text(info, "/Swarm/LocalNodeState")) {
            ("", "inactive") => Ok(None),
            ("", state) => Err(CliError::hinted(
                format!("the host's cluster membership is in the state {state:?}"),
                "see \"swarm info\" there",
            )),
            (id, _) => Ok(Some(id)),
        }
    }

    /// The number of containers that uninstalling would stop. Fails if there may be some and no daemon can say.
    pub fn containers(&self) -> Result<i64> {
        match &self.info {
            Some(info) => Ok(int(info, "/ContainersRunning") + int(info, "/ContainersPaused")),
            None if self.has_containers_unit => Err(CliError::hinted(
                "the host's daemon does not respond, and containers may still be running",
                "start it with \"systemctl start swarm\" there; it must listen on its default socket",
            )),
            None => Ok(0),
        }
    }
}

/// Reads `[ssh://][USER@]HOST[:PORT]`. ssh substitutes both names into `ProxyCommand` and `Match exec`, which a shell
/// runs, so they may hold nothing that a shell interprets.
pub fn parse_target(name: &str) -> Result<Target> {
    let text = name.strip_prefix("ssh://").unwrap_or(name);
    let is_plain = text.chars().all(|c| c.is_ascii_alphanumeric() || "._-@:[]".contains(c));
    let target = Target::parse(text).ok().filter(|target| {
        is_plain && target.to_string() == format!("ssh://{text}") && !target.destination().concat().contains(['[', ']'])
    });
    target.filter(|_| !text.starts_with('@')).ok_or_else(|| {
        CliError::flag(format!("invalid host {name:?}: use [USER@]HOST[:PORT], with an IPv6 address in brackets"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_host_is_never_an_option_or_shell_syntax() {
        let words = |name| parse_target(name).map(|target| target.destination().join(" ")).ok();
        assert_eq!(words("web-1.example").as_deref(), Some("-- web-1.example"));
        assert_eq!(words("ssh://me@corp@[fd00::1]:2222").as_deref(), Some("-l me@corp -p 2222 -- fd00::1"));
        for wrong in [
            "", "@a", "a@", "-v", "-l@a", "me@-F", "a b", "a;b", "$(a)", "`a`@b", "a'b", "a\n", "a/run/x", "a:x",
            "a:70000", "me:pw@a", "[::1]x", "a[bc]", "fd00::1", "%h",
        ] {
            assert_eq!(words(wrong), None, "{wrong:?}");
        }
    }

    #[test]
    fn a_stopped_daemon_does_not_mean_that_no_container_runs() {
        assert_eq!(Facts::default().containers().unwrap(), 0);
        let stopped = Facts { has_containers_unit: true, ..Facts::default() };
        assert!(stopped.containers().is_err());
        let info = Some(json!({ "ContainersRunning": 2, "ContainersPaused": 1 }));
        assert_eq!(Facts { info, ..stopped }.containers().unwrap(), 3);
    }

    #[test]
    fn a_host_is_free_only_if_nothing_suggests_a_membership() {
        let running = |id: &str, state: &str| Facts {
            info: Some(json!({ "Swarm": { "NodeID": id, "LocalNodeState": state } })),
            ..Facts::default()
        };
        assert_eq!(Facts::default().node().unwrap(), None);
        assert_eq!(running("", "inactive").node().unwrap(), None);
        assert_eq!(running("n1", "locked").node().unwrap(), Some("n1"));
        assert!(running("", "error").node().is_err());
        assert!(Facts { has_identity: true, ..Facts::default() }.node().is_err());
    }
}
