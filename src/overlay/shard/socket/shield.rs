//! Keeps a flood out of a shard's socket, where it would wake the shard for each datagram and take the room of data: for as
//! long as it lasts the socket has a [`Filter`].

use super::filter::{Filter, SAMPLE};
use super::raw;
use socket2::SockRef;
use std::collections::BTreeSet;
use std::net::{IpAddr, UdpSocket};

/// Datagrams of strangers in one tick that are a flood: about 1,000 a second.
const FLOOD: u32 = 4 * SAMPLE;

/// Datagrams that were read in one tick from addresses where no peer is known, and were of nobody.
#[derive(Clone, Copy, Default)]
pub(in crate::shard) struct Strays {
    pub all: u32,
    pub initiations: u32,
}

pub(in crate::shard) struct Shield {
    raised: Option<Filter>,
    /// The socket's count of drops, when it was last looked at.
    drops: u32,
    factor: u32,
}

impl Shield {
    pub fn new() -> Self {
        Self { raised: None, drops: 0, factor: rand::random::<u32>() | 1 }
    }

    /// Returns how much the kernel has dropped since the last call, if the filter was on. A row of datagrams counts as one.
    pub fn tick(
        &mut self,
        socket: &UdpSocket,
        strays: Strays,
        addresses: &BTreeSet<IpAddr>,
        indexes: impl Iterator<Item = u32>,
    ) -> u32 {
        // Of what is filtered only a sample is seen, and any shows that the flood goes on.
        let is_flood = |seen, is_filtered| seen >= if is_filtered { 1 } else { FLOOD };
        let wanted = is_flood(strays.all, self.raised.is_some()).then(|| Filter {
            addresses: addresses.clone(),
            indexes: indexes.collect(),
            takes_initiations: !is_flood(
                strays.initiations,
                self.raised.as_ref().is_some_and(|it| !it.takes_initiations),
            ),
            factor: self.factor,
        });
        self.set(socket, wanted)
    }

    /// Until the next tick, which may know more peers. Returns the same.
    pub fn lower(&mut self, socket: &UdpSocket) -> u32 {
        self.set(socket, None)
    }

    fn set(&mut self, socket: &UdpSocket, wanted: Option<Filter>) -> u32 {
        let was_raised = self.raised.is_some();
        if !was_raised && wanted.is_none() {
            return 0;
        }
        let before = std::mem::replace(&mut self.drops, raw::drops(socket));
        if wanted != self.raised {
            // First, since the kernel allows a socket little memory for filters. It fails where there is none.
            let _ = SockRef::from(socket).detach_filter();
            if let Some(Err(error)) = wanted.as_ref().map(|it| SockRef::from(socket).attach_filter(&it.program())) {
                tracing::warn!(
                    %error,
                    "failed to attach the flood filter to the overlay's port; a packet flood will slow traffic"
                );
            }
            self.raised = wanted;
        }
        if was_raised { self.drops.wrapping_sub(before) } else { 0 }
    }
}

#[cfg(test)]
#[path = "shield_tests.rs"]
mod tests;
