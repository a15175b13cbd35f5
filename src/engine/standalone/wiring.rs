//! A container on local and on cluster networks. Each kind has its own fabric: the one that made the container's
//! namespace is its owner until it stops, and the other is a guest there.

use super::builder::Maker;
use super::run::{Place, failed};
use super::{Record, Refused};
use crate::tasks::NetworkNote;
use overlay::{AttachSpec, EmptyNetns, FabricError, Sharing};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use swarm_core::fabric::FabricNetwork;
use swarm_core::model::PortConfig;

pub(super) struct Wiring {
    pub owner: Place,
    pub guest: Option<Place>,
}

impl Wiring {
    pub fn has_way_out(&self) -> bool {
        self.owner.has_way_out() || self.guest.as_ref().is_some_and(Place::has_way_out)
    }

    pub fn notes(&self) -> Vec<NetworkNote> {
        [&self.owner].into_iter().chain(&self.guest).flat_map(Place::notes).collect()
    }

    /// Ports of the host belong to the fabric that has the default route.
    pub fn owner_spec(&self, record: &Record, hostname: &str, ports: &[PortConfig]) -> AttachSpec {
        let ports = if self.owner.has_way_out() { ports.to_vec() } else { Vec::new() };
        let sharing = if self.guest.is_some() { Sharing::Owner } else { Sharing::Alone };
        AttachSpec { sharing, ..self.owner.spec(record, hostname, ports) }
    }

    /// Attaches the guest to the namespace at `netns`, or changes what it has there.
    pub async fn wire_guest(
        &self,
        record: &Record,
        hostname: &str,
        ports: &[PortConfig],
        netns: &Path,
    ) -> Result<(), FabricError> {
        let Some(guest) = &self.guest else { return Ok(()) };
        let has_other_way_out = self.owner.has_way_out();
        let ports = if has_other_way_out { Vec::new() } else { ports.to_vec() };
        let spec = AttachSpec {
            sharing: Sharing::Guest { has_other_way_out },
            extra_hosts: Vec::new(),
            ..guest.spec(record, hostname, ports)
        };
        if guest.fabric.sharing(record.task).await?.is_some() {
            return guest.fabric.change(record.task, spec).await.map(drop);
        }
        let unopened = |source| FabricError::Netns { path: netns.display().to_string(), what: "open it", source };
        let netns = EmptyNetns(Arc::new(std::fs::File::open(netns).map_err(unopened)?.into()));
        guest.fabric.attach(record.task, AttachSpec { netns: Some(netns), ..spec }).await.map(drop)
    }
}

impl Maker {
    /// Where the container is to be. `is_cluster_owner` is `None` before a start.
    pub(super) async fn wiring(&self, record: &Record, is_cluster_owner: Option<bool>) -> Result<Wiring, Refused> {
        let (has_local, has_cluster) = (!record.places.is_empty(), record.spec.networks.len() > record.places.len());
        let is_cluster_owner = is_cluster_owner.unwrap_or(has_cluster && !has_local);
        let (owner, guest) = match is_cluster_owner {
            true if has_local => {
                (self.cluster_place(record, has_cluster).await?, Some(self.local_place(record).await?))
            }
            true => (self.cluster_place(record, has_cluster).await?, None),
            false if has_cluster => (self.local_place(record).await?, Some(self.cluster_place(record, true).await?)),
            false => (self.local_place(record).await?, None),
        };
        Ok(Wiring { owner, guest })
    }

    /// Whether the cluster's fabric has made the namespace of a running container.
    pub(super) async fn is_cluster_owner(&self, record: &Record) -> Result<bool, Refused> {
        let Ok(fabric) = self.engine.net.fabric() else { return Ok(false) };
        Ok(fabric
            .sharing(record.task)
            .await
            .map_err(|error| failed(&error))?
            .is_some_and(|sharing| !sharing.is_guest()))
    }

    async fn local_place(&self, record: &Record) -> Result<Place, Refused> {
        let fabric = self.bridge.fabric().await.map_err(Refused::Failed)?.clone();
        let known = self.networks.borrow().clone();
        let networks =
            known.values().filter_map(|one| Some((one.id, FabricNetwork::of(&one.spec, one.allocation.as_ref()?))));
        Ok(Place::new(record, fabric, record.places.clone(), networks.collect()))
    }

    async fn cluster_place(&self, record: &Record, has_networks: bool) -> Result<Place, Refused> {
        let places = if has_networks { self.places.take(record).await? } else { Vec::new() };
        let fabric = self.engine.net.fabric().map_err(|error| Refused::NotNow(error.0))?;
        let networks: BTreeMap<_, _> = places.iter().map(|(place, network)| (place.network, network.clone())).collect();
        Ok(Place::new(record, fabric, places.into_iter().map(|(place, _)| place).collect(), networks))
    }
}
