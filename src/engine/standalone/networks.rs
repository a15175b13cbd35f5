//! The networks of this host, as clients and files know them: one file each, replaced whole.

use super::{Answer, Ask, Refused, Standalone};
use node::error::chain;
use std::io;
use std::path::Path;
use std::sync::Arc;
use swarm_core::NetworkId;
use swarm_core::model::{Network, NetworkSpec, NetworkWish};
use swarm_core::spec::Refusal;
use swarm_core::standalone::networks::{BRIDGE, Networks, Taken, predefined, predefined_avoiding, routed};

/// Routes of this process's host (proc(5)); of the thread, whose namespace need not be the first one's.
const ROUTES: &str = "/proc/thread-self/net/route";

/// What is asked of the keeper about networks.
pub(super) enum NetworkAsk {
    Create {
        spec: Box<NetworkSpec>,
        taken: Taken,
        answer: Answer<NetworkId>,
    },
    Remove {
        id: NetworkId,
        answer: Answer<()>,
    },
    /// Of the container with this id.
    Rewire {
        id: String,
        change: Rewire,
        answer: Answer<()>,
    },
}

/// How a container's networks change.
#[derive(Clone, Debug)]
pub(super) enum Rewire {
    Connect(NetworkWish),
    /// By name or id.
    Disconnect(String),
    /// It has another name, or a container that it links to has another address.
    Rename,
}

impl From<Refusal> for Refused {
    fn from(refusal: Refusal) -> Self {
        let words = refusal.to_string();
        match refusal {
            Refusal::Invalid(_) | Refusal::NotNow(_) | Refusal::Unsupported(_) => Refused::Invalid(words),
            Refusal::Forbidden(_) => Refused::Forbidden(words),
            Refusal::NotFound(_) => Refused::NotFound(words),
            Refusal::Exists(_) | Refusal::Overtaken(_) | Refusal::OutOfSequence { .. } => Refused::Conflict(words),
        }
    }
}

impl Standalone {
    /// The networks of this host.
    pub fn networks(&self) -> Arc<Networks> {
        self.networks.borrow().clone()
    }

    /// Makes one. `taken`: what the cluster has; the routes of the host are added to it.
    pub async fn create_network(&self, spec: NetworkSpec, mut taken: Taken) -> Result<NetworkId, Refused> {
        // Without it only the choice is worse.
        taken.subnets.extend(routed(&std::fs::read_to_string(ROUTES).unwrap_or_default()));
        self.ask(|answer| Ask::Network(NetworkAsk::Create { spec: Box::new(spec), taken, answer })).await
    }

    /// Refused while a container that runs is on it.
    pub async fn remove_network(&self, id: NetworkId) -> Result<(), Refused> {
        self.ask(|answer| Ask::Network(NetworkAsk::Remove { id, answer })).await
    }

    /// Puts a container on a further network: at once if it runs, else with its next start.
    pub async fn connect(&self, id: &str, wish: NetworkWish) -> Result<(), Refused> {
        let (id, change) = (id.to_owned(), Rewire::Connect(wish));
        self.ask(|answer| Ask::Network(NetworkAsk::Rewire { id, change, answer })).await
    }

    /// Takes it off one, by name or id.
    pub async fn disconnect(&self, id: &str, network: &str) -> Result<(), Refused> {
        let (id, change) = (id.to_owned(), Rewire::Disconnect(network.to_owned()));
        self.ask(|answer| Ask::Network(NetworkAsk::Rewire { id, change, answer })).await
    }
}

fn path(dir: &Path, id: NetworkId) -> std::path::PathBuf {
    dir.join(format!("{id}.json"))
}

/// Written when this returns, also for a host that stops hard.
pub(super) async fn save(dir: &Path, network: &Network) -> io::Result<()> {
    let (path, text) = (path(dir, network.id), serde_json::to_vec(network)?);
    tokio::task::spawn_blocking(move || pki::write_private_file(&path, &text)).await?
}

pub(super) async fn remove(dir: &Path, id: NetworkId) -> io::Result<()> {
    let path = path(dir, id);
    tokio::task::spawn_blocking(move || fsutil::remove(&path)).await?
}

/// Those that can be read, and `bridge`; the others are told of and stay where they are.
pub(super) fn load_all(dir: &Path) -> io::Result<Networks> {
    let is_first_start = !dir.try_exists()?;
    std::fs::create_dir_all(dir)?;
    // The subnet of `bridge` is chosen once. Without a file it is the default one, as in earlier releases.
    if is_first_start
        && let Some(bridge) = predefined_avoiding(&routed(&std::fs::read_to_string(ROUTES).unwrap_or_default()))
    {
        pki::write_private_file(&path(dir, BRIDGE), &serde_json::to_vec(&bridge)?)?;
    }
    let mut networks: Networks = predefined().map(|bridge| (BRIDGE, Arc::new(bridge))).into_iter().collect();
    for entry in std::fs::read_dir(dir)? {
        let path = entry?.path();
        if path.extension().is_none_or(|extension| extension != "json") {
            continue;
        }
        let read = std::fs::read(&path).and_then(|text| Ok(serde_json::from_slice::<Network>(&text)?));
        match read {
            Ok(network) => drop(networks.insert(network.id, Arc::new(network))),
            Err(error) => {
                tracing::error!(path = %path.display(), error = %chain(&error), "damaged network: delete the file and create the network again");
            }
        }
    }
    Ok(networks)
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_core::WallTime;
    use swarm_core::model::NetworkDriver;
    use swarm_core::standalone::networks::create;

    #[tokio::test]
    async fn networks_are_read_as_they_were_written_and_bridge_is_always_there() {
        let dir = tempfile::tempdir().expect("temp dir");
        let dir = dir.path().join("networks");
        let first = load_all(&dir).expect("read");
        assert_eq!(first.keys().copied().collect::<Vec<_>>(), [BRIDGE]);
        let spec = NetworkSpec { name: "back".to_owned(), driver: NetworkDriver::Bridge, ..NetworkSpec::default() };
        let made = create(&first, spec, NetworkId(9), &Taken::default(), WallTime(7)).expect("made");
        save(&dir, &made).await.expect("written");
        std::fs::write(dir.join("broken.json"), "{").expect("written");
        let read = load_all(&dir).expect("read");
        assert_eq!(read.get(&made.id).map(|network| &**network), Some(&made));
        assert_eq!(read.len(), 2);
        remove(&dir, made.id).await.expect("removed");
        assert_eq!(load_all(&dir).expect("read"), first);
    }
}
