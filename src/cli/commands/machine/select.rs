//! Which cluster `machine add` adds to. A cluster is created only where no other one can have been meant.

use super::host::{Machine, parse_target};
use crate::Context;
use crate::client::Client;
use crate::client::contexts::{self, Store, Stored};
use crate::client::endpoint::DEFAULT_HOST;
use crate::error::{CliError, Result};
use crate::json::{flag, text};
use serde_json::Value;

/// Present on a host that has run a daemon, and visible to every user.
const DATA_DIR: &str = "/var/lib/swarm";
const CREATE_HINT: &str = "to create a cluster instead of adding to that one, pass --new NAME";

/// A cluster, as it was when the command began.
pub struct Cluster {
    pub client: Client,
    /// `GET /swarm`.
    pub swarm: Value,
    pub nodes: Vec<Value>,
}

impl Cluster {
    pub async fn read(client: Client) -> Result<Self> {
        Ok(Self { swarm: client.get("/swarm").await?, nodes: client.list("/nodes", &[]).await?, client })
    }

    pub fn node(&self, id: &str) -> Option<&Value> {
        self.nodes.iter().find(|node| text(node, "/ID") == id)
    }

    /// The address at which hosts join.
    pub fn leader_address(&self) -> Result<&str> {
        let leader = self.nodes.iter().find(|node| flag(node, "/ManagerStatus/Leader"));
        let address = leader.map(|node| text(node, "/ManagerStatus/Addr"));
        address.ok_or_else(|| CliError::usage("the cluster is electing a leader: try again"))
    }

    pub fn describe(&self) -> String {
        let managers = self.nodes.iter().filter(|node| text(node, "/Spec/Role") == "manager");
        let managers: Vec<&str> = managers.map(|node| text(node, "/Description/Hostname")).collect();
        let managers = crate::output::escape::line(&managers.join(", ")).into_owned();
        format!("cluster {} at {} (managers: {managers})", text(&self.swarm, "/ID"), self.client.host())
    }
}

/// Whether the user has selected no daemon, so that commands go to this machine's.
pub fn is_unselected(context: &Context) -> bool {
    context.name == contexts::DEFAULT && context.endpoint.host.to_string() == DEFAULT_HOST
}

/// The cluster of the current context. `None` only if no daemon was selected and this machine is in no cluster.
pub async fn current(context: &Context) -> Result<Option<Cluster>> {
    let found = async {
        let client = match context.client().await {
            Err(CliError::Connect { .. }) if is_unselected(context) && !std::path::Path::new(DATA_DIR).exists() => {
                return Ok(None);
            }
            client => client?,
        };
        if is_unselected(context) && text(&client.get("/info").await?, "/Swarm/LocalNodeState") == "inactive" {
            return Ok(None);
        }
        Cluster::read(client).await.map(Some)
    };
    found.await.map_err(|error| {
        CliError::hinted(format!("cannot use the cluster of context \"{}\": {error}", context.name), CREATE_HINT)
    })
}

/// For `--new NAME`: the address in the context of that name, if an earlier run with one of these hosts has saved it.
pub fn saved_address(name: &str, hosts: &[String]) -> Result<Option<String>> {
    contexts::check_name(name)?;
    let store = Store::open()?;
    if !store.place(name).exists() {
        return Ok(None);
    }
    let address = store.get(name)?.host;
    if hosts.iter().any(|host| parse_target(host).is_ok_and(|target| target.to_string() == address)) {
        return Ok(Some(address));
    }
    Err(CliError::hinted(
        format!("context \"{name}\" already exists, for {address}"),
        format!("add to its cluster with \"swarm --context {name} machine add\", or pass --new with another name"),
    ))
}

/// The cluster that an earlier run created at `address`, unless that host has left it since.
pub async fn resume(address: &str, machines: &[Machine]) -> Result<Option<Cluster>> {
    let machine = machines.iter().find(|machine| machine.shell.target.to_string() == address);
    let machine = machine.ok_or_else(|| CliError::usage(format!("the context's host, {address}, cannot be used")))?;
    match machine.facts.node()? {
        Some(_) => Cluster::read(machine.shell.client().await?).await.map(Some),
        None => Ok(None),
    }
}

/// Without `--new`, a host that is in a cluster suggests that the user meant that one.
pub fn check_no_member(machines: &[Machine]) -> Result<()> {
    let Some(member) = machines.iter().find(|machine| !matches!(machine.facts.node(), Ok(None))) else { return Ok(()) };
    Err(CliError::hinted(
        format!("{} is in a cluster, but no cluster is selected; no host was changed", member.name),
        format!("select it with \"swarm -H ssh://MANAGER machine add\"; {CREATE_HINT}"),
    ))
}

pub fn save_context(name: &str, machine: &Machine, make_current: bool) -> Result<()> {
    let store = Store::open()?;
    let description = "Created by swarm machine add".to_owned();
    store.put(&Stored {
        name: name.to_owned(),
        description,
        host: machine.shell.target.to_string(),
        ..Stored::default()
    })?;
    if make_current { store.set_current(name) } else { Ok(()) }
}
