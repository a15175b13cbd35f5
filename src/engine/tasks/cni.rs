//! Runs the plugins of a CNI configuration for a task (Container Network Interface, specification 1.0).
//!
//! Each attachment is saved before its first plugin runs, so that DEL can follow after a crash or a reboot.

use super::{EngineError, container_id};
use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::ffi::OsString;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use swarm_core::TaskId;
use swarm_core::model::Subnet;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::Command;

const CONFIGS: &str = "/etc/cni/net.d";
const PLUGINS: &str = "/opt/cni/bin:/usr/lib/cni:/usr/libexec/cni";
const CALL_TIMEOUT: Duration = Duration::from_secs(30);
const OUTPUT_BYTES_MAX: u64 = 1 << 20;

#[derive(Clone, Debug)]
pub struct Cni {
    records: PathBuf,
    configs: PathBuf,
    plugins: OsString,
    timeout: Duration,
}

#[derive(Serialize, Deserialize)]
struct Attachment {
    /// The configuration of each plugin, with the network's name and version.
    plugins: Vec<Value>,
    interface: String,
    netns: PathBuf,
    result: Option<Value>,
}

impl Cni {
    /// Saves its records in `records`. The variables `NETCONFPATH` and `CNI_PATH` replace the usual directories.
    pub fn new(records: PathBuf) -> Self {
        let or = |name, usual: &str| std::env::var_os(name).unwrap_or_else(|| usual.into());
        Self {
            records,
            configs: or("NETCONFPATH", CONFIGS).into(),
            plugins: or("CNI_PATH", PLUGINS),
            timeout: CALL_TIMEOUT,
        }
    }

    /// The tasks that have an attachment.
    pub(super) fn tasks(&self) -> Vec<TaskId> {
        let entries = std::fs::read_dir(&self.records).into_iter().flatten().flatten();
        entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect()
    }

    /// Returns the addresses that the plugins gave the interface, IPv4 first. After an error, [`Self::delete`] cleans up.
    pub(super) async fn add(
        &self,
        task: TaskId,
        name: &str,
        interface: &str,
        netns: &Path,
    ) -> Result<Vec<(IpAddr, Subnet)>, EngineError> {
        let failed = |reason: String| EngineError(format!("CNI configuration {name}: {reason}"));
        let plugins = self.configuration(name).map_err(failed)?;
        let mut attachment =
            Attachment { plugins, interface: interface.to_owned(), netns: netns.to_owned(), result: None };
        let earlier = self.load(task).map_err(failed)?;
        let save = |attachment: &Attachment| self.save(task, earlier.iter().chain([attachment])).map_err(failed);
        save(&attachment)?;
        for index in 0..attachment.plugins.len() {
            let output = self.call("ADD", task, &attachment, index).await.map_err(failed)?;
            let result =
                serde_json::from_slice(&output).map_err(|_| failed("a plugin's result is not JSON".to_owned()))?;
            attachment.result = Some(result);
        }
        save(&attachment)?;
        let mut addresses: Vec<_> =
            attachment.result.iter().flat_map(|it| it["ips"].as_array()).flatten().filter_map(address).collect();
        addresses.sort_by_key(|(address, _)| address.is_ipv6());
        if addresses.is_empty() {
            Err(failed("it gave the task no address; add an ipam section".to_owned()))
        } else {
            Ok(addresses)
        }
    }

    /// What fails stays on record, and is tried again when the daemon starts.
    pub(super) async fn delete(&self, task: TaskId) {
        let attachments = match self.load(task) {
            Ok(attachments) => attachments,
            Err(error) => return tracing::warn!(%task, error, "the task's CNI attachments were not released"),
        };
        let mut is_clean = !attachments.is_empty();
        for attachment in &attachments {
            for index in (0..attachment.plugins.len()).rev() {
                if let Err(error) = self.call("DEL", task, attachment, index).await {
                    tracing::warn!(%task, error, "a CNI plugin failed to release the task's network");
                    is_clean = false;
                }
            }
        }
        if is_clean && let Err(error) = std::fs::remove_file(self.records.join(task.to_string())) {
            tracing::warn!(%task, %error, "failed to remove the record of a CNI attachment");
        }
    }

    fn load(&self, task: TaskId) -> Result<Vec<Attachment>, String> {
        let path = self.records.join(task.to_string());
        let read = fsutil::if_present(std::fs::read(&path).and_then(|json| Ok(serde_json::from_slice(&json)?)));
        read.map(Option::unwrap_or_default).map_err(|error| format!("cannot read {}: {error}", path.display()))
    }

    fn save<'a>(&self, task: TaskId, attachments: impl Iterator<Item = &'a Attachment>) -> Result<(), String> {
        let (path, text) = (self.records.join(task.to_string()), json!(Vec::from_iter(attachments)).to_string());
        let saved =
            std::fs::create_dir_all(&self.records).and_then(|()| pki::write_private_file(&path, text.as_bytes()));
        saved.map_err(|error| format!("cannot write {}: {error}", path.display()))
    }

    /// The plugins of the first file, by its name, that defines the network `name`.
    fn configuration(&self, name: &str) -> Result<Vec<Value>, String> {
        let entries = std::fs::read_dir(&self.configs).into_iter().flatten().flatten().map(|entry| entry.path());
        let is_config =
            |path: &PathBuf| path.extension().is_some_and(|it| it == "conf" || it == "conflist" || it == "json");
        let (mut paths, mut unread) = (entries.filter(is_config).collect::<Vec<_>>(), String::new());
        paths.sort();
        for path in paths {
            let bytes = std::fs::read(&path).map_err(|error| error.to_string());
            let parse = |bytes: Vec<u8>| {
                serde_json::from_str::<Value>(&swarm_core::text::decode_lossy(&bytes)).map_err(|it| it.to_string())
            };
            match bytes.and_then(parse) {
                Ok(network) if network["name"] == name => return plugins_of(&network),
                Ok(_) => {}
                Err(error) => unread = format!("; {} cannot be read: {error}", path.display()),
            }
        }
        Err(format!("no file in {} on this node has that name{unread}", self.configs.display()))
    }

    async fn call(
        &self,
        command: &str,
        task: TaskId,
        attachment: &Attachment,
        index: usize,
    ) -> Result<Vec<u8>, String> {
        let mut input = attachment.plugins[index].clone();
        if let Some(result) = &attachment.result {
            input["prevResult"] = result.clone();
        }
        let kind = input["type"].as_str().unwrap_or_default();
        let program = std::env::split_paths(&self.plugins).map(|dir| dir.join(kind)).find(|path| path.is_file());
        let program = program.ok_or_else(|| format!("plugin {kind} is not in {}", self.plugins.display()))?;
        let mut plugin = Command::new(program);
        plugin.env("CNI_COMMAND", command).env("CNI_CONTAINERID", container_id(task)).env("CNI_PATH", &self.plugins);
        plugin.env("CNI_IFNAME", &attachment.interface);
        plugin.env("CNI_NETNS", if attachment.netns.exists() { &attachment.netns } else { Path::new("") });
        plugin.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).kill_on_drop(true);
        let run = async {
            let (mut child, mut output) = (plugin.spawn()?, Vec::new());
            if let Some((mut stdin, stdout)) = child.stdin.take().zip(child.stdout.take()) {
                // A plugin that fails may not read its input, and says why on its output.
                let _ = stdin.write_all(input.to_string().as_bytes()).await;
                drop(stdin);
                stdout.take(OUTPUT_BYTES_MAX).read_to_end(&mut output).await?;
            }
            std::io::Result::Ok((child.wait().await?, output))
        };
        match tokio::time::timeout(self.timeout, run).await {
            Ok(Ok((status, output))) if status.success() => Ok(output),
            Ok(Ok((status, output))) => {
                let error: Value = serde_json::from_slice(&output).unwrap_or_default();
                Err(format!(
                    "plugin {kind} failed: {}",
                    error["msg"].as_str().map_or(status.to_string(), str::to_owned)
                ))
            }
            Ok(Err(error)) => Err(format!("cannot run plugin {kind}: {error}")),
            Err(_) => Err(format!("plugin {kind} did not finish within {} s", self.timeout.as_secs())),
        }
    }
}

fn plugins_of(network: &Value) -> Result<Vec<Value>, String> {
    let listed = network["plugins"].as_array().map_or(std::slice::from_ref(network), Vec::as_slice);
    let complete = |plugin: &Value| {
        plugin["type"].as_str().filter(|kind| !kind.contains('/')).ok_or("a plugin has no valid type")?;
        let mut plugin = plugin.clone();
        (plugin["name"], plugin["cniVersion"]) = (network["name"].clone(), network["cniVersion"].clone());
        Ok(plugin)
    };
    listed.iter().map(complete).collect()
}

fn address(entry: &Value) -> Option<(IpAddr, Subnet)> {
    let net: IpNet = entry["address"].as_str()?.parse().ok()?;
    let gateway = entry["gateway"].as_str().and_then(|text| text.parse().ok()).unwrap_or(net.network());
    Some((net.addr(), Subnet { net: net.trunc(), gateway }))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A plugin that logs its command and then runs `script`.
    fn with_plugin(dir: &Path, script: &str) -> Cni {
        let log = dir.join("log");
        let text =
            format!("#!/bin/sh\necho $CNI_COMMAND >> {}\n[ $CNI_COMMAND = DEL ] && exit\n{script}\n", log.display());
        // Written by another process: one of this process's threads may fork while the file is open for writing.
        let write = r#"printf %s "$1" > "$2" && chmod +x "$2""#;
        let written = std::process::Command::new("sh").args(["-c", write, "sh", &text]).arg(dir.join("fake")).status();
        assert!(written.unwrap().success());
        std::fs::write(dir.join("a.conf"), "\u{feff}{\"name\": \"lan\", \"type\": \"fake\"}\r\n").unwrap();
        Cni { records: dir.join("records"), configs: dir.into(), plugins: dir.into(), timeout: Duration::from_secs(2) }
    }

    #[tokio::test]
    async fn whatever_a_plugin_does_it_is_told_to_delete_also_by_a_later_daemon() {
        for (script, expected) in [
            (r#"echo '{"ips": [{"address": "10.9.0.5/24"}]}'"#, "10.9.0.5"),
            (r#"echo '{"msg": "no range left"}'; exit 1"#, "no range left"),
            ("echo nonsense", "not JSON"),
            ("exec sleep 60", "did not finish within 2 s"),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let added = with_plugin(dir.path(), script).add(TaskId(7), "lan", "eth0", dir.path()).await;
            assert!(format!("{added:?}").contains(expected), "{added:?}");
            let later = with_plugin(dir.path(), script);
            assert_eq!(later.tasks(), [TaskId(7)]);
            later.delete(TaskId(7)).await;
            assert_eq!(std::fs::read_to_string(dir.path().join("log")).unwrap(), "ADD\nDEL\n");
            assert!(later.tasks().is_empty());
        }
    }
}
