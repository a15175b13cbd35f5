//! `swarm daemon`: the node of this host and the API on its socket.

mod args;
pub mod backend;
mod background;
mod changes;
mod config;
#[cfg(target_env = "gnu")]
mod heap;
mod host;
mod listener;
mod log;
mod offline;
mod reload;
mod runtimes;
mod systemd;
mod upgrade;

pub use args::{DaemonArgs, TlsArgs};
pub use config::configured_data_dir;
pub(crate) use systemd::DAEMON_UNIT;

use backend::{BoundCluster, connections};
use engine::backend::BoundLocal;
use engine::proxy::ProxyDirs;
use engine::standalone::{Standalone, StandaloneOptions};
use engine::tasks::{Events, LocalEngine, Net, NetSettings, OwnApi, SecretFiles};
use listener::{Address, Doors, Given, Group, Settings, certificate};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use node::clock::Clock;
use node::disk::{DataDir, DirLock};
use node::node::{Node, NodeOptions};
use reload::Reloader;
use runtime::image::{ImageStore, StoreOptions};
use runtime::renewed::Renewed;
use runtime::volumes::Volumes;
use runtime::{Containers, ContainersOptions};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::os::fd::{FromRawFd as _, OwnedFd};
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use swarm_core::model::NodeDescription;
use systemd::Notifier;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use upgrade::{Handover, Launcher, Restart, Role};

/// `EX_CONFIG` of sysexits(3). The systemd unit does not restart a daemon that exits with it.
const EXIT_BAD_CONFIG: u8 = 78;
/// The kernel's default `fs.nr_open`.
const OPEN_FILES_MAX: u64 = 1 << 20;

/// Runs the daemon until SIGTERM or SIGINT. Containers keep running when it exits, unless the host is shutting down.
pub fn run(flags: DaemonArgs) -> ExitCode {
    // SAFETY: the process has one thread.
    let handover = match unsafe { Handover::take() } {
        Ok(handover) => {
            handover.unwrap_or_else(|| Handover { sockets: listener::count_given(), ..Handover::default() })
        }
        Err(error) => {
            eprintln!("swarm daemon: cannot read the state that an upgrade passed on: {error}");
            return ExitCode::FAILURE;
        }
    };
    let sockets = close_inherited(handover.sockets);
    // SAFETY: the process still has one thread.
    let notifier = unsafe { Notifier::take_from_environment() };
    let args = match flags.stop_containers || flags.cleanup {
        true => Ok(offline::find_directories(flags.clone(), offline::DIRECTORIES_FILE.as_ref())),
        false => config::apply(&flags),
    };
    let (result, failure) = match args {
        Ok(args) => (start(flags, args, sockets, notifier, handover), ExitCode::FAILURE),
        Err(error) => (Err(error.to_string()), ExitCode::from(EXIT_BAD_CONFIG)),
    };
    match result {
        Ok(status) => ExitCode::from(status),
        Err(message) => {
            eprintln!("swarm daemon: {message}");
            failure
        }
    }
}

/// `args` is `flags` merged with the configuration file. Returns the exit status.
fn start(
    flags: DaemonArgs,
    args: DaemonArgs,
    sockets: Vec<OwnedFd>,
    notifier: Notifier,
    handover: Handover,
) -> Result<u8, String> {
    if args.validate || args.self_check {
        args.check()?;
        let report = if args.validate { "configuration OK\n".to_owned() } else { upgrade::self_check_report() };
        cli::output::table::write_out(&report);
        return Ok(0);
    }
    handover.role.check_predecessor()?;
    let launcher = Launcher::new(notifier.clone(), &sockets).map_err(|error| line("-H fd://", &error))?;
    if let Role::Guard(plan) = handover.role {
        return upgrade::guard::run(&args, plan, handover.unlock_key, &launcher).map(|()| 0);
    }
    #[cfg(target_env = "gnu")]
    heap::configure();
    let (log, flush_at_exit) = log::start(&args)?;
    upgrade::reap_inherited_children();
    if !nix::unistd::geteuid().is_root() {
        return Err("must run as root to create namespaces, mounts and cgroups".to_owned());
    }
    raise_open_files_limit();
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    let runtime = runtime.map_err(|error| format!("cannot start the async runtime: {error}"))?;
    if args.stop_containers || args.cleanup {
        return runtime.block_on(offline::run(&args)).map(|()| 0);
    }
    let served = async { serve(Reloader::new(flags, args.clone(), log)?, args, sockets, notifier, handover).await };
    let restart = runtime.block_on(served)?;
    match restart {
        Some(_) => runtime.shutdown_timeout(upgrade::BLOCKING_WORK_TIMEOUT),
        None => drop(runtime),
    }
    drop(flush_at_exit);
    restart.map_or(Ok(0), |restart| restart.carry_out(&launcher))
}

/// A login shell's soft limit of 1,024 would be reached at about 300 tasks.
fn raise_open_files_limit() {
    let raised = getrlimit(Resource::RLIMIT_NOFILE)
        .and_then(|(soft, hard)| setrlimit(Resource::RLIMIT_NOFILE, hard.min(OPEN_FILES_MAX).max(soft), hard));
    if let Err(error) = raised {
        tracing::warn!(%error, "cannot raise the limit of open files");
    }
}

/// What its caller left open is none of the daemon's: a lock or the end of a pipe would be held for weeks, by
/// every shim too. Gives back the sockets that systemd has for it.
fn close_inherited(given: u32) -> Vec<OwnedFd> {
    // SAFETY: the process has one thread and has opened nothing yet. An error (Linux before 5.9) leaves all as it was.
    unsafe {
        libc::syscall(libc::SYS_close_range, 3 + given, libc::c_uint::MAX, 0);
        libc::syscall(libc::SYS_close_range, 3, libc::c_uint::MAX, libc::CLOSE_RANGE_CLOEXEC);
    }
    // SAFETY: F_GETFD only reads, and fails for a number that is not open.
    let open = |number: &i32| unsafe { libc::fcntl(*number, libc::F_GETFD) } >= 0;
    let numbers = (0..given).filter_map(|at| i32::try_from(3 + at).ok()).filter(open);
    // SAFETY: it is open, was given to this process for itself, and nothing else here knows its number.
    numbers.map(|number| unsafe { OwnedFd::from_raw_fd(number) }).collect()
}

fn line(what: &str, error: &dyn std::error::Error) -> String {
    format!("{what}: {}", node::error::chain(error))
}

/// Returns what is to follow if the daemon stopped for an upgrade.
async fn serve(
    reloader: Reloader,
    args: DaemonArgs,
    sockets: Vec<OwnedFd>,
    notifier: Notifier,
    handover: Handover,
) -> Result<Option<Restart>, String> {
    let installation = upgrade::Installation::open(&reloader.flags, &args, &handover.role)?;
    let addresses = args.addresses()?;
    let group = Group::find(args.group.as_deref())?;
    let given = args.tls.given()?;
    for dir in [&args.data_dir, &args.run_dir] {
        std::fs::create_dir_all(dir).map_err(|error| format!("cannot create {}: {error}", dir.display()))?;
    }
    let labels = args.engine_labels()?;
    let clock = Clock::new();
    let stop = CancellationToken::new();
    let dir = DataDir::open_soon(&args.data_dir).await.map_err(|error| node::error::chain(&error))?;
    let run_lock = DirLock::of_run_dir(&args.run_dir).await.map_err(|error| node::error::chain(&error))?;
    let metrics = match args.metrics_address()? {
        Some(address) => Some(listener::listen_tcp(address).await.map_err(|error| format!("metrics-addr: {error}"))?),
        None => None,
    };
    let own_api = own_api(&args, &addresses)?;
    // Before containers are started that have it; who comes early waits until the API is served.
    let inner_door = listener::listen(own_api.socket.path(), group)?;
    let node_listeners =
        [listener::listen(own_api.node_socket.path(), group)?, listener::listen(&own_api.node_served, group)?];
    let (engine, description) = start_engine(&args, labels.clone(), own_api).await?;
    for socket in engine.own_api.sockets() {
        if let Err(error) = socket.replace(|path| is_mounted(&engine, path)) {
            tracing::warn!(%error, "containers that mount the API socket cannot use it until they are restarted");
        }
    }
    let (carrier, carried) = node::carry::carrier(api::ApiVersion::MAX.to_string());
    let maintenance = node::maintenance::Runner {
        steps: node::maintenance::Steps::default(),
        dir: args.data_dir.join("maintenance"),
        command: args.maintenance_command().map(str::to_owned),
        upgrader: None,
    };
    let options = NodeOptions {
        maintenance: maintenance.steps.clone(),
        engine: Arc::new(engine.clone()),
        fabric: Arc::new(engine.net.clone()),
        description: handover.role.limit_feature_level(description.clone()),
        clock: clock.clone(),
        carrier,
        certificates: node::certificates::Received::default(),
    };
    let (node, done) = Node::start(options, dir, stop.clone()).await.map_err(|error| node::error::chain(&error))?;
    let background = background::Background { node: &node, stop: &stop };
    background.spawn("image-distribution", (engine.distribution.clone(), node.watch()), |(it, node)| it.run(node));
    upgrade::unlock(&node, handover.unlock_key).await;
    let info = host::info(&args, &description, labels);
    let standalone = StandaloneOptions {
        engine: engine.clone(),
        node: node.clone(),
        clock: clock.clone(),
        dir: args.data_dir.join("standalone"),
        network_dir: args.data_dir.join("bridge"),
        network_run_dir: args.run_dir.join("bridge"),
        instance: instance(&args.data_dir),
    };
    let standalone = Standalone::start(standalone, stop.clone()).await;
    let standalone = standalone.map_err(|error| line("cannot load standalone containers", &error))?;
    let system_tasks = engine::backend::system_tasks(engine.clone());
    background.keep_certificates(args.data_dir.join("route-certificates"));
    engine.net.proxy().enable(node.certificates()).await;
    background.watch_proxy(engine.net.proxy().clone());
    let settings = match given {
        Some(given) => watch::Sender::new(Some(given)).subscribe(),
        None if addresses.iter().any(Address::may_be_tcp) => certificate::keep(&node, args.tls.names.clone()),
        None => watch::Sender::new(None).subscribe(),
    };
    let local = BoundLocal::new(engine.clone(), standalone, info);
    background.spawn("host-checks", local.clone(), BoundLocal::run_checks);
    background.spawn("trash", local.clone(), BoundLocal::sweep_trash);
    background.spawn("standby-rounds", (local.clone(), node.watch()), |(local, node)| local.serve_standbys(node));
    let ports = api::Ports {
        cluster: Arc::new(
            BoundCluster::new(node.clone(), clock)
                .with_binaries(installation.clone())
                .on_host(args.data_dir.clone(), engine.net.clone()),
        ),
        local: Arc::new(local.clone()),
    };
    let (restart, mut restarts) = tokio::sync::mpsc::channel(1);
    let upgrader =
        Arc::new(upgrade::Upgrader { installation: installation.clone(), cluster: ports.cluster.clone(), restart });
    let maintenance = node::maintenance::Runner { upgrader: Some(upgrader), ..maintenance };
    let audit = api::audit::Recorder::start(ports.clone(), Some(args.data_dir.join("audit-backlog")), stop.clone());
    let mut doors = open_doors(&addresses, sockets, group, &settings, audit.clone()).await?;
    doors.add_socket(inner_door);
    for listener in node_listeners {
        doors.add_socket_for(listener, api::Caller::NodeTool);
    }
    tracing::info!(at = args.hosts.join(", "), version = crate::VERSION, "API is listening");
    if let Some(listener) = metrics {
        tracing::info!(at = args.metrics_addr, "serving metrics without authentication");
        background.serve_metrics(listener, ports.clone());
    }
    background.register_controllers(&ports, system_tasks);
    #[cfg(target_env = "gnu")]
    background.spawn("heap", (), |()| heap::trim_after_growth());
    background.spawn("change-log", ports.cluster.clone(), changes::run);
    background.spawn("image-holds", ports.clone(), api::release_images_after_leaving);
    background.spawn("staged-binaries", installation, upgrade::Installation::expire_staged);
    let doors = listener::Identified::new(doors);
    let history_dir = args.data_dir.join("history");
    let api = api::serve(doors, connections(carried), ports, crate::DASHBOARD, audit, history_dir, stop.clone());
    let api = node.tasks().spawn_essential("api", &stop, api);
    node.tasks().spawn_with_state("reload", &stop, (reloader, engine.images.clone()), |mut state| async move {
        let (reloader, images) = &mut *state;
        reloader.run(images.clone()).await;
    });
    // Before systemd learns that the daemon is ready, and may stop it.
    let mut end = std::pin::pin!(wait_for_end()?);
    notifier.ready();
    background.spawn("maintenance-steps", maintenance, node::maintenance::Runner::run);
    let mut failed = None;
    let restart = tokio::select! {
        () = &mut end => None,
        () = std::future::ready(()), if args.hand_over => None,
        Some(restart) = restarts.recv() => Some(restart),
        task = node.tasks().fatal() => {
            failed = Some(task);
            None
        }
    };
    let host_stops = restart.is_none() && {
        notifier.stopping();
        args.hand_over || notifier.host_is_shutting_down().await
    };
    if host_stops {
        notifier.allow_time_to_stop_containers();
        local.hand_over_standby_volumes().await;
    }
    drop(local);
    tracing::info!("shutting down; {}", if host_stops { "stopping all containers" } else { "containers keep running" });
    stop.cancel();
    done.wait().await;
    if let Err(error) = api.await {
        tracing::error!(%error, "API server failed");
    }
    close_doors(addresses, &engine);
    if host_stops {
        // Here and not only in swarm-containers.service, so that the network is looked after until they have stopped.
        notifier.allow_time_to_stop_containers();
        engine.net.proxy().stop().await;
        offline::stop_containers(&engine.containers).await?;
    }
    engine.shipping.close().await;
    drop(run_lock);
    if let Some(task) = failed {
        return Err(format!("stopped after an internal error in the task \"{task}\" (see the log); start it again"));
    }
    Ok(match restart {
        Some(restart) => restart.unless(end).await,
        None => None,
    })
}

fn close_doors(addresses: Vec<Address>, engine: &LocalEngine) {
    for address in addresses {
        match address {
            // The next daemon makes it anew; until then a client is told that nobody listens.
            Address::Unix(path) => drop(std::fs::remove_file(path)),
            Address::Tcp(_) | Address::Inherited => {}
        }
    }
    drop(std::fs::remove_file(&engine.own_api.node_served));
    for socket in engine.own_api.sockets() {
        if let Err(error) = socket.close(|path| is_mounted(engine, path)) {
            tracing::debug!(%error, "failed to remove the directory of the API socket for containers");
        }
    }
}

fn own_api(args: &DaemonArgs, addresses: &[Address]) -> Result<OwnApi, String> {
    let open = |name: &str| {
        let socket = Renewed::open(args.run_dir.join(name));
        socket.map_err(|error| line("cannot create the API socket for containers", &error))
    };
    let (socket, node_socket) = (open("api")?, open("node-api")?);
    let paths = addresses.iter().filter_map(|address| match address {
        Address::Unix(path) => Some(path.clone()),
        Address::Tcp(_) | Address::Inherited => None,
    });
    let served: Vec<_> = paths.collect();
    // An address given with -H keeps its meaning.
    let mut node_served = args.run_dir.join("node.sock");
    if served.contains(&node_served) {
        node_served.set_file_name("node-only.sock");
    }
    Ok(OwnApi { socket, served, node_socket, node_served })
}

/// Whether any container has been given this file of the host; what cannot be known counts as that.
fn is_mounted(engine: &LocalEngine, path: &Path) -> bool {
    engine.containers.binding(path).map_or(true, |containers| !containers.is_empty())
}

async fn open_doors(
    addresses: &[Address],
    mut sockets: Vec<OwnedFd>,
    group: Group,
    settings: &Settings,
    audit: api::audit::Recorder,
) -> Result<Doors, String> {
    let mut doors = Doors::new().recording_to(audit);
    for address in addresses {
        match address {
            Address::Unix(path) => doors.add_socket(listener::listen(path, group)?),
            Address::Tcp(address) => doors.add_tls(listener::listen_tcp(address).await?, settings.clone()),
            Address::Inherited if sockets.is_empty() => {
                return Err(
                    "-H fd://: systemd passed no sockets (start the service through its .socket unit)".to_owned()
                );
            }
            Address::Inherited => {
                for socket in sockets.drain(..) {
                    match listener::adopt(socket)? {
                        Given::Unix(listener) => doors.add_socket(listener),
                        Given::Tcp(listener) => doors.add_tls(listener, settings.clone()),
                    }
                }
            }
        }
    }
    Ok(doors)
}

fn wait_for_end() -> Result<impl Future<Output = ()>, String> {
    let handler = |kind| signal(kind).map_err(|error| format!("cannot install signal handlers: {error}"));
    let (mut term, mut int) = (handler(SignalKind::terminate())?, handler(SignalKind::interrupt())?);
    Ok(async move {
        tokio::select! {
            _ = term.recv() => {}
            _ = int.recv() => {}
        }
    })
}

async fn start_engine(
    args: &DaemonArgs,
    labels: BTreeMap<String, String>,
    own_api: OwnApi,
) -> Result<(LocalEngine, NodeDescription), String> {
    let instance = instance(&args.data_dir);
    let data = &args.data_dir;
    let store = StoreOptions {
        insecure_registries: args.insecure_registries.clone(),
        mirrors: args.registry_mirrors.clone(),
        certs_dirs: runtime::image::CERTS_DIRS.map(Into::into).into(),
        ..StoreOptions::default()
    };
    let images = data.join("images");
    let images = tokio::task::spawn_blocking(move || ImageStore::open(&images, store))
        .await
        .map_err(|error| line("cannot open the image store", &error))?
        .map_err(|error| format!("cannot open the image store: {}", error.one_line()))?;
    images.set_gc_policy(args.gc_policy()?);
    let unit = systemd::containers_cgroup();
    if unit.is_some()
        && let Err(error) = offline::record_directories(args, offline::DIRECTORIES_FILE.as_ref())
    {
        tracing::warn!(%error, "cannot write {}", offline::DIRECTORIES_FILE);
    }
    let containers = open_containers(args, unit.unwrap_or_default()).await?;
    let held =
        containers.let_go_all().await.map_err(|error| line("cannot resume containers paused for a commit", &error))?;
    for id in held {
        tracing::warn!(container = id, "resumed a container that was paused for an unfinished commit");
    }
    let volumes =
        Volumes::open(data.join("volumes")).await.map_err(|error| line("cannot open the volume store", &error))?;
    let directories = vec![args.run_dir.join("plugins"), swarm_core::model::PLUGIN_DIRECTORY.into()];
    let volumes = volumes.with_plugins(runtime::volumes::Plugins::new(directories));
    let runtimes = runtimes::installed(&args.runtimes);
    let network = data.join("network");
    std::fs::create_dir_all(&network).map_err(|error| line("cannot create the network state directory", &error))?;
    let keys =
        overlay::keys::Keys::open(&network).map_err(|error| line("cannot load the overlay network key", &error))?;
    let mut description = host::description(labels);
    args.add_generic_resources(&mut description.resources)?;
    swarm_core::model::Offer::Runtime.set(&mut description, &runtimes.keys().cloned().collect::<Vec<_>>());
    description.engine_labels.insert(swarm_core::model::LABEL_MAX_TASKS.to_owned(), args.max_tasks.to_string());
    description.wireguard_port = overlay::PORT_DEFAULT;
    let net = Net::new(
        NetSettings {
            state_dir: network,
            run_dir: args.run_dir.join("network"),
            instance,
            shards: args.data_path_shards.unwrap_or_else(overlay::shards_default),
            big_tso: !args.no_big_tso,
            proxy: ProxyDirs::new(data, &args.run_dir),
        },
        keys,
    );
    let removed_logs = data.join("unshipped-logs");
    let shipping =
        engine::shipping::Shipping::start(containers.clone(), args.default_log_driver()?, removed_logs).await;
    let (events, secrets) = (Events::default(), SecretFiles::new(args.run_dir.join("secrets")));
    let run_dir = args.run_dir.clone();
    let image_policy = engine::image_policy::Enforcer::open(images.clone(), data.join("image-policy.json"));
    let distribution = engine::distribution::Distribution::new(images.clone(), events.clone());
    Ok((
        LocalEngine {
            shared_files: runtime::volumes::files::SharedCopies::new(images.shared_directory()),
            images,
            image_policy,
            distribution,
            shipping,
            kept_logs: engine::tasks::KeptLogs::open(data.join("task-logs")),
            cni: engine::tasks::Cni::new(data.join("cni")),
            runtimes: runtimes.into(),
            containers,
            volumes,
            net,
            events,
            secrets,
            run_dir,
            own_api,
            userns_pool: args.userns_pool,
            announcements: watch::Sender::default(),
        },
        description,
    ))
}

/// New containers get their cgroups below `base`; an empty one is the root of the hierarchy.
async fn open_containers(args: &DaemonArgs, base: String) -> Result<Containers, String> {
    let exe = std::env::current_exe().map_err(|error| line("cannot find the swarm executable", &error))?;
    let containers = Containers::open(ContainersOptions {
        state_dir: args.data_dir.join("containers"),
        run_dir: args.run_dir.join("containers"),
        shim_command: vec![exe.into_os_string(), OsString::from("shim")],
        cgroup_parent: base + &cgroup_parent(&instance(&args.data_dir)),
    });
    containers.await.map_err(|error| line("cannot open the container store", &error))
}

/// Tells the daemons of one host apart, the same after a restart: from the data directory.
pub(crate) fn instance(data_dir: &Path) -> String {
    let path = data_dir.canonicalize().unwrap_or_else(|_| data_dir.to_owned());
    let digest = Sha256::digest(path.as_os_str().as_encoded_bytes());
    digest.iter().take(3).map(|byte| format!("{byte:02x}")).collect()
}

/// The control group that the containers of an instance are in, in each hierarchy.
pub(crate) fn cgroup_parent(instance: &str) -> String {
    format!("/swarm-{instance}")
}
