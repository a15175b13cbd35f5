//! Looks up collectors' names. While DNS is down a lookup blocks for many seconds and cannot be cancelled, and every
//! shipper retries. On tokio's blocking threads that would hold up containers' starts and the daemon's exit. So each name
//! has at most one lookup, on a thread of its own.

use super::lock;
use futures_util::FutureExt as _;
use futures_util::future::Shared;
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::sync::Mutex;
use tokio::sync::oneshot;

type Found = Result<Vec<SocketAddr>, String>;
type Lookup = Shared<oneshot::Receiver<Found>>;

static RUNNING: Mutex<BTreeMap<(String, u16), Lookup>> = Mutex::new(BTreeMap::new());

pub(super) async fn resolve(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    if let Ok(ip) = host.parse() {
        return Ok(vec![SocketAddr::new(ip, port)]);
    }
    let lookup = join_or_start(host, port, |name| {
        name.to_socket_addrs().map(Iterator::collect).map_err(|error| error.to_string())
    })?;
    lookup.await.map_err(io::Error::other)?.map_err(io::Error::other)
}

fn join_or_start(host: &str, port: u16, look_up: fn(&(String, u16)) -> Found) -> io::Result<Lookup> {
    let (mut running, name) = (lock(&RUNNING), (host.to_owned(), port));
    if let Some(lookup) = running.get(&name) {
        return Ok(lookup.clone());
    }
    let ((sender, receiver), key) = (oneshot::channel(), name.clone());
    std::thread::Builder::new().name("log-dns".into()).spawn(move || {
        let found = look_up(&name);
        lock(&RUNNING).remove(&name);
        let _ = sender.send(found);
    })?;
    Ok(running.entry(key).or_insert(receiver.shared()).clone())
}

/// The same for reqwest, which sets the port.
pub(super) struct Resolver;

impl Resolve for Resolver {
    fn resolve(&self, name: Name) -> Resolving {
        Box::pin(async move { Ok(Box::new(resolve(name.as_str(), 0).await?.into_iter()) as Addrs) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn shippers_share_a_stalled_lookup_but_not_an_old_result() {
        static DNS: Mutex<()> = Mutex::new(());
        let (first, second) = {
            let _stalled = lock(&DNS);
            let first = join_or_start("logs.test", 514, |_| {
                drop(lock(&DNS));
                Err("timed out".to_owned())
            });
            (first, join_or_start("logs.test", 514, |_| Ok(Vec::new())))
        };
        for lookup in [first, second] {
            assert_eq!(lookup.expect("a thread").await, Ok(Err("timed out".to_owned())));
        }
        assert_eq!(join_or_start("logs.test", 514, |_| Ok(Vec::new())).expect("a thread").await, Ok(Ok(Vec::new())));
    }
}
