//! Tells a stopping task's node that only long-lived streams remain, so that it does not wait for them.
//!
//! That node sees the proxies' connections in its conntrack table, but not what they carry. So the proxy sends an empty
//! datagram to the task's [`DRAINED_PORT`], whose entry appears beside them. This needs neither daemon nor leader.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use crate::protocol::DRAINED_PORT;
use crate::state::State;

/// Notices are repeated, since one may be lost.
const INTERVAL: Duration = Duration::from_millis(250);

pub(crate) async fn send_notices(state: Arc<State>) {
    let mut table = state.table.subscribe();
    let sockets = [IpAddr::from(Ipv4Addr::UNSPECIFIED), Ipv6Addr::UNSPECIFIED.into()]
        .map(|any| UdpSocket::bind((any, 0)).and_then(|socket| socket.set_nonblocking(true).map(|()| socket)));
    loop {
        let draining = state.draining_tasks();
        // A task is listed once for each of its ports.
        let is_drained = |id: &str| draining.iter().all(|port| port.id != id || port.has_only_streams());
        for task in draining.iter().filter(|task| is_drained(&task.id)) {
            if let Ok(socket) = &sockets[usize::from(task.address.is_ipv6())] {
                let _ = socket.send_to(&[], (task.address.ip(), DRAINED_PORT));
            }
        }
        let pause = if draining.is_empty() { Duration::MAX } else { INTERVAL };
        drop(draining);
        let _ = tokio::time::timeout(pause, table.changed()).await;
    }
}
