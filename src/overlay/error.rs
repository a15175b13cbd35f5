//! What can go wrong with a node's network. Every variant says the place; the cause is the source.

use std::io;
use std::net::IpAddr;
use std::path::Path;

/// An error of the fabric. Unless a variant says otherwise, what was already there is unchanged and
/// the same call may be made again: everything is level-triggered.
#[derive(Debug, thiserror::Error)]
pub enum FabricError {
    /// Making, entering or removing a network namespace.
    #[error("network namespace {path}: cannot {what}")]
    Netns {
        path: String,
        what: &'static str,
        #[source]
        source: io::Error,
    },
    /// The kernel refused a change of links, addresses, routes or rules.
    #[error("cannot {what}")]
    Netlink {
        what: String,
        #[source]
        source: rtnetlink::Error,
    },
    /// A link that was just made or is needed is not there.
    #[error("interface {name} not found in {place}")]
    NoLink { name: String, place: String },
    /// `nft` refused a rule set.
    #[error("nft rejected the rules for {what}: {message}")]
    Nft { what: String, message: String },
    /// The kernel rejected an nftables transaction, and applied none of it.
    #[error("the kernel rejected the rules for {what}{}", command.as_ref().map_or(String::new(), |c| format!(" ({c})")))]
    Transaction {
        what: String,
        /// The first that failed, in the syntax of nft(8).
        command: Option<String>,
        #[source]
        source: io::Error,
    },
    /// Another firewall of the host does not take our rules: what its chain drops does not pass.
    #[error(
        "cannot open the firewall chain \"{chain}\" for container traffic (make it accept forwarded packets from and \
         to the interfaces {links})"
    )]
    Firewall {
        chain: String,
        links: String,
        #[source]
        source: Box<FabricError>,
    },
    /// A firewall tool other than `nft` failed.
    #[error("{program} failed: {message}")]
    Command { program: String, message: String },
    /// An attachment that would have no working network.
    #[error("this node's network rules cannot be applied (see its daemon's log, and run \"swarm doctor\" there): {0}")]
    NoRules(String),
    /// `nft` is needed and not there.
    #[error("the nft command was not found: install the nftables package")]
    NftMissing(#[source] io::Error),
    /// A tunnel device cannot be opened.
    #[error("tunnel device {name}: cannot {what}; is the tun kernel module loaded?")]
    Tun {
        name: String,
        what: &'static str,
        #[source]
        source: io::Error,
    },
    /// A socket of the fabric.
    #[error("cannot {what}")]
    Socket {
        what: String,
        #[source]
        source: io::Error,
    },
    /// A published port is taken by another process of this host; it stays unpublished here until
    /// that process lets go.
    #[error("port {port}/{protocol} of {addr} is in use on this node")]
    PortInUse {
        port: u16,
        protocol: &'static str,
        addr: IpAddr,
        #[source]
        source: io::Error,
    },
    /// A kernel setting cannot be written.
    #[error("cannot write {path}")]
    Sysctl {
        path: String,
        #[source]
        source: io::Error,
    },
    /// A file of the fabric's own.
    #[error("{path}: cannot {what}")]
    File {
        path: String,
        what: &'static str,
        #[source]
        source: io::Error,
    },
    /// A file of the fabric's own with contents that make no sense.
    #[error("{path}: {what}")]
    Corrupt { path: String, what: String },
    /// A port at an address that does not lead to its containers.
    #[error("cannot publish port {port} on {addr}: {why}")]
    Unpublishable { port: u16, addr: IpAddr, why: &'static str },
    /// The link that a macvlan is on.
    #[error(
        "macvlan network {network} needs the parent interface {parent}, which this host does not have: create it, \
         or keep the service off this node with a constraint"
    )]
    NoParent { network: String, parent: String },
    /// An attachment to a network nobody described.
    #[error("{id} is attached to network {network}, which is not known on this node")]
    UnknownNetwork { id: String, network: String },
    /// The same id with other networks or addresses.
    #[error("{0} is already attached to different networks: detach it first")]
    AttachedOtherwise(String),
    /// A change of what is not attached.
    #[error("{0} is not attached to any network")]
    NotAttached(String),
    /// An id that cannot be a file name.
    #[error("invalid attachment ID \"{0}\": use 1 to 64 of A-Z a-z 0-9 . _ -")]
    BadId(String),
    /// A host-mode port for a task that has no way out.
    #[error("{0} publishes ports in host mode but all its networks are internal or macvlans")]
    NoWayOut(String),
    /// An extra host that is to lead to the node, for a task that has no way there.
    #[error("extra host {0} maps to host-gateway, but all of the task's networks are internal")]
    NoHostGateway(String),
    /// Two networks of a container would have the same interface name.
    #[error("the container already has an interface {0}: use another interface name")]
    InterfaceNameTaken(String),
    /// All link addresses of this host are taken.
    #[error("no free address left in {0} for this node's uplinks")]
    NoLinkAddress(String),
    /// The data path has failed or cannot be started. The daemon keeps trying.
    #[error("the data path process is not running, so DNS and traffic between hosts do not work: {reason}")]
    DataPath { reason: String },
    /// The fabric was shut down, or its thread died.
    #[error("this node's network has stopped")]
    Stopped,
}

/// The result of everything here.
pub type Result<T, E = FabricError> = std::result::Result<T, E>;

impl FabricError {
    /// Makes a `File` of an error that `what` has met.
    pub(crate) fn file(path: &Path, what: &'static str) -> impl Fn(io::Error) -> Self + Copy {
        move |source| Self::File { path: path.display().to_string(), what, source }
    }
}

/// The error with all its causes, on one line: for logs and task statuses.
pub use swarm_model::error::full_chain as chain;
