//! The overlay of this host, once the node is a member.

use super::{EngineError, line};
use crate::proxy::{Network, Proxy, ProxyDirs};
use futures_util::future::BoxFuture;
use node::agent::engine::{Fabric as AgentFabric, FabricMember, Requests};
use overlay::keys::Keys;
use overlay::{Fabric, FabricOptions};
use std::collections::BTreeMap;
use std::os::unix::net::UnixDatagram;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use swarm_core::fabric::{Doubts, FabricState, Offloads};
use swarm_core::{NodeId, ServiceId};
use tokio::sync::{broadcast, watch};

/// Handle of the overlay; clones see the same.
#[derive(Clone)]
pub struct Net {
    /// Set while the node is a member. Held for a moment only.
    fabric: Arc<Mutex<Option<(NodeId, Fabric)>>>,
    keys: Arc<Mutex<Keys>>,
    settings: Arc<NetSettings>,
    proxy: Proxy,
}

/// What the overlay needs beside the membership.
#[derive(Debug)]
pub struct NetSettings {
    pub state_dir: PathBuf,
    pub run_dir: PathBuf,
    /// Tells the daemons of one host apart.
    pub instance: String,
    /// Threads of the data path.
    pub shards: u8,
    /// That offload may be used.
    pub big_tso: bool,
    pub proxy: ProxyDirs,
}

impl Net {
    /// Not in a cluster yet.
    pub fn new(settings: NetSettings, keys: Keys) -> Self {
        let proxy = Proxy::new(settings.proxy.clone());
        Self { fabric: Arc::default(), keys: Arc::new(Mutex::new(keys)), settings: Arc::new(settings), proxy }
    }

    /// The HTTP proxy, which follows the state that is applied here.
    pub fn proxy(&self) -> &Proxy {
        &self.proxy
    }

    pub fn run_dir(&self) -> &std::path::Path {
        &self.settings.run_dir
    }

    /// The overlay; an error while there is none.
    pub fn fabric(&self) -> Result<Fabric, EngineError> {
        self.member().map(|(_, fabric)| fabric)
    }

    fn keys(&self) -> MutexGuard<'_, Keys> {
        self.keys.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn member(&self) -> Result<(NodeId, Fabric), EngineError> {
        let fabric = self.fabric.lock().unwrap_or_else(PoisonError::into_inner).clone();
        fabric.ok_or_else(|| EngineError("this node's network has not started".to_owned()))
    }

    fn set(&self, fabric: Option<(NodeId, Fabric)>) {
        *self.fabric.lock().unwrap_or_else(PoisonError::into_inner) = fabric;
    }
}

impl AgentFabric for Net {
    fn open(&self, member: FabricMember) -> BoxFuture<'static, Result<(), EngineError>> {
        let net = self.clone();
        Box::pin(async move {
            let settings = &net.settings;
            let options = FabricOptions {
                node: member.node,
                state_dir: settings.state_dir.clone(),
                run_dir: settings.run_dir.clone(),
                instance: settings.instance.clone(),
                listen: member.listen,
                advertise: Some(member.advertise),
                wireguard_private_key: net.keys().private(),
                shards: settings.shards,
                resolv_conf: PathBuf::from("/etc/resolv.conf"),
                reached_by_host: false,
                offloads: Offloads { big_tso: settings.big_tso, ..Offloads::ALL },
                holder: PathBuf::from("/proc/self/exe"),
                host_netns: None,
            };
            let fabric =
                Fabric::start_detached(options, overlay::data_path::TIMEOUT).await.map_err(|error| line(&error))?;
            net.set(Some((member.node, fabric)));
            Ok(())
        })
    }

    fn close(&self) -> BoxFuture<'static, Result<(), EngineError>> {
        let net = self.clone();
        Box::pin(async move {
            net.proxy.stop().await;
            if net.fabric().is_err() {
                // An earlier daemon's data path would go on with the keys of the cluster.
                let run_dir = net.settings.run_dir.clone();
                let _ = tokio::task::spawn_blocking(move || overlay::data_path::terminate(&run_dir)).await;
            }
            let fabric = net.fabric()?;
            net.set(None);
            fabric.teardown().await.map_err(|error| line(&error))
        })
    }

    fn connections(&self) -> BoxFuture<'static, Result<BTreeMap<ServiceId, u64>, EngineError>> {
        let net = self.clone();
        Box::pin(async move { net.fabric()?.connections().await.map_err(|error| line(&error)) })
    }

    fn applied(&self) -> BoxFuture<'static, Option<FabricState>> {
        let net = self.clone();
        Box::pin(async move { net.fabric().ok()?.state().await.ok() })
    }

    fn fault(&self) -> BoxFuture<'static, Option<String>> {
        let net = self.clone();
        Box::pin(async move { net.fabric().ok()?.fault().await.ok()? })
    }

    fn control_socket(&self) -> BoxFuture<'static, Result<Option<UnixDatagram>, EngineError>> {
        let net = self.clone();
        Box::pin(async move { net.fabric()?.control_socket().await.map(Some).map_err(|error| line(&error)) })
    }

    fn proxy_is_current(&self) -> BoxFuture<'static, bool> {
        let proxy = self.proxy.clone();
        Box::pin(async move { proxy.is_current().await })
    }

    fn proxy_fault(&self) -> Option<String> {
        self.proxy.fault()
    }

    fn requests(&self) -> BoxFuture<'static, Result<BTreeMap<ServiceId, Requests>, EngineError>> {
        let proxy = self.proxy.clone();
        Box::pin(async move { proxy.requests().await })
    }

    fn wakes(&self) -> broadcast::Receiver<ServiceId> {
        self.proxy.wakes()
    }

    fn follow_session(&self, connected: watch::Receiver<bool>) -> BoxFuture<'static, ()> {
        let proxy = self.proxy.clone();
        Box::pin(async move { proxy.follow_session(connected).await })
    }

    fn public_key(&self) -> [u8; 32] {
        self.keys().announced()
    }

    fn rotate_key(&self) -> Result<(), EngineError> {
        self.keys().rotate().map_err(|error| line(&error))
    }

    fn replace_key(&self) -> Result<(), EngineError> {
        let mut keys = self.keys();
        // The first round may only finish a rotation that was copied too.
        for _ in 0..2 {
            keys.rotate().map_err(|error| line(&error))?;
            let next = keys.announced();
            keys.confirm(next).map_err(|error| line(&error))?;
        }
        Ok(())
    }

    fn apply(&self, state: FabricState, doubts: Doubts) -> BoxFuture<'static, Result<(), EngineError>> {
        let net = self.clone();
        Box::pin(async move {
            let (node, fabric) = net.member()?;
            let confirmed = state.peers.get(&node).map_or(Ok(None), |own| net.keys().confirm(own.wireguard_key));
            let keyed = match confirmed {
                Ok(Some(private)) => fabric.set_key(private).await,
                other => other.map(drop),
            };
            let mut errors = fabric.apply(state.clone(), doubts.clone()).await;
            // Only now can the proxy reach the tasks in this state.
            let ingress_netns = fabric.ingress_netns().await.ok().flatten();
            net.proxy.apply(Network { node, state, doubts, ingress_netns });
            errors.extend(keyed.err());
            match errors.first() {
                None => Ok(()),
                Some(first) => {
                    let more =
                        if errors.len() > 1 { format!(" (and {} more)", errors.len() - 1) } else { String::new() };
                    Err(EngineError(format!("{}{more}", node::error::chain(first))))
                }
            }
        })
    }
}
