//! Runs the leader's membership loop, [`Membership`], on a simulated manager.

use crate::agent::micros;
use crate::leader::TermWake;
use crate::manager::{ChangeFor, ManagerWake, Waiter};
use crate::net::HostId;
use crate::table::Source;
use crate::world::World;
use swarm_core::consensus::{Change, MemberStatus};
use swarm_core::leader::Membership;
use swarm_core::model::RaftMember;

impl World {
    pub fn look_at_members(&mut self, host: HostId, number: u64) {
        let wall = self.leader_wall(host);
        let Some(manager) = self.manager(host) else { return };
        let member = |m: &MemberStatus| (m.node, RaftMember { raft_id: m.raft_id, voter: m.voter });
        let members: Vec<_> = manager.consensus.status().members.iter().map(member).collect();
        let view = manager.store.view();
        let Some(term) = self.term(host, number) else { return };
        let plan = term.members.poll(&view, &members, number, wall);
        for change in plan.start {
            self.change(host, change, ChangeFor::Member { term: number, change });
        }
        match plan.write {
            Some(txn) => self.propose_in_term(host, number, txn, Source::Members, Waiter::Correct { term: number }),
            None => self.poll_members_later(host, number),
        }
    }

    pub fn member_changed(&mut self, host: HostId, number: u64, change: Change) {
        if let Some(term) = self.term(host, number) {
            term.members.finished(change);
        }
    }

    pub fn poll_members_later(&mut self, host: HostId, number: u64) {
        let wake = ManagerWake::Term { term: number, wake: TermWake::Members };
        self.wake_manager(host, micros(Membership::POLL_INTERVAL), wake);
    }
}
