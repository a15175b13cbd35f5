//! Hosts made of network namespaces on a bridge, each with a fabric; servers and clients in any
//! namespace. Everything is removed on drop, also when a test fails.

#![allow(dead_code, reason = "the tests and the benchmark each use a part")]

mod talk;

pub use talk::*;

use boringtun::noise::Tunn;
use nix::sched::{CloneFlags, setns};
use overlay::{AttachSpec, Attached, Fabric, FabricOptions, keys};
use std::collections::BTreeMap;
use std::fs::File;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};
use swarm_model::fabric::{
    Doubts, FabricEndpoint, FabricNetwork, FabricPeer, FabricService, FabricState, FabricStatus, Offloads,
};
use swarm_model::model::{EndpointMode, PortConfig, Protocol, PublishMode, Subnet, TaskAttachment, VirtualIp};
use swarm_model::{NetworkId, NodeId, Sensitive, ServiceId, TaskId};

/// A hard limit on anything waited for.
pub const PATIENCE: Duration = Duration::from_secs(20);
/// How long one connection may take before it counts as failed.
pub const CONNECT: Duration = Duration::from_secs(3);

pub const INGRESS: u8 = 9;
pub const NEAR: [u8; 4] = [10, 0, 1, 5];
pub const FAR: [u8; 4] = [10, 0, 1, 6];

/// Runs `work` in the namespace at `path`, on a thread of its own.
pub fn inside<R: Send>(path: &Path, work: impl FnOnce() -> R + Send) -> R {
    std::thread::scope(|scope| {
        let thread = scope.spawn(|| {
            let file = File::open(path).expect("the namespace is there");
            setns(&file, CloneFlags::CLONE_NEWNET).expect("entered: these tests need root");
            work()
        });
        thread.join().expect("no panic inside")
    })
}

pub fn run(command: &str) -> String {
    let words: Vec<&str> = command.split_whitespace().collect();
    let output = Command::new(words[0]).args(&words[1..]).output().expect(command);
    assert!(output.status.success(), "{command}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// The same in the namespace at `path`.
pub fn run_in(path: &Path, command: &str) -> String {
    inside(path, || run(command))
}

pub fn is_linux(least: [u32; 2]) -> bool {
    run("uname -r").split(['.', '+', '-']).take(2).map(|number| number.parse::<u32>().expect("a number")).ge(least)
}

/// Asks again until `ready` gives something.
pub fn wait<T>(what: &str, mut ready: impl FnMut() -> Option<T>) -> T {
    let end = Instant::now() + PATIENCE;
    loop {
        if let Some(done) = ready() {
            return done;
        }
        assert!(Instant::now() < end, "not within {PATIENCE:?}: {what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

pub struct Host {
    pub index: u8,
    pub netns: PathBuf,
    pub options: FabricOptions,
    pub fabric: Option<Fabric>,
}

impl Host {
    pub fn node(&self) -> NodeId {
        NodeId(u128::from(self.index))
    }

    pub fn addr(&self) -> Ipv4Addr {
        Ipv4Addr::new(192, 0, 2, self.index)
    }

    pub fn fabric(&self) -> &Fabric {
        self.fabric.as_ref().expect("it runs")
    }
}

pub struct Lab {
    pub dir: tempfile::TempDir,
    prefix: String,
    names: Vec<String>,
    pub hosts: Vec<Host>,
    /// A machine on the same wire that belongs to no cluster.
    pub outside: PathBuf,
    pub bridge: PathBuf,
    pub state: FabricState,
    pub doubts: Doubts,
}

impl Lab {
    /// `count` hosts at 192.0.2.1 and up, and one outside at 192.0.2.100.
    pub async fn new(count: u8) -> Self {
        let prefix = format!("ovl-test-{}", std::process::id());
        let names: Vec<String> = std::iter::once("br".to_owned())
            .chain((1..=count).map(|i| format!("h{i}")))
            .chain(["out".to_owned()])
            .map(|n| format!("{prefix}-{n}"))
            .collect();
        let path = |name: &str| Path::new("/run/netns").join(format!("{prefix}-{name}"));
        let mut lab = Self {
            dir: tempfile::tempdir().expect("directory"),
            outside: path("out"),
            bridge: path("br"),
            prefix: prefix.clone(),
            names,
            hosts: Vec::new(),
            state: FabricState::default(),
            doubts: Doubts::default(),
        };
        for name in &lab.names {
            run(&format!("ip netns add {name}"));
            run(&format!("ip -n {name} link set lo up"));
        }
        let bridge = format!("{prefix}-br");
        run(&format!("ip -n {bridge} link add br0 type bridge"));
        run(&format!("ip -n {bridge} link set br0 up"));
        for i in 1..=count {
            lab.wire(&format!("h{i}"), i);
            let host = lab.options(i);
            lab.hosts.push(host);
        }
        lab.wire("out", 100);
        for host in &lab.hosts {
            let peer = FabricPeer {
                name: format!("h{}", host.index),
                endpoint: SocketAddr::from((host.addr(), 4789)),
                wireguard_key: keys::public_key(&host.options.wireguard_private_key),
                aes_gcm: false,
                location: None,
            };
            lab.state.peers.insert(host.node(), peer);
        }
        for host in &mut lab.hosts {
            host.fabric = Some(Fabric::start(host.options.clone()).await.expect("started"));
        }
        lab
    }

    fn wire(&self, name: &str, last: u8) {
        let (bridge, ns) = (format!("{}-br", self.prefix), format!("{}-{name}", self.prefix));
        run(&format!("ip -n {bridge} link add p{last} type veth peer name eth0 netns {ns}"));
        run(&format!("ip -n {bridge} link set p{last} master br0 up"));
        run(&format!("ip -n {ns} addr add 192.0.2.{last}/24 dev eth0"));
        run(&format!("ip -n {ns} addr add {}/64 dev eth0 nodad", six([192, 0, 2, last])));
        run(&format!("ip -n {ns} link set eth0 up"));
        run(&format!("ip -n {ns} route add default dev eth0"));
    }

    fn options(&self, index: u8) -> Host {
        let netns = Path::new("/run/netns").join(format!("{}-h{index}", self.prefix));
        let dir = self.dir.path().join(format!("h{index}"));
        std::fs::create_dir_all(&dir).expect("directory");
        std::fs::write(dir.join("resolv.conf"), "search lab.example\nnameserver 127.0.0.1\n").expect("file");
        let options = FabricOptions {
            node: NodeId(u128::from(index)),
            state_dir: dir.join("state"),
            run_dir: dir.join("run"),
            instance: format!("{}-h{index}", self.prefix),
            listen: SocketAddr::from(([0, 0, 0, 0], 4789)),
            advertise: None,
            wireguard_private_key: Sensitive::new(*keys::generate().expose()),
            resolv_conf: dir.join("resolv.conf"),
            reached_by_host: false,
            offloads: Offloads::ALL,
            host_netns: Some(netns.clone()),
            shards: 1,
            holder: env!("CARGO_BIN_EXE_overlay-holder").into(),
        };
        Host { index, netns, options, fabric: None }
    }

    pub fn host(&self, index: u8) -> &Host {
        &self.hosts[usize::from(index) - 1]
    }

    /// Ends the daemon of a host, without any goodbye, and starts it again; gives no new state.
    pub async fn restart(&mut self, index: u8) {
        let host = &mut self.hosts[usize::from(index) - 1];
        drop(host.fabric.take());
        // The old one's thread closes its port in its own time.
        let end = Instant::now() + PATIENCE;
        host.fabric = Some(loop {
            match Fabric::start(host.options.clone()).await {
                Ok(fabric) => break fabric,
                Err(error) => assert!(Instant::now() < end, "{error}"),
            }
        });
    }

    /// Starts the first two hosts anew, with so many shards.
    pub async fn reshard(&mut self, shards: [u8; 2]) {
        for (host, shards) in (1..).zip(shards) {
            self.hosts[usize::from(host) - 1].options.shards = shards;
            self.restart(host).await;
        }
    }

    /// Waits until they have so many lanes.
    pub async fn lanes(&self, count: usize) {
        for host in [1, 2] {
            self.status_when(host, |status| status.peers.values().all(|peer| peer.lanes == count)).await;
        }
    }

    /// Waits until the status of a host is as `wanted`.
    pub async fn status_when(&self, host: u8, wanted: impl Fn(&FabricStatus) -> bool) -> FabricStatus {
        let end = Instant::now() + PATIENCE;
        loop {
            let status = self.host(host).fabric().status().await.expect("status");
            if wanted(&status) {
                return status;
            }
            assert!(Instant::now() < end, "not within {PATIENCE:?}: h{host} has {status:#?}");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Asks for a cipher, and waits until all hosts use it as far as this processor lets them.
    pub async fn use_aes_gcm(&mut self, wanted: bool) {
        self.hosts.iter().for_each(|host| self.state.peers[&host.node()].aes_gcm = wanted);
        self.apply().await;
        let used = wanted && overlay::has_aes();
        for host in &self.hosts {
            self.status_when(host.index, |status| status.peers.values().all(|peer| peer.aes_gcm == used)).await;
        }
    }

    /// For the data port of `host`: each kind of datagram with the length that it has, one of no kind, and the well-formed
    /// initiation of a stranger who knows the host's public key.
    pub fn garbage(&self, host: u8) -> Vec<Vec<u8>> {
        let key = self.state.peers[&self.host(host).node()].wireguard_key;
        let (mut stranger, mut initiation) = (Tunn::new([7; 32].into(), key.into(), None, None, 1, None), vec![0; 148]);
        stranger.format_handshake_initiation(&mut initiation, true);
        let random = [(1u32, 148), (2, 92), (3, 64), (4, 1472), (99, 700)]
            .map(|(kind, bytes)| kind.to_le_bytes().into_iter().chain(rand::random_iter()).take(bytes).collect());
        random.into_iter().chain([initiation]).collect()
    }

    /// Lets all hosts probe paths and relay, as at feature level 3.
    pub fn locate(&mut self) {
        self.hosts.iter().for_each(|host| self.state.peers[&host.node()].location = Some(Default::default()));
    }

    /// Drops what two hosts send each other, by the table `apart` of the first.
    pub fn separate(&self, host: u8, other: u8) {
        let rule = format!("type filter hook input priority 0; ip saddr {} drop;", self.host(other).addr());
        run_in(&self.host(host).netns, &format!("nft add table ip apart ; add chain ip apart input {{ {rule} }}"));
        let rule = format!("type filter hook output priority 0; ip daddr {} drop;", self.host(other).addr());
        run_in(&self.host(host).netns, &format!("nft add chain ip apart output {{ {rule} }}"));
    }

    /// Hands the state to every host; nothing may be left undone.
    pub async fn apply(&mut self) {
        self.state.index += 1;
        for host in &self.hosts {
            let errors = host.fabric().apply(self.state.clone(), self.doubts.clone()).await;
            assert!(errors.is_empty(), "h{}: {errors:?}", host.index);
        }
    }

    /// A network 10.0.<id>.0/24 with the overlay id `id`.
    pub fn network(&mut self, id: u8, internal: bool) {
        self.network_at(id, id, internal);
    }

    /// A network with the subnet of another number.
    pub fn network_at(&mut self, id: u8, subnet: u8, internal: bool) {
        let network = FabricNetwork {
            name: format!("net{id}"),
            subnet: format!("10.0.{subnet}.0/24").parse().expect("subnet"),
            gateway: IpAddr::from([10, 0, subnet, 1]),
            overlay_id: u32::from(id),
            internal,
            ingress: id == INGRESS,
            mtu_max: None,
            further: Vec::new(),
            parent: None,
            policy: None,
            wiring: Default::default(),
        };
        self.state.networks.insert(network_id(id), network);
    }

    /// Gives a network one more subnet. With one of IPv6, what is placed there has the address that `six` gives too.
    pub fn add_subnet(&mut self, id: u8, subnet: &str) {
        self.state.networks[&network_id(id)].further.push(Subnet::of(subnet.parse().expect("subnet")));
    }

    fn places(&self, at: &[(u8, [u8; 4])]) -> Vec<TaskAttachment> {
        let place = |(id, addr): &(u8, [u8; 4])| {
            let (network, addr6) = (network_id(*id), six(*addr));
            let addr6 = self.state.networks.get(&network).and_then(|known| known.subnet_of(addr6)).map(|_| addr6);
            TaskAttachment { network, addr: (*addr).into(), addr6, aliases: Vec::new() }
        };
        at.iter().map(place).collect()
    }

    pub fn service(
        &mut self,
        id: u128,
        name: &str,
        mode: EndpointMode,
        vips: &[(u8, [u8; 4])],
        ports: Vec<PortConfig>,
    ) {
        let vips: Vec<VirtualIp> = self
            .places(vips)
            .iter()
            .map(|at| VirtualIp { network: at.network, addr: at.addr, addr6: at.addr6 })
            .collect();
        let service = FabricService {
            name: name.into(),
            mode,
            vips,
            aliases: BTreeMap::new(),
            ports,
            balance: Default::default(),
            policy: None,
            stack: String::new(),
            routing: Default::default(),
            earlier_targets: Vec::new(),
            named: Vec::new(),
            acts_for: None,
        };
        self.state.services.insert(ServiceId(id), service);
    }

    /// A task in the state; `attach` makes it real.
    pub fn endpoint(&mut self, task: u128, service: u128, host: u8, at: &[(u8, [u8; 4])]) {
        let endpoint = FabricEndpoint {
            service: ServiceId(service),
            node: self.host(host).node(),
            name: format!("s{service}.{task}"),
            attachments: self.places(at),
            receives: true,
            host_ports: Vec::new(),
            hostname: String::new(),
            stopping: false,
            spec_version: 0,
            passes: Vec::new(),
            is_awaited: false,
            fails_over: false,
        };
        self.state.endpoints.insert(TaskId(task), endpoint);
    }

    pub fn spec(&self, at: &[(u8, [u8; 4])]) -> AttachSpec {
        let attachments = self.places(at);
        AttachSpec {
            networks: attachments.iter().map(|a| (a.network, self.state.networks[&a.network].clone())).collect(),
            attachments,
            hostname: "box".into(),
            ..AttachSpec::default()
        }
    }

    pub async fn attach(&self, host: u8, task: u128, at: &[(u8, [u8; 4])]) -> Attached {
        self.host(host).fabric().attach(TaskId(task), self.spec(at)).await.expect("attached")
    }

    /// Network 1 with a task at `NEAR` on host 1 and one at `FAR` on host 2, applied.
    pub async fn two_tasks(&mut self) -> (PathBuf, PathBuf) {
        self.network(1, false);
        let tasks = (self.task(1, 1, &[(1, NEAR)]).await, self.task(2, 2, &[(1, FAR)]).await);
        self.apply().await;
        tasks
    }

    /// A task of service 1 in the state and in the kernel, with a server that says `name`.
    pub async fn task(&mut self, task: u128, host: u8, at: &[(u8, [u8; 4])]) -> PathBuf {
        self.endpoint(task, 1, host, at);
        let netns = self.attach(host, task, at).await.netns;
        serve(&netns, 80, &format!("t{task}"));
        netns
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        let hosts = std::mem::take(&mut self.hosts);
        // A runtime of its own: drop may run inside the test's.
        let cleaner = std::thread::spawn(move || {
            let runtime = tokio::runtime::Runtime::new().expect("runtime");
            for host in hosts {
                drop(host.fabric);
                let _ = runtime.block_on(Fabric::purge(&host.options));
            }
        });
        let _ = cleaner.join();
        for name in &self.names {
            let _ = Command::new("ip").args(["netns", "del", name]).status();
        }
    }
}

pub fn network_id(id: u8) -> NetworkId {
    NetworkId(u128::from(id))
}

/// 10.0.1.5 is fd0a:1::5.
pub fn six([a, _, c, d]: [u8; 4]) -> IpAddr {
    Ipv6Addr::new(0xfd00 | u16::from(a), c.into(), 0, 0, 0, 0, 0, d.into()).into()
}

pub fn port(published: u16, protocol: Protocol, mode: PublishMode) -> PortConfig {
    PortConfig { target_port: 80, published_port: published, protocol, mode, ..PortConfig::default() }
}
