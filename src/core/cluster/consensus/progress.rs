//! Detects followers whose log has stopped advancing although they still answer heartbeats, for example because
//! large packets to them are lost.

use super::limits::STALLED_TICKS;
use super::machine::Consensus;

/// A follower's match index, and the last tick at which it rose or had reached the commit index.
#[derive(Clone, Copy, Debug)]
pub(super) struct Advance {
    matched: u64,
    tick: u64,
}

impl Consensus {
    pub(super) fn tick_progress(&mut self) {
        let before = std::mem::take(&mut self.advances);
        if !self.leads() {
            return;
        }
        let committed = self.raw.raft.raft_log.committed;
        for (raft_id, progress) in self.raw.raft.prs().iter() {
            let stalled =
                before.get(raft_id).filter(|last| last.matched == progress.matched && last.matched < committed);
            let advance = stalled.copied().unwrap_or(Advance { matched: progress.matched, tick: self.tick });
            self.advances.insert(*raft_id, advance);
        }
    }

    /// Whether the member answers, and its log is complete or has grown within `STALLED_TICKS`.
    pub(super) fn replicating(&self, raft_id: u64) -> bool {
        self.reachable(raft_id) && self.advances.get(&raft_id).is_none_or(|last| self.tick - last.tick < STALLED_TICKS)
    }
}
