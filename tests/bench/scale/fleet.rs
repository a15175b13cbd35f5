//! A process of lightweight nodes: the real agent, transport and gossip, with containers that exist only in memory.
//!
//! The benchmark controls it with one JSON line per request on its standard input.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt as _, StreamExt as _, stream};
use node::agent::engine::{EngineError, Fabric, FabricMember};
use node::disk::DataDir;
use node::node::{JoinRequest, Node, NodeOptions};
use node::tracker::TrackerClient;
use node::transport::QUIC_PORT;
use serde::{Deserialize, Serialize};
use swarm_core::fabric::{Doubts, FabricState};
use swarm_core::model::{Availability, NodeDescription};
use swarm_core::{Sensitive, ServiceId, TaskId};
use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tokio::sync::watch;
use wire::pb::images::{Report, to_tracker};

use crate::cluster::NODE_NETWORK;
use crate::fake::{FakeEngine, Shared};

const API_VERSION: &str = "1.51";
/// Joins in progress at a time in one process.
const CONCURRENT_JOINS: usize = 4;
/// Between attempts to reach the image tracker, as in the real engine.
const TRACKER_PAUSE: Duration = Duration::from_millis(50);

#[derive(Serialize, Deserialize)]
pub enum Request {
    /// Starts joining the cluster. The reply does not wait for that.
    Join {
        token: String,
        managers: Vec<SocketAddr>,
    },
    /// Sets the point in time that [`Counts`] refers to.
    Mark,
    Count,
}

/// The reply to every request.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Counts {
    /// Nodes that have a session, which they opened after the mark.
    pub connected: usize,
    pub running: usize,
    /// Running tasks that did not run at the mark.
    pub started: usize,
    /// The sum of the members that each node's gossip has heard of.
    pub known: usize,
}

impl std::iter::Sum for Counts {
    fn sum<I: Iterator<Item = Self>>(counts: I) -> Self {
        counts.fold(Self::default(), |a, b| Self {
            connected: a.connected + b.connected,
            running: a.running + b.running,
            started: a.started + b.started,
            known: a.known + b.known,
        })
    }
}

/// The benchmark's handle of such a process. Dropping it sends SIGKILL.
pub struct Fleet {
    child: Child,
    replies: BufReader<ChildStdout>,
}

impl Fleet {
    /// Starts the nodes with these numbers.
    pub fn spawn(numbers: std::ops::Range<usize>) -> Self {
        let mut command = Command::new(std::env::current_exe().expect("the path of this program"));
        command.arg("--fleet").args([numbers.start, numbers.end].map(|number| number.to_string()));
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("start the nodes");
        Self { replies: BufReader::new(child.stdout.take().expect("a pipe")), child }
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    pub fn request(&mut self, request: &Request) -> Counts {
        let line = serde_json::to_string(request).expect("JSON") + "\n";
        self.child.stdin.as_mut().expect("a pipe").write_all(line.as_bytes()).expect("the nodes have exited");
        let mut reply = String::new();
        self.replies.read_line(&mut reply).expect("read the reply");
        serde_json::from_str(&reply).expect("the nodes have exited")
    }
}

impl Drop for Fleet {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Runs the nodes with these numbers until standard input ends.
pub fn serve(numbers: std::ops::Range<usize>) {
    // The kernel's autogroups share CPU time by session. In one session, all nodes together would weigh as one manager.
    nix::unistd::setsid().expect("a new session");
    // Each node's agent occupies a blocking thread.
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .max_blocking_threads(1 << 14)
        .enable_all()
        .build()
        .expect("a runtime");
    let hosts: Vec<Host> = numbers.map(|number| runtime.block_on(Host::start(number))).collect();
    let mut marked: BTreeSet<TaskId> = BTreeSet::new();
    for line in std::io::stdin().lines() {
        let running: Vec<TaskId> = hosts.iter().flat_map(|host| host.engine.running().into_keys()).collect();
        match serde_json::from_str(&line.expect("a request")).expect("a request") {
            Request::Join { token, managers } => {
                let joins: Vec<_> =
                    hosts.iter().map(|host| host.clone().join(token.clone(), managers.clone())).collect();
                runtime.spawn(stream::iter(joins).buffer_unordered(CONCURRENT_JOINS).collect::<()>());
            }
            Request::Mark => {
                marked = running.iter().copied().collect();
                hosts.iter().for_each(|host| host.network.has_new_session.store(false, Ordering::Relaxed));
            }
            Request::Count => {}
        }
        let counts = Counts {
            connected: hosts.iter().filter(|host| host.network.has_new_session.load(Ordering::Relaxed)).count(),
            running: running.len(),
            started: running.iter().filter(|task| !marked.contains(task)).count(),
            known: hosts.iter().map(Host::known).sum(),
        };
        println!("{}", serde_json::to_string(&counts).expect("JSON"));
    }
}

#[derive(Clone)]
struct Host {
    address: IpAddr,
    node: Node,
    engine: Arc<FakeEngine>,
    network: Arc<Network>,
}

impl Host {
    async fn start(number: usize) -> Self {
        let address = Ipv4Addr::from_bits(NODE_NETWORK.to_bits() + 1 + u32::try_from(number).expect("an address"));
        let (engine, hostname) = (Arc::new(FakeEngine::default()), format!("node-{number}"));
        let network = Arc::new(Network { key: rand::random(), has_new_session: Arc::default() });
        // A tmpfs: on real hosts, nodes do not share a disk.
        let dir = DataDir::open(&Path::new("/run/nodes").join(&hostname)).expect("a data directory");
        let (carrier, mut connections) = node::carry::carrier(API_VERSION.to_owned());
        tokio::spawn(async move {
            while let Some(connection) = connections.recv().await {
                tokio::spawn(accept_request(connection));
            }
        });
        let options = NodeOptions {
            engine: Arc::new(Shared(engine.clone())),
            fabric: network.clone(),
            description: NodeDescription { hostname, ..NodeDescription::default() },
            clock: node::clock::Clock::new(),
            carrier,
            certificates: Default::default(),
            maintenance: Default::default(),
        };
        let (node, _) = Node::start(options, dir, Default::default()).await.expect("start a node");
        Self { address: address.into(), node, engine, network }
    }

    async fn join(self, token: String, managers: Vec<SocketAddr>) {
        let request = JoinRequest {
            listen: SocketAddr::new(self.address, QUIC_PORT),
            advertise: Some(self.address),
            data_path: None,
            availability: Availability::Active,
            managers,
            names: Vec::new(),
            token: Sensitive::new(token),
        };
        if let Err(error) = self.node.join(request).await {
            eprintln!("node {} cannot join: {}", self.address, node::error::chain(&error));
            std::process::exit(1);
        }
        let member = self.node.status().member.expect("it has joined");
        tokio::spawn(report_images(TrackerClient { endpoint: member.endpoint, managers: member.managers }));
    }

    fn known(&self) -> usize {
        self.node.status().member.map_or(0, |member| member.addresses.gossip.borrow().members.len())
    }
}

/// The leader sends each node its list of volumes, and repeats that until it succeeds.
async fn accept_request(connection: impl AsyncRead + AsyncWrite + Unpin) -> std::io::Result<u64> {
    let (mut connection, mut line) = (tokio::io::BufReader::new(connection), String::new());
    while connection.read_line(&mut line).await? > "\r\n".len() {}
    connection.write_all(b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n").await?;
    connection.shutdown().await?;
    tokio::io::copy(&mut connection, &mut tokio::io::sink()).await
}

/// Keeps the second connection that a real node has to the leader.
async fn report_images(client: TrackerClient) {
    loop {
        if let Ok((mut stream, _)) = client.open(to_tracker::Message::Report(Report::default())).await {
            stream.next().await;
        }
        tokio::time::sleep(TRACKER_PAUSE).await;
    }
}

/// Accepts every network state without configuring anything.
struct Network {
    key: [u8; 32],
    has_new_session: Arc<AtomicBool>,
}

type Reply<T> = BoxFuture<'static, Result<T, EngineError>>;

impl Fabric for Network {
    fn open(&self, _: FabricMember) -> Reply<()> {
        async { Ok(()) }.boxed()
    }

    fn close(&self) -> Reply<()> {
        async { Ok(()) }.boxed()
    }

    fn connections(&self) -> Reply<BTreeMap<ServiceId, u64>> {
        async { Ok(BTreeMap::new()) }.boxed()
    }

    fn apply(&self, _: FabricState, _: Doubts) -> Reply<()> {
        async { Ok(()) }.boxed()
    }

    fn applied(&self) -> BoxFuture<'static, Option<FabricState>> {
        async { None }.boxed()
    }

    fn follow_session(&self, mut connected: watch::Receiver<bool>) -> BoxFuture<'static, ()> {
        let has_new_session = self.has_new_session.clone();
        Box::pin(async move {
            while connected.changed().await.is_ok() {
                has_new_session.store(*connected.borrow_and_update(), Ordering::Relaxed);
            }
        })
    }

    fn public_key(&self) -> [u8; 32] {
        self.key
    }

    fn rotate_key(&self) -> Result<(), EngineError> {
        Err(EngineError("the benchmark does not rotate keys".to_owned()))
    }

    fn replace_key(&self) -> Result<(), EngineError> {
        self.rotate_key()
    }
}
