//! The objects of the model.

use crate::convert::{ListItem, Wire, WireError, enumeration, message, required};
use crate::pb::objects as pb;
use swarm_model::Stamp;
use swarm_model::model::*;

message!(Stamp => pb::Stamp { index, wall });
message!(Meta => pb::Meta { version; created, updated });

message!(ClusterSpec => pb::ClusterSpec {
    name, labels, task_history_limit, snapshot_interval, log_entries_for_slow_followers, heartbeat_period,
    node_cert_expiry, autolock, address_pools, subnet_size, data_path_port, aes_gcm, binpack, preemption,
    rebalance_moves_per_minute, spec_history_limit, force_rotate, replace_after, restart_grace, keep_old_snapshots,
    election_tick, heartbeat_tick; ; managers, acme, proxy
});
message!(ManagerPolicy => pb::ManagerPolicy { count, lost_after, stable_after });
message!(ClusterCa => pb::ClusterCa { certificate_der, sealed_key });
enumeration!(CaStep => pb::CaStep { Learn, Renew });
message!(CaRotation => pb::CaRotation { step; other });
message!(JoinSecret => pb::JoinSecret { secret, expires });
message!(SingleUseToken => pb::SingleUseToken { digest, role, expires, used_by });
message!(GossipKey => pb::GossipKey { id, key });
message!(AccessScope => pb::AccessScope { read_only, stacks, scheduler });
message!(AccessToken => pb::AccessToken { id, name, digest, created, expires; scope });
message!(Cluster => pb::Cluster {
    id, gossip_keys, access_tokens, single_use_tokens, sealed_unlock_key, ca_rotation, feature_level, quotas,
    epochs, drill, is_isolated, restores, held, removed_projects, renames, recovered;
    meta, spec, ca, worker_secret, manager_secret; image_policy, alerting
});

enumeration!(NodeRole => pb::NodeRole { Worker, Manager });
enumeration!(Availability => pb::Availability { Active, Pause, Drain });
enumeration!(NodeState => pb::NodeState { Unknown, Down, Ready, Disconnected });
message!(NodeSpec => pb::NodeSpec { name, labels, role, availability, manager_eligible });
message!(ResourceNames => pb::ResourceNames { names });
message!(Resources => pb::Resources { nano_cpus, memory_bytes, generic, named });
message!(Platform => pb::Platform { os, architecture });
message!(NodeDescription => pb::NodeDescription {
    hostname, engine_version, engine_labels, wireguard_key, wireguard_port, authorities; platform, resources
});
message!(NodeStatus => pb::NodeStatus { state, message, addr, since });
message!(RaftMember => pb::RaftMember { raft_id, voter });
message!(Node => pb::Node { id, description, raft, certificate_role; meta, spec, status });

message!(SecretSpec => pb::SecretSpec { name, labels, data, templated });
message!(SecretContent => pb::SecretContent { version, data, templated });
message!(Secret => pb::Secret { id, content_version, older; meta, spec });
message!(ConfigSpec => pb::ConfigSpec { name, labels, data, templated });
message!(ConfigContent => pb::ConfigContent { version, data, templated });
message!(Config => pb::Config { id, content_version, older; meta, spec });

enumeration!(NetworkDriver => pb::NetworkDriver { Overlay, Host, None, Bridge, Macvlan, LocalMacvlan, Ipvlan, LocalIpvlan, Cni });
enumeration!(Wiring => pb::Wiring { Plain, Routed, IpvlanL2, IpvlanL3, Cni });
message!(PolicyRule => pb::PolicyRule { from, to, ports });
message!(Policy => pb::Policy { allow });
message!(Subnet => pb::Subnet { net, gateway });
message!(IpamSubnet => pb::IpamSubnet { subnet, gateway, range, auxiliary });
message!(NetworkSpec => pb::NetworkSpec {
    name, labels, driver, driver_options, internal, attachable, ingress, ipv6, ipv6_only, ipam, policy
});
message!(NetworkAllocation => pb::NetworkAllocation { subnet, gateway, overlay_id, further });
message!(Network => pb::Network { id, allocation, pending_reason, removing; meta, spec });

impl Wire for Mount {
    type Pb = pb::Mount;
    fn to_wire(&self) -> pb::Mount {
        let source = match self.source.clone() {
            MountSource::Bind { path, propagation, create } => {
                pb::mount::Source::Bind(pb::BindSource { path, propagation, create })
            }
            MountSource::Volume { name, driver, driver_options, labels, no_copy, subpath } => {
                pb::mount::Source::Volume(pb::VolumeSource { name, driver, driver_options, labels, no_copy, subpath })
            }
            MountSource::Tmpfs { size_bytes, mode, options } => {
                pb::mount::Source::Tmpfs(pb::TmpfsSource { size_bytes, mode, options })
            }
        };
        pb::Mount { target: self.target.clone(), read_only: self.read_only, source: Some(source) }
    }
    fn from_wire(pb: pb::Mount) -> Result<Self, WireError> {
        let source = match pb.source.ok_or(WireError::Missing("Mount.source"))? {
            pb::mount::Source::Bind(b) => {
                MountSource::Bind { path: b.path, propagation: b.propagation, create: b.create }
            }
            pb::mount::Source::Volume(v) => MountSource::Volume {
                name: v.name,
                driver: v.driver,
                driver_options: v.driver_options,
                labels: v.labels,
                no_copy: v.no_copy,
                subpath: v.subpath,
            },
            pb::mount::Source::Tmpfs(pb::TmpfsSource { size_bytes, mode, options }) => {
                MountSource::Tmpfs { size_bytes, mode, options }
            }
        };
        Ok(Mount { target: pb.target, source, read_only: pb.read_only })
    }
}
impl ListItem for Mount {}

message!(HealthConfig => pb::HealthConfig { test, interval, timeout, retries, start_period, start_interval });
message!(FileTarget => pb::FileTarget { name, uid, gid, mode });
message!(SecretReference => pb::SecretReference { id, name, version; file });
message!(ConfigReference => pb::ConfigReference { id, name, version; file });
message!(Ulimit => pb::Ulimit { name, soft, hard });
message!(DnsConfig => pb::DnsConfig { nameservers, search, options });
enumeration!(Namespace => pb::Namespace { Private, Host });
enumeration!(IpcMode => pb::IpcMode { Private, Shareable, None, Host });
enumeration!(UsernsMode => pb::UsernsMode { Host, Auto });
enumeration!(Seccomp => pb::Seccomp { Default, Unconfined });
enumeration!(PullPolicy => pb::PullPolicy { Missing, Always, Never });
message!(Device => pb::Device { path, target, permissions });
message!(HostAccess => pb::HostAccess { devices, device_rules, cgroup, unmasked, shares_pid, shares_ipc, writable_cgroups;; pid, ipc, uts, userns });
message!(Hook => pb::Hook { command, user, privileged, dir, env });
message!(InitContainer => pb::InitContainer { image; process });
message!(Proposal => pb::Proposal { node, group, group_size });
message!(ContainerSpec => pb::ContainerSpec {
    image, labels, command, args, hostname, domainname, env, dir, user, groups, tty, open_stdin, read_only, mounts,
    stop_signal, stop_grace_period, health_check, hosts, secrets, configs, init, sysctls, cap_add, cap_drop,
    ulimits, oom_score_adj, no_new_privileges, privileged, shm_size_bytes, post_start, pre_stop, readiness, liveness,
    pull_auth, seccomp_profile, apparmor_profile, endpoints, files, keep_data, runtime, pre_start, secret_env; dns; seccomp, host, pull_policy
});
message!(FilesMount => pb::FilesMount { source, target, image, file });
message!(OneOff => pb::OneOff { service, beside });
enumeration!(ServiceRole => pb::ServiceRole { Undeclared, Server, OneShot });
message!(OneShotRecord => pb::OneShotRecord { skipped, unfinished });
message!(ComposeService => pb::ComposeService { name, container_name, role, mounts, exposed, volumes_from, own_aliases,
    may_be_script, rolls_back, awaits_port, follows_recipe });
enumeration!(MountChoice => pb::MountChoice { Files, Volume, Host });
message!(ProjectMount => pb::ProjectMount { source, target, choice, uid, gid, mode });

impl Wire for Probe {
    type Pb = pb::Probe;
    fn to_wire(&self) -> pb::Probe {
        use pb::probe::Action;
        let action = match self.action.clone() {
            ProbeAction::Exec { command } => Action::Exec(pb::ExecProbe { command }),
            ProbeAction::Http { port, path, host } => Action::Http(pb::HttpProbe { port: port.to_wire(), path, host }),
            ProbeAction::Tcp { port } => Action::Tcp(pb::TcpProbe { port: port.to_wire() }),
        };
        pb::Probe {
            action: Some(action),
            interval: self.interval.to_wire(),
            timeout: self.timeout.to_wire(),
            failures: self.failures,
            successes: self.successes,
            start_period: self.start_period.to_wire(),
        }
    }
    fn from_wire(pb: pb::Probe) -> Result<Self, WireError> {
        use pb::probe::Action;
        let action = match pb.action.ok_or(WireError::Missing("Probe.action"))? {
            Action::Exec(exec) => ProbeAction::Exec { command: exec.command },
            Action::Http(http) => {
                ProbeAction::Http { port: Wire::from_wire(http.port)?, path: http.path, host: http.host }
            }
            Action::Tcp(tcp) => ProbeAction::Tcp { port: Wire::from_wire(tcp.port)? },
        };
        Ok(Probe {
            action,
            interval: Wire::from_wire(pb.interval)?,
            timeout: Wire::from_wire(pb.timeout)?,
            failures: pb.failures,
            successes: pb.successes,
            start_period: Wire::from_wire(pb.start_period)?,
        })
    }
}

impl Wire for ServiceMode {
    type Pb = pb::ServiceMode;
    fn to_wire(&self) -> pb::ServiceMode {
        use pb::service_mode::Mode;
        let mode = match *self {
            ServiceMode::Replicated { replicas } => Mode::Replicated(pb::Replicated { replicas }),
            ServiceMode::Global => Mode::Global(pb::Global {}),
            ServiceMode::ReplicatedJob { max_concurrent, total_completions } => {
                Mode::ReplicatedJob(pb::ReplicatedJob { max_concurrent, total_completions })
            }
            ServiceMode::GlobalJob => Mode::GlobalJob(pb::GlobalJob {}),
        };
        pb::ServiceMode { mode: Some(mode) }
    }
    fn from_wire(pb: pb::ServiceMode) -> Result<Self, WireError> {
        use pb::service_mode::Mode;
        Ok(match pb.mode.ok_or(WireError::Missing("ServiceMode.mode"))? {
            Mode::Replicated(m) => ServiceMode::Replicated { replicas: m.replicas },
            Mode::Global(_) => ServiceMode::Global,
            Mode::ReplicatedJob(m) => {
                ServiceMode::ReplicatedJob { max_concurrent: m.max_concurrent, total_completions: m.total_completions }
            }
            Mode::GlobalJob(_) => ServiceMode::GlobalJob,
        })
    }
}

message!(ResourceRequirements => pb::ResourceRequirements {
    limit_nano_cpus, limit_memory_bytes, limit_pids, swap_bytes, swappiness, cpu_shares, cpuset_cpus, cpuset_mems;
    reservations
});
enumeration!(RestartCondition => pb::RestartCondition { None, OnFailure, Any });
message!(RestartPolicy => pb::RestartPolicy { condition, delay, max_attempts, window, backoff_max });
impl Wire for ReplaceAfter {
    type Pb = u64;
    fn to_wire(&self) -> u64 {
        match self {
            Self::Delay(delay) => delay.to_wire(),
            Self::Never => u64::MAX,
        }
    }
    fn from_wire(pb: u64) -> Result<Self, WireError> {
        if pb == u64::MAX { Ok(Self::Never) } else { Wire::from_wire(pb).map(Self::Delay) }
    }
}
message!(Placement => pb::Placement {
    constraints, spread, max_replicas_per_node, platforms, priority, replace_after, scheduler
});
message!(NetworkTarget => pb::NetworkTarget { target, aliases, driver_options, address, address6 });
message!(LogDriver => pb::LogDriver { name, options });
message!(TaskSpec => pb::TaskSpec {
    networks, log_driver, force_update, at_most_one, autonomous, network_of, one_off, standby;
    container, resources, restart, placement
});
enumeration!(FailureAction => pb::FailureAction { Pause, Continue, Rollback });
enumeration!(UpdateOrder => pb::UpdateOrder { StopFirst, StartFirst });
message!(UpdateConfig => pb::UpdateConfig {
    parallelism, delay, failure_action, monitor, max_failure_ratio, order, canary, canary_promote_after, canary_weight,
    canary_analysis
});
enumeration!(EndpointMode => pb::EndpointMode { Vip, Dnsrr });
enumeration!(Protocol => pb::Protocol { Tcp, Udp, Sctp });
enumeration!(PublishMode => pb::PublishMode { Ingress, Host });
message!(PortConfig => pb::PortConfig { name, protocol, target_port, published_port, mode, host_ip, proxy_protocol });
enumeration!(Balance => pb::Balance { RoundRobin, SourceHash, LeastConnections, Nearest });
message!(EndpointSpec => pb::EndpointSpec { mode, ports, policy, routes; ; balance });
enumeration!(DependencyCondition => pb::DependencyCondition { Started, Healthy, Completed });
message!(Dependency => pb::Dependency { service, condition, optional });
message!(Autoscale => pb::Autoscale {
    min, max, cpu_percent, memory_percent, requests_per_second, window, scale_down_delay, idle
});
message!(ServiceSpec => pb::ServiceSpec {
    name, labels, update, rollback, depends_on, autoscale, schedule, backups, min_available, compose, deadline,
    no_backup;
    task, mode, endpoint
});
message!(VirtualIp => pb::VirtualIp { network, addr, addr6 });
message!(EndpointProbe => pb::EndpointProbe { name; probe });
message!(NamedEndpoint => pb::NamedEndpoint { name, vips });
message!(Endpoint => pb::Endpoint { ports, vips, named, pending_reason; spec });
enumeration!(UpdateState => pb::UpdateState {
    Updating, Paused, Completed, RollbackStarted, RollbackPaused, RollbackCompleted
});
message!(UpdateStatus => pb::UpdateStatus {
    state, started, completed, message, spec_version, slots, failures, canary_since, promoted,
    started_index, canary_step, canary_note, is_automatic, verdict
});
message!(swarm_model::Reason => pb::Reason { cause, text });
message!(JobStatus => pb::JobStatus { iteration, last_execution });
message!(SpecRecord => pb::SpecRecord { spec_version, revision; spec, written });
message!(Scaled => pb::Scaled { replicas, at, reason, node });
enumeration!(Overlap => pb::Overlap { Forbid, Allow, Replace });
message!(Schedule => pb::Schedule { cron, timezone, overlap, catch_up, in_previews });
enumeration!(RunState => pb::RunState { Running, Succeeded, Failed, Replaced });
message!(Run => pb::Run { iteration, due, started, ended, state, error });
message!(SkippedRun => pb::SkippedRun { due, reason });
message!(Runs => pb::Runs { basis, cursor, active, ended, skipped, last_skipped });
impl Wire for ContentVersion {
    type Pb = pb::ContentVersion;
    fn to_wire(&self) -> pb::ContentVersion {
        let (secret, config) = match self.content {
            ContentId::Secret(id) => (Some(id.to_wire()), None),
            ContentId::Config(id) => (None, Some(id.to_wire())),
        };
        pb::ContentVersion { secret, config, version: self.version }
    }
    fn from_wire(pb: pb::ContentVersion) -> Result<Self, WireError> {
        let content = match (pb.secret, pb.config) {
            (Some(id), None) => ContentId::Secret(Wire::from_wire(id)?),
            (None, Some(id)) => ContentId::Config(Wire::from_wire(id)?),
            (Some(_), Some(_)) | (None, None) => return Err(WireError::Missing("ContentVersion.secret or .config")),
        };
        Ok(Self { content, version: pb.version })
    }
}
impl ListItem for ContentVersion {}
message!(PathNodes => pb::PathNodes { paths, nodes });
message!(Service => pb::Service {
    id, previous_spec, spec_version, previous_spec_version, update_status, job, history, scaled, removing,
    revision, paused, host_node, token_images, held, image_volumes, awaits_client, repeated_revision,
    hostnames, scaled_sidecars, path_nodes, host_disk, stopped, failed_versions;
    meta, spec, spec_written, endpoint; runs, one_shot
});

message!(StackNetwork => pb::StackNetwork { id, name, own });
message!(StackContent => pb::StackContent { name, labels; content });
message!(StackRevision => pb::StackRevision {
    number, written, author, found, restores, services, networks, contents, free_replicas, caller, commit, release,
    pasted
});
enumeration!(Outcome => pb::Outcome { InProgress, Good, Failed, Superseded });
message!(Release => pb::Release { outcome, since, ended, services, fallback, timeout, is_automatic, failure });
message!(ReleaseFailure => pb::ReleaseFailure { service, task, rollback, consequences; reason });
message!(Stack => pb::Stack {
    id, name, revisions, expires, pasted, source, kept_guards, outcome_only_since, checkpoints, data_origin; meta
});
message!(DataOrigin => pb::DataOrigin { stack, is_trial });
enumeration!(CheckpointReason => pb::CheckpointReason { Release, Restore, Request });
message!(Checkpoint => pb::Checkpoint { number, reason, time, index, revision, release, completed, volumes, data_origin });
message!(CheckpointVolume => pb::CheckpointVolume { name, node, copy, size_bytes });
message!(ProjectSource => pb::ProjectSource { origin, files, variables, env_files, shared_paths, internal_networks,
    variable_files });
message!(RemovedProject => pb::RemovedProject { stack, source, services, data_origin });
message!(StackRename => pb::StackRename { from, to, epoch, index, volumes });
message!(RemovedService => pb::RemovedService { name, routes; container });
message!(GitOrigin => pb::GitOrigin { root_commit, remote, directory });
message!(ComposeFile => pb::ComposeFile { path, is_named, is_local });
message!(EnvFile => pb::EnvFile { path, is_local, variables });
enumeration!(GuardKind => pb::GuardKind { Password, AllowList, ForwardAuth, RateLimit, Backup, Standby });
message!(Guard => pb::Guard { service, kind, object });
message!(PastedFile => pb::PastedFile { text, variables, revision });

enumeration!(TaskState => pb::TaskState {
    New, Pending, Assigned, Accepted, Preparing, Ready, Starting, Running, Complete, Shutdown, Failed, Rejected,
    Remove, Orphaned
});
enumeration!(Health => pb::Health { None, Starting, Healthy, Unhealthy });
message!(ContainerStatus => pb::ContainerStatus { container_id, pid, exit_code, oom_killed, health, ready, endpoints });
message!(TaskStatus => pb::TaskStatus {
    state, timestamp, message, err, cause, container, host_ports, pulled, image_volumes, conflicts, addresses; ; pause
});
enumeration!(PauseState => pb::PauseState { Unpaused, Changing, Paused });
message!(ImagePull => pb::ImagePull { request, image, policy, auth, restricted, init_images });
message!(PullResult => pb::PullResult { request, error, cause });
message!(TaskAttachment => pb::TaskAttachment { network, addr, addr6, aliases });
enumeration!(TaskOrigin => pb::TaskOrigin { Scale, Restart, Update, Move, Resume });
message!(RestartHistory => pb::RestartHistory { attempts, total, in_a_row });
message!(Task => pb::Task {
    id, service, slot, node, spec_version, service_name, service_labels, desired, attachments, host_ports,
    start_after, job_iteration, origin, up_since, ended, ended_index, assigned_resources, preempted_by, on_host_network,
    network_of, paused, revivable, pull, restricted_image, preferred_node, wake_port, awaited_ports, volumes, reserved, proposal,
    slot_hostname, compose, cancelled, placed_on_manager;
    meta, spec, status, restarts; sidecars
});
enumeration!(SidecarState => pb::SidecarState { Up, Down, Unready });
message!(Attachment => pb::Attachment { id, node, name, networks, addresses, pending_reason; meta });

enumeration!(MovePhase => pb::MovePhase { Copy, Cutover });
message!(PlatformImage => pb::PlatformImage { variant, id, size, layers, holders; platform });
message!(ImageVersion => pb::ImageVersion { digest, uploaded, published, restricted, platforms });
message!(Image => pb::Image { id, name, stacks, current, versions, kept_for, last_builds; meta });
message!(KeptFor => pb::KeptFor { stack, architecture, id });
message!(VolumeMove => pb::VolumeMove { to, phase, started, restore, id, is_switch_over, replaces_intact });
enumeration!(GiveUpReason => pb::GiveUpReason { Released, Adoption, Restore, Unwritten, Replaceable });
message!(GivenUpCopy => pb::GivenUpCopy { disk, lineage, reason });
message!(Volume => pb::Volume {
    id, name, node, owner, stale, forks, moving, error, released, current, disk, given_up, is_given_up,
    restore_failed, standby, promoted, replaced, binds_replicas, was_used; meta
});
message!(ReplacedCopy => pb::ReplacedCopy { name, lineage, by_promotion });
message!(StandbyPolicy => pb::StandbyPolicy { every, auto_promote_within, max_freeze, max_rate, failover_after, lossless });
message!(Standby => pb::Standby {
    since, copy, failures, error, image_error, lost, switch_failed, predates_restore, stream
});
enumeration!(StreamState => pb::StreamState { Detached, CatchingUp, InSync });
message!(LogStream => pb::LogStream { state, epoch, source, node, lineage, began, since, error });
message!(StandbyCopy => pb::StandbyCopy { node, lineage, time; cost });
message!(RoundCost => pb::RoundCost { frozen, size_bytes, sent_bytes });
message!(Promotion => pb::Promotion { started, from, lineage, copied, is_automatic, loss, stream });
message!(LossTimes => pb::LossTimes { noticed, fenced });
message!(CurrentCopy => pb::CurrentCopy { lineage, parent, generation, adopted, cancelled, is_empty });
enumeration!(CopyOrigin => pb::CopyOrigin { Image, Local, Move });
enumeration!(CopyContent => pb::CopyContent { Data, Empty, Removed });
message!(Handover => pb::Handover { move_id, to });
message!(CopyStamp => pb::CopyStamp { lineage, parent, generation, origin, handover, is_restored });
message!(HeldCopy => pb::HeldCopy { content, disowned; stamp });
message!(Disk => pb::Disk { node, is_outdated, copies, owners, removed_services, id, unreadable; meta });

message!(TargetAccess => pb::TargetAccess {
    address, passphrase, earlier_passphrases, access_key, secret_key, region, ca, image, session_token
});
message!(Retention => pb::Retention { last, hourly, daily, weekly, monthly, yearly });
message!(BackupTarget => pb::BackupTarget { id, name, schedule, paused, default_policy, has_old_keys; meta, access, keep });
enumeration!(BackupMode => pb::BackupMode { Freeze, Command, Live });
message!(BackupPolicy => pb::BackupPolicy {
    volume, target, schedule, timezone, mode, command, before, after, max_freeze, timeout, verify, verify_schedule; keep
});
message!(Attempts => pb::Attempts { requested, served, last, succeeded, failures, error });
message!(Repository => pb::Repository {
    id, target, volume, index, snapshot, frozen, log; meta, backup, retention, check, verification; content
});
message!(RepositoryContent => pb::RepositoryContent { id, recreated, lineage, size_bytes, shrink });
message!(LogArchive => pb::LogArchive { lineage, history, start, end, until, has_base, failures, error, obstacle });
message!(Shrink => pb::Shrink { noticed, snapshot, size_bytes });
message!(RestoreSource => pb::RestoreSource { target, volume, snapshot, standby, is_in_trash, is_upgrade, replay_until });
enumeration!(RestoreScope => pb::RestoreScope { Stack, Lost, Cluster, Volumes });
enumeration!(RestoreStep => pb::RestoreStep { Queued, Downloading, Stopping, Installing, Starting, Done, Failed });
message!(RestoreOrder => pb::RestoreOrder { scope, stack, copy, target, at, from, checkpoint, is_fill, is_rename, is_upgrade });
message!(RestoreRun => pb::RestoreRun { id, started, ended, is_planned, images, stacks, warnings, errors; order });
message!(ImageRestore => pb::ImageRestore { name, id, target, snapshot, has_ended });
message!(StackRestore => pb::StackRestore {
    name, step, volumes, images, held, reruns, is_holding, is_incomplete, errors, checkpoint, kept, caller, upgrade
});
message!(DataUpgrade => pb::DataUpgrade { service, revision });
message!(VolumeRestore => pb::VolumeRestore { name, node, time, size_bytes, lineage, kept_as, kept_on, is_downloaded; source });

/// A mode must be there; as `required`, for callers that hold the generated message.
pub(crate) fn task_status(pb: Option<pb::TaskStatus>, name: &'static str) -> Result<TaskStatus, WireError> {
    required(pb, name)
}
