//! The networks of this host, bound to the API's port.

use super::BoundLocal;
use super::containers::refused;
use api::backend::{Answer, Failure, Networks};
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use swarm_core::fabric::{Denials, FabricStatus};
use swarm_core::model::{Network, NetworkSpec, NetworkWish};
use swarm_core::standalone::networks::Taken;
use swarm_core::{NetworkId, TaskId};

/// `/info` is asked by health checks, and must not wait for the networks of a hundred containers that start.
const STATUS_WAIT: Duration = Duration::from_secs(1);

fn failed(error: impl std::error::Error + 'static) -> Failure {
    refused(crate::standalone::Refused::Failed(overlay::chain(&error)))
}

impl Networks for BoundLocal {
    fn networks(&self) -> Answer<'_, Vec<Arc<Network>>> {
        Box::pin(async { Ok(self.standalone.networks().values().cloned().collect()) })
    }

    fn data_path(&self) -> Answer<'_, Option<FabricStatus>> {
        Box::pin(async {
            let Ok(fabric) = self.engine.net.fabric() else { return Ok(None) };
            Ok(tokio::time::timeout(STATUS_WAIT, fabric.status()).await.ok().and_then(Result::ok))
        })
    }

    fn denials(&self, network: NetworkId) -> Answer<'_, Denials> {
        Box::pin(async move { self.engine.net.fabric().map_err(failed)?.denials(network).await.map_err(failed) })
    }

    fn resolve(&self, from: TaskId, name: String) -> Answer<'_, Vec<IpAddr>> {
        Box::pin(async move {
            self.engine.net.fabric().map_err(failed)?.resolve(from.to_string(), name).await.map_err(failed)
        })
    }

    fn probe(&self, from: Option<TaskId>, addr: IpAddr, port: Option<u16>) -> Answer<'_, io::Result<Duration>> {
        let from = from.map(|from| from.to_string());
        Box::pin(async move { self.engine.net.fabric().map_err(failed)?.probe(from, addr, port).await.map_err(failed) })
    }

    fn create_network(&self, spec: NetworkSpec, taken: Taken) -> Answer<'_, NetworkId> {
        Box::pin(async move { self.standalone.create_network(spec, taken).await.map_err(refused) })
    }

    fn remove_network(&self, id: NetworkId) -> Answer<'_, ()> {
        Box::pin(async move { self.standalone.remove_network(id).await.map_err(refused) })
    }

    fn connect<'a>(&'a self, container: &'a str, wish: NetworkWish) -> Answer<'a, ()> {
        Box::pin(async move { self.standalone.connect(container, wish).await.map_err(refused) })
    }

    fn disconnect<'a>(&'a self, container: &'a str, network: &'a str) -> Answer<'a, ()> {
        Box::pin(async move { self.standalone.disconnect(container, network).await.map_err(refused) })
    }
}
