//! What is written comes back the same, and what is not ours is refused without panic.

mod runs;

use proptest::prelude::*;
use runs::{maintenance_run, restore_run};
use std::sync::Arc;
use std::time::Duration;
use swarm_model::autoscale::{Loads, Sampling, ServiceLoad, TaskLoad};
use swarm_model::model::*;
use swarm_model::spec::RULES;
use swarm_model::store::{Change, Object, ObjectRef, Precondition, Store, Txn};
use swarm_model::*;
use wire::{Wire, decode_entry, decode_snapshot, encode_entry, encode_snapshot};

fn container(text: &str, number: u64) -> ContainerSpec {
    let some = |d: u64| Some(Duration::from_nanos(d));
    ContainerSpec {
        image: text.into(),
        labels: [(text.into(), "v".into())].into(),
        command: vec![text.into(), String::new()],
        args: vec!["-x".into()],
        hostname: text.into(),
        domainname: text.into(),
        env: vec!["A=b".into(), "C".into()],
        dir: "/".into(),
        user: "1:2".into(),
        groups: vec!["g".into()],
        tty: true,
        open_stdin: true,
        read_only: true,
        mounts: vec![
            Mount {
                target: "/a".into(),
                source: MountSource::Bind { path: text.into(), propagation: "rslave".into(), create: true },
                read_only: true,
            },
            Mount {
                target: "/b".into(),
                source: MountSource::Volume {
                    name: text.into(),
                    driver: "local".into(),
                    driver_options: [("o".into(), "p".into())].into(),
                    labels: [("l".into(), "m".into())].into(),
                    no_copy: true,
                    subpath: "s".into(),
                },
                read_only: false,
            },
            Mount {
                target: "/c".into(),
                source: MountSource::Tmpfs { size_bytes: number, mode: 0o1777, options: vec!["exec".to_owned()] },
                read_only: false,
            },
        ],
        stop_signal: "SIGQUIT".into(),
        stop_grace_period: some(number),
        health_check: Some(HealthConfig {
            test: vec!["CMD".into(), text.into()],
            interval: some(1),
            timeout: some(2),
            retries: Some(3),
            start_period: some(4),
            start_interval: some(5),
        }),
        hosts: vec!["10.0.0.1 x".into()],
        dns: DnsConfig {
            nameservers: vec!["10.0.0.2".parse().expect("address")],
            search: vec!["s".into()],
            options: vec!["ndots:0".into()],
        },
        secrets: vec![SecretReference { id: SecretId(7), name: "s".into(), file: target(text), version: 3 }],
        configs: vec![ConfigReference { id: ConfigId(8), name: "c".into(), file: target(text), version: 3 }],
        init: Some(false),
        sysctls: [("net.x".into(), "1".into())].into(),
        cap_add: vec!["NET_ADMIN".into()],
        cap_drop: vec!["ALL".into()],
        ulimits: vec![Ulimit { name: "nofile".into(), soft: 1, hard: -1 }],
        oom_score_adj: -5,
        no_new_privileges: true,
        seccomp: Seccomp::Unconfined,
        seccomp_profile: text.into(),
        apparmor_profile: "web".into(),
        privileged: true,
        shm_size_bytes: number,
        host: HostAccess {
            devices: vec![Device { path: text.into(), target: "/dev/x".into(), permissions: "rw".into() }],
            device_rules: vec!["c 1:* r".into()],
            pid: Namespace::Host,
            ipc: IpcMode::None,
            uts: Namespace::Host,
            cgroup: Some(Namespace::Private),
            unmasked: true,
            userns: UsernsMode::Auto,
            shares_ipc: false,
            writable_cgroups: true,
            shares_pid: false,
        },
        post_start: vec![hook(text)],
        pre_stop: vec![hook(text), hook("x")],
        pull_policy: PullPolicy::Always,
        readiness: Some(probe(ProbeAction::Http { port: 80, path: text.into(), host: "h".into() })),
        liveness: Some(probe(ProbeAction::Exec { command: vec![text.into()] })),
        pull_auth: Some(Sensitive::new(text.into())),
        endpoints: Vec::new(),
        files: vec![FilesMount {
            source: "./conf".into(),
            target: "/conf".into(),
            image: "f@sha256:1".into(),
            file: "a".into(),
        }],
        keep_data: true,
        secret_env: [("KEY".into(), "s".into())].into(),
        pre_start: Vec::new(),
        runtime: Default::default(),
    }
}

fn probe(action: ProbeAction) -> Probe {
    Probe { failures: 7, successes: 8, start_period: Duration::from_secs(9), ..Probe::of(action) }
}

fn hook(text: &str) -> Hook {
    Hook { command: vec![text.into()], user: "u".into(), privileged: true, dir: text.into(), env: vec!["A=b".into()] }
}

fn target(text: &str) -> FileTarget {
    FileTarget { name: text.into(), uid: "0".into(), gid: "1".into(), mode: 0o444 }
}

fn service(text: &str, number: u64) -> Service {
    let port = PortConfig {
        name: text.into(),
        protocol: Protocol::Udp,
        target_port: 53,
        published_port: 5353,
        mode: PublishMode::Host,
        host_ip: Some("127.0.0.1".parse().expect("address")),
        proxy_protocol: true,
    };
    let update = UpdateConfig {
        parallelism: number,
        delay: Duration::from_secs(1),
        failure_action: FailureAction::Rollback,
        monitor: Duration::from_secs(2),
        max_failure_ratio: 0.25,
        order: UpdateOrder::StartFirst,
        canary: number,
        canary_promote_after: Some(Duration::from_secs(3)),
        canary_weight: 10,
        canary_analysis: Some(
            CanaryAnalysis { max_latency: Some(Duration::from_secs(1)), ..Default::default() }.into(),
        ),
    };
    let pem = |id| RouteSecret { id: swarm_model::SecretId(id), name: text.into() };
    let tls = [
        RouteTls::Acme,
        RouteTls::Internal,
        RouteTls::Off,
        RouteTls::Secrets(TlsSecrets { certificate: pem(1), key: pem(2) }),
    ];
    let routes = tls.map(|tls| Route { protocol: RouteProtocol::H2c, tls, ..Route::at("shop.example", "/api", 8080) });
    let spec = Arc::new(ServiceSpec {
        name: text.into(),
        labels: [("a".into(), text.into())].into(),
        task: TaskSpec {
            container: container(text, number),
            resources: ResourceRequirements {
                limit_nano_cpus: 1,
                limit_memory_bytes: 2,
                limit_pids: 3,
                reservations: Resources {
                    nano_cpus: 4,
                    memory_bytes: 5,
                    generic: [("gpu".into(), 6)].into(),
                    named: [("gpu".into(), ResourceNames { names: vec!["a".into()] })].into(),
                },
                swap_bytes: Some(-1),
                swappiness: Some(0),
                cpu_shares: number,
                cpuset_cpus: text.into(),
                cpuset_mems: "0".into(),
            },
            restart: RestartPolicy {
                condition: RestartCondition::OnFailure,
                delay: Duration::from_millis(7),
                max_attempts: 8,
                window: Duration::from_millis(9),
                backoff_max: Duration::from_secs(10),
            },
            placement: Placement {
                constraints: vec!["node.role==worker".into()],
                spread: vec!["node.labels.zone".into()],
                max_replicas_per_node: 10,
                platforms: vec![Platform { os: "linux".into(), architecture: "arm64".into() }],
                priority: -3,
                replace_after: Some(ReplaceAfter::Never),
                scheduler: String::new(),
            },
            networks: vec![NetworkTarget {
                target: NetworkId(11),
                aliases: vec!["db".into()],
                driver_options: [("k".into(), "v".into())].into(),
                address: "10.0.1.9".parse().ok(),
                address6: "fd00::5".parse().ok(),
            }],
            log_driver: Some(LogDriver {
                name: "json-file".into(),
                options: [("max-size".into(), "1m".into())].into(),
            }),
            force_update: 12,
            at_most_one: Some(Duration::from_secs(13)),
            standby: Some(StandbyPolicy {
                auto_promote_within: Some(Duration::from_secs(900)),
                failover_after: Some(Duration::from_secs(60)),
                lossless: true,
                ..StandbyPolicy::default()
            }),
            network_of: text.into(),
            one_off: Some(OneOff { service: "web".into(), beside: Some(TaskId(9)) }),
            autonomous: false,
        },
        mode: ServiceMode::ReplicatedJob { max_concurrent: 1, total_completions: number },
        update: Some(update.clone()),
        rollback: Some(update),
        endpoint: EndpointSpec {
            mode: EndpointMode::Dnsrr,
            ports: vec![port.clone()],
            balance: Balance::SourceHash,
            routes: routes.to_vec(),
            policy: Some(Policy {
                allow: vec![PolicyRule {
                    from: vec![Party::Service("web".into())],
                    to: vec!["fd00::/64".parse().expect("valid")],
                    ports: vec!["53-54/udp".parse().expect("valid")],
                }],
            }),
        },
        depends_on: vec![Dependency {
            service: text.into(),
            condition: DependencyCondition::Completed,
            optional: true,
        }],
        autoscale: Some(Autoscale {
            min: 1,
            max: number,
            cpu_percent: 2,
            memory_percent: 3,
            requests_per_second: 4,
            window: Duration::from_secs(5),
            scale_down_delay: Duration::from_secs(6),
            idle: Duration::from_secs(7),
        }),
        schedule: Some(Schedule {
            cron: text.into(),
            timezone: "UTC".into(),
            overlap: Overlap::Replace,
            catch_up: Some(Duration::ZERO),
            in_previews: true,
        }),
        backups: vec![BackupPolicy { mode: BackupMode::Live, ..BackupPolicy::new(text, "s3") }],
        no_backup: vec![text.into()],
        min_available: Some(number),
        deadline: Some(Duration::from_secs(9)),
        compose: Some(Arc::new(ComposeService {
            name: text.into(),
            container_name: "db".into(),
            exposed: vec!["80/tcp".into()],
            own_aliases: vec!["sql".into()],
            may_be_script: true,
            rolls_back: true,
            awaits_port: true,
            follows_recipe: true,
            volumes_from: vec![text.into()],
            role: ServiceRole::OneShot,
            mounts: vec![ProjectMount {
                source: text.into(),
                choice: MountChoice::Host,
                uid: 33,
                ..Default::default()
            }],
        })),
    });
    let run = |state| Run {
        iteration: number,
        due: Some(WallTime(1)),
        started: WallTime(2),
        ended: Some(WallTime(3)),
        state,
        error: text.into(),
    };
    Service {
        id: ServiceId(3),
        failed_versions: vec![number],
        meta: Meta { version: 4, created: stamp(1), updated: stamp(2) },
        spec: spec.clone(),
        previous_spec: Some(spec.clone()),
        spec_version: 5,
        previous_spec_version: 4,
        token_images: vec![text.into()],
        paused: Some(WallTime(9)),
        host_node: Some(NodeId(4)),
        host_disk: Some(swarm_model::DiskId(5)),
        spec_written: stamp(6),
        endpoint: Endpoint {
            spec: spec.endpoint.clone(),
            ports: vec![port],
            vips: vec![VirtualIp {
                network: NetworkId(11),
                addr: "10.0.1.2".parse().expect("address"),
                addr6: "fd00::5".parse().ok(),
            }],
            pending_reason: text.into(),
            named: Vec::new(),
        },
        update_status: Some(UpdateStatus {
            state: UpdateState::RollbackPaused,
            started: WallTime(1),
            completed: Some(WallTime(2)),
            message: text.into(),
            spec_version: 5,
            slots: 4,
            failures: number,
            canary_since: Some(WallTime(4)),
            promoted: true,
            canary_step: 2,
            is_automatic: true,
            canary_note: text.into(),
            verdict: Some(swarm_model::Cause::CanaryRejected.with(text)),
            started_index: number,
        }),
        job: Some(JobStatus { iteration: 1, last_execution: WallTime(3) }),
        history: vec![SpecRecord { spec: spec.clone(), spec_version: 3, written: stamp(1), revision: 8 }],
        revision: 9,
        scaled: Some(Scaled { replicas: number, at: WallTime(5), reason: text.into(), node: Some(NodeId(2)) }),
        runs: Runs {
            basis: text.into(),
            cursor: WallTime(1),
            active: vec![run(RunState::Running)],
            ended: vec![run(RunState::Failed)],
            skipped: number,
            last_skipped: Some(SkippedRun { due: WallTime(4), reason: text.into() }),
        },
        held: vec![ContentVersion { content: ContentId::Config(ConfigId(3)), version: number }],
        removing: true,
        awaits_client: true,
        stopped: Some(WallTime(9)),
        one_shot: OneShotRecord { skipped: Some(5), unfinished: vec![6] },
        hostnames: [("1".into(), text.into())].into(),
        scaled_sidecars: vec![ServiceId(7)],
        path_nodes: vec![PathNodes { paths: vec!["/srv".into()], nodes: vec![NodeId(8)] }],
        image_volumes: vec!["/data".into()],
        repeated_revision: None,
    }
}

fn stack(text: &str, service: &Service) -> Stack {
    let spec = NetworkSpec { name: text.into(), ..NetworkSpec::default() };
    let network = |own| StackNetwork { id: NetworkId(1), name: text.into(), own };
    let revision = StackRevision {
        number: 7,
        written: WallTime(8),
        author: text.into(),
        found: true,
        restores: Some(3),
        free_replicas: vec![text.into()],
        services: vec![Arc::clone(&service.spec)],
        networks: vec![network(Some(spec)), network(None)],
        contents: vec![StackContent {
            content: ContentVersion { content: ContentId::Secret(SecretId(3)), version: 4 },
            name: text.into(),
            labels: [(text.into(), "v".into())].into(),
        }],
        caller: "token ci".into(),
        commit: "0a1b".into(),
        pasted: Some(PastedFile { revision: 6, ..PastedFile::default() }),
        release: Some(Release {
            outcome: Outcome::Failed,
            since: 9,
            ended: Some(WallTime(10)),
            services: vec![text.into()],
            fallback: Some(6),
            timeout: Duration::from_secs(11),
            is_automatic: true,
            failure: Some(ReleaseFailure {
                service: text.into(),
                reason: swarm_model::Cause::Exited.with(text),
                task: Some(TaskId(12)),
                rollback: Some(8),
                consequences: vec![text.into()],
            }),
        }),
    };
    let revisions = vec![revision, StackRevision::default()];
    let pasted =
        Some(PastedFile { text: swarm_model::Sensitive::new(text.into()), variables: vec![text.into()], revision: 2 });
    let source = Some(ProjectSource {
        origin: Some(GitOrigin { root_commit: "0a1b".into(), remote: text.into(), directory: "app".into() }),
        files: vec![ComposeFile { path: text.into(), is_named: true, is_local: false }],
        variables: vec![text.into()],
        env_files: vec![EnvFile { path: ".env".into(), is_local: true, variables: vec![text.into()] }],
        shared_paths: vec!["/srv".into()],
        internal_networks: vec!["back".into()],
        variable_files: vec![".env.staging".into()],
    });
    let kept_guards = vec![Guard { service: "web".into(), kind: GuardKind::AllowList, object: text.into() }];
    let expires = Some(WallTime(77));
    Stack {
        id: StackId(5),
        pasted,
        meta: Meta::default(),
        name: text.into(),
        revisions,
        expires,
        source,
        kept_guards,
        outcome_only_since: Some(4),
        checkpoints: vec![checkpoint(text, CheckpointReason::Request)],
        data_origin: Some(DataOrigin { stack: text.into(), is_trial: true }),
    }
}

fn checkpoint(text: &str, reason: CheckpointReason) -> Checkpoint {
    let volumes = vec![CheckpointVolume { name: text.into(), node: NodeId(1), copy: text.into(), size_bytes: 2 }];
    Checkpoint {
        number: 3,
        reason,
        time: WallTime(4),
        index: 5,
        revision: 6,
        release: Some(7),
        completed: vec![text.into()],
        volumes,
        data_origin: Some(DataOrigin { stack: text.into(), is_trial: false }),
    }
}

fn monitor(text: &str, number: u64) -> MonitorRecord {
    let (time, event) = (WallTime(7), NoticeEvent::Resolved);
    let first = Problem::new(ProblemKind::Route, text, "errors", time, text.into(), text.into()).critical_if(true);
    let first = first.with_remedy(Advice::node_rm(text));
    let problems = vec![Problem {
        is_observed: true,
        is_recovering: true,
        part: text.into(),
        stack: text.into(),
        ..first.clone()
    }];
    let delivery =
        |sent| Delivery { channel: text.into(), created: time, sent, failing_since: Some(time), error: text.into() };
    MonitorRecord {
        incidents: vec![Incident { number, opened: time, first, problems: problems.clone(), is_announced: true }],
        notices: vec![Notice { number, time, event, incident: 3, title: text.into(), problems, omitted: 4 }],
        deliveries: vec![delivery(None), delivery(Some(0))],
        last_notice: number,
        image_check: Some(ImageCheck { time, moved: [(text.into(), "d".into())].into(), failed: vec![text.into()] }),
        ..MonitorRecord::default()
    }
}

fn alerted(text: &str, number: u64) -> Cluster {
    let channels = ChannelKind::ALL.map(|kind| Channel { to: vec![text.into()], ..Channel::new(text, kind, text) });
    let mutes = vec![Mute { target: text.into(), until: WallTime(9) }];
    Cluster {
        alerting: Arc::new(Alerting {
            channels: channels.into(),
            mutes,
            cluster_name: text.into(),
            link: "link".into(),
            outdated_images: true,
        }),
        quotas: vec![StackQuota { stack: text.into(), tasks: number, nano_cpus: 2, memory_bytes: 3 }],
        epochs: vec![WallTime(7)],
        drill: Some(WallTime(8)),
        recovered: Some(WallTime(9)),
        is_isolated: true,
        restores: vec![Arc::new(restore_run(text, number))],
        held: vec![ServiceId(3)],
        renames: vec![StackRename {
            from: text.into(),
            to: "store".into(),
            epoch: WallTime(7),
            index: number,
            volumes: vec![text.into()],
        }],
        removed_projects: vec![Arc::new(RemovedProject {
            data_origin: Some(DataOrigin { stack: "shop".into(), is_trial: false }),
            stack: text.into(),
            source: Some(ProjectSource::default()),
            services: vec![RemovedService {
                name: text.into(),
                container: ContainerSpec::default(),
                routes: vec![Route::new("shop.example", 80)],
            }],
        })],
        ..Cluster::new(swarm_model::ClusterId(1), ClusterSpec::default(), ClusterCa::default())
    }
}

fn stamp(index: u64) -> Stamp {
    Stamp { index, wall: WallTime(-1) }
}

fn changes(text: &str, number: u64) -> Vec<Change> {
    let service = service(text, number);
    let status = TaskStatus {
        cause: swarm_model::Cause::Exited,
        pulled: Some(PullResult { request: number, error: text.into(), cause: swarm_model::Cause::ImageRefused }),
        pause: PauseState::Changing,
        state: TaskState::Failed,
        timestamp: WallTime(1),
        message: text.into(),
        err: text.into(),
        container: Some(ContainerStatus {
            container_id: "c".into(),
            pid: 1,
            exit_code: Some(-1),
            oom_killed: true,
            health: Health::Unhealthy,
            ready: Some(false),
            endpoints: Vec::new(),
        }),
        host_ports: service.endpoint.ports.clone(),
        image_volumes: vec![text.into()],
        conflicts: vec!["/app/a".into()],
        addresses: Vec::new(),
    };
    let access = TargetAccess {
        address: text.into(),
        secret_key: Sensitive::new(text.into()),
        earlier_passphrases: vec![Sensitive::new(text.into())],
        ..Default::default()
    };
    let attempts = Attempts { requested: number, last: Some(WallTime(0)), error: text.into(), ..Attempts::default() };
    let handover = Some(Handover { move_id: text.into(), to: NodeId(2) });
    let stamp =
        CopyStamp { lineage: 1, parent: 2, generation: number, origin: CopyOrigin::Move, handover, is_restored: true };
    let copies: Copies = [(text.into(), HeldCopy { stamp, content: CopyContent::Removed, disowned: true })].into();
    let current = CurrentCopy {
        lineage: 1,
        parent: 2,
        generation: number,
        adopted: 3,
        cancelled: vec![text.into()],
        is_empty: true,
    };
    let attachment = TaskAttachment {
        network: NetworkId(1),
        addr: "10.0.0.9".parse().expect("address"),
        aliases: vec![text.into()],
        addr6: "fd00::5".parse().ok(),
    };
    let endpoint = service.endpoint.clone();
    let update = service.update_status.clone().expect("has one");
    let stack = stack(text, &service);
    vec![
        Change::Create(Object::Stack(Arc::new(stack))),
        Change::StackDropped { stack: StackId(5), version: number },
        Change::Replace(Object::Service(Arc::new(service))),
        Change::Delete(ObjectRef::Config(ConfigId(1))),
        Change::TaskStatus { task: TaskId(1), status },
        Change::TaskDesired { task: TaskId(1), desired: TaskState::Remove },
        Change::TaskAssigned {
            task: TaskId(1),
            node: None,
            message: "m".into(),
            reason: text.into(),
            resources: [("gpu".into(), ResourceNames { names: vec!["a".into()] })].into(),
            reserved: None,
        },
        Change::TaskAllocated {
            task: TaskId(1),
            attachments: Some(vec![]),
            network_of: Some(TaskId(2)),
            reason: String::new(),
        },
        Change::TaskAllocated {
            task: TaskId(1),
            attachments: Some(vec![attachment.clone()]),
            network_of: None,
            reason: String::new(),
        },
        Change::TaskAllocated { task: TaskId(1), attachments: None, network_of: None, reason: text.into() },
        Change::Create(Object::Attachment(Arc::new(Attachment {
            id: TaskId(4),
            meta: Meta::default(),
            node: NodeId(1),
            name: text.into(),
            networks: vec![NetworkTarget { aliases: vec![text.into()], ..NetworkTarget::on(NetworkId(1)) }],
            addresses: vec![attachment.clone()],
            pending_reason: text.into(),
        }))),
        Change::Delete(ObjectRef::Attachment(TaskId(4))),
        Change::Create(Object::from(Volume {
            owner: text.into(),
            stale: vec![NodeId(2)],
            forks: [(text.to_owned(), NodeId(3))].into(),
            moving: Some(VolumeMove {
                phase: MovePhase::Cutover,
                id: number,
                is_switch_over: true,
                replaces_intact: true,
                ..VolumeMove::new(NodeId(4), WallTime(5))
            }),
            error: text.into(),
            released: vec![TaskId(6)],
            standby: Some(Standby {
                since: WallTime(1),
                copy: Some(StandbyCopy {
                    node: NodeId(2),
                    lineage: 3,
                    time: WallTime(4),
                    cost: RoundCost { frozen: Duration::from_millis(5), size_bytes: 6, sent_bytes: 7 },
                }),
                failures: 8,
                error: text.into(),
                image_error: "gone".into(),
                lost: Some(WallTime(9)),
                switch_failed: Some(WallTime(10)),
                predates_restore: true,
                stream: Some(LogStream {
                    state: StreamState::InSync,
                    epoch: 1,
                    source: NodeId(2),
                    node: NodeId(3),
                    lineage: 4,
                    began: Some(WallTime(5)),
                    since: WallTime(6),
                    error: text.into(),
                }),
            }),
            replaced: vec![ReplacedCopy { name: text.into(), lineage: 4, by_promotion: true }],
            promoted: Some(Promotion {
                started: WallTime(1),
                from: text.into(),
                lineage: 2,
                copied: WallTime(3),
                is_automatic: true,
                loss: Some(LossTimes { noticed: WallTime(4), fenced: WallTime(5) }),
                stream: Some(6),
            }),
            current: Some(current),
            disk: Some(swarm_model::DiskId(2)),
            given_up: vec![GivenUpCopy {
                disk: swarm_model::DiskId(3),
                lineage: number,
                reason: GiveUpReason::Unwritten,
            }],
            is_given_up: true,
            binds_replicas: true,
            was_used: true,
            ..Volume::new(text, NodeId(1))
        })),
        Change::Create(
            Disk {
                node: NodeId(1),
                meta: Meta::default(),
                is_outdated: true,
                copies: copies.clone(),
                owners: [(text.into(), "shop".into())].into(),
                removed_services: vec![text.into()],
                id: Some(swarm_model::DiskId(2)),
                unreadable: vec![text.into()],
            }
            .into(),
        ),
        Change::Delete(ObjectRef::Disk(NodeId(1))),
        Change::Create(monitor(text, number).into()),
        Change::Create(Object::Cluster(Arc::new(alerted(text, number)))),
        Change::Create(
            BackupTarget {
                paused: true,
                default_policy: Some(BackupPolicy::new("", text)),
                has_old_keys: true,
                ..BackupTarget::new(text, access)
            }
            .into(),
        ),
        Change::Create(
            Repository {
                check: attempts,
                index: number,
                log: Some(LogArchive {
                    lineage: 1,
                    history: text.into(),
                    start: 2,
                    end: number,
                    until: Some(WallTime(3)),
                    has_base: true,
                    failures: 4,
                    error: text.into(),
                    obstacle: text.into(),
                }),
                ..Repository::new(text, text)
            }
            .into(),
        ),
        Change::Delete(ObjectRef::BackupTarget(swarm_model::TargetId::of(text))),
        Change::Delete(ObjectRef::Repository(swarm_model::RepositoryId::of(text, ""))),
        Change::NodeVolumes { node: NodeId(1), changed: copies, gone: vec![text.into()] },
        Change::NodeDisk { node: NodeId(1), id: Some(swarm_model::DiskId(2)), unreadable: vec![text.into()] },
        Change::HostDirectoryReleased { service: ServiceId(1), node: NodeId(2) },
        Change::CopyDisowned { node: NodeId(1), name: text.into(), lineage: number },
        Change::Create(Object::Image(Arc::new(Image {
            id: swarm_model::ImageNameId::of(text),
            meta: Meta::default(),
            name: text.into(),
            stacks: vec![text.into()],
            current: text.into(),
            last_builds: [(text.into(), "d".into())].into(),
            kept_for: vec![KeptFor { stack: text.into(), architecture: "arm64".into(), id: "i".into() }],
            versions: vec![ImageVersion {
                digest: text.into(),
                uploaded: WallTime(5),
                published: true,
                restricted: true,
                platforms: vec![PlatformImage {
                    platform: Platform { os: "linux".into(), architecture: text.into() },
                    variant: text.into(),
                    id: text.into(),
                    size: 7,
                    layers: vec![text.into()],
                    holders: vec![NodeId(2)],
                }],
            }],
        }))),
        Change::Delete(ObjectRef::Image(swarm_model::ImageNameId::of(text))),
        Change::Delete(ObjectRef::Volume(swarm_model::VolumeId::of(text))),
        Change::Create(Object::Maintenance(Arc::new(Maintenance {
            meta: Meta::default(),
            run: maintenance_run(MaintenanceAction::Command, text),
            previous: Some(maintenance_run(
                MaintenanceAction::Lock(LockHolder { name: text.into(), ends_with_reboot: true }),
                text,
            )),
        }))),
        Change::Replace(Object::Maintenance(Arc::new(Maintenance {
            meta: Meta::default(),
            run: maintenance_run(
                MaintenanceAction::Upgrade(UpgradeTarget {
                    sha256: text.into(),
                    size: 7,
                    version: "1".into(),
                    source: NodeId(1),
                    ready_timeout: Duration::from_secs(3),
                }),
                text,
            ),
            previous: None,
        }))),
        Change::Delete(ObjectRef::Maintenance),
        Change::Create(Object::from(Issuers {
            account: Some(AcmeAccount {
                directory: text.into(),
                key: Sensitive::new(vec![1]),
                url: text.into(),
                email: text.into(),
            }),
            ca: Some(RouteCa { certificate: text.into(), key: Sensitive::new(text.into()) }),
            ..Issuers::default()
        })),
        Change::Delete(ObjectRef::Issuers),
        Change::Create(Object::from(RouteCertificate {
            order: Some(AcmeOrder {
                account: text.into(),
                url: text.into(),
                key: Sensitive::new(text.into()),
                challenge: Some(Challenge { token: text.into(), key_authorization: text.into() }),
            }),
            unused_since: Some(WallTime(0)),
            ..RouteCertificate::new(text)
        })),
        Change::Delete(ObjectRef::Certificate(swarm_model::CertificateId::of(text))),
        Change::FeatureLevel { level: 2 },
        Change::TaskSuperseded { task: TaskId(4) },
        Change::TaskRevived { task: TaskId(4) },
        Change::Audit(vec![audit_log::Record {
            id: 1,
            key: number,
            class: audit_log::Class::Rejected,
            time: WallTime(2),
            user: audit_log::User { kind: audit_log::UserKind::Token, name: text.into(), login: "alice".into() },
            address: "10.0.0.1".into(),
            dashboard: true,
            node: "node".into(),
            action: "service.update".into(),
            object: "object".into(),
            stack: "stack".into(),
            fields: vec![text.into()],
            detail: "detail".into(),
            outcome: audit_log::Outcome::Denied,
            status: 403,
            count: 3,
        }]),
        Change::ServicePaused { service: ServiceId(3), paused: true },
        Change::TaskCancelled { task: TaskId(4), reason: "late".into() },
        Change::TaskPull {
            task: TaskId(4),
            pull: Arc::new(ImagePull {
                init_images: vec!["init:2".into()],
                request: number,
                image: text.into(),
                policy: PullPolicy::Always,
                restricted: true,
                auth: Some(Sensitive::new(text.into())),
            }),
        },
        Change::AttachmentAllocated { attachment: TaskId(4), addresses: Some(vec![attachment]), reason: String::new() },
        Change::AttachmentAllocated { attachment: TaskId(4), addresses: None, reason: text.into() },
        Change::NodeRaft { node: NodeId(1), raft: Some(RaftMember { raft_id: 9, voter: true }) },
        Change::NodeCertificate { node: NodeId(1), role: NodeRole::Manager },
        Change::ServiceEndpoint { service: ServiceId(1), endpoint },
        Change::ServiceUpdateStatus { service: ServiceId(1), status: update },
        Change::ServiceContents { service: ServiceId(1), spec_version: number },
        Change::SecretSpec {
            secret: SecretId(1),
            spec: SecretSpec {
                name: text.into(),
                labels: [(text.into(), "v".into())].into(),
                data: Sensitive::new(text.as_bytes().to_vec()),
                templated: true,
            },
        },
        Change::ConfigSpec {
            config: ConfigId(1),
            spec: ConfigSpec { name: text.into(), labels: Labels::new(), data: text.into(), templated: true },
        },
        Change::ContentDropped { content: ContentId::Secret(SecretId(2)), version: number },
        Change::ContentDropped { content: ContentId::Config(ConfigId(2)), version: 1 },
        Change::ServiceRollback {
            service: ServiceId(1),
            failed_version: 7,
            reason: swarm_model::Cause::Exited.with(text),
        },
        Change::ServiceScaled {
            service: ServiceId(1),
            spec_written: number,
            scaled: Scaled { replicas: number, at: WallTime(6), reason: text.into(), node: None },
        },
        Change::ServiceRuns {
            service: ServiceId(1),
            job: JobStatus { iteration: number, last_execution: WallTime(2) },
            runs: Box::new(Runs { skipped: number, ..Runs::default() }),
        },
        Change::NetworkAllocated {
            network: NetworkId(1),
            allocation: Some(NetworkAllocation {
                subnet: "10.0.1.0/24".parse().expect("subnet"),
                gateway: "10.0.1.1".parse().expect("address"),
                overlay_id: 4097,
                further: vec![Subnet::of("fd00::/64".parse().expect("subnet"))],
            }),
            reason: text.into(),
        },
    ]
}

proptest! {
    #[test]
    fn a_transaction_survives_the_log(text: String, number: u64, term: Option<u64>) {
        let object = ObjectRef::Service(ServiceId(3));
        let txn = Txn {
            term,
            wall: WallTime(number as i64),
            preconditions: vec![
                Precondition::Version(object, number),
                Precondition::Present(ObjectRef::Cluster),
                Precondition::Absent(object),
                Precondition::Rules(RULES),
            ],
            changes: changes(&text, number),
        };
        prop_assert_eq!(decode_entry(&encode_entry(&txn)), Ok(txn));
    }

    #[test]
    fn any_bytes_are_decoded_or_refused_without_panic(bytes: Vec<u8>) {
        let _ = decode_entry(&bytes);
        let _ = decode_snapshot(&bytes);
    }
}

#[test]
fn loads_and_what_is_asked_for_survive_a_session() {
    let over = Duration::from_secs(5);
    let loads = Loads {
        tasks: vec![TaskLoad { task: TaskId(1), over, nano_cpus: 2, memory_bytes: 3 }],
        services: vec![ServiceLoad { service: ServiceId(4), over, connections: 5, active: 6 }],
        round: 7,
        wake: vec![ServiceId(8)],
    };
    assert_eq!(Loads::from_wire(loads.to_wire()), Ok(loads));
    let sampling = Sampling {
        services: [ServiceId(1), ServiceId(2)].into(),
        counted: [ServiceId(2)].into(),
        routed: [ServiceId(3)].into(),
        round: 4,
    };
    assert_eq!(Sampling::from_wire(sampling.to_wire()), Ok(sampling));
}

#[test]
fn a_store_survives_a_snapshot() {
    let mut service = service("web", 1);
    service.removing = false;
    let network = Network {
        id: NetworkId(11),
        meta: Meta { version: 4, created: stamp(1), updated: stamp(2) },
        spec: NetworkSpec { name: "back".to_owned(), internal: true, ..NetworkSpec::default() },
        allocation: None,
        pending_reason: "no free subnet".to_owned(),
        removing: true,
    };
    let objects = [Object::Service(Arc::new(service)), Object::Network(Arc::new(network))];
    let store = Store::restore(12, objects);
    let copy = decode_snapshot(&encode_snapshot(&store)).expect("decodes");
    assert_eq!(copy.objects(), store.objects());
    assert_eq!(copy.view().index(), 12);
    assert!(copy.view().service_by_name("web").is_some());
}

#[test]
fn an_entry_of_an_unknown_kind_is_refused() {
    // Field 99, a varint: what a newer version might write.
    let error = decode_entry(&[0x98, 0x06, 0x01]).expect_err("refused");
    assert_eq!(error, wire::WireError::Missing("Entry.kind"));
}

#[test]
fn a_transaction_checked_by_rules_this_binary_does_not_know_is_not_read() {
    let by = |rules| Txn { preconditions: vec![Precondition::Rules(rules)], ..Txn::default() };
    assert!(decode_entry(&encode_entry(&by(RULES))).is_ok());
    for unknown in [0, RULES + 1] {
        let error = decode_entry(&encode_entry(&by(unknown))).expect_err("unknown");
        assert!(error.to_string().contains("Precondition.rules"), "{error}");
    }
}
