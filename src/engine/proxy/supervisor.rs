//! Keeps one proxy process running with the current routes and certificates. Level-triggered: every event leads to the
//! same reconciliation.

use super::control::Control;
use super::listeners::Listeners;
use super::process::{self, ProxyDirs};
use super::table::{self, Table};
use super::{Inputs, Status};
use api::backend::RouteCounters;
use node::agent::engine::Requests;
use node::certificates::{Received, Served};
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use swarm_core::ServiceId;
use tokio::sync::{broadcast, mpsc, oneshot, watch};

/// Between attempts to bind a port or to start a process.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Between checks that an otherwise idle proxy responds.
const PING_INTERVAL: Duration = Duration::from_secs(10);

pub(super) enum Request {
    Enable(Received),
    /// The sender is dropped if the counters are unknown.
    Counters(oneshot::Sender<BTreeMap<ServiceId, Requests>>),
    /// Likewise.
    Traffic(oneshot::Sender<Vec<RouteCounters>>),
    /// Answered after the next reconciliation.
    IsCurrent(oneshot::Sender<bool>),
    Stop(oneshot::Sender<()>),
}

/// The process that accepts new connections.
struct Running {
    control: Control,
    /// See [`process::identity`].
    identity: String,
    ports: Vec<u16>,
    has_current_routes: bool,
    /// What this daemon has sent to it.
    certificates: Option<Arc<Served>>,
    _warnings: tokio_util::task::AbortOnDropHandle<()>,
}

pub(super) struct Supervisor {
    dirs: ProxyDirs,
    status: watch::Sender<Status>,
    wakes: broadcast::Sender<ServiceId>,
    /// `None` until enabled.
    received: Option<Received>,
    table: Table,
    listeners: Listeners,
    running: Option<Running>,
    /// An earlier daemon's proxy has been looked for.
    has_searched: bool,
    next_start: Instant,
    /// Why the last process failed, until another one works.
    failure: Option<String>,
}

impl Supervisor {
    pub fn new(dirs: ProxyDirs, status: watch::Sender<Status>, wakes: broadcast::Sender<ServiceId>) -> Self {
        Self {
            dirs,
            status,
            wakes,
            received: None,
            table: Table::default(),
            listeners: Listeners::default(),
            running: None,
            has_searched: false,
            next_start: Instant::now(),
            failure: None,
        }
    }

    pub async fn run(mut self, mut inputs: watch::Receiver<Inputs>, mut requests: mpsc::Receiver<Request>) {
        let mut certificates = watch::channel(None).1;
        let mut asking: Option<oneshot::Sender<bool>> = None;
        loop {
            let (current, served) = (inputs.borrow_and_update().clone(), certificates.borrow_and_update().clone());
            let fault = self.reconcile(&current, served).await;
            let pause = if fault.is_some() { RETRY_INTERVAL } else { PING_INTERVAL };
            self.report(fault);
            if let Some(reply) = asking.take() {
                let _ = reply.send(self.has_searched && self.running.as_ref().is_none_or(|it| it.has_current_routes));
            }
            tokio::select! {
                Ok(()) = inputs.changed() => {}
                Ok(()) = certificates.changed() => {}
                Some(()) = closed(&mut self.running) => self.failed(io::ErrorKind::UnexpectedEof.into()).await,
                () = tokio::time::sleep(pause), if self.table.is_served() => drop(self.counters().await),
                request = requests.recv() => match request {
                    Some(Request::Enable(received)) => certificates = self.received.insert(received).watch(),
                    Some(Request::Counters(reply)) => drop(self.counters().await.map(|counters| reply.send(counters))),
                    Some(Request::Traffic(reply)) => drop(self.traffic().await.map(|traffic| reply.send(traffic))),
                    Some(Request::IsCurrent(reply)) => asking = Some(reply),
                    Some(Request::Stop(done)) => {
                        (self.table, self.has_searched) = (Table::default(), true);
                        self.release().await;
                        process::terminate(&self.dirs).await;
                        let _ = done.send(());
                    }
                    None => return,
                },
            }
        }
    }

    fn report(&self, fault: Option<String>) {
        self.status.send_modify(|status| {
            if let Some(fault) = fault.as_ref().filter(|_| status.fault != fault) {
                tracing::warn!(fault, "cannot serve HTTP routes");
            }
            status.has_had_routes |= !self.table.is_empty();
            status.is_serving = fault.is_none() && self.running.is_some();
            status.fault = fault;
        });
    }

    /// Returns why the routes are not served, if they are not.
    async fn reconcile(&mut self, inputs: &Inputs, certificates: Option<Arc<Served>>) -> Option<String> {
        let network = inputs.network.as_ref().filter(|_| self.received.is_some())?;
        if !std::mem::replace(&mut self.has_searched, true) {
            self.adopt().await;
        }
        let has_new_routes = self.table.update(network, inputs.offline.is_some());
        if self.table.judge(network, inputs.offline, inputs.has_witness) || has_new_routes {
            self.running.iter_mut().for_each(|running| running.has_current_routes = false);
        }
        if !self.table.is_served() {
            self.release().await;
            return None;
        }
        let Some(netns) = &network.ingress_netns else {
            return Some("the ingress network is not available on this node (see the daemon's log)".to_owned());
        };
        // With autolock, a node has no certificates until the leader sends them. Until then a proxy that has them is not
        // replaced, and the HTTPS port stays closed so that clients try another node.
        let lacks_certificates = certificates.is_none() && self.table.needs_secrets();
        let wanted = network.state.proxy.settings.ports();
        let ports: &[u16] = match (lacks_certificates, &self.running) {
            (false, _) => &wanted,
            (true, None) => &wanted[..1],
            (true, Some(_)) => &[],
        };
        if !ports.is_empty() && self.listeners.keep_only(&wanted) {
            self.retire().await;
        }
        let errors = ports.iter().filter_map(|port| self.listeners.acquire(*port, Instant::now()).err());
        let mut faults: Vec<String> = errors.collect();
        let served = async {
            if !ports.is_empty() {
                self.start_if_outdated(netns, wanted[0]).await?;
            }
            self.configure(certificates, wanted[0]).await
        };
        if let Err(error) = served.await {
            self.failed(error).await;
        }
        faults.extend(self.failure.clone());
        (!faults.is_empty()).then(|| faults.join("; "))
    }

    async fn adopt(&mut self) {
        match process::adopt(&self.dirs).await {
            Ok(Some(adopted)) => {
                tracing::info!("found the HTTP proxy of an earlier daemon");
                self.listeners.adopt(adopted.listeners);
                self.connected(adopted.control, adopted.identity);
            }
            Ok(None) => {}
            Err(error) => {
                tracing::warn!(%error, "the HTTP proxy of an earlier daemon does not respond; killing it");
                process::kill_all(&self.dirs).await;
            }
        }
    }

    fn connected(&mut self, control: tokio::net::UnixStream, identity: String) {
        let (control, ports) = (Control::new(control, self.wakes.clone()), self.listeners.ports());
        let _warnings = super::warnings::relay(&self.dirs.run);
        self.running =
            Some(Running { control, identity, ports, has_current_routes: false, certificates: None, _warnings });
    }

    /// Starts a process unless one runs with this binary, namespace and set of ports.
    async fn start_if_outdated(&mut self, netns: &Path, http_port: u16) -> io::Result<()> {
        let (identity, ports) = (process::identity(netns, http_port)?, self.listeners.ports());
        if ports.is_empty() || self.running.as_ref().is_some_and(|it| it.identity == identity && it.ports == ports) {
            return Ok(());
        }
        if self.failure.is_some() && Instant::now() < self.next_start {
            return Ok(());
        }
        self.next_start = Instant::now() + RETRY_INTERVAL;
        // The old one first: if the daemon died in between, it would go on accepting with routes that nobody updates.
        self.retire().await;
        tracing::info!(?ports, "starting the HTTP proxy");
        let control = process::spawn(&self.dirs, netns, http_port, self.listeners.descriptors())?;
        self.connected(control, identity);
        Ok(())
    }

    /// Certificates go first, because a new process accepts clients once it has routes.
    async fn configure(&mut self, certificates: Option<Arc<Served>>, http_port: u16) -> io::Result<()> {
        let Some(running) = &mut self.running else { return Ok(()) };
        let is_new = |new: &Arc<Served>| running.certificates.as_ref().is_none_or(|sent| !Arc::ptr_eq(sent, new));
        let certificates = certificates.filter(is_new);
        if let Some(served) = &certificates {
            running.control.apply(|sequence| table::certificates(served, sequence)).await?;
        }
        if !running.has_current_routes {
            running.control.apply(|sequence| self.table.command(sequence)).await?;
            running.has_current_routes = true;
        }
        if let Some(served) = certificates {
            // The CA asks for an HTTP-01 challenge over HTTP first.
            if let Some(received) = self.received.as_ref().filter(|_| running.ports.contains(&http_port)) {
                received.applied(served.sequence);
            }
            running.certificates = Some(served);
        }
        self.failure = None;
        Ok(())
    }

    async fn counters(&mut self) -> Option<BTreeMap<ServiceId, Requests>> {
        let Some(running) = &mut self.running else {
            // A proxy that has not been adopted yet may be serving requests.
            let unserved = self.table.services().filter(|_| !self.table.is_served());
            return self.has_searched.then(|| unserved.map(|it| (it, Requests { total: 0, active: 0 })).collect());
        };
        match running.control.counters().await {
            Ok(counters) => {
                let of = |service: ServiceId| {
                    let count = |counts: &BTreeMap<String, u64>| counts.get(&service.to_string()).copied().unwrap_or(0);
                    (service, Requests { total: count(&counters.requests), active: count(&counters.active) })
                };
                Some(self.table.services().map(of).collect())
            }
            Err(error) => {
                self.failed(error).await;
                None
            }
        }
    }

    async fn traffic(&mut self) -> Option<Vec<RouteCounters>> {
        let Some(running) = &mut self.running else { return (!self.table.is_served()).then(Vec::new) };
        match running.control.counters().await {
            Ok(counters) => Some(self.table.traffic(&counters)),
            Err(error) => {
                self.failed(error).await;
                None
            }
        }
    }

    /// The process has exited, hangs or could not be started. The listeners stay open for the next one.
    async fn failed(&mut self, error: io::Error) {
        self.running = None;
        process::kill_all(&self.dirs).await;
        let reason = Some(self.dirs.last_error()).filter(|text| !text.is_empty()).unwrap_or_else(|| error.to_string());
        self.failure = Some(format!("the HTTP proxy failed and is being restarted: {reason}"));
    }

    /// Lets the process finish its requests and exit.
    async fn retire(&mut self) {
        let Some(running) = self.running.take() else { return };
        if running.control.shutdown().await.is_err_and(|error| error.kind() == io::ErrorKind::TimedOut) {
            process::kill_all(&self.dirs).await;
        }
        self.dirs.unlink_sockets();
    }

    async fn release(&mut self) {
        self.retire().await;
        self.listeners.release();
        self.failure = None;
    }
}

/// `None` at once if no process runs.
async fn closed(running: &mut Option<Running>) -> Option<()> {
    running.as_mut()?.control.closed().await;
    Some(())
}
