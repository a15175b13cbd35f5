//! Fast recovery from a split vote.
//!
//! Two candidates of one term have each voted for themselves. If the other voters cannot break the tie, as with two
//! survivors of three managers, the term ends without a leader. Each candidate sees the other's vote request, so both
//! can tell which of them is preferred: the one with the newer log, then the one with the higher Raft ID. Only that one
//! shortens its election timeout. Safety does not depend on timeouts, and a candidate that wins or hears from a leader
//! in the meantime resets its timer as usual.

use super::limits::SPLIT_VOTE_RETRY_TICKS;
use super::machine::Consensus;
use raft::StateRole;
use raft::eraftpb::{Message, MessageType};

impl Consensus {
    /// Brings the next campaign forward if `message` is the vote request of a rival that this node is preferred to.
    pub(super) fn detect_split_vote(&mut self, message: &Message) {
        let raft = &mut self.raw.raft;
        let is_rival = message.get_msg_type() == MessageType::MsgRequestVote
            && message.term == raft.term
            && raft.state == StateRole::Candidate;
        let own = (raft.raft_log.last_term(), raft.raft_log.last_index(), raft.id);
        if is_rival && own > (message.log_term, message.index, message.from) {
            let elapsed = raft.randomized_election_timeout().saturating_sub(SPLIT_VOTE_RETRY_TICKS);
            raft.election_elapsed = raft.election_elapsed.max(elapsed);
        }
    }
}
