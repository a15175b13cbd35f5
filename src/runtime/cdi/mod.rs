//! Devices as their vendors describe them: what a container needs to use a GPU, say, is more than its node in `/dev`.
//!
//! Owns the reading of descriptions and what they change in a container's specification. Called by the agent before it
//! makes a container. Source: Container Device Interface 0.7 (cncf-tags/container-device-interface, SPEC.md).

mod yaml;

use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;
use std::io::Read;
use std::path::{Path, PathBuf};

use crate::spec::{ContainerSpec, Device, HookStage, Mount, MountKind, Propagation, RuntimeHook};

/// Where descriptions are; what is in a later directory counts before what is in an earlier one.
pub const DIRECTORIES: [&str; 2] = ["/etc/cdi", "/var/run/cdi"];
/// Bytes of one description; that of a host with eight GPUs has some 50 KiB.
const FILE_BYTES_MAX: u64 = 4 << 20;
/// Files looked at in one directory: a host has one for each vendor.
const FILES_MAX: usize = 1_000;

/// Why a device cannot be given. The specification may have been changed in part.
#[derive(Debug, thiserror::Error)]
pub enum CdiError {
    /// No description has it. `broken`: files that could not be read, each with the reason.
    #[error("CDI device {name} not found in {looked}{broken}")]
    Unknown { name: String, looked: String, broken: String },
    /// Two files of one directory describe it.
    #[error("CDI device {name} is defined twice: in {one} and in {other}")]
    Twice { name: String, one: PathBuf, other: PathBuf },
    /// It asks for something that is not known here.
    #[error("CDI device {name} needs {what}, which is not supported")]
    Unsupported { name: String, what: String },
}

/// All descriptions of a host.
#[derive(Debug, Default)]
pub struct Descriptions {
    looked: Vec<String>,
    files: Vec<Description>,
    broken: Vec<String>,
}

#[derive(Debug)]
struct Description {
    path: PathBuf,
    /// Number of its directory: the highest counts.
    rank: usize,
    content: Content,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Content {
    /// `nvidia.com/gpu`
    kind: String,
    devices: Vec<Named>,
    #[serde(default)]
    container_edits: Edits,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Named {
    name: String,
    #[serde(default)]
    container_edits: Edits,
}

/// Fields beyond these are refused where they are asked for: a device that lacks a part does not work.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Edits {
    env: Vec<String>,
    device_nodes: Vec<Node>,
    mounts: Vec<Bind>,
    hooks: Vec<Hook>,
    #[serde(alias = "additionalGIDs")]
    additional_gids: Vec<u32>,
    #[serde(flatten)]
    others: BTreeMap<String, Value>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Node {
    path: PathBuf,
    host_path: Option<PathBuf>,
    file_mode: Option<u32>,
    permissions: String,
    uid: Option<u32>,
    gid: Option<u32>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Bind {
    host_path: PathBuf,
    container_path: PathBuf,
    #[serde(rename = "type")]
    kind: String,
    options: Vec<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Hook {
    hook_name: String,
    path: PathBuf,
    args: Vec<String>,
    env: Vec<String>,
    timeout: Option<i64>,
}

impl Descriptions {
    /// Reads those of these directories. A file that cannot be read is no reason against a device of another.
    pub fn read(directories: &[&Path]) -> Self {
        let mut out = Self::default();
        for (rank, directory) in directories.iter().enumerate() {
            out.looked.push(directory.display().to_string());
            let Ok(entries) = std::fs::read_dir(directory) else { continue };
            let mut paths: Vec<PathBuf> = entries.flatten().take(FILES_MAX).map(|entry| entry.path()).collect();
            paths.sort();
            for path in paths {
                let known = path.extension().is_some_and(|kind| ["json", "yaml", "yml"].iter().any(|k| kind == *k));
                match known.then(|| content(&path)) {
                    Some(Ok(content)) => out.files.push(Description { path, rank, content }),
                    Some(Err(why)) => out.broken.push(format!("{}: {why}", path.display())),
                    None => {}
                }
            }
        }
        out
    }

    /// The names of all devices.
    pub fn names(&self) -> Vec<String> {
        let of = |file: &Description| {
            let kind = file.content.kind.clone();
            file.content.devices.iter().map(move |device| format!("{kind}={}", device.name)).collect::<Vec<_>>()
        };
        let names: std::collections::BTreeSet<String> = self.files.iter().flat_map(of).collect();
        names.into_iter().collect()
    }

    /// Changes `spec` so that its container has these devices (`nvidia.com/gpu=0`). After its own mounts are in it.
    pub fn give(&self, names: &[String], spec: &mut ContainerSpec) -> Result<(), CdiError> {
        let mut files: Vec<&Path> = Vec::new();
        for name in names {
            let (file, device) = self.find(name)?;
            // What all devices of a file share is given once.
            if !files.contains(&file.path.as_path()) {
                files.push(&file.path);
                file.content.container_edits.apply(name, spec)?;
            }
            device.container_edits.apply(name, spec)?;
        }
        Ok(())
    }

    fn find(&self, name: &str) -> Result<(&Description, &Named), CdiError> {
        let (kind, wanted) = name.split_once('=').unwrap_or((name, ""));
        let of_kind = self.files.iter().filter(|file| file.content.kind == kind);
        let mut found: Vec<(&Description, &Named)> = of_kind
            .filter_map(|file| Some((file, file.content.devices.iter().find(|device| device.name == wanted)?)))
            .collect();
        found.sort_by_key(|(file, _)| std::cmp::Reverse(file.rank));
        match found[..] {
            [] => Err(CdiError::Unknown {
                name: name.to_owned(),
                looked: self.looked.join(" or "),
                broken: self.broken.iter().map(|line| format!("; {line}")).collect(),
            }),
            [(one, _), (other, _), ..] if one.rank == other.rank => {
                Err(CdiError::Twice { name: name.to_owned(), one: one.path.clone(), other: other.path.clone() })
            }
            [found, ..] => Ok(found),
        }
    }
}

fn content(path: &Path) -> Result<Content, String> {
    let mut text = String::new();
    let read = std::fs::File::open(path).and_then(|file| file.take(FILE_BYTES_MAX).read_to_string(&mut text));
    read.map_err(|error| error.to_string())?;
    serde_json::from_value(yaml::read(&text)?).map_err(|error| error.to_string())
}

impl Edits {
    fn apply(&self, device: &str, spec: &mut ContainerSpec) -> Result<(), CdiError> {
        let unsupported = |what: String| CdiError::Unsupported { name: device.to_owned(), what };
        if let Some(other) = self.others.keys().next() {
            return Err(unsupported(other.clone()));
        }
        let name = |entry: &str| entry.split('=').next().unwrap_or_default().to_owned();
        for entry in &self.env {
            spec.process.env.retain(|known| name(known) != name(entry));
            spec.process.env.push(entry.clone());
        }
        for node in &self.device_nodes {
            if node.permissions == "none" {
                return Err(unsupported(format!("{} without permissions", node.path.display())));
            }
            // Devices of one vendor may name a node each; the last counts, as for other runtimes.
            spec.devices.retain(|known| known.container_path != node.path);
            spec.devices.push(Device {
                host_path: node.host_path.clone().unwrap_or_else(|| node.path.clone()),
                container_path: node.path.clone(),
                permissions: node.permissions.clone(),
                mode: node.file_mode,
                uid: node.uid,
                gid: node.gid,
            });
        }
        for mount in &self.mounts {
            let is_bind = matches!(mount.kind.as_str(), "" | "none" | "bind");
            if !is_bind {
                return Err(unsupported(format!("a mount of type {}", mount.kind)));
            }
            let kind = MountKind::Bind { source: mount.host_path.clone(), propagation: Propagation::Rprivate };
            let read_only = mount.options.iter().any(|option| option == "ro");
            // Devices of one vendor may name a library each.
            if !spec.mounts.iter().any(|known| known.target == mount.container_path) {
                spec.mounts.push(Mount { target: mount.container_path.clone(), kind, read_only });
            }
        }
        for hook in &self.hooks {
            let stage = match hook.hook_name.as_str() {
                "prestart" => HookStage::Prestart,
                "createRuntime" => HookStage::CreateRuntime,
                "createContainer" => HookStage::CreateContainer,
                "startContainer" => HookStage::StartContainer,
                other => return Err(unsupported(format!("a hook at stage {other}"))),
            };
            let (path, args, env) = (hook.path.clone(), hook.args.clone(), hook.env.clone());
            spec.hooks.push(RuntimeHook { stage, path, args, env, timeout_s: hook.timeout });
        }
        let groups = self.additional_gids.iter().filter(|gid| **gid != 0).map(u32::to_string);
        spec.process.additional_groups.extend(groups);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GPU: &str = "
cdiVersion: 0.5.0
kind: example.com/gpu
devices:
- name: \"0\"
  containerEdits:
    deviceNodes: [{path: /dev/gpu0, hostPath: /dev/null, permissions: rw}]
- name: all
  containerEdits:
    deviceNodes:
    - path: /dev/gpu0
    - path: /dev/gpuctl
containerEdits:
  env:
  - GPU_VISIBLE=void
  mounts:
  - hostPath: /usr/lib/libgpu.so.1
    containerPath: /usr/lib/libgpu.so.1
    options: [ro, nosuid, nodev, bind]
  hooks:
  - {hookName: createContainer, path: /usr/bin/gpu-hook, args: [gpu-hook, update-ldcache]}
";

    fn described(files: &[(&str, &str)]) -> (tempfile::TempDir, Descriptions) {
        let dir = tempfile::tempdir().expect("temp dir");
        for (name, text) in files {
            let path = dir.path().join(name);
            std::fs::create_dir_all(path.parent().expect("a directory")).expect("mkdir");
            std::fs::write(path, text).expect("write");
        }
        let read = Descriptions::read(&[&dir.path().join("etc"), &dir.path().join("run"), &dir.path().join("none")]);
        (dir, read)
    }

    fn given(descriptions: &Descriptions, names: &[&str]) -> Result<ContainerSpec, String> {
        let mut spec = ContainerSpec::default();
        spec.process.env = vec!["GPU_VISIBLE=all".to_owned(), "A=b".to_owned()];
        let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
        descriptions.give(&names, &mut spec).map(|()| spec).map_err(|error| error.to_string())
    }

    #[test]
    fn a_device_comes_with_all_that_its_description_says_and_what_is_shared_comes_once() {
        let (_dir, descriptions) = described(&[("etc/gpu.yaml", GPU)]);
        let spec = given(&descriptions, &["example.com/gpu=0", "example.com/gpu=all"]).expect("both are known");
        assert_eq!(spec.process.env, ["A=b", "GPU_VISIBLE=void"]);
        let nodes: Vec<_> = spec.devices.iter().map(|device| (&*device.host_path, &*device.permissions)).collect();
        assert_eq!(nodes, [(Path::new("/dev/gpu0"), ""), (Path::new("/dev/gpuctl"), "")], "one at each path");
        assert!(spec.mounts.len() == 1 && spec.mounts[0].read_only, "{:?}", spec.mounts);
        assert_eq!(spec.hooks.len(), 1);
        assert_eq!(spec.hooks[0].stage, HookStage::CreateContainer);
    }

    #[test]
    fn what_is_not_described_or_not_supported_is_named() {
        let json = r#"{"cdiVersion": "0.7.0", "kind": "example.com/net", "devices": [{"name": "a",
            "containerEdits": {"netDevices": [{"hostInterfaceName": "eth9", "name": "eth0"}]}}]}"#;
        let (_dir, descriptions) = described(&[("etc/net.json", json), ("run/bad.json", "{\"kind\": 1}")]);
        let said = given(&descriptions, &["example.com/net=a"]).expect_err("unsupported");
        assert_eq!(said, "CDI device example.com/net=a needs netDevices, which is not supported");
        let said = given(&descriptions, &["example.com/net=b"]).expect_err("unknown");
        assert!(said.starts_with("CDI device example.com/net=b not found in ") && said.contains("bad.json"));
    }

    #[test]
    fn the_later_directory_counts_and_two_files_of_one_contradict_each_other() {
        let other = GPU.replace("/dev/null", "/dev/zero");
        let (_dir, descriptions) = described(&[("etc/gpu.yaml", GPU), ("run/gpu.yaml", &other)]);
        let spec = given(&descriptions, &["example.com/gpu=0"]).expect("known");
        assert_eq!(spec.devices[0].host_path, Path::new("/dev/zero"));
        let (_dir, descriptions) = described(&[("etc/a.yaml", GPU), ("etc/b.yaml", &other)]);
        assert!(given(&descriptions, &["example.com/gpu=0"]).is_err_and(|said| said.contains("is defined twice")));
    }
}
