//! Other networks for a container that runs.

use super::builder::{FILES, Maker, blocking};
use super::ports::bound;
use super::run::{failed, write};
use super::{Record, Refused};
use crate::tasks::{NetworkNote, Notes};
use runtime::spec::Network;

impl Maker {
    /// Puts it where `record` says, and returns where that is. On an error it is where it was.
    pub async fn rewire(&self, record: &Record) -> Result<Vec<NetworkNote>, Refused> {
        let spec = self.engine.containers.spec(&record.id).map_err(|error| failed(&error))?;
        let is_cluster_owner = self.is_cluster_owner(record).await?;
        let mut place = self.wiring(record, Some(is_cluster_owner)).await?;
        // A linked container that has stopped gets its line back when it starts.
        place.owner.linked = self.linked(record).await.into_iter().flatten().collect();
        let notes = Notes::of(&spec);
        // They lead to it again when there is a way.
        let ports = if place.has_way_out() { notes.ports } else { Vec::new() };
        let attached = {
            let _turn = self.ports.lock().await;
            let known = || [&place.owner].into_iter().chain(&place.guest).flat_map(|side| &side.networks);
            let is_internal = |id| known().any(|(other, network)| other == id && network.internal);
            if notes.networks.iter().all(|note| is_internal(&note.id)) {
                // Nobody held them for it meanwhile.
                ports.iter().try_for_each(|port| bound(port, &record.name).map(drop))?;
            }
            let other = if is_cluster_owner { self.bridge.started().cloned() } else { self.engine.net.fabric().ok() };
            let Network::Path(netns) = &spec.network else {
                return Err(Refused::Failed("it has no network".to_owned()));
            };
            let guest = || place.wire_guest(record, &spec.hostname, &ports, netns);
            let owner = || place.owner.fabric.change(record.task, place.owner_spec(record, &spec.hostname, &ports));
            // Whichever gives up the ports of the host goes first.
            async {
                if let Some(former_guest) = other.filter(|_| place.guest.is_none()) {
                    former_guest.detach(record.task).await?;
                }
                if place.owner.has_way_out() {
                    guest().await?;
                    return owner().await;
                }
                let attached = owner().await?;
                guest().await.map(|()| attached)
            }
            .await
        };
        let attached = attached.map_err(|error| failed(&error))?;
        let dir = self.engine.files(&record.id);
        // The container has the files mounted: they are written, not replaced.
        let texts = [attached.hosts, attached.resolv_conf];
        let written =
            blocking(move || FILES.into_iter().zip(texts).try_for_each(|(name, text)| write(&dir, name, &text))).await;
        if let Err(error) = written {
            // Its links are changed: whoever asked has to know it there.
            tracing::error!(
                container = record.id,
                %error,
                "failed to update the container's hosts and resolv.conf files"
            );
        }
        Ok(place.notes())
    }
}
