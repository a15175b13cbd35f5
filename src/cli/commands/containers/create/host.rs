//! Flags about what a container gets of its host: API `HostConfig`.

use super::super::copy::clean;
use crate::commands::common::pairs;
use crate::commands::service::options::capability;
use crate::commands::service::parse;
use crate::error::{CliError, Result};
use crate::json::{list_mut, object_mut, set, set_some};
use crate::units::parse_bytes;
use clap::Args;
use serde_json::{Value, json};
use std::net::IpAddr;

/// Files, rights, namespaces, logs.
#[derive(Debug, Args)]
pub struct HostOptions {
    /// Add an entry to /etc/hosts, NAME:ADDRESS (repeatable)
    #[arg(long = "add-host", value_name = "HOST")]
    hosts: Vec<String>,
    /// Pass an annotation to the OCI runtime, KEY=VALUE (repeatable)
    #[arg(long = "annotation", value_name = "ANNOTATION")]
    annotations: Vec<String>,
    /// Grant a Linux capability (repeatable)
    #[arg(long, value_name = "CAP")]
    cap_add: Vec<String>,
    /// Drop a Linux capability (repeatable)
    #[arg(long, value_name = "CAP")]
    cap_drop: Vec<String>,
    /// Create the container's cgroup under this cgroup
    #[arg(long, value_name = "PATH")]
    cgroup_parent: Option<String>,
    /// Cgroup namespace mode
    #[arg(long, value_name = "MODE", value_parser = ["", "host", "private"])]
    cgroupns: Option<String>,
    /// DNS server to use (repeatable)
    #[arg(long, value_name = "ADDRESS")]
    dns: Vec<IpAddr>,
    /// Resolver option for /etc/resolv.conf (repeatable)
    #[arg(long, alias = "dns-opt", value_name = "OPTION")]
    dns_option: Vec<String>,
    /// DNS search domain (repeatable)
    #[arg(long, value_name = "DOMAIN")]
    dns_search: Vec<String>,
    /// Supplementary group for the container's user (repeatable)
    #[arg(long, value_name = "GROUP")]
    group_add: Vec<String>,
    /// Run an init process as PID 1 to forward signals and reap zombies
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    init: Option<bool>,
    /// IPC namespace: private, shareable, none, host or container:NAME
    #[arg(long, value_name = "MODE")]
    ipc: Option<String>,
    /// Isolation technology (only "default" is supported)
    #[arg(long, value_name = "TECHNOLOGY")]
    isolation: Option<String>,
    /// Log driver
    #[arg(long, value_name = "DRIVER")]
    log_driver: Option<String>,
    /// Log driver option, KEY=VALUE (repeatable)
    #[arg(long, value_name = "OPTION")]
    log_opt: Vec<String>,
    /// Mount a volume, host path or tmpfs: type=TYPE,source=SOURCE,target=PATH (repeatable)
    #[arg(long = "mount", value_name = "MOUNT")]
    mounts: Vec<String>,
    /// OOM score adjustment, -1000 to 1000; higher is killed sooner when the host runs out of memory
    #[arg(long, value_name = "N")]
    oom_score_adj: Option<i64>,
    /// PID namespace to share: host or container:NAME
    #[arg(long, value_name = "MODE")]
    pid: Option<String>,
    /// Grant all capabilities and access to all host devices
    #[arg(long)]
    privileged: bool,
    /// Make the root filesystem read-only
    #[arg(long)]
    read_only: bool,
    /// Restart policy: no, on-failure[:N], always or unless-stopped
    #[arg(long, value_name = "POLICY")]
    pub restart: Option<String>,
    /// Remove the container and its anonymous volumes when it exits
    #[arg(long = "rm")]
    pub remove: bool,
    /// OCI runtime that runs the container
    #[arg(long, value_name = "NAME")]
    runtime: Option<String>,
    /// Security option, such as no-new-privileges or seccomp=FILE (repeatable)
    #[arg(long, value_name = "OPTION")]
    security_opt: Vec<String>,
    /// Size of /dev/shm, such as 64m
    #[arg(long, value_name = "BYTES", value_parser = parse_bytes)]
    shm_size: Option<i64>,
    /// Storage option for the root filesystem, KEY=VALUE (repeatable)
    #[arg(long, value_name = "OPTION")]
    storage_opt: Vec<String>,
    /// Set a kernel parameter (sysctl), KEY=VALUE (repeatable)
    #[arg(long = "sysctl", value_name = "SETTING")]
    sysctls: Vec<String>,
    /// Mount a tmpfs, PATH[:OPTIONS] (repeatable)
    #[arg(long, value_name = "PATH")]
    tmpfs: Vec<String>,
    /// User namespace: host, or auto for one of its own, in which root is an unprivileged user of the host
    #[arg(long, value_name = "MODE")]
    userns: Option<String>,
    /// UTS namespace: "host" shares the host's hostname
    #[arg(long, value_name = "MODE")]
    uts: Option<String>,
    /// Mount a volume or host path, [SOURCE:]PATH[:OPTIONS] (repeatable)
    #[arg(short, long = "volume", value_name = "VOLUME")]
    volumes: Vec<String>,
    /// Driver for the container's volumes
    #[arg(long, value_name = "DRIVER")]
    volume_driver: Option<String>,
    /// Mount all volumes of another container, NAME[:ro] (repeatable)
    #[arg(long, value_name = "CONTAINER")]
    volumes_from: Vec<String>,
}

impl HostOptions {
    /// Sets what was given in API `ContainerConfig` and `HostConfig`.
    pub fn apply(&self, config: &mut Value, host: &mut Value) -> Result<()> {
        self.volumes(config, host)?;
        self.words(host);
        for word in &self.hosts {
            list_mut(host, "/ExtraHosts").push(extra_host(word)?.into());
        }
        for word in &self.tmpfs {
            let (path, options) = word.split_once(':').unwrap_or((word, ""));
            object_mut(host, "/Tmpfs").insert(path.to_owned(), options.into());
        }
        for word in &self.mounts {
            list_mut(host, "/Mounts").push(parse::mount(word)?);
        }
        for (field, words) in [
            ("/Annotations", &self.annotations),
            ("/LogConfig/Config", &self.log_opt),
            ("/StorageOpt", &self.storage_opt),
            ("/Sysctls", &self.sysctls),
        ] {
            if let Some(wrong) = words.iter().find(|word| !word.contains('=')) {
                return Err(CliError::usage(format!("\"{wrong}\" is not KEY=VALUE")));
            }
            if !words.is_empty() {
                set(host, field, pairs(words));
            }
        }
        set(host, "/RestartPolicy", restart_policy(self.restart.as_deref().unwrap_or("no"))?);
        if self.remove && !matches!(self.restart.as_deref(), None | Some("" | "no")) {
            return Err(CliError::usage("conflicting options: cannot specify both --restart and --rm"));
        }
        self.security(host)
    }

    fn words(&self, host: &mut Value) {
        for (field, word) in [
            ("/CgroupParent", &self.cgroup_parent),
            ("/CgroupnsMode", &self.cgroupns),
            ("/IpcMode", &self.ipc),
            ("/Isolation", &self.isolation),
            ("/LogConfig/Type", &self.log_driver),
            ("/PidMode", &self.pid),
            ("/Runtime", &self.runtime),
            ("/UTSMode", &self.uts),
            ("/UsernsMode", &self.userns),
            ("/VolumeDriver", &self.volume_driver),
        ] {
            set_some(host, field, word.clone());
        }
        let dns: Vec<String> = self.dns.iter().map(ToString::to_string).collect();
        let capabilities = |words: &[String]| words.iter().map(|word| capability(word)).collect::<Vec<_>>();
        for (field, words) in [
            ("/CapAdd", &capabilities(&self.cap_add)),
            ("/CapDrop", &capabilities(&self.cap_drop)),
            ("/Dns", &dns),
            ("/DnsOptions", &self.dns_option),
            ("/DnsSearch", &self.dns_search),
            ("/GroupAdd", &self.group_add),
            ("/VolumesFrom", &self.volumes_from),
        ] {
            if !words.is_empty() {
                set(host, field, words.clone());
            }
        }
        for (field, flag) in
            [("/AutoRemove", self.remove), ("/Privileged", self.privileged), ("/ReadonlyRootfs", self.read_only)]
        {
            set_some(host, field, flag.then_some(true));
        }
        set_some(host, "/Init", self.init);
        set_some(host, "/OomScoreAdj", self.oom_score_adj);
        set_some(host, "/ShmSize", self.shm_size);
    }

    /// A path alone is a volume without a name; what begins with a dot is a directory here.
    fn volumes(&self, config: &mut Value, host: &mut Value) -> Result<()> {
        for word in &self.volumes {
            match word.split_once(':') {
                None if word.is_empty() => return Err(CliError::usage("invalid empty volume spec")),
                None => _ = object_mut(config, "/Volumes").insert(word.clone(), json!({})),
                Some((source, rest)) if source.starts_with('.') => {
                    let here = std::env::current_dir()
                        .map_err(|error| CliError::usage(format!("cannot find {source}: {error}")))?;
                    let source = clean(&format!("{}/{source}", here.display()));
                    list_mut(host, "/Binds").push(format!("{source}:{rest}").into());
                }
                Some(_) => list_mut(host, "/Binds").push(word.clone().into()),
            }
        }
        Ok(())
    }

    /// A file with a seccomp profile is read here: the daemon may be elsewhere.
    fn security(&self, host: &mut Value) -> Result<()> {
        for word in &self.security_opt {
            let (key, value) = word.split_once('=').or_else(|| word.split_once(':')).unwrap_or((word, ""));
            match (key, value) {
                ("no-new-privileges", _) => list_mut(host, "/SecurityOpt").push(word.clone().into()),
                (_, "") => return Err(CliError::usage(format!("invalid --security-opt: \"{word}\""))),
                ("systempaths", "unconfined") => {
                    set(host, "/MaskedPaths", json!([]));
                    set(host, "/ReadonlyPaths", json!([]));
                }
                ("seccomp", file) if !matches!(file, "builtin" | "unconfined") => {
                    let fault = |why: &dyn std::fmt::Display| CliError::usage(format!("seccomp profile {file}: {why}"));
                    let text = std::fs::read_to_string(file).map_err(|error| fault(&error))?;
                    let profile: Value = serde_json::from_str(&text).map_err(|error| fault(&error))?;
                    list_mut(host, "/SecurityOpt").push(format!("seccomp={profile}").into());
                }
                (_, _) => list_mut(host, "/SecurityOpt").push(word.clone().into()),
            }
        }
        Ok(())
    }
}

/// `NAME[:N]`: API `RestartPolicy`.
pub fn restart_policy(text: &str) -> Result<Value> {
    let (name, count) = text.split_once(':').unwrap_or((text, ""));
    let wrong = || {
        CliError::usage(format!("invalid restart policy \"{text}\" (use no, on-failure[:N], always or unless-stopped)"))
    };
    let count: i64 = if count.is_empty() { 0 } else { count.parse().map_err(|_| wrong())? };
    if name.is_empty() && !text.is_empty() {
        return Err(wrong());
    }
    Ok(json!({ "Name": name, "MaximumRetryCount": count }))
}

/// `NAME:ADDRESS` or `NAME=ADDRESS`, the address also in brackets or `host-gateway`, as the API takes it.
fn extra_host(word: &str) -> Result<String> {
    let wrong = || CliError::usage(format!("bad format for add-host: \"{word}\" (use NAME:ADDRESS)"));
    let (name, address) = word.split_once('=').or_else(|| word.split_once(':')).ok_or_else(wrong)?;
    let bare = address.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(address);
    let known = bare == "host-gateway" || bare.parse::<IpAddr>().is_ok();
    if name.is_empty() || name.contains(':') || !known {
        return Err(wrong());
    }
    Ok(format!("{name}:{bare}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_are_read_as_docker_does() {
        assert_eq!(extra_host("a:1.2.3.4").ok().as_deref(), Some("a:1.2.3.4"));
        assert_eq!(extra_host("a=[::1]").ok().as_deref(), Some("a:::1"));
        assert_eq!(extra_host("a:host-gateway").ok().as_deref(), Some("a:host-gateway"));
        assert!(extra_host("a").is_err() && extra_host("a:b").is_err() && extra_host(":1.2.3.4").is_err());
    }

    #[test]
    fn a_restart_policy_may_have_a_number() {
        assert_eq!(restart_policy("on-failure:3").ok(), Some(json!({ "Name": "on-failure", "MaximumRetryCount": 3 })));
        assert!(restart_policy("on-failure:x").is_err() && restart_policy(":3").is_err());
    }
}
