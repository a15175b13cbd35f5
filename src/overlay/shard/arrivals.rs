//! The frames that one batch of datagrams becomes: one is open for each flow, and packets of a flow keep their order. Pure.

use super::offload::{Arrived, Coalescer};
use swarm_model::fabric::Offloads;

/// Frames that are open at once: a batch has as many messages, which are mostly of one flow each.
const FRAMES_MAX: usize = 16;

/// The peer that a packet is from and the network it is for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Way {
    pub slot: u32,
    pub overlay_id: u32,
}

/// Methods call `done` with each frame that is to be finished, and the id of its network.
pub(super) struct Arrivals {
    /// With their ports, the oldest first. Two flows that have the same take turns.
    open: Vec<((Way, Option<u32>), Coalescer)>,
    spare: Vec<Coalescer>,
}

impl Arrivals {
    pub fn new() -> Self {
        Self { open: Vec::with_capacity(FRAMES_MAX), spare: (0..FRAMES_MAX).map(|_| Coalescer::new()).collect() }
    }

    /// Adds `packet` to the frame of its flow, or else ends that frame. Says whether it was added.
    pub fn join(&mut self, way: Way, packet: Arrived<'_>, done: impl FnOnce(u32, &mut Coalescer)) -> bool {
        let flow = (way, packet.ports());
        let Some(index) = self.open.iter().rposition(|(other, _)| *other == flow) else { return false };
        let frame = &mut self.open[index].1;
        let has_joined = frame.append(packet);
        if !has_joined || !frame.is_open() {
            self.end(index, done);
        }
        has_joined
    }

    /// Begins a frame with a packet that has not joined any.
    pub fn begin(
        &mut self,
        way: Way,
        packet: Arrived<'_>,
        device: Offloads,
        mut done: impl FnMut(u32, &mut Coalescer),
    ) {
        if packet.ports().is_none() {
            // A fragment, say, which may be of any flow.
            self.end_all(&mut done);
        } else if self.spare.is_empty() {
            self.end(0, &mut done);
        }
        let Some(mut frame) = self.spare.pop() else { return };
        frame.begin(packet, device);
        let is_open = frame.is_open();
        self.open.push(((way, packet.ports()), frame));
        if !is_open {
            self.end(self.open.len() - 1, done);
        }
    }

    pub fn end_all(&mut self, mut done: impl FnMut(u32, &mut Coalescer)) {
        while !self.open.is_empty() {
            self.end(0, &mut done);
        }
    }

    fn end(&mut self, index: usize, done: impl FnOnce(u32, &mut Coalescer)) {
        let ((way, _), mut frame) = self.open.remove(index);
        done(way.overlay_id, &mut frame);
        self.spare.push(frame);
    }
}
