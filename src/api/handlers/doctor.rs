//! `/swarm/doctor`, beyond the Engine API: checks this host and its ports to other nodes.

use crate::backend::DoctorRequest;
use crate::server::error::ApiError;
use crate::server::request::{Call, Outcome, ok};
use swarm_core::model::NetworkDriver;

/// Hosts that one request may name.
const PEERS_MAX: usize = 64;

pub async fn run(call: Call) -> Outcome {
    let (quick, peers) = (call.query.strict_flag("quick")?, call.query.all("peer"));
    if peers.len() > PEERS_MAX {
        return Err(ApiError::bad(format!("peer: at most {PEERS_MAX} hosts can be tested at once")));
    }
    let parse = |text: String| {
        text.parse().map_err(|_| ApiError::bad(format!("pool: invalid \"{text}\", use a subnet such as 10.0.0.0/8")))
    };
    let pools = call.query.all("pool").into_iter().map(parse).collect::<Result<_, _>>()?;
    let mut bridges = Vec::new();
    if !quick {
        for network in call.ports.local.networks().await?.iter().filter(|it| it.spec.driver == NetworkDriver::Bridge) {
            bridges.extend(network.subnets().map(|subnet| (network.spec.name.clone(), subnet.net)));
        }
    }
    ok(call.ports.cluster.doctor(DoctorRequest { quick, pools, peers, bridges }).await?)
}
