//! Fast recovery from an election round that nobody can win.
//!
//! With two survivors of three managers, each needs the other's vote. A round then fails in two ways:
//! - Both are candidates of one term and have voted for themselves.
//! - The one with the newer log asked while the other still trusted the old leader, and was ignored. When the other
//!   one times out, its older log cannot win.
//!
//! In both cases a node sees its rival's request, and can tell which of them is preferred: the one with the newer log,
//! then the one with the higher Raft ID. Only that one shortens its election timeout. Safety does not depend on timeouts,
//! and a node that wins or hears from a leader in the meantime resets its timer as usual.

use super::limits::SPLIT_VOTE_RETRY_TICKS;
use super::machine::Consensus;
use raft::StateRole;
use raft::eraftpb::{Message, MessageType};

impl Consensus {
    /// Brings the next campaign forward if `message` is the request of a rival that will not get this node's vote.
    pub(super) fn detect_split_vote(&mut self, message: &Message) {
        let raft = &mut self.raw.raft;
        let own_log = (raft.raft_log.last_term(), raft.raft_log.last_index());
        let rival_log = (message.log_term, message.index);
        let is_preferred = match (message.get_msg_type(), raft.state) {
            (MessageType::MsgRequestVote, StateRole::Candidate) => {
                message.term == raft.term && (own_log, raft.id) > (rival_log, message.from)
            }
            (MessageType::MsgRequestPreVote, StateRole::PreCandidate) => own_log > rival_log,
            _ => false,
        };
        if is_preferred {
            let elapsed = raft.randomized_election_timeout().saturating_sub(SPLIT_VOTE_RETRY_TICKS);
            raft.election_elapsed = raft.election_elapsed.max(elapsed);
        }
    }
}
