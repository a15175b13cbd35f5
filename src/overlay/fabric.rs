//! The handle callers hold, and the thread behind it.
//!
//! The thread owns all state and does one thing after the other: requests to the kernel may wait, and
//! nobody else shall wait for them. Packets never pass through it.

use crate::api::{AttachSpec, Attached, FabricOptions, Sharing};
use crate::error::{FabricError, Result};
use crate::firewall::ZONE_POLL;
use crate::forwarding::Uplinks;
use crate::journal::Journal;
use crate::manager::{Manager, purge};
use crate::names::Names;
use crate::netlink::Netlink;
use crate::netns::Netns;
use crate::reach;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;
use swarm_model::fabric::{Denials, Doubts, FabricState, FabricStatus};
use swarm_model::{NetworkId, NodeId, Sensitive, ServiceId};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

/// Requests that may wait; callers wait when there are more. Each takes milliseconds.
const REQUESTS_MAX: usize = 256;
/// Between two looks at what others may have changed on the host.
const TICK: Duration = Duration::from_secs(10);
/// Between two checks of the host's rules and forwarding; longer where a check takes over a third of the time.
const REPAIR: Duration = Duration::from_millis(500);
/// Between two counts of open connections, where those decide; longer where counting would take over a tenth of the time.
const WEIGH: Duration = Duration::from_millis(500);
/// Between two checks that the data path responds.
const PING: Duration = Duration::from_secs(1);
/// For the answer to a probe: TCP has tried twice by then.
const PROBE: Duration = Duration::from_secs(2);
/// Requests after which what they left for later is done, even if more wait.
const TOGETHER_MAX: u32 = 32;

/// With the result comes whether it has to wait for firewalld.
type AttachAnswer = oneshot::Sender<(Result<Attached>, bool)>;

enum Request {
    Apply(FabricState, Doubts, oneshot::Sender<Vec<FabricError>>),
    Attach(String, Box<AttachSpec>, AttachAnswer),
    Change(String, Box<AttachSpec>, AttachAnswer),
    Detach(String, oneshot::Sender<Result<()>>),
    Look(Box<dyn FnOnce(&mut Manager) + Send>),
    Teardown(oneshot::Sender<Result<()>>),
}

/// A node's network. Clones are handles of the same one; when the last is dropped the data path stops,
/// unless it is detached, and everything in the kernel stays, for the next start to take over.
#[derive(Clone, Debug)]
pub struct Fabric {
    requests: mpsc::Sender<Request>,
}

impl Fabric {
    /// Starts the network of this node: takes over what an earlier daemon of the same instance left
    /// (attachments, networks, the last state applied) and listens for peers. Needs CAP_NET_ADMIN and
    /// CAP_SYS_ADMIN, and a tokio runtime around it, on which relayed ports are served.
    ///
    /// # Errors
    /// `Socket` when the port is taken, `NftMissing`, `Netns`, `Netlink`, `File`.
    pub async fn start(options: FabricOptions) -> Result<Self> {
        Self::start_with(options, None).await
    }

    /// The same with the data path in a process of its own, which goes on for `timeout` after the fabric has ended. That of
    /// an earlier fabric is adopted, or replaced if it runs another binary.
    pub async fn start_detached(options: FabricOptions, timeout: Duration) -> Result<Self> {
        Self::start_with(options, Some(timeout)).await
    }

    async fn start_with(options: FabricOptions, timeout: Option<Duration>) -> Result<Self> {
        let (requests, inbox) = mpsc::channel(REQUESTS_MAX);
        let (started, start) = oneshot::channel();
        let runtime = tokio::runtime::Handle::current();
        spawn("fabric", move |own| own.block_on(run(options, timeout, runtime, inbox, started)))?;
        start.await.map_err(|_| FabricError::Stopped)??;
        Ok(Self { requests })
    }

    async fn ask<T>(&self, request: impl FnOnce(oneshot::Sender<T>) -> Request) -> Result<T> {
        let (answer, wait) = oneshot::channel();
        self.requests.send(request(answer)).await.map_err(|_| FabricError::Stopped)?;
        wait.await.map_err(|_| FabricError::Stopped)
    }

    async fn look<T: Send + 'static>(&self, look: impl FnOnce(&Manager) -> T + Send + 'static) -> Result<T> {
        self.call(move |manager| look(manager)).await
    }

    async fn call<T: Send + 'static>(&self, call: impl FnOnce(&mut Manager) -> T + Send + 'static) -> Result<T> {
        self.ask(|answer| Request::Look(Box::new(move |manager| drop(answer.send(call(manager)))))).await
    }

    /// Waits for firewalld here, so that the fabric's thread goes on serving others.
    async fn connect(&self, request: impl FnOnce(AttachAnswer) -> Request) -> Result<Attached> {
        let (attached, mut waits) = self.ask(request).await?;
        let attached = attached?;
        while waits {
            tokio::time::sleep(ZONE_POLL).await;
            waits = self.look(Manager::is_firewall_awaited).await?;
        }
        Ok(attached)
    }

    /// Brings the network to `state`, less what gossip has `doubts` of. Only differences cost anything. Returns what
    /// could not be done; the rest is done, and the next call (or the next 10 s) tries again.
    pub async fn apply(&self, state: FabricState, doubts: Doubts) -> Vec<FabricError> {
        self.ask(|answer| Request::Apply(state, doubts, answer)).await.unwrap_or_else(|error| vec![error])
    }

    /// Makes the network namespace of a task or container. `id` is a file name of at most 64
    /// characters. The same id and spec again gives the same answer. Waits up to 30 s for a pending request to firewalld.
    ///
    /// # Errors
    /// Nothing is left over: `PortInUse`, `UnknownNetwork`, `Unpublishable`, `NoParent`, `AttachedOtherwise`, and
    /// whatever the kernel refuses.
    pub async fn attach(&self, id: impl ToString, spec: AttachSpec) -> Result<Attached> {
        let id = id.to_string();
        self.connect(|answer| Request::Attach(id, Box::new(spec), answer)).await
    }

    /// Gives what is attached another spec while it runs: links come and go, those that stay are left alone.
    ///
    /// # Errors
    /// It is as it was: `NotAttached`, and those of `attach`.
    pub async fn change(&self, id: impl ToString, spec: AttachSpec) -> Result<Attached> {
        let id = id.to_string();
        self.connect(|answer| Request::Change(id, Box::new(spec), answer)).await
    }

    /// Removes what `attach` made; an unknown id is fine. The task's processes should have ended.
    pub async fn detach(&self, id: impl ToString) -> Result<()> {
        let id = id.to_string();
        self.ask(|answer| Request::Detach(id, answer)).await?
    }

    /// Ids that are attached, those of an earlier daemon included.
    pub async fn attached(&self) -> Result<Vec<String>> {
        self.look(Manager::attached).await
    }

    /// This fabric's part in the namespace of `id`; `None` if that is not attached.
    pub async fn sharing(&self, id: impl ToString) -> Result<Option<Sharing>> {
        let id = id.to_string();
        self.look(move |manager| manager.sharing(&id)).await
    }

    /// Whether a daemon with this `run_dir` left something attached, and there was no reboot since.
    pub fn has_attached(run_dir: &std::path::Path) -> bool {
        let records = std::fs::read_dir(Names::new("", run_dir).record_dir());
        records.is_ok_and(|mut records| records.next().is_some())
    }

    /// As [`Self::has_attached`], but a network without containers counts too.
    pub fn has_leftovers(run_dir: &std::path::Path) -> bool {
        let namespaces = std::fs::read_dir(Names::new("", run_dir).netns_dir());
        namespaces.is_ok_and(|mut namespaces| namespaces.next().is_some()) || Self::has_attached(run_dir)
    }

    /// A socket on which the tunnel carries the caller's own datagrams; see [`swarm_model::path::TunnelMessage`].
    pub async fn control_socket(&self) -> Result<std::os::unix::net::UnixDatagram> {
        let failed = |source| FabricError::Socket { what: "open a socket to the data path".into(), source };
        self.call(Manager::control_socket).await?.map_err(failed)
    }

    /// Counters of peers and networks.
    pub async fn status(&self) -> Result<FabricStatus> {
        self.call(Manager::status).await?
    }

    /// Connections to published ports that came in by this node, by the service that publishes them: counters that begin
    /// at 0 when a port is published and when the daemon starts.
    pub async fn connections(&self) -> Result<BTreeMap<ServiceId, u64>> {
        self.look(Manager::connections).await?
    }

    /// The namespace of the ingress network, if it is built. A process in it can connect to the tasks of services with
    /// routes on all nodes, and to nothing else.
    pub async fn ingress_netns(&self) -> Result<Option<PathBuf>> {
        self.look(Manager::ingress_netns).await
    }

    /// The nodes that have a connection open from that namespace to the local attachment `id`.
    pub async fn proxy_clients(&self, id: String) -> Result<BTreeSet<NodeId>> {
        let Some(query) = self.look(move |manager| manager.proxy_connections(&id)).await? else {
            return Ok(BTreeSet::new());
        };
        tokio::task::spawn_blocking(move || query.run()).await.map_err(|_| FabricError::Stopped)?
    }

    /// Why published ports and egress do not work on this host: our rules cannot be applied, or a firewall that we
    /// cannot change may drop the traffic. The text stays the same for as long as the fault lasts.
    pub async fn fault(&self) -> Result<Option<String>> {
        self.look(Manager::fault).await
    }

    /// The state applied last, by this daemon or the one before.
    pub async fn state(&self) -> Result<FabricState> {
        self.look(Manager::state).await
    }

    /// Goes on with another private key. No packet is lost if the peers learn of it within a minute, before or after.
    pub async fn set_key(&self, private: Sensitive<[u8; 32]>) -> Result<()> {
        self.call(move |manager| manager.set_key(private)).await
    }

    /// What the policies of a network have refused here.
    pub async fn denials(&self, network: NetworkId) -> Result<Denials> {
        self.look(move |manager| manager.denials(network)).await?
    }

    /// Packets that policies have dropped here, by the name of each network that has policies.
    pub async fn denied_packets(&self) -> Result<BTreeMap<String, u64>> {
        self.look(Manager::denied_packets).await?
    }

    /// The addresses that `id` finds for `name` on its networks.
    ///
    /// # Errors
    /// `NotAttached`.
    pub async fn resolve(&self, id: String, name: String) -> Result<Vec<IpAddr>> {
        self.call(move |manager| manager.resolve(id, name)).await?
    }

    /// Connects to a TCP port of `addr`, or without one pings it, as `id` would or with `None` the host. Gives the time that
    /// took, or why it failed: `TimedOut` after 2 s.
    ///
    /// # Errors
    /// `NotAttached`.
    pub async fn probe(&self, id: Option<String>, addr: IpAddr, port: Option<u16>) -> Result<io::Result<Duration>> {
        let (place, began) = (self.look(|manager| manager.place(id)).await??, Instant::now());
        let reached = tokio::time::timeout(PROBE, async {
            match port {
                Some(port) => reach::connect_from(place, (addr, port).into()).await.map(drop),
                None => reach::ping_from(place, addr).await,
            }
        });
        Ok(reached.await.unwrap_or_else(|late| Err(late.into())).map(|()| began.elapsed()))
    }

    /// Removes everything of this instance from the kernel and its files (the key file, which is the
    /// caller's, stays). The fabric goes on empty.
    ///
    /// # Errors
    /// The last thing that could not be removed; all others are.
    pub async fn teardown(&self) -> Result<()> {
        self.ask(Request::Teardown).await?
    }

    /// The same without a running fabric: for what a daemon left behind that will not come back. Must
    /// be called where the host's namespace is (or with its path); if that path holds none any more,
    /// the rest is removed.
    pub async fn purge(options: &FabricOptions) -> Result<()> {
        let names = Names::new(&options.instance, &options.run_dir);
        let host = options.host_netns.clone().map_or(Netns::Own, Netns::At);
        let state = Journal::new(&options.state_dir).path;
        let (done, wait) = oneshot::channel();
        spawn("fabric-purge", move |own| {
            let result = own.block_on(async {
                if let Netns::At(path) = &host
                    && !Netns::exists(path)
                {
                    return purge(&names, None, &state, Uplinks::Ignored).await;
                }
                let netlink = Netlink::open(&host)?;
                purge(&names, Some((&host, &netlink)), &state, Uplinks::Ignored).await
            });
            // The caller has given up waiting: it was done all the same.
            let _ = done.send(result);
        })?;
        wait.await.map_err(|_| FabricError::Stopped)?
    }
}

/// Runs `work` on a thread with a runtime of its own, whose handle is returned.
pub(crate) fn spawn(
    name: &str,
    work: impl FnOnce(&tokio::runtime::Runtime) + Send + 'static,
) -> Result<tokio::runtime::Handle> {
    let failed = |source| FabricError::Socket { what: "start the fabric's thread".into(), source };
    let own = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(failed)?;
    let handle = own.handle().clone();
    std::thread::Builder::new().name(name.into()).spawn(move || work(&own)).map_err(failed)?;
    Ok(handle)
}

async fn run(
    options: FabricOptions,
    timeout: Option<Duration>,
    runtime: tokio::runtime::Handle,
    mut inbox: mpsc::Receiver<Request>,
    started: oneshot::Sender<Result<()>>,
) {
    let mut manager = match Manager::start(options, timeout, runtime).await {
        Ok(manager) => {
            let _ = started.send(Ok(()));
            manager
        }
        Err(error) => {
            let _ = started.send(Err(error));
            return;
        }
    };
    let mut unsettled = 0;
    let (mut next_tick, mut next_weighing) = (Instant::now() + TICK, Instant::now());
    let (mut next_repair, mut next_ping) = (Instant::now(), Instant::now() + PING);
    loop {
        // Requests may never pause for so long that a wait for them ends.
        if Instant::now() >= next_tick {
            manager.tick().await;
            next_tick = Instant::now() + TICK;
        }
        if Instant::now() >= next_ping {
            manager.supervise();
            next_ping = Instant::now() + PING;
        }
        let now = Instant::now();
        if now >= next_repair {
            manager.repair().await;
            next_repair = now + REPAIR.max(now.elapsed() * 3);
        }
        // What attaching and detaching leave for later is done once for all that wait together.
        unsettled += 1;
        if inbox.is_empty() || unsettled >= TOGETHER_MAX {
            manager.settle().await;
            unsettled = 0;
        }
        let now = Instant::now();
        if now >= next_weighing {
            manager.weigh();
            next_weighing = now + WEIGH.max(now.elapsed() * 10);
        }
        let due = if manager.weighs() { next_tick.min(next_weighing) } else { next_tick };
        let due = if manager.needs_repairs() { due.min(next_repair) } else { due };
        let request = tokio::select! {
            request = tokio::time::timeout_at(due.min(next_ping), inbox.recv()) => request,
            () = manager.handle_event() => continue,
        };
        // Whoever asked and did not wait for the answer has lost nothing but the answer.
        match request {
            Err(_) => {}
            Ok(None) => return,
            Ok(Some(Request::Apply(state, doubts, answer))) => drop(answer.send(manager.apply(&state, doubts).await)),
            Ok(Some(Request::Attach(id, spec, answer))) => {
                drop(answer.send((manager.attach(&id, *spec).await, manager.awaits_firewall(&id))));
            }
            Ok(Some(Request::Change(id, spec, answer))) => {
                drop(answer.send((manager.change(&id, *spec).await, manager.awaits_firewall(&id))));
            }
            Ok(Some(Request::Detach(id, answer))) => drop(answer.send(manager.detach_and_free_ports(&id).await)),
            Ok(Some(Request::Look(look))) => look(&mut manager),
            Ok(Some(Request::Teardown(answer))) => drop(answer.send(manager.teardown().await)),
        }
    }
}
