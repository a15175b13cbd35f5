//! `swarm daemon`: the node of this host and the API on its socket.

pub mod backend;
mod host;
mod listener;

use backend::{BoundCluster, connections};
use clap::Args;
use cli::tls;
use engine::backend::BoundLocal;
use engine::standalone::{Standalone, StandaloneOptions};
use engine::tasks::{Events, LocalEngine, Net, NetSettings, OwnApi, SecretFiles};
use listener::{Address, Doors, Given, Group, Reception, Settings, certificate};
use node::clock::Clock;
use node::disk::{DataDir, DirLock};
use node::node::{Node, NodeOptions};
use runtime::image::{ImageStore, StoreOptions};
use runtime::renewed::Renewed;
use runtime::volumes::Volumes;
use runtime::{Containers, ContainersOptions};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::os::fd::{FromRawFd as _, OwnedFd};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use swarm_core::model::NodeDescription;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tracing_subscriber::EnvFilter;

/// Arguments of the daemon.
#[derive(Clone, Debug, Args)]
pub struct DaemonArgs {
    /// Directory for persistent state
    #[arg(long, value_name = "DIR", default_value = "/var/lib/swarm", env = "SWARM_DATA_DIR")]
    pub data_dir: PathBuf,
    /// Directory for runtime files, which do not survive a reboot
    #[arg(long, value_name = "DIR", default_value = "/run/swarm", env = "SWARM_RUN_DIR")]
    pub run_dir: PathBuf,
    /// Address to serve the API on: unix://PATH, tcp://HOST:PORT or fd:// (repeatable)
    #[arg(
        short = 'H',
        long = "host",
        alias = "socket",
        value_name = "ADDRESS",
        default_value = "unix:///run/swarm/swarm.sock"
    )]
    pub hosts: Vec<String>,
    /// Group whose members may use the Unix socket [default: swarm, if that group exists]
    #[arg(short = 'G', long, value_name = "GROUP")]
    pub group: Option<String>,
    #[command(flatten)]
    pub tls: TlsArgs,
    /// Allow plain HTTP for this registry (repeatable)
    #[arg(long = "insecure-registry", value_name = "HOST[:PORT]")]
    pub insecure_registries: Vec<String>,
    /// Set an engine label on this node (repeatable)
    #[arg(long = "label", value_name = "KEY=VALUE")]
    pub labels: Vec<String>,
    /// Advertise a generic resource of this node, KIND=AMOUNT or KIND=NAME (repeatable)
    #[arg(long = "node-generic-resource", value_name = "KIND=VALUE")]
    pub generic_resources: Vec<String>,
    /// Number of threads that encrypt and forward overlay traffic [default: half the cores, from 2 to 8; 1 on a single
    /// core]
    #[arg(long, value_name = "N", env = "SWARM_DATA_PATH_SHARDS", value_parser = clap::value_parser!(u8).range(1..=i64::from(overlay::SHARDS_MAX)))]
    pub data_path_shards: Option<u8>,
    /// Disable BIG TCP (GSO packets over 64 KiB) from containers: slower, but each network gets its own queue to other
    /// hosts
    #[arg(long, env = "SWARM_NO_BIG_TSO")]
    pub no_big_tso: bool,
    /// Log level: error, warn, info, debug or trace
    #[arg(short = 'l', long = "log-level", default_value = "info", env = "SWARM_LOG")]
    pub log_level: String,
    /// Log format
    #[arg(long = "log-format", default_value = "text", value_parser = ["text", "json"])]
    pub log_format: String,
}

/// How the API is served over TCP: always with TLS, and to those alone who show who they are.
#[derive(Clone, Debug, Args)]
pub struct TlsArgs {
    /// Give full API access over TCP to clients with a certificate from this CA [default: the cluster's CA, with access
    /// tokens]
    #[arg(long, value_name = "FILE", requires_all = ["tlscert", "tlskey"])]
    pub tlscacert: Option<PathBuf>,
    /// Server certificate for the TCP listener
    #[arg(long, value_name = "FILE", requires_all = ["tlscacert", "tlskey"])]
    pub tlscert: Option<PathBuf>,
    /// Private key of the server certificate
    #[arg(long, value_name = "FILE", requires_all = ["tlscacert", "tlscert"])]
    pub tlskey: Option<PathBuf>,
    /// Additional DNS name or IP address for the server certificate that the cluster issues (repeatable)
    #[arg(long = "tls-san", value_name = "NAME", conflicts_with = "tlscert")]
    pub names: Vec<String>,
    /// Accepted for compatibility with dockerd; client verification cannot be turned off
    #[arg(long, hide = true)]
    pub tlsverify: bool,
}

impl TlsArgs {
    /// The operator's settings; `None` where the cluster makes them.
    fn given(&self) -> Result<Option<Reception>, String> {
        let (Some(ca), Some(certificate), Some(key)) = (&self.tlscacert, &self.tlscert, &self.tlskey) else {
            return Ok(None);
        };
        let own = tls::Pair { certificate: certificate.clone(), key: key.clone() };
        let tls = tls::server(ca, &own).map_err(|error| error.to_string())?;
        Ok(Some(Reception { tls: Arc::new(tls), operators_own: true }))
    }
}

/// Runs the daemon until SIGTERM or SIGINT. Containers go on when it ends.
pub fn run(args: DaemonArgs) -> ExitCode {
    let sockets = close_inherited();
    if let Err(words) = start_log(&args) {
        eprintln!("swarm daemon: {words}");
        return ExitCode::FAILURE;
    }
    let runtime = match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            eprintln!("swarm daemon: cannot start the async runtime: {error}");
            return ExitCode::FAILURE;
        }
    };
    match runtime.block_on(serve(args, sockets)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(words) => {
            eprintln!("swarm daemon: {words}");
            ExitCode::FAILURE
        }
    }
}

/// What its caller left open is none of the daemon's: a lock or the end of a pipe would be held for weeks, by
/// every shim too. Gives back the sockets that systemd has for it.
fn close_inherited() -> Vec<OwnedFd> {
    let given = listener::count_given();
    // SAFETY: the process has one thread and has opened nothing yet. An error (Linux before 5.9) leaves all as it was.
    unsafe {
        libc::syscall(libc::SYS_close_range, 3 + given, libc::c_uint::MAX, 0);
        libc::syscall(libc::SYS_close_range, 3, libc::c_uint::MAX, libc::CLOSE_RANGE_CLOEXEC);
    }
    let open = |number: &i32| nix::fcntl::fcntl(*number, nix::fcntl::FcntlArg::F_GETFD).is_ok();
    let numbers = (0..given).filter_map(|at| i32::try_from(3 + at).ok()).filter(open);
    // SAFETY: it is open, was given to this process for itself, and nothing else here knows its number.
    numbers.map(|number| unsafe { OwnedFd::from_raw_fd(number) }).collect()
}

fn start_log(args: &DaemonArgs) -> Result<(), String> {
    let filter = EnvFilter::try_new(&args.log_level)
        .map_err(|error| format!("invalid log level \"{}\": {error}", args.log_level))?;
    let log = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(|| cli::output::escape::LogLines(std::io::stderr()))
        .with_ansi(false);
    match args.log_format.as_str() {
        "json" => log.json().init(),
        _ => log.init(),
    }
    Ok(())
}

fn line(what: &str, error: &dyn std::error::Error) -> String {
    format!("{what}: {}", node::error::chain(error))
}

async fn serve(args: DaemonArgs, sockets: Vec<OwnedFd>) -> Result<(), String> {
    if !nix::unistd::geteuid().is_root() {
        return Err("must run as root to create namespaces, mounts and cgroups".to_owned());
    }
    let addresses = args.hosts.iter().map(|text| Address::parse(text)).collect::<Result<Vec<_>, _>>()?;
    let group = Group::find(args.group.as_deref())?;
    let given = args.tls.given()?;
    for dir in [&args.data_dir, &args.run_dir] {
        std::fs::create_dir_all(dir).map_err(|error| format!("cannot create {}: {error}", dir.display()))?;
    }
    let labels = parse_labels(&args.labels)?;
    let clock = Clock::new();
    let stop = CancellationToken::new();
    let dir = DataDir::open_soon(&args.data_dir).await.map_err(|error| node::error::chain(&error))?;
    let run_lock = DirLock::of_run_dir(&args.run_dir).await.map_err(|error| node::error::chain(&error))?;
    let own_api = own_api(&args, &addresses)?;
    // Before containers are started that have it; who comes early waits until the API is served.
    let inner_door = listener::listen(own_api.socket.path(), group)?;
    let (engine, description) = start_engine(&args, labels.clone(), own_api).await?;
    if let Err(error) = engine.own_api.socket.replace(|path| is_mounted(&engine, path)) {
        tracing::warn!(%error, "containers that mount the API socket cannot use it until they are restarted");
    }
    let (carrier, carried) = node::carry::carrier(api::ApiVersion::MAX.to_string());
    let options = NodeOptions {
        engine: Arc::new(engine.clone()),
        fabric: Arc::new(engine.net.clone()),
        description: description.clone(),
        clock: clock.clone(),
        carrier,
    };
    let (node, done) = Node::start(options, dir, stop.clone()).await.map_err(|error| node::error::chain(&error))?;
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
    let settings = match given {
        Some(given) => watch::Sender::new(Some(given)).subscribe(),
        None if addresses.iter().any(Address::may_be_tcp) => certificate::keep(&node, args.tls.names.clone()),
        None => watch::Sender::new(None).subscribe(),
    };
    let ports = api::Ports {
        cluster: Arc::new(BoundCluster::new(node.clone(), clock)),
        local: Arc::new(BoundLocal::new(engine.clone(), standalone, info)),
    };
    let mut doors = open_doors(&addresses, sockets, group, &settings).await?;
    doors.add_socket(inner_door);
    tracing::info!(at = args.hosts.join(", "), version = crate::VERSION, "API is listening");
    tokio::spawn(stop.clone().run_until_cancelled_owned(api::run_volume_mover(ports.clone())));
    let api = tokio::spawn(api::serve(doors, connections(carried), ports, stop.clone()));
    wait_for_end().await?;
    tracing::info!("shutting down; containers keep running");
    stop.cancel();
    done.wait().await;
    if let Err(error) = api.await {
        tracing::error!(%error, "API server failed");
    }
    close_doors(addresses, &engine);
    drop(run_lock);
    Ok(())
}

fn close_doors(addresses: Vec<Address>, engine: &LocalEngine) {
    for address in addresses {
        match address {
            // The next daemon makes it anew; until then a client is told that nobody listens.
            Address::Unix(path) => drop(std::fs::remove_file(path)),
            Address::Tcp(_) | Address::Inherited => {}
        }
    }
    if let Err(error) = engine.own_api.socket.close(|path| is_mounted(engine, path)) {
        tracing::debug!(%error, "failed to remove the directory of the API socket for containers");
    }
}

fn own_api(args: &DaemonArgs, addresses: &[Address]) -> Result<OwnApi, String> {
    let socket = Renewed::open(args.run_dir.join("api"));
    let socket = socket.map_err(|error| line("cannot create the API socket for containers", &error))?;
    let paths = addresses.iter().filter_map(|address| match address {
        Address::Unix(path) => Some(path.clone()),
        Address::Tcp(_) | Address::Inherited => None,
    });
    Ok(OwnApi { socket, served: paths.collect() })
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
) -> Result<Doors, String> {
    let mut doors = Doors::new();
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

async fn wait_for_end() -> Result<(), String> {
    let handler = |kind| signal(kind).map_err(|error| format!("cannot install signal handlers: {error}"));
    let (mut term, mut int) = (handler(SignalKind::terminate())?, handler(SignalKind::interrupt())?);
    tokio::select! {
        _ = term.recv() => {}
        _ = int.recv() => {}
    }
    Ok(())
}

async fn start_engine(
    args: &DaemonArgs,
    labels: BTreeMap<String, String>,
    own_api: OwnApi,
) -> Result<(LocalEngine, NodeDescription), String> {
    let instance = instance(&args.data_dir);
    let data = &args.data_dir;
    let store = StoreOptions { insecure_registries: args.insecure_registries.clone(), ..StoreOptions::default() };
    let images = data.join("images");
    let images = tokio::task::spawn_blocking(move || ImageStore::open(&images, store))
        .await
        .map_err(|error| line("cannot open the image store", &error))?
        .map_err(|error| format!("cannot open the image store: {}", error.one_line()))?;
    let exe = std::env::current_exe().map_err(|error| line("cannot find the swarm executable", &error))?;
    let containers = Containers::open(ContainersOptions {
        state_dir: data.join("containers"),
        run_dir: args.run_dir.join("containers"),
        shim_command: vec![exe.into_os_string(), OsString::from("shim")],
        cgroup_parent: cgroup_parent(&instance),
    });
    let containers = containers.await.map_err(|error| line("cannot open the container store", &error))?;
    let held =
        containers.let_go_all().await.map_err(|error| line("cannot resume containers paused for a commit", &error))?;
    for id in held {
        tracing::warn!(container = id, "resumed a container that was paused for an unfinished commit");
    }
    let volumes =
        Volumes::open(data.join("volumes")).await.map_err(|error| line("cannot open the volume store", &error))?;
    let network = data.join("network");
    std::fs::create_dir_all(&network).map_err(|error| line("cannot create the network state directory", &error))?;
    let keys =
        overlay::keys::Keys::open(&network).map_err(|error| line("cannot load the overlay network key", &error))?;
    let mut description = host::description(labels);
    for text in &args.generic_resources {
        let added = description.resources.add_generic(text);
        added.map_err(|error| format!("--node-generic-resource: {error}"))?;
    }
    description.wireguard_port = overlay::PORT_DEFAULT;
    let net = Net::new(
        NetSettings {
            state_dir: network,
            run_dir: args.run_dir.join("network"),
            instance,
            shards: args.data_path_shards.unwrap_or_else(overlay::shards_default),
            big_tso: !args.no_big_tso,
        },
        keys,
    );
    let (events, secrets) = (Events::default(), SecretFiles::new(args.run_dir.join("secrets")));
    let run_dir = args.run_dir.clone();
    Ok((LocalEngine { images, containers, volumes, net, events, secrets, run_dir, own_api }, description))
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

fn parse_labels(labels: &[String]) -> Result<BTreeMap<String, String>, String> {
    let one = |label: &String| match label.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        Some(_) | None => Err(format!("--label {label} is not KEY=VALUE")),
    };
    labels.iter().map(one).collect()
}
