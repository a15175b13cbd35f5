//! A door of the API to the network: TCP with TLS.
//!
//! Whoever has not shown who it is, is a stranger, and strangers are bounded in number and in time: a flood of them costs
//! neither memory nor the places of those who mean well.

use super::{Connection, Settings, auth};
use api::audit::{Peer, Recorder};
use api::{Caller, Listener};
use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, mpsc};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::timeout;

/// Strangers at the same time. A greeting is over within some round trips: a thousand clients a second have room.
pub(super) const STRANGERS_MAX: usize = 256;
/// Clients with a connection at the same time: what is behind a certificate or a token is looked at with each request, and
/// some that are void must not take the files of which the daemon can have so many open.
const CLIENTS_MAX: usize = 4096;
/// Connections that load the dashboard or log in. They are counted apart, so that they cannot keep API clients out.
const ANONYMOUS_MAX: usize = 256;
/// From the connection to the end of the greeting: several losses on a slow line.
const GREETING: Duration = Duration::from_secs(10);

#[derive(Clone)]
pub struct Places {
    pub clients: Arc<Semaphore>,
    pub anonymous: Arc<Semaphore>,
}

/// Lets clients in until nobody takes them any more.
pub async fn serve(
    mut listener: TcpListener,
    settings: Settings,
    arriving: mpsc::Sender<(Connection, Caller)>,
    audit: Option<Recorder>,
) {
    let mut strangers = Strangers::default();
    let places =
        Places { clients: Arc::new(Semaphore::new(CLIENTS_MAX)), anonymous: Arc::new(Semaphore::new(ANONYMOUS_MAX)) };
    loop {
        let (stream, address) = Listener::accept(&mut listener).await;
        let (settings, arriving, places) = (settings.clone(), arriving.clone(), places.clone());
        let audit = audit.clone();
        strangers.receive(async move {
            match timeout(GREETING, auth::greet(stream, &settings, &places)).await {
                Ok(Ok(client)) => drop(arriving.send(client).await),
                Ok(Err(reason)) => {
                    told(address, &reason);
                    if let Some((audit, why)) = audit.zip(auth::failed_authentication(&reason)) {
                        audit.of(Peer { address: Some(address.ip()), ..Peer::default() }).rejected(why);
                    }
                }
                Err(_) => told(address, &io::Error::from(io::ErrorKind::TimedOut)),
            }
        });
    }
}

/// Quietly: whoever can reach the port could fill the log.
fn told(address: SocketAddr, reason: &io::Error) {
    tracing::debug!(%address, %reason, "rejected an API client");
}

/// Greetings under way, the oldest first.
#[derive(Default)]
struct Strangers {
    tasks: JoinSet<()>,
    order: VecDeque<AbortHandle>,
}

impl Strangers {
    /// When all places are taken, whoever has had one for longest goes: those who mean well are through by then.
    fn receive(&mut self, greeting: impl Future<Output = ()> + Send + 'static) {
        while self.tasks.try_join_next().is_some() {}
        self.order.retain(|task| !task.is_finished());
        if self.order.len() >= STRANGERS_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            oldest.abort();
        }
        self.order.push_back(self.tasks.spawn(greeting));
    }
}
