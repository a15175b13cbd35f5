//! Which containers of a network send big frames to the outside.
//!
//! TCP makes its frames as big as the container's link takes them, wherever they go. For a card that takes none so big the
//! kernel cuts them into single packets, at several times the cost. So a rule reports the link that such a frame has come
//! by (nfnetlink_log.h in the kernel), and for a while that link takes only what the card does.

use crate::error::{FabricError, Result};
use crate::netns::Netns;
use crate::nfnetlink::{self, attribute, exchange, message, nested};
use rtnetlink::sys::Socket;
use std::collections::BTreeMap;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::unix::AsyncFd;
use tokio::time::Instant;

/// From the last report until big frames are tried again, which costs a few that are cut.
const HELD_FOR: Duration = Duration::from_secs(600);
/// `NFNL_SUBSYS_ULOG << 8` with `NFULNL_MSG_CONFIG`.
const CONFIG: u16 = 0x0401;

/// Listens to group 0 of a namespace's log.
pub(crate) struct Outbound {
    socket: AsyncFd<Socket>,
    /// When each was last reported, by the index of its end in the network.
    links: BTreeMap<u32, Instant>,
}

impl Outbound {
    pub fn watch(place: &Netns) -> Result<Self> {
        let settings = [
            attribute(libc::NFULA_CFG_CMD as u16, &[libc::NFULNL_CFG_CMD_BIND as u8]),
            // Nothing of the packet itself, and each report at once.
            attribute(libc::NFULA_CFG_MODE as u16, &[0, 0, 0, 0, libc::NFULNL_COPY_META as u8, 0]),
            attribute(libc::NFULA_CFG_QTHRESH as u16, &1_u32.to_be_bytes()),
        ];
        let bound = place.enter(nfnetlink::open)?.and_then(|socket| {
            exchange(&socket, &message(CONFIG, libc::NLM_F_ACK, libc::AF_UNSPEC, &settings.concat()), |_, _| {})?;
            socket.set_nonblocking(true)?;
            // SAFETY: the socket owns its descriptor, and is never replaced.
            Ok(unsafe { AsyncFd::register(socket) }?)
        });
        let socket = bound
            .map_err(|source| FabricError::Socket { what: "subscribe to the netfilter log (NFLOG)".into(), source })?;
        Ok(Self { socket, links: BTreeMap::new() })
    }

    pub fn holds(&self, link: u32) -> bool {
        self.links.contains_key(&link)
    }

    /// Ready when a link is reported that was not held.
    pub fn poll_news(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let before = self.links.len();
        // The rule reports a link once a second, so this ends; and what a full buffer has lost comes again.
        while let Poll::Ready(Ok(mut ready)) = self.socket.poll_read_ready(context) {
            let note = |_, report: &[u8]| {
                let link = nested(report, &[libc::NFULA_IFINDEX_INDEV as u16]).map(u32::from_be_bytes);
                self.links.extend(link.map(|link| (link, Instant::now())));
            };
            let _ = ready.try_io(|socket| nfnetlink::receive(socket.get_ref(), note));
        }
        if self.links.len() > before { Poll::Ready(()) } else { Poll::Pending }
    }

    /// Lets go of the links whose time is over. Says whether there were any.
    pub fn release(&mut self, now: Instant) -> bool {
        let before = self.links.len();
        self.links.retain(|_, reported| now < *reported + HELD_FOR);
        self.links.len() < before
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::nft;
    use std::net::UdpSocket;

    #[tokio::test]
    async fn a_link_that_is_reported_is_held_for_a_while() {
        const LOOPBACK: u32 = 1;
        let dir = tempfile::tempdir().expect("directory");
        let path = dir.path().join("ns");
        let place = Netns::create(&path).expect("a namespace: these tests need root");
        let rules = "table ip t { chain c { type filter hook input priority 0; log group 0; }; }";
        nft::apply(&place, "a test", rules).expect("rules");
        let mut outbound = Outbound::watch(&place).expect("bound");
        let send = || {
            std::process::Command::new("ip").args(["link", "set", "lo", "up"]).status().expect("ip");
            UdpSocket::bind("127.0.0.1:9").and_then(|socket| socket.send_to(b"x", "127.0.0.1:9")).expect("sent");
        };
        place.enter(send).expect("entered");
        Netns::remove(&path).expect("removed");
        let news = std::future::poll_fn(|context| outbound.poll_news(context));
        tokio::time::timeout(Duration::from_secs(10), news).await.expect("reported");
        assert!(!outbound.release(Instant::now() + HELD_FOR / 2) && outbound.holds(LOOPBACK));
        assert!(outbound.release(Instant::now() + HELD_FOR) && !outbound.holds(LOOPBACK));
    }
}
