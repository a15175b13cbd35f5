//! `swarm init`, `join`, `leave`, `join-token`.

use super::settings::{self, ClusterSettings};
use super::{backup, ca, rebalance, status, unlock};
use crate::Context;
use crate::client::{Client, autostart};
use crate::error::{CliError, Result};
use crate::json::{flag, set, set_some, text};
use crate::output::table::write_out;
use crate::output::warnings::warn;
use api_types::ErrorCode;
use clap::{Args, Subcommand, ValueEnum};
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use swarm_model::warning::WarningCode;

/// Port of managers (docker's).
const PORT: u16 = 2377;
/// Default prefix length of networks.
const MASK_LENGTH: u8 = 24;

#[derive(Debug, Subcommand)]
pub enum SwarmCommand {
    /// Create a cluster with this host as its first manager
    Init(InitArgs),
    /// Join a cluster as a worker or manager
    Join(JoinArgs),
    /// Leave the cluster
    ///
    /// This node's tasks are rescheduled on the remaining nodes only after it has left. To avoid downtime, drain it
    /// first ("swarm node update --availability drain NODE").
    Leave(LeaveArgs),
    /// Change cluster settings
    Update(settings::UpdateArgs),
    /// Print or rotate a join token
    JoinToken(JoinTokenArgs),
    /// Print or rotate the cluster's CA certificate
    Ca(ca::CaArgs),
    /// Unlock a manager after a restart (with autolock)
    Unlock,
    /// Print or rotate the autolock key
    UnlockKey(unlock::UnlockKeyArgs),
    /// Move tasks once to balance the load across nodes
    Rebalance(rebalance::RebalanceArgs),
    /// Show cluster health; exit with 2 if something needs attention
    Status(status::StatusArgs),
    /// Manage notifications of problems and deploys
    #[command(subcommand)]
    Notify(super::notify::NotifyCommand),
    /// Back up the cluster's state, or verify a backup
    #[command(subcommand)]
    Backup(backup::BackupCommand),
}

impl SwarmCommand {
    /// If the host is to be checked before this command: the address pools that were given.
    pub fn pools_to_check(&self) -> Option<&[String]> {
        match self {
            // A check must not delay the recovery of a manager that is already running.
            Self::Init(args) if !args.skip_checks && !args.force_new_cluster => Some(&args.default_addr_pool),
            Self::Join(args) if !args.skip_checks => Some(&[]),
            _ => None,
        }
    }
}

pub async fn run(context: &Context, command: SwarmCommand) -> Result<()> {
    match command {
        SwarmCommand::Init(args) => init(context, args).await,
        SwarmCommand::Join(args) => join(context, args).await,
        SwarmCommand::Leave(args) => leave(context, args).await,
        SwarmCommand::Update(args) => settings::update(context, args).await,
        SwarmCommand::JoinToken(args) => join_token(context, args).await,
        SwarmCommand::Ca(args) => ca::run(context, args).await,
        SwarmCommand::Unlock => unlock::unlock(context).await,
        SwarmCommand::UnlockKey(args) => unlock::key(context, args).await,
        SwarmCommand::Rebalance(args) => rebalance::run(context, args).await,
        SwarmCommand::Status(args) => status::run(context, args).await,
        SwarmCommand::Notify(command) => super::notify::run(context, command).await,
        SwarmCommand::Backup(command) => backup::run(context, command).await,
    }
}

/// Where this node is reached.
#[derive(Debug, Args)]
pub struct Addresses {
    /// Address that other nodes use to reach this node: an IP address or an interface name (the port is that of
    /// --listen-addr)
    #[arg(long, value_name = "ADDR")]
    advertise_addr: Option<String>,
    /// Address to listen on for cluster traffic: IP[:PORT] or an interface name
    #[arg(long, value_name = "ADDR", default_value = "0.0.0.0:2377")]
    listen_addr: String,
    /// Of a manager behind 1:1 NAT, as in a cloud: the address or DNS name at which hosts outside its network reach it
    #[arg(long, value_name = "ADDRESS", value_parser = super::node::public_address)]
    public_addr: Option<String>,
    /// Address or interface for overlay network traffic [default: the advertised address]
    #[arg(long, value_name = "ADDR")]
    data_path_addr: Option<String>,
    /// Whether tasks can be scheduled on this node
    #[arg(long, value_enum, default_value_t = Availability::Active)]
    availability: Availability,
}

/// Whether a node gets tasks.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum Availability {
    Active,
    Pause,
    Drain,
}

impl Availability {
    pub fn name(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Pause => "pause",
            Self::Drain => "drain",
        }
    }
}

impl Addresses {
    /// A warning if `--advertise-addr` has a port other than the one that is really advertised.
    fn ignored_port(&self) -> Option<String> {
        let port = |address: &str| with_port(address).rsplit_once(':')?.1.parse::<u16>().ok();
        let advertised = self.advertise_addr.as_deref().filter(|address| with_port(address) == *address)?;
        let (given, used) = (port(advertised)?, port(&self.listen_addr)?);
        (given != used).then(|| {
            format!(
                "the port {given} of --advertise-addr is ignored: other nodes connect to port {used}; \
                 set the port with --listen-addr; port forwarding must keep the port number"
            )
        })
    }

    fn warn(&self) {
        if let Some(warning) = self.ignored_port() {
            warn(WarningCode::SettingIgnored, warning);
        }
    }

    async fn publish(&self, client: &Client) -> Result<()> {
        match &self.public_addr {
            Some(address) => super::node::set_public_address(client, address).await,
            None => Ok(()),
        }
    }

    fn request(&self) -> Value {
        let mut request = json!({ "ListenAddr": self.listen_addr, "Availability": self.availability.name() });
        set_some(&mut request, "/AdvertiseAddr", self.advertise_addr.clone());
        set_some(&mut request, "/DataPathAddr", self.data_path_addr.clone());
        request
    }
}

#[derive(Debug, Args)]
pub struct InitArgs {
    #[command(flatten)]
    addresses: Addresses,
    /// Address pool from which network subnets are allocated, in CIDR notation (repeatable) [default: the largest part
    /// of 10.0.0.0/8 that the host has no route to]
    #[arg(long, value_name = "CIDR", value_delimiter = ',')]
    default_addr_pool: Vec<String>,
    /// Prefix length of the subnets allocated from the address pools
    #[arg(long, value_name = "LENGTH", default_value_t = MASK_LENGTH)]
    default_addr_pool_mask_length: u8,
    /// UDP port for overlay network traffic on every node [default: 4789]
    #[arg(long, value_name = "PORT")]
    data_path_port: Option<u16>,
    #[command(flatten)]
    settings: ClusterSettings,
    /// Require the unlock key whenever a manager restarts
    #[arg(long)]
    autolock: bool,
    /// Recover from lost quorum: keep this manager's state and make it the only manager
    #[arg(long)]
    force_new_cluster: bool,
    /// Restore a cluster and its settings from a file written by "swarm backup create"
    #[arg(long, value_name = "FILE")]
    restore: Option<PathBuf>,
    #[command(flatten)]
    from_target: backup::recover::ClusterArgs,
    #[command(flatten)]
    passphrase: backup::PassphraseArgs,
    /// With --restore: proceed even if containers newer than the backup will be stopped
    #[arg(long)]
    discard_newer: bool,
    /// Do not check first whether this host can run containers
    #[arg(long)]
    skip_checks: bool,
}

#[derive(Debug, Args)]
pub struct JoinArgs {
    /// Join token, as printed by "swarm join-token worker" or "swarm join-token manager"
    #[arg(long, value_name = "TOKEN", hide_env_values = true, required_unless_present = "token_stdin")]
    token: Option<String>,
    /// Read the join token from standard input, so that it appears on no command line
    #[arg(long, conflicts_with = "token")]
    token_stdin: bool,
    #[command(flatten)]
    addresses: Addresses,
    /// Do not check first whether this host can run containers
    #[arg(long)]
    skip_checks: bool,
    /// Address of a manager
    #[arg(value_name = "HOST:PORT")]
    manager: String,
}

#[derive(Debug, Args)]
pub struct LeaveArgs {
    /// Leave even if this node is a manager or cannot notify the cluster
    #[arg(short, long)]
    force: bool,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum Role {
    Worker,
    Manager,
}

impl Role {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Worker => "worker",
            Self::Manager => "manager",
        }
    }
}

#[derive(Debug, Args)]
pub struct JoinTokenArgs {
    /// Print only the token
    #[arg(short, long)]
    quiet: bool,
    /// Replace the token; the old one can no longer be used to join
    #[arg(long)]
    rotate: bool,
    /// Create a token that admits one host and expires
    #[arg(long, conflicts_with = "rotate")]
    single_use: bool,
    /// With --single-use: lifetime of the token, at most 24h [default: 5m]
    #[arg(long, value_name = "DURATION", value_parser = crate::units::parse_duration_ns)]
    expires: Option<i64>,
    #[arg(value_enum)]
    role: Role,
}

pub async fn init(context: &Context, args: InitArgs) -> Result<()> {
    args.addresses.warn();
    if args.from_target.restore_from.is_none() && args.from_target.access.is_given() {
        return Err(CliError::flag("--region, --ca-file and --restic-image require --restore-from"));
    }
    if args.restore.is_some() || args.from_target.restore_from.is_some() {
        return restore(context, &args).await;
    }
    if args.discard_newer || args.passphrase.passphrase_file.is_some() {
        return Err(CliError::flag("--discard-newer and --passphrase-file require --restore"));
    }
    let mut request = args.addresses.request();
    if !args.default_addr_pool.is_empty() {
        set(&mut request, "/DefaultAddrPool", args.default_addr_pool.clone());
    }
    set(&mut request, "/SubnetSize", args.default_addr_pool_mask_length);
    set_some(&mut request, "/DataPathPort", args.data_path_port);
    set(&mut request, "/Spec", json!({}));
    set(&mut request, "/AutoLockManagers", args.autolock);
    set(&mut request, "/ForceNewCluster", args.force_new_cluster);
    args.settings.apply(&mut request["Spec"])?;
    let client = autostart::connect_or_start(context).await?;
    let node = client.post("/swarm/init", &[], Some(&request)).await?;
    let node = node.as_str().unwrap_or("");
    args.addresses.publish(&client).await?;
    write_out(&format!("Swarm initialized: current node ({node}) is now a manager.\n\n"));
    let (first, other) = match super::managers::count(&request["Spec"]) {
        Some(_) => (Role::Manager, "To add a node that is never elected, run 'swarm join-token worker'"),
        None => (Role::Worker, "To add a manager to this swarm, run 'swarm join-token manager'"),
    };
    print_join(&client, first).await?;
    write_out(&format!("{other} and follow the instructions.\n\n"));
    super::managers::warn_of_autolock(&request["Spec"], args.autolock);
    if args.autolock {
        unlock::tell(&client).await?;
    }
    Ok(())
}

async fn restore(context: &Context, args: &InitArgs) -> Result<()> {
    let has_pools = !args.default_addr_pool.is_empty() || args.default_addr_pool_mask_length != MASK_LENGTH;
    let has_settings = args.settings.apply(&mut json!({}))? || args.data_path_port.is_some() || args.autolock;
    if has_pools || has_settings || args.force_new_cluster {
        return Err(CliError::flag(
            "--restore takes the cluster's settings from the backup: pass only this node's addresses and availability",
        ));
    }
    let addresses = &args.addresses;
    let query = [
        ("listenAddr", Some(addresses.listen_addr.as_str())),
        ("advertiseAddr", addresses.advertise_addr.as_deref()),
        ("dataPathAddr", addresses.data_path_addr.as_deref()),
        ("availability", Some(addresses.availability.name())),
        ("discardNewer", args.discard_newer.then_some("true")),
    ];
    if let Some(address) = &args.from_target.restore_from {
        let state = backup::recover::state(context, address, &args.from_target, &args.passphrase, &query);
        let recovery = state.await?;
        addresses.publish(&recovery.client).await?;
        if recovery.is_locked {
            unlock::tell(&recovery.client).await?;
        }
        return recovery.finish().await;
    }
    let file = args.restore.as_deref().unwrap_or(Path::new(""));
    let (client, is_locked) = backup::restore(context, file, &args.passphrase, &query).await?;
    addresses.publish(&client).await?;
    if is_locked { unlock::tell(&client).await } else { Ok(()) }
}

/// The token for `role`, and where to join.
async fn print_join(client: &Client, role: Role) -> Result<()> {
    print_join_with(client, role, &token(&client.get("/swarm").await?, role)).await
}

async fn print_join_with(client: &Client, role: Role, token: &str) -> Result<()> {
    let info = client.get("/info").await?;
    let node = client.get(&format!("/nodes/{}", text(&info, "/Swarm/NodeID"))).await?;
    let address = text(&node, "/ManagerStatus/Addr");
    let what = match (role, super::managers::count(&info["Swarm"]["Cluster"]["Spec"])) {
        (Role::Manager, Some(_)) => "a node that can be elected manager".to_owned(),
        (Role::Manager | Role::Worker, _) => format!("a {} to this swarm", role.name()),
    };
    write_out(&format!("To add {what}, run the following command:\n\n    swarm join --token {token} {address}\n\n"));
    let public =
        node["Spec"]["Labels"][swarm_model::location::PUBLIC_LABEL].as_str().and_then(|it| it.split(',').next());
    if let Some((ip, own)) = public.and_then(|ip| ip.parse().ok()).zip(address.parse::<SocketAddr>().ok()) {
        write_out(&format!(
            "From outside this manager's network, use {} instead.\n\n",
            SocketAddr::new(ip, own.port())
        ));
    }
    Ok(())
}

fn token(swarm: &Value, role: Role) -> String {
    let path = match role {
        Role::Worker => "/JoinTokens/Worker",
        Role::Manager => "/JoinTokens/Manager",
    };
    text(swarm, path).to_owned()
}

pub async fn join(context: &Context, args: JoinArgs) -> Result<()> {
    args.addresses.warn();
    let mut request = args.addresses.request();
    let token = args.token.map_or_else(|| crate::output::prompt::line(""), Ok)?;
    set(&mut request, "/JoinToken", crate::secret_text::token(token.as_bytes(), "the join token")?);
    set(&mut request, "/RemoteAddrs", vec![with_port(&args.manager)]);
    let client = autostart::connect_or_start(context).await?;
    client.post("/swarm/join", &[], Some(&request)).await?;
    let info = client.get("/info").await?;
    let role = if flag(&info, "/Swarm/ControlAvailable") { "manager" } else { "worker" };
    write_out(&format!("This node joined a swarm as a {role}.\n"));
    if let Some(address) = args.addresses.public_addr.as_ref().filter(|_| role == "worker") {
        let node = text(&info, "/Swarm/NodeID");
        warn(
            WarningCode::HostSetup,
            format!(
                "a worker cannot set its public address; on a manager, run \"swarm node update --public-addr {address} {node}\""
            ),
        );
        return Ok(());
    }
    args.addresses.publish(&client).await
}

/// An address with the managers' port, where none is given.
fn with_port(address: &str) -> String {
    let bare_v6 = address.parse::<std::net::Ipv6Addr>().is_ok();
    match address {
        address if bare_v6 => format!("[{address}]:{PORT}"),
        address if address.ends_with(']') || !address.contains(':') => format!("{address}:{PORT}"),
        address => address.to_owned(),
    }
}

pub async fn leave(context: &Context, args: LeaveArgs) -> Result<()> {
    let client = context.client().await?;
    // Asked before: afterwards there are none. Leaving does not depend on the answer.
    let containers = client.list("/containers/json", &[]).await.unwrap_or_default();
    let info = client.get("/info").await.unwrap_or_default();
    client.post("/swarm/leave", &[("force", args.force.then_some("1"))], None).await.map_err(suggest_force)?;
    write_out("Node left the swarm.\n");
    if let Some(words) = left_behind(&containers, &info) {
        eprintln!("{words}");
    }
    let volumes = client.get("/volumes").await.unwrap_or_default();
    let kept = crate::json::list(&volumes, "/Volumes").iter().filter(|volume| flag(volume, "/Status/Reserved"));
    let kept: Vec<&str> = kept.map(|volume| text(volume, "/Name")).collect();
    if !kept.is_empty() {
        eprintln!(
            "Tasks that use these volumes are not rescheduled, and wait until this host joins again: {}. Pruning keeps them.",
            kept.join(", ")
        );
    }
    Ok(())
}

fn suggest_force(error: CliError) -> CliError {
    match &error {
        CliError::Daemon { code: Some(ErrorCode::NoManager), .. } => {
            CliError::hinted(error.to_string(), "\"swarm leave --force\" leaves without notifying the managers")
        }
        _ => error,
    }
}

/// What became of the tasks that ran here. `info` is the daemon's from before it left.
fn left_behind(containers: &[Value], info: &Value) -> Option<String> {
    let is_task = |container: &&Value| !text(container, "/Labels/com.docker.swarm.task.id").is_empty();
    let node = text(info, "/Swarm/NodeID");
    // A manager lists the containers of all nodes.
    let is_local = |container: &&Value| {
        let owner = text(container, "/Labels/com.docker.swarm.node.id");
        node.is_empty() || owner.is_empty() || owner == node
    };
    let tasks = match containers.iter().filter(is_task).filter(is_local).count() {
        0 => return None,
        1 => "The task that ran here".to_owned(),
        tasks => format!("The {tasks} tasks that ran here"),
    };
    // A manager without quorum does not report the number of managers.
    let managers = crate::json::int(info, "/Swarm/Managers");
    Some(match (flag(info, "/Swarm/ControlAvailable"), managers) {
        (true, 1) => format!("{tasks} will not be rescheduled: this node was the cluster's last manager."),
        (true, 0 | 2) => format!("{tasks} will be rescheduled only if the remaining managers have a quorum."),
        _ => format!(
            "{tasks} will now be rescheduled on other nodes.\nTo avoid downtime, drain a node before it leaves: swarm node update --availability drain NODE"
        ),
    })
}

/// Creates a token that admits one host. `lifetime` is in nanoseconds.
pub(crate) async fn single_use_token(client: &Client, role: Role, lifetime: Option<i64>) -> Result<String> {
    let request = json!({ "Role": role.name(), "ExpiresAfter": lifetime });
    match client.post("/swarm/join-tokens", &[], Some(&request)).await {
        Err(error) if error.is_not_found() => {
            Err(CliError::hinted("this manager does not support single-use join tokens", "upgrade the cluster first"))
        }
        response => Ok(text(&response?, "/Token").to_owned()),
    }
}

pub async fn join_token(context: &Context, args: JoinTokenArgs) -> Result<()> {
    if args.expires.is_some() && !args.single_use {
        return Err(CliError::flag("--expires requires --single-use"));
    }
    let client = context.client().await?;
    if args.single_use {
        let token = single_use_token(&client, args.role, args.expires).await?;
        if !args.quiet {
            return print_join_with(&client, args.role, &token).await;
        }
        write_out(&format!("{token}\n"));
        return Ok(());
    }
    if args.rotate {
        let swarm = client.get("/swarm").await?;
        let version = crate::json::int(&swarm, "/Version/Index").to_string();
        let rotate = match args.role {
            Role::Worker => "rotateWorkerToken",
            Role::Manager => "rotateManagerToken",
        };
        let query = [("version", Some(version.as_str())), (rotate, Some("true"))];
        client.post("/swarm/update", &query, Some(&swarm["Spec"])).await?;
        if !args.quiet {
            write_out(&format!("Successfully rotated {} join token.\n\n", args.role.name()));
        }
    }
    if args.quiet {
        let swarm = client.get("/swarm").await?;
        write_out(&format!("{}\n", token(&swarm, args.role)));
        return Ok(());
    }
    print_join(&client, args.role).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn force_is_suggested_only_when_no_manager_responds() {
        let hint = |code| suggest_force(CliError::Daemon { status: 503, code, message: String::new() }).hint();
        assert!(hint(Some(ErrorCode::NoManager)).is_some_and(|hint| hint.contains("--force")));
        assert_eq!(hint(None), None);
    }

    #[test]
    fn who_leaves_with_tasks_is_told_how_to_do_so_without_a_gap() {
        let containers = |tasks: usize| {
            let task = json!({ "Labels": { "com.docker.swarm.task.id": "t" } });
            [vec![json!({ "Labels": {} })], vec![task; tasks]].concat()
        };
        let worker = json!({ "Swarm": { "ControlAvailable": false } });
        assert_eq!(left_behind(&containers(0), &worker), None);
        let one = left_behind(&containers(1), &worker).expect("one task");
        assert!(one.starts_with("The task that ran here will now be rescheduled on other nodes.\n"), "{one}");
        assert!(one.ends_with("swarm node update --availability drain NODE"), "{one}");
        assert!(
            left_behind(&containers(3), &worker)
                .expect("tasks")
                .starts_with("The 3 tasks that ran here will now be rescheduled")
        );
    }

    #[test]
    fn a_manager_promises_rescheduling_only_if_a_quorum_remains() {
        let task =
            |node: &str| json!({ "Labels": { "com.docker.swarm.task.id": "t", "com.docker.swarm.node.id": node } });
        let message = |managers: Option<u8>| {
            let info = json!({ "Swarm": { "NodeID": "a", "ControlAvailable": true, "Managers": managers } });
            left_behind(&[task("a"), task("b")], &info).expect("one task is local")
        };
        let last = "The task that ran here will not be rescheduled: this node was the cluster's last manager.";
        assert_eq!(message(Some(1)), last);
        assert!(message(Some(2)).ends_with("only if the remaining managers have a quorum."));
        assert_eq!(message(None), message(Some(2)));
        assert!(message(Some(3)).contains("will now be rescheduled on other nodes"));
    }

    #[test]
    fn an_advertised_port_is_reported_unless_it_is_the_one_in_use() {
        for (advertise, listen, ignored) in [
            ("192.0.2.1:99", "0.0.0.0:2377", true),
            ("eth0:2377", "eth0:99", true),
            ("[::1]:99", "::", true),
            ("192.0.2.1:2377", "0.0.0.0", false),
            ("192.0.2.1", "0.0.0.0:99", false),
            ("fd00::99", "[::]:2377", false),
        ] {
            let addresses = Addresses {
                advertise_addr: Some(advertise.to_owned()),
                listen_addr: listen.to_owned(),
                public_addr: None,
                data_path_addr: None,
                availability: Availability::Active,
            };
            assert_eq!(addresses.ignored_port().is_some(), ignored, "{advertise} {listen}");
        }
    }

    #[test]
    fn the_managers_port_is_added_where_none_is_given() {
        for (given, expected) in [
            ("192.0.2.1", "192.0.2.1:2377"),
            ("192.0.2.1:99", "192.0.2.1:99"),
            ("::1", "[::1]:2377"),
            ("[::1]", "[::1]:2377"),
            ("[::1]:5", "[::1]:5"),
            ("host", "host:2377"),
        ] {
            assert_eq!(with_port(given), expected);
        }
    }
}
