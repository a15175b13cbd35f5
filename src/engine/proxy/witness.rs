//! While this node hears only a minority, asks the proxies of the others whether they are ready.
//!
//! The requests use TCP on the hosts' network, which often works when a firewall drops the cluster's UDP. They are not
//! authenticated: a forged response can only make a node that has lost the majority fail its readiness check.

use super::{Inputs, addresses_of};
use futures_util::{StreamExt as _, stream::FuturesUnordered};
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use swarm_core::readiness::{Readiness, is_in_minority};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// Between rounds, and for each request.
const INTERVAL: Duration = Duration::from_secs(1);
const REQUESTS_PER_ROUND: usize = 16;
const RESPONSE_BYTES_MAX: u64 = 1024;

/// Runs until it is dropped.
pub(super) async fn run(inputs: &watch::Sender<Inputs>) {
    let (mut seen, mut offset) = (inputs.subscribe(), 0);
    while seen.wait_for(|inputs| inputs.has_witness || candidates(inputs).is_some()).await.is_ok() {
        let (path, all) = candidates(&seen.borrow()).unwrap_or_default();
        let asked = (0..all.len().min(REQUESTS_PER_ROUND)).map(|at| all[(offset + at) % all.len()]);
        let responses: FuturesUnordered<_> = asked.map(|address| timeout(INTERVAL, is_ready(address, &path))).collect();
        let has_witness = responses.any(|response| std::future::ready(matches!(response, Ok(Ok(true))))).await;
        offset += if has_witness { 0 } else { REQUESTS_PER_ROUND };
        inputs.send_if_modified(|inputs| std::mem::replace(&mut inputs.has_witness, has_witness) != has_witness);
        sleep(INTERVAL).await;
    }
}

/// The path to ask for, and the proxies of the nodes that are not heard.
fn candidates(inputs: &Inputs) -> Option<(String, Vec<SocketAddr>)> {
    let network =
        inputs.network.as_ref().filter(|it| is_in_minority(&it.state, &it.doubts, inputs.offline.is_none()))?;
    let settings = Some(&network.state.proxy.settings).filter(|it| !it.ready_path.is_empty())?;
    let peers = network.doubts.nodes.keys().filter_map(|node| network.state.peers.get(node));
    Some((settings.ready_path.clone(), peers.flat_map(|peer| addresses_of(peer, settings)).collect()))
}

async fn is_ready(address: SocketAddr, path: &str) -> io::Result<bool> {
    let (mut stream, mut response) = (tokio::net::TcpStream::connect(address).await?, String::new());
    stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).await?;
    stream.take(RESPONSE_BYTES_MAX).read_to_string(&mut response).await?;
    Ok(response.split_once("\r\n\r\n").is_some_and(|(_, body)| body.trim_end() == Readiness::Ready.text()))
}
