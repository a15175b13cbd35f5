//! Worker threads. Each has a single-threaded runtime, a pool of backend connections and a buffer for the access log.

use std::cell::Cell;
use std::io;
use std::net::{IpAddr, TcpStream};
use std::rc::Rc;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot};
use tokio::task::spawn_local;

use crate::backend::Pool;
use crate::protocol::Check;
use crate::state::State;
use crate::{access_log, check, client, tls};

const MAX_WORKERS: usize = 8;
/// How often idle backend connections are checked, besides after each change of routes.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);
const KEEPALIVE: TcpKeepalive =
    TcpKeepalive::new().with_time(Duration::from_secs(60)).with_interval(Duration::from_secs(10));

pub(crate) struct Worker {
    pub state: Arc<State>,
    pub tls: Arc<rustls::ServerConfig>,
    pub pool: Rc<Pool>,
    pub log: Option<access_log::Buffer>,
    /// Requests in progress.
    pub requests: Cell<usize>,
    pub max_requests: usize,
    /// Each response that is being compressed holds a clone.
    pub encoders: Rc<()>,
}

enum Job {
    Serve(Accepted),
    Check(Check, oneshot::Sender<Option<Result<(), String>>>),
}

struct Accepted {
    stream: TcpStream,
    address: IpAddr,
    tls: bool,
    /// Held until the connection is closed.
    guards: (OwnedSemaphorePermit, Arc<()>),
}

/// The queue of each worker, and a token of which each of its connections holds a clone. The connection limit bounds
/// the queues. Dropping this stops the workers.
pub(crate) struct Workers(Vec<(mpsc::UnboundedSender<Job>, Arc<()>)>);

impl Workers {
    pub fn start(state: &Arc<State>, log: Option<access_log::Sender>) -> io::Result<(Self, Vec<JoinHandle<()>>)> {
        let count = std::thread::available_parallelism().map_or(1, usize::from).min(MAX_WORKERS);
        let tls = tls::config(state.certificates.subscribe())?;
        let (mut queues, mut threads) = (Vec::new(), Vec::new());
        for _ in 0..count {
            let (sender, queue) = mpsc::unbounded_channel();
            let runtime = tokio::runtime::Builder::new_current_thread().enable_io().enable_time().build()?;
            let (state, tls, log) = (state.clone(), tls.clone(), log.clone());
            threads.push(std::thread::Builder::new().name("proxy-worker".into()).spawn(move || {
                let max_requests = state.limits.requests.div_ceil(count);
                let log = log.map(access_log::Buffer::new);
                let (pool, requests, encoders) = Default::default();
                let worker = Worker { state, tls, pool, log, requests, max_requests, encoders };
                tokio::task::LocalSet::new().block_on(&runtime, work(Rc::new(worker), queue));
            })?);
            queues.push((sender, Arc::new(())));
        }
        Ok((Self(queues), threads))
    }

    pub fn assign(&self, stream: TcpStream, address: IpAddr, tls: bool, slot: OwnedSemaphorePermit) {
        if let Some((queue, token)) = self.0.iter().min_by_key(|(_, token)| Arc::strong_count(token)) {
            let _ = queue.send(Job::Serve(Accepted { stream, address, tls, guards: (slot, token.clone()) }));
        }
    }

    /// Runs the check on the worker that the next client would get.
    pub async fn check(&self, check: Check) -> Option<Result<(), String>> {
        let (reply, result) = oneshot::channel();
        self.0.iter().min_by_key(|(_, token)| Arc::strong_count(token))?.0.send(Job::Check(check, reply)).ok()?;
        result.await.ok()?
    }
}

async fn work(worker: Rc<Worker>, mut queue: mpsc::UnboundedReceiver<Job>) {
    let (pool, mut table) = (worker.pool.clone(), worker.state.table.subscribe());
    spawn_local(async move {
        loop {
            let _ = tokio::time::timeout(SWEEP_INTERVAL, table.changed()).await;
            pool.sweep();
        }
    });
    let logger = worker.clone();
    spawn_local(async move {
        if let Some(log) = &logger.log {
            log.flush_regularly().await;
        }
    });
    while let Some(job) = queue.recv().await {
        let worker = worker.clone();
        match job {
            Job::Serve(Accepted { stream, address, tls, guards }) => spawn_local(async move {
                client::serve(worker, stream, address, tls).await;
                drop(guards);
            }),
            Job::Check(check, reply) => {
                spawn_local(async move { drop(reply.send(check::run(&worker.state, check).await)) })
            }
        };
    }
}

/// Sets the options of client and backend sockets. Keepalive probes end streams whose peer has vanished.
pub(crate) fn tune(stream: &tokio::net::TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    SockRef::from(stream).set_tcp_keepalive(&KEEPALIVE)
}

/// Runs hyper's HTTP/2 tasks on the current worker.
#[derive(Clone, Copy)]
pub(crate) struct LocalExecutor;

impl<F: Future + 'static> hyper::rt::Executor<F> for LocalExecutor {
    fn execute(&self, future: F) {
        spawn_local(future);
    }
}
