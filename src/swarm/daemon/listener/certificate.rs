//! The certificate that a manager serves the API with over TCP, where the operator gave none: made by the cluster's
//! authority for the names and addresses of this host.
//!
//! Only managers have one. A node's own certificate would not do: a worker has one too, and could stand for a manager
//! before its clients. And who holds a token is known to managers alone.

use super::{Names, Reception, Settings};
use cli::tls::ALPN;
use nix::ifaddrs::getifaddrs;
use node::node::{MemberStatus, Node, NodeStatus};
use pki::client::{SERVING_LIFETIME, ServerNames};
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;
use std::time::Duration;
use swarm_core::trust::authorities;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

/// Between two looks at what the certificate is made of: an interface may come up later than the daemon.
const LOOK: Duration = Duration::from_secs(10);

/// As long as a manager has no certificate yet, because it has only just joined and is to hear from the others.
const CLUSTER_LOOK: Duration = Duration::from_millis(200);

/// Keeps the settings up to date for as long as the node runs and somebody uses them. `more` are names and addresses
/// that clients use beside the host's own.
pub fn keep(node: &Node, more: Vec<String>) -> Settings {
    let (settings, kept) = watch::channel(None);
    let keeper = Keeper { settings, more, made: None };
    tokio::spawn(node.tasks().fatal_on_panic("api-certificate", keeper.run(node.watch())));
    kept
}

/// What a certificate is made of: with another of these another one is due.
#[derive(PartialEq, Eq)]
struct Made {
    names: ServerNames,
    authorities: Vec<Vec<u8>>,
}

struct Keeper {
    settings: watch::Sender<Option<Reception>>,
    more: Vec<String>,
    made: Option<(Made, Instant)>,
}

impl Keeper {
    async fn run(mut self, mut status: watch::Receiver<NodeStatus>) {
        loop {
            let member = status.borrow_and_update().member.clone();
            let pause = self.look(member.as_ref());
            tokio::select! {
                changed = status.changed() => if changed.is_err() { return },
                () = sleep(pause) => {}
                () = self.settings.closed() => return,
            }
        }
    }

    /// Makes a certificate where one is due. How long until the next look.
    fn look(&mut self, member: Option<&MemberStatus>) -> Duration {
        let manager = member.and_then(|member| Some((member.issuer.as_ref()?, member.feed()?)));
        let Some((issuer, feed)) = manager else {
            self.settings.send_replace(None);
            self.made = None;
            return LOOK;
        };
        let view = feed.view();
        let Some(cluster) = view.cluster() else { return CLUSTER_LOOK };
        let due = Made { names: names(member, &self.more), authorities: authorities(cluster) };
        if self.made.as_ref().is_some_and(|(made, at)| *made == due && at.elapsed() < SERVING_LIFETIME / 2) {
            return LOOK;
        }
        let issued = issuer.serving(cluster, &due.names);
        let fault =
            issued.as_ref().err().map(|it| format!("its API listener has no server certificate: {}", it.message));
        api::faults::set("api-certificate", fault, "check the daemon's --tls-san");
        match issued {
            Ok(mut tls) => {
                tls.alpn_protocols = vec![ALPN.to_vec()];
                let names = Names::Listed(Arc::new(due.names.clone()));
                self.settings.send_replace(Some(Reception { tls: Arc::new(tls), operators_own: false, names }));
                if self.made.replace((due, Instant::now())).is_none() {
                    tracing::info!("the API's TCP listener has a server certificate from the cluster CA");
                }
            }
            Err(refusal) => {
                tracing::error!(reason = refusal.message, "the API's TCP listener has no server certificate")
            }
        }
        LOOK
    }
}

fn names(member: Option<&MemberStatus>, more: &[String]) -> ServerNames {
    let hostname = nix::unistd::gethostname().ok().and_then(|name| name.into_string().ok());
    let mut names: BTreeSet<String> = hostname.into_iter().chain(["localhost".to_owned()]).collect();
    let mut addresses = BTreeSet::from([IpAddr::V4(Ipv4Addr::LOCALHOST), IpAddr::V6(Ipv6Addr::LOCALHOST)]);
    addresses.extend(member.map(|member| member.advertise));
    for interface in getifaddrs().into_iter().flatten() {
        let Some(address) = interface.address else { continue };
        addresses.extend(address.as_sockaddr_in().map(|v4| IpAddr::V4(v4.ip())));
        // Those of one link have no meaning on another, and every interface has one.
        let v6 = address.as_sockaddr_in6().map(|v6| v6.ip()).filter(|v6| !v6.is_unicast_link_local());
        addresses.extend(v6.map(IpAddr::V6));
    }
    for name in more {
        match name.parse() {
            Ok(address) => drop(addresses.insert(address)),
            Err(_) => drop(names.insert(name.clone())),
        }
    }
    ServerNames { names: names.into_iter().collect(), addresses: addresses.into_iter().collect() }
}
