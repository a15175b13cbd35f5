//! The networks of this host in the kernel: a way out for containers, ports of the host that lead to them, and their way
//! to each other, with or without a cluster.
//!
//! They are an overlay of their own without peers, so that there is one way to wire a container. It begins with the first
//! container that needs it.

use node::disk::random_key;
use node::error::chain;
use overlay::{Fabric, FabricOptions};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use swarm_core::NodeId;
use swarm_core::fabric::Offloads;
use tokio::sync::OnceCell;

/// The overlay instance of a daemon's bridge networks. The cluster's overlay has the plain name.
pub fn bridge_instance(instance: &str) -> String {
    format!("{instance}-bridge")
}

/// Handle; clones are the same network.
#[derive(Clone)]
pub(super) struct Bridge {
    fabric: Arc<OnceCell<Fabric>>,
    state_dir: PathBuf,
    run_dir: PathBuf,
    instance: String,
}

impl Bridge {
    pub fn new(state_dir: PathBuf, run_dir: PathBuf, instance: &str) -> Self {
        Self { fabric: Arc::default(), state_dir, run_dir, instance: bridge_instance(instance) }
    }

    /// The overlay behind it, started if need be. One that did not start is tried again by the next caller.
    pub async fn fabric(&self) -> Result<&Fabric, String> {
        let start = || async {
            let key = random_key().map_err(|error| chain(&error))?;
            let options = FabricOptions {
                node: NodeId(0),
                state_dir: self.state_dir.clone(),
                run_dir: self.run_dir.clone(),
                instance: self.instance.clone(),
                // Nobody is to be heard here.
                listen: SocketAddr::from((Ipv4Addr::LOCALHOST, 0)),
                advertise: None,
                wireguard_private_key: key,
                shards: 1,
                resolv_conf: PathBuf::from("/etc/resolv.conf"),
                reached_by_host: true,
                // Nothing of a bridge goes to a peer.
                offloads: Offloads { big_tso: false, ..Offloads::ALL },
                holder: PathBuf::from("/proc/self/exe"),
                host_netns: None,
            };
            let fabric = Fabric::start_detached(options, overlay::data_path::TIMEOUT).await;
            fabric.map_err(|error| format!("cannot start the bridge network: {}", chain(&error)))
        };
        self.fabric.get_or_try_init(start).await
    }

    /// The overlay, if it has begun.
    pub fn started(&self) -> Option<&Fabric> {
        self.fabric.get()
    }

    /// Whether an earlier daemon left containers or networks on it.
    pub fn was_left(&self) -> bool {
        Fabric::has_leftovers(&self.run_dir)
    }
}
