//! Runs this node's HTTP proxy (the crate `proxy`) while any route exists.
//!
//! The proxy is an unprivileged process that outlives the daemon. The daemon binds the ports in the host's network
//! namespace and passes them to it; the process itself runs in the namespace of the ingress network, where it reaches
//! the tasks.

mod access_log;
mod control;
mod entries;
mod listeners;
mod minutes;
mod process;
mod sandbox;
mod supervisor;
mod table;
mod warnings;
mod witness;

pub use process::{ProxyDirs, terminate};
pub use sandbox::{COMMAND, main};

use api::backend::{AccessLogQuery, RouteCounters};
use node::agent::engine::{EngineError, Requests};
use node::certificates::Received;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;
use supervisor::{Request, Supervisor};
use swarm_core::fabric::{Doubt, Doubts, FabricPeer, FabricState};
use swarm_core::model::ProxySettings;
use swarm_core::monitor::{CheckResult, Entry, RouteCheck};
use swarm_core::readiness::FENCE_AFTER;
use swarm_core::{NodeId, ServiceId};
use tokio::sync::{broadcast, mpsc, oneshot, watch};
use tokio::time::timeout;

/// A leader election ends well within this time, and requests are held meanwhile.
const OFFLINE_AFTER: Duration = Duration::from_secs(5);
const COUNTERS_TIMEOUT: Duration = Duration::from_secs(2);
const REQUESTS_MAX: usize = 8;
/// Wake events are repeated, so losing some delays a start by a second.
const WAKES_MAX: usize = 256;

/// The network state that the overlay has applied.
#[derive(Clone)]
pub(crate) struct Network {
    pub node: NodeId,
    pub state: FabricState,
    pub doubts: Doubts,
    pub ingress_netns: Option<PathBuf>,
}

#[derive(Clone, Default)]
struct Inputs {
    /// `None` until it is known. A running proxy is left alone meanwhile.
    network: Option<Network>,
    /// There has been no session with the leader for at least this long. `None` before [`OFFLINE_AFTER`].
    offline: Option<Duration>,
    /// See [`witness`].
    has_witness: bool,
}

#[derive(Clone, Default, PartialEq)]
struct Status {
    fault: Option<String>,
    /// The process runs, and there is no fault.
    is_serving: bool,
    /// A route has existed since the daemon started.
    has_had_routes: bool,
}

/// Where another node's proxy takes HTTP requests.
fn addresses_of(peer: &FabricPeer, settings: &ProxySettings) -> impl Iterator<Item = SocketAddr> {
    let public = peer.location.iter().flat_map(|location| location.public.clone());
    public.chain([peer.endpoint.ip()]).map(|ip| SocketAddr::new(ip, settings.ports()[0]))
}

/// Handle of the proxy's supervisor. Dropping it leaves the proxy running.
#[derive(Clone)]
pub struct Proxy {
    inputs: watch::Sender<Inputs>,
    requests: mpsc::Sender<Request>,
    status: watch::Receiver<Status>,
    wakes: broadcast::Sender<ServiceId>,
    entries: watch::Sender<BTreeMap<NodeId, Entry>>,
    access_log: PathBuf,
    dirs: ProxyDirs,
}

impl Proxy {
    /// Spawns the supervisor, which binds no port before [`Self::enable`].
    pub(crate) fn new(dirs: ProxyDirs) -> Self {
        let (inputs, inputs_seen) = watch::channel(Inputs::default());
        let (requests, requests_seen) = mpsc::channel(REQUESTS_MAX);
        let (report, status) = watch::channel(Status::default());
        let wakes = broadcast::Sender::new(WAKES_MAX);
        let access_log = dirs.root.join(sandbox::ACCESS_LOG);
        tokio::spawn(Supervisor::new(dirs.clone(), report, wakes.clone()).run(inputs_seen, requests_seen));
        Self { inputs, requests, status, wakes, entries: watch::Sender::default(), access_log, dirs }
    }

    /// Call once running containers have their published ports again, or the proxy could take one from them.
    pub async fn enable(&self, certificates: Received) {
        let _ = self.requests.send(Request::Enable(certificates)).await;
    }

    /// Resolves if the supervisor has panicked.
    pub async fn failed(&self) {
        self.requests.closed().await;
    }

    /// Ends the proxy and frees its ports. It stays stopped until the next network state is applied.
    pub async fn stop(&self) {
        self.inputs.send_replace(Inputs::default());
        let (done, stopped) = oneshot::channel();
        if self.requests.send(Request::Stop(done)).await.is_ok() {
            let _ = stopped.await;
        }
    }

    pub(crate) fn apply(&self, network: Network) {
        // Index 0: the saved state was lost, which does not mean that the routes are gone.
        if network.state.index != 0 {
            self.inputs.send_modify(|inputs| inputs.network = Some(network));
        }
    }

    /// Waits until the supervisor has acted on the last [`Self::apply`]. False if a proxy may still have older routes.
    pub(crate) async fn is_current(&self) -> bool {
        let (reply, current) = oneshot::channel();
        self.requests.send(Request::IsCurrent(reply)).await.is_ok() && current.await.unwrap_or(false)
    }

    pub(crate) async fn follow_session(&self, connected: watch::Receiver<bool>) {
        tokio::select! {
            () = self.follow_leader(connected) => {}
            () = witness::run(&self.inputs) => {}
            () = entries::run(&self.inputs, &self.entries) => {}
        }
    }

    /// What this node has found of the HTTP ports of other nodes.
    pub(crate) fn entries(&self) -> BTreeMap<NodeId, Entry> {
        self.entries.borrow().clone()
    }

    async fn follow_leader(&self, mut connected: watch::Receiver<bool>) {
        while connected.wait_for(|open| !open).await.is_ok() {
            let lost = tokio::time::Instant::now();
            let count = async {
                for time in [OFFLINE_AFTER, FENCE_AFTER] {
                    tokio::time::sleep_until(lost + time).await;
                    self.inputs.send_modify(|inputs| inputs.offline = Some(time));
                }
                std::future::pending().await
            };
            tokio::select! {
                () = count => {}
                is_closed = async { connected.wait_for(|open| *open).await.is_err() } => if is_closed { return },
            }
            self.inputs.send_if_modified(|inputs| inputs.offline.take().is_some());
        }
    }

    pub(crate) async fn requests(&self) -> Result<BTreeMap<ServiceId, Requests>, EngineError> {
        let (reply, counted) = oneshot::channel();
        let counted = timeout(COUNTERS_TIMEOUT, async {
            self.requests.send(Request::Counters(reply)).await.ok()?;
            counted.await.ok()
        });
        counted.await.ok().flatten().ok_or_else(|| EngineError("the HTTP proxy does not respond".to_owned()))
    }

    /// The requests of each service with routes. `None` if there are routes and the proxy does not respond.
    pub(crate) async fn traffic(&self) -> Option<Vec<RouteCounters>> {
        let (reply, counted) = oneshot::channel();
        let counted = timeout(COUNTERS_TIMEOUT, async {
            self.requests.send(Request::Traffic(reply)).await.ok()?;
            counted.await.ok()
        });
        counted.await.ok().flatten()
    }

    /// On a control connection of its own, so that a slow check delays no update of the routes.
    pub(crate) async fn check(
        &self,
        RouteCheck { host, path, target, task }: RouteCheck,
    ) -> std::io::Result<CheckResult> {
        let mut control = control::Control::new(process::connect(&self.dirs)?, self.wakes.clone());
        let (task, timeout_ms) = (task.to_string(), RouteCheck::TIMEOUT.as_millis() as u64);
        Ok(match control.check(proxy::protocol::Check { host, path, target, task, timeout_ms }).await? {
            Some(Ok(())) => CheckResult::Passed,
            Some(Err(reason)) => CheckResult::Failed(reason),
            None => CheckResult::Unknown("the proxy does not send requests to the task".to_owned()),
        })
    }

    /// The newest entries that match, newest first. It blocks on the disk.
    pub(crate) fn access_log(&self, query: &AccessLogQuery) -> std::io::Result<Vec<serde_json::Value>> {
        access_log::search(&self.access_log, query)
    }

    pub(crate) fn wakes(&self) -> broadcast::Receiver<ServiceId> {
        self.wakes.subscribe()
    }

    /// Why the routes are not served. The text stays the same for as long as the fault lasts.
    pub fn fault(&self) -> Option<String> {
        self.status.borrow().fault.clone()
    }

    pub(crate) fn is_serving(&self) -> bool {
        self.status.borrow().is_serving
    }

    /// Whether any node's proxy may have connections to tasks.
    pub(crate) fn has_had_routes(&self) -> bool {
        self.status.borrow().has_had_routes
    }

    /// Whether gossip has given up on `node`, whose connections will then never be closed.
    pub(crate) fn is_lost(&self, node: NodeId) -> bool {
        self.inputs.borrow().network.as_ref().is_some_and(|it| it.doubts.nodes.get(&node) == Some(&Doubt::Lost))
    }
}
