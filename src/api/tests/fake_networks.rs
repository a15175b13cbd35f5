//! Networks of a host, kept in memory; who comes to one is noted.

use super::fake::{FakeLocal, not_implemented};
use crate::backend::*;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use swarm_core::fabric::{Denials, FabricStatus};
use swarm_core::model::{Network, NetworkSpec, NetworkWish};
use swarm_core::standalone::networks::{BRIDGE, Networks as Own, Taken, create, predefined};
use swarm_core::{NetworkId, TaskId, WallTime};

impl FakeLocal {
    fn own(&self) -> Own {
        let mut own = self.networks.lock().unwrap().clone();
        own.entry(BRIDGE).or_insert_with(|| Arc::new(predefined().unwrap()));
        own
    }
}

impl Networks for FakeLocal {
    fn networks(&self) -> Answer<'_, Vec<Arc<Network>>> {
        Box::pin(async { Ok(self.own().into_values().collect()) })
    }

    fn create_network(&self, spec: NetworkSpec, taken: Taken) -> Answer<'_, NetworkId> {
        Box::pin(async move {
            let made = create(&self.own(), spec, NetworkId(super::fake::draw()), &taken, WallTime(0));
            let made = made.map_err(|refusal| Failure::Invalid(refusal.to_string()))?;
            let id = made.id;
            self.networks.lock().unwrap().insert(id, Arc::new(made));
            Ok(id)
        })
    }

    fn remove_network(&self, id: NetworkId) -> Answer<'_, ()> {
        let there = self.networks.lock().unwrap().remove(&id).is_some();
        Box::pin(async move { there.then_some(()).ok_or_else(|| Failure::Forbidden("it is predefined".into())) })
    }

    fn connect<'a>(&'a self, container: &'a str, wish: NetworkWish) -> Answer<'a, ()> {
        let NetworkWish { network, aliases, address, .. } = wish;
        self.note(&format!("connect {container:.2} {network} {aliases:?} {address:?}"))
    }

    fn disconnect<'a>(&'a self, container: &'a str, network: &'a str) -> Answer<'a, ()> {
        self.note(&format!("disconnect {container:.2} {network}"))
    }

    fn data_path(&self) -> Answer<'_, Option<FabricStatus>> {
        Box::pin(async { Ok(None) })
    }

    fn denials(&self, _: NetworkId) -> Answer<'_, Denials> {
        not_implemented("listing denied flows")
    }

    fn resolve(&self, _: TaskId, _: String) -> Answer<'_, Vec<IpAddr>> {
        not_implemented("looking a name up")
    }

    fn probe(&self, _: Option<TaskId>, _: IpAddr, _: Option<u16>) -> Answer<'_, io::Result<Duration>> {
        not_implemented("probing")
    }
}
