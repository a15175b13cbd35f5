//! Containers as the API shows them.

use crate::backend::BoundLocal;
use crate::standalone::{Seen, Standalone};
use crate::tasks::{Check, LocalEngine, Notes, name_of, task_of};
use api::backend::{
    ContainerFiles, ContainerMount, ContainerNetwork, ContainerRecord, ContainerState, HealthRun, HostDevice,
    HostSettings,
};
use runtime::container::{Error, Status};
use runtime::spec::{ContainerSpec, Device, Mount, MountKind, Network, Seccomp, Ulimit};
use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use swarm_core::model::{self, NetworkWish};
use swarm_core::standalone::Phase;
use swarm_core::standalone::networks::find;

/// The container `id`; `None` when it went meanwhile. A shim that takes longer than `limit` counts as running it.
pub async fn record(local: &BoundLocal, id: String, limit: Duration) -> Option<ContainerRecord> {
    let BoundLocal { engine, standalone, catalog, .. } = local;
    let own = standalone.get(&id);
    let (entry, damage) = match catalog.entry(&engine.containers, &id) {
        Ok(entry) => (Some(entry), None),
        Err(Error::NotFound(_)) if own.as_ref().is_none_or(|own| own.phase == Phase::Removing) => return None,
        Err(_) if !engine.containers.exists(&id) => return None,
        // Listed with what is known of it, so that it can be removed.
        Err(error) => (None, Some(node::error::chain(&error))),
    };
    let (mut record, files, created_ns) = match entry {
        Some(entry) => (entry.record.clone(), files(engine, &id, &entry.stored.spec), ns(entry.stored.created_at_ms)),
        None => {
            let (spec, created_at_ms) = (ContainerSpec::default(), engine.containers.created_at_ms(&id).unwrap_or(0));
            (described(id.clone(), spec.clone()), files(engine, &id, &spec), ns(created_at_ms))
        }
    };
    let status = status(engine, id, limit, &mut record).await;
    if record.name.is_empty() {
        record.name = own.as_ref().map_or(&record.id, |own| &own.record.name).clone();
    }
    record.files = files;
    record.created_ns = created_ns;
    let known_as = own.as_ref().map(|own| own.record.task).or(record.task);
    if let (Some(task), Some(Status::Running { .. } | Status::Paused { .. })) = (known_as, &status) {
        let checks = engine.events.checks(task);
        (record.health, record.health_failures) = (checks.verdict, checks.failures);
        record.health_log = checks.log.into_iter().map(health_run).collect();
    }
    add_status(&mut record, status);
    if let Some(own) = own {
        add_own(&mut record, &own);
        let links = own.record.links().filter_map(|(id, alias)| {
            Some(format!("/{}:/{}/{alias}", standalone.get(id)?.record.name, own.record.name))
        });
        record.host.links = links.collect();
        if own.phase != Phase::Running {
            record.networks = own.record.spec.networks.iter().map(|wish| wished(wish, standalone)).collect();
        }
    }
    if let Some(damage) = damage {
        record.error = damage;
    }
    Some(record)
}

/// The [`ContainerRecord::state`] of [`record`], without the rest. `None` when it went meanwhile.
pub async fn state(local: &BoundLocal, id: String, limit: Duration) -> Option<ContainerState> {
    let own = local.standalone.get(&id);
    let mut record = ContainerRecord::default();
    let status = status(&local.engine, id.clone(), limit, &mut record).await;
    if status.is_none() && !local.engine.containers.exists(&id) {
        return None;
    }
    add_status(&mut record, status);
    own.iter().for_each(|own| add_own(&mut record, own));
    Some(record.state)
}

/// Notes in `record` if the shim does not respond.
async fn status(engine: &LocalEngine, id: String, limit: Duration, record: &mut ContainerRecord) -> Option<Status> {
    match engine.containers.is_being_created(&id) {
        true => Some(Status::Created { pid: 0 }),
        false => match tokio::time::timeout(limit, engine.containers.known_status(&id)).await {
            // It has recorded no exit. A prune must not take it for stopped.
            Err(_) | Ok(Err(Error::Timeout(_) | Error::Refused { .. })) => {
                record.error = Error::Timeout(id).to_string();
                Some(Status::Running { pid: 0, started_at_ms: 0 })
            }
            // Nobody has paused it, and proxies and health monitors must not take it for that in each round of a standby.
            Ok(Ok(Status::Paused { pid, started_at_ms })) if engine.containers.is_briefly_frozen(&id) => {
                Some(Status::Running { pid, started_at_ms })
            }
            Ok(status) => status.ok(),
        },
    }
}

/// A network that a container will be on when it runs: it has no address there yet.
fn wished(wish: &NetworkWish, standalone: &Standalone) -> ContainerNetwork {
    let networks = standalone.networks();
    let known = find(&networks, &wish.network);
    ContainerNetwork {
        name: known.map_or(&wish.network, |network| &network.spec.name).clone(),
        id: known.map(|network| network.id.to_string()).unwrap_or_default(),
        addr: Ipv4Addr::UNSPECIFIED.into(),
        prefix_len: 0,
        gateway: None,
        aliases: wish.aliases.clone(),
        addr6: None,
        interface: wish.interface.clone(),
    }
}

/// What the keeper of containers without a task knows better: such a container has a state without a shim.
fn add_own(record: &mut ContainerRecord, own: &Seen) {
    let Seen { record: kept, phase } = own;
    record.created_ns = kept.created_ms.saturating_mul(1_000_000);
    record.host.network_mode = kept.spec.network_mode.clone();
    for (mode, other) in
        [(&mut record.host.pid_mode, &kept.spec.pid_of), (&mut record.host.ipc_mode, &kept.spec.ipc_of)]
    {
        if !other.is_empty() {
            *mode = format!("container:{other}");
        }
    }
    if kept.spec.container.host.ipc == model::IpcMode::Shareable && kept.spec.ipc_of.is_empty() {
        record.host.ipc_mode = "shareable".to_owned();
    }
    (record.own, record.restarts) = (Some(Arc::new(kept.spec.clone())), kept.past.restarts);
    record.state = match phase {
        Phase::Created | Phase::Starting => ContainerState::Created,
        // As its shim says; one that has just ended is about to be known so.
        Phase::Running => return,
        Phase::Removing if matches!(record.state, ContainerState::Running | ContainerState::Paused) => return,
        Phase::Waiting(_) => ContainerState::Restarting,
        // It could never be started; why is told all the same.
        Phase::Exited if !kept.past.ran => ContainerState::Created,
        Phase::Exited | Phase::Removing => ContainerState::Exited,
    };
    record.pid = 0;
    if let Some(exit) = kept.exit.clone().filter(|_| !matches!(phase, Phase::Created | Phase::Starting)) {
        let state = record.state;
        add_status(record, Some(Status::Exited(exit)));
        record.state = state;
    }
}

fn health_run(check: Check) -> HealthRun {
    let Check { started_ns, ended_ns, exit_code, output } = check;
    HealthRun { started_ns, ended_ns, exit_code: i64::from(exit_code), output }
}

fn ns(ms: u64) -> i64 {
    i64::try_from(ms.saturating_mul(1_000_000)).unwrap_or(i64::MAX)
}

pub(super) fn described(id: String, spec: ContainerSpec) -> ContainerRecord {
    let notes = Notes::of(&spec);
    let mounts = spec.mounts.iter().filter(|mount| !is_plumbing(mount)).map(|mount| shown(mount, &notes)).collect();
    let networks = notes.networks.iter().map(|network| ContainerNetwork {
        name: network.name.clone(),
        id: network.id.to_string(),
        addr: network.addr,
        prefix_len: network.prefix_len,
        gateway: Some(network.gateway),
        addr6: network.addr6,
        aliases: network.aliases.clone(),
        interface: network.interface.clone(),
    });
    // A helper's variables may be credentials.
    let is_helper = notes.role != crate::tasks::Role::Workload;
    let env = if is_helper { Vec::new() } else { notes.configured_env(&spec) };
    let host = host(&spec, &notes);
    ContainerRecord {
        name: name_of(&spec),
        aliases: notes.aliases,
        networks: networks.collect(),
        image: notes.image,
        image_id: notes.image_id,
        task: task_of(&id, &spec),
        is_private: is_helper || spec.labels.contains_key(model::LABEL_ONE_OFF),
        command: spec.process.args,
        env,
        working_dir: spec.process.cwd,
        user: spec.process.user,
        hostname: spec.hostname,
        tty: spec.process.tty,
        mounts,
        ports: notes.ports,
        entrypoint_words: notes.entrypoint_words,
        domainname: spec.domainname,
        open_stdin: spec.open_stdin,
        exposed: notes.exposed,
        health_check: notes.checked,
        stop_signal: spec.stop_signal,
        stop_grace_s: notes.stop_grace_s,
        declared_volumes: notes.declared_volumes,
        host,
        id,
        labels: spec.labels,
        ..ContainerRecord::default()
    }
}

/// Bytes of `/dev/shm` unless a container asks for others (as Docker).
const SHM_BYTES: u64 = 64 << 20;

fn host(spec: &ContainerSpec, notes: &Notes) -> HostSettings {
    let network_mode = match &spec.network {
        Network::Host => "host",
        Network::New => "none",
        Network::Path(_) if notes.networks.is_empty() => "none",
        Network::Path(_) => "default",
    };
    let security =
        [(spec.no_new_privileges, "no-new-privileges"), (spec.seccomp == Seccomp::Unconfined, "seccomp=unconfined")];
    let mut security_options: Vec<String> =
        security.iter().filter(|(is, _)| *is).map(|(_, word)| (*word).to_owned()).collect();
    if !spec.seccomp_profile.is_empty() {
        security_options.push(format!("seccomp={}", spec.seccomp_profile));
    }
    let implied = if spec.privileged { model::APPARMOR_UNCONFINED } else { runtime::apparmor::DEFAULT_PROFILE };
    if !["", implied].contains(&spec.apparmor_profile.as_str()) {
        security_options.push(format!("apparmor={}", spec.apparmor_profile));
    }
    let device = |device: &Device| HostDevice {
        host_path: device.host_path.display().to_string(),
        container_path: device.container_path.display().to_string(),
        permissions: device.permissions.clone(),
    };
    let limit = |limit: &Ulimit| model::Ulimit { name: limit.name.clone(), soft: limit.soft, hard: limit.hard };
    HostSettings {
        network_mode: network_mode.to_owned(),
        links: Vec::new(),
        log_bytes_max: spec.log.max_size,
        log_files_max: spec.log.max_files,
        log_off: spec.log.off,
        log_driver: crate::shipping::shown_driver(spec),
        cap_add: spec.cap_add.clone(),
        cap_drop: spec.cap_drop.clone(),
        dns: notes.dns.clone(),
        extra_hosts: notes.extra_hosts.iter().flat_map(|line| extra_hosts(line)).collect(),
        groups: spec.process.additional_groups.clone(),
        oom_score_adj: spec.oom_score_adj,
        privileged: spec.privileged,
        read_only: spec.read_only_rootfs,
        security_options,
        apparmor_profile: spec.apparmor_profile.clone(),
        sysctls: spec.sysctls.clone(),
        ulimits: spec.ulimits.iter().map(limit).collect(),
        shm_bytes: if spec.shm_size == 0 { SHM_BYTES } else { spec.shm_size },
        init: spec.init,
        nano_cpus: spec.resources.nano_cpus,
        cpu_shares: spec.resources.cpu_shares,
        memory_bytes: spec.resources.memory,
        memory_swap_bytes: spec.resources.memory_swap,
        memory_reservation_bytes: spec.resources.memory_reservation,
        swappiness: spec.resources.swappiness,
        pids_limit: spec.resources.pids_limit,
        cpuset_cpus: spec.resources.cpuset_cpus.clone(),
        cpuset_mems: spec.resources.cpuset_mems.clone(),
        pid_mode: of_host(spec.namespaces_of_host.pid, ""),
        uts_mode: of_host(spec.namespaces_of_host.uts, ""),
        userns_mode: if spec.userns.is_some() { "auto" } else { "" }.to_owned(),
        ipc_mode: of_host(spec.namespaces_of_host.ipc, if spec.no_shm { "none" } else { "private" }),
        cgroup_mode: spec.namespaces_of_host.cgroup.map(|host| of_host(host, "private")).unwrap_or_default(),
        devices: spec.devices.iter().map(device).collect(),
        device_rules: spec.device_rules.clone(),
        tmpfs: spec.mounts.iter().filter_map(tmpfs).collect(),
        masked_paths: spec.masked_paths.clone(),
        readonly_paths: spec.readonly_paths.clone(),
    }
}

/// The word of a namespace mode.
fn of_host(host: bool, own: &str) -> String {
    if host { "host" } else { own }.to_owned()
}

/// From a line of /etc/hosts to what `--add-host` takes.
fn extra_hosts(line: &str) -> Vec<String> {
    let mut words = line.split_whitespace();
    let addr = words.next().unwrap_or_default();
    words.map(|name| format!("{name}:{addr}")).collect()
}

fn tmpfs(mount: &Mount) -> Option<(String, String)> {
    let MountKind::Tmpfs { size, mode, options } = &mount.kind else { return None };
    let mut words = options.clone();
    words.extend(size.map(|size| format!("size={size}")));
    words.extend(mode.map(|mode| format!("mode={mode:o}")));
    Some((mount.target.display().to_string(), words.join(",")))
}

fn files(engine: &LocalEngine, id: &str, spec: &ContainerSpec) -> ContainerFiles {
    let source = |target: &str| {
        let mount = spec.mounts.iter().find(|mount| mount.target.as_os_str() == target);
        mount.and_then(|mount| mount.kind.source()).map(|path| path.display().to_string()).unwrap_or_default()
    };
    let parts = engine.images.parts(id);
    let shown = |path: &Path| path.display().to_string();
    ContainerFiles {
        log: shown(&engine.containers.log_path(id)),
        hosts: source("/etc/hosts"),
        hostname: source("/etc/hostname"),
        resolv_conf: source("/etc/resolv.conf"),
        network_namespace: match &spec.network {
            Network::Path(path) => shown(path),
            Network::New | Network::Host => String::new(),
        },
        lower: parts.iter().flat_map(|parts| parts.lower.iter().map(|dir| shown(dir))).collect(),
        upper: parts.as_ref().map(|parts| shown(&parts.upper)).unwrap_or_default(),
        work: parts.as_ref().map(|parts| shown(&parts.work)).unwrap_or_default(),
        merged: parts.map(|_| shown(&spec.rootfs)).unwrap_or_default(),
    }
}

/// Files every container gets, which nobody asked for.
fn is_plumbing(mount: &Mount) -> bool {
    let files = ["/etc/hosts", "/etc/resolv.conf", "/etc/hostname"];
    files.iter().any(|file| mount.target.as_os_str() == *file)
}

fn shown(mount: &Mount, notes: &Notes) -> ContainerMount {
    let (kind, source) = match mount.kind.source() {
        None => ("tmpfs", String::new()),
        Some(source) => ("bind", source.display().to_string()),
    };
    let volume = notes.volumes.get(&mount.target).filter(|_| kind == "bind");
    let propagation = match &mount.kind {
        MountKind::Bind { propagation, .. } if volume.is_none() => propagation.as_str(),
        MountKind::Bind { .. } | MountKind::Within { .. } | MountKind::Tmpfs { .. } => "",
    };
    ContainerMount {
        kind: if volume.is_some() { "volume" } else { kind },
        name: volume.cloned().unwrap_or_default(),
        source,
        destination: mount.target.display().to_string(),
        read_only: mount.read_only,
        propagation,
    }
}

fn add_status(record: &mut ContainerRecord, status: Option<Status>) {
    match status {
        Some(Status::Running { pid, started_at_ms }) => {
            (record.state, record.pid) = (ContainerState::Running, i64::from(pid));
            record.started_ns = ns(started_at_ms);
        }
        Some(Status::Paused { pid, started_at_ms }) => {
            (record.state, record.pid) = (ContainerState::Paused, i64::from(pid));
            record.started_ns = ns(started_at_ms);
        }
        Some(Status::Created { pid }) => record.pid = i64::from(pid),
        Some(Status::Exited(exit)) => {
            record.state = ContainerState::Exited;
            record.exit_code = i64::from(exit.code);
            record.oom_killed = exit.oom_killed;
            record.started_ns = ns(exit.started_at_ms);
            record.finished_ns = ns(exit.finished_at_ms);
            record.error = exit.error.unwrap_or_default();
        }
        // Its shim is gone; how it ended is not known yet.
        None => record.state = ContainerState::Exited,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use runtime::container::Exit;
    use runtime::spec::Propagation;
    use std::path::PathBuf;

    fn bind(target: &str, source: &str) -> Mount {
        let kind = MountKind::Bind { source: PathBuf::from(source), propagation: Propagation::Rprivate };
        Mount { target: PathBuf::from(target), kind, read_only: false }
    }

    #[test]
    fn mounts_are_named_after_what_was_asked_for() {
        let notes = Notes { volumes: [(PathBuf::from("/data"), "db".to_owned())].into(), ..Notes::default() };
        let volume = shown(&bind("/data", "/var/lib/swarm/volumes/db/_data"), &notes);
        assert_eq!((volume.kind, volume.name.as_str()), ("volume", "db"));
        let other = shown(&bind("/host", "/srv"), &notes);
        assert_eq!((other.kind, other.name.as_str(), other.source.as_str()), ("bind", "", "/srv"));
        assert!(is_plumbing(&bind("/etc/hosts", "/x")) && !is_plumbing(&bind("/etc/hosts.d", "/x")));
    }

    #[test]
    fn a_record_says_when_a_container_was_started_and_how_it_ended() {
        let mut record = ContainerRecord::default();
        add_status(&mut record, Some(Status::Running { pid: 7, started_at_ms: 5 }));
        assert_eq!((record.state, record.pid, record.started_ns), (ContainerState::Running, 7, 5_000_000));
        let exit = Exit { code: 3, started_at_ms: 5, finished_at_ms: 6, ..Exit::default() };
        add_status(&mut record, Some(Status::Exited(exit)));
        assert_eq!((record.state, record.exit_code, record.finished_ns), (ContainerState::Exited, 3, 6_000_000));
    }
}
