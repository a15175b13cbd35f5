//! What 1,000 idle peers cost a node.
//!
//! Each is a WireGuard session on a UDP port of the machine outside. It answers handshakes and sends keepalives, but has one
//! shard and ignores path MTU probes, so the node probes at its highest rate throughout.

use crate::Figure;
use crate::lab::{Lab, inside};
use boringtun::noise::{Tunn, TunnResult};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use overlay::keys;
use std::fs;
use std::time::{Duration, Instant};
use swarm_model::NodeId;
use swarm_model::fabric::FabricPeer;
use tokio::net::UdpSocket;
use tokio::task::JoinSet;

const PEERS: u128 = 1000;
/// Two rounds of keepalives and of the fabric's periodic check.
const IDLE: Duration = Duration::from_secs(20);
const CHANGES: usize = 11;

pub async fn measure(lab: &mut Lab) -> Vec<Figure> {
    let (_, files) = getrlimit(Resource::RLIMIT_NOFILE).expect("a limit");
    setrlimit(Resource::RLIMIT_NOFILE, files, files).expect("raised");
    let (before, fabric, mut servers) = (lab.state.clone(), lab.host(1).fabric().clone(), JoinSet::new());
    let host_key = lab.state.peers[&lab.host(1).node()].wireguard_key;
    for id in 1000..1000 + PEERS {
        let socket = inside(&lab.outside, || std::net::UdpSocket::bind("192.0.2.100:0")).expect("bound");
        socket.set_nonblocking(true).expect("set");
        let (key, endpoint) = (keys::generate(), socket.local_addr().expect("an address"));
        let peer = FabricPeer {
            name: id.to_string(),
            endpoint,
            wireguard_key: keys::public_key(&key),
            aes_gcm: false,
            location: None,
        };
        lab.state.peers.insert(NodeId(id), peer);
        let tunn = Tunn::new((*key.expose()).into(), host_key.into(), None, Some(10), 1, None);
        servers.spawn(serve(UdpSocket::from_std(socket).expect("registered"), tunn));
    }
    let apply = async |lab: &Lab| {
        let began = Instant::now();
        let errors = fabric.apply(lab.state.clone(), Default::default()).await;
        assert!(errors.is_empty(), "{errors:?}");
        began.elapsed()
    };
    let (memory, began) = (heap_bytes(), Instant::now());
    apply(lab).await;
    lab.status_when(1, |status| status.peers.values().all(|peer| peer.last_handshake.is_some())).await;
    let connected = began.elapsed();
    let (memory, cpu) = (heap_bytes() - memory, cpu_seconds());
    tokio::time::sleep(IDLE).await;
    let cpu = cpu_seconds() - cpu;
    let mut times = Vec::new();
    for id in (1000..).take(CHANGES) {
        lab.state.peers.remove(&NodeId(id));
        times.push(apply(lab).await);
    }
    times.sort();
    lab.state = before;
    lab.apply().await;
    vec![
        ("sessions with 1,000 peers, s", connected.as_secs_f64()),
        ("their memory, MB", memory / 1e6),
        ("CPU at rest with them, % of a core", 100.0 * cpu / IDLE.as_secs_f64()),
        ("one of them leaves, ms", times[CHANGES / 2].as_secs_f64() * 1e3),
    ]
}

async fn serve(socket: UdpSocket, mut tunn: Tunn) {
    let (mut datagram, mut out, mut node) = ([0; 2048], [0; 2048], None);
    let mut timer = tokio::time::interval(Duration::from_secs(1));
    loop {
        let result = tokio::select! {
            _ = timer.tick(), if node.is_some() => tunn.update_timers(&mut out),
            Ok((bytes, from)) = socket.recv_from(&mut datagram) => {
                node = Some(from);
                tunn.decapsulate(Some(from.ip()), &datagram[..bytes], &mut out)
            }
        };
        if let (TunnResult::WriteToNetwork(response), Some(node)) = (result, node) {
            socket.send_to(response, node).await.expect("sent");
        }
    }
}

/// In use by this process. Its resident size would hide what reuses the memory of an earlier run.
fn heap_bytes() -> f64 {
    // SAFETY: it only reads the allocator's counters.
    let heap = unsafe { libc::mallinfo2() };
    (heap.uordblks + heap.hblkhd) as f64
}

/// Used so far by the fabrics and data paths of both hosts, of which the second has one peer.
fn cpu_seconds() -> f64 {
    let used = |thread: fs::DirEntry| {
        let read = |file| fs::read_to_string(thread.path().join(file)).ok();
        let name = read("comm")?;
        let is_ours = ["fabric", "data-path", "overlay-"].iter().any(|prefix| name.starts_with(prefix));
        read("schedstat").filter(|_| is_ours)?.split(' ').next()?.parse::<f64>().ok()
    };
    fs::read_dir("/proc/self/task").expect("listed").flatten().filter_map(used).sum::<f64>() / 1e9
}
