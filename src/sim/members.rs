//! Runs the leader's membership loop, [`Membership`], on a simulated manager.

use crate::agent::micros;
use crate::leader::TermWake;
use crate::manager::{ChangeFor, ManagerWake, Waiter};
use crate::net::HostId;
use crate::table::Source;
use crate::world::World;
use swarm_core::consensus::Change;
use swarm_core::leader::Membership;

impl World {
    pub fn look_at_members(&mut self, host: HostId, number: u64) {
        let (now, wall) = (self.mono(host), self.leader_wall(host));
        let Some(manager) = self.manager(host) else { return };
        let members = manager.consensus.status().members;
        let view = manager.store.view();
        let Some(term) = self.term(host, number) else { return };
        let mut plan = term.members.poll(&view, &members, number, now, wall);
        if let (Some(change), Some(txn)) = (plan.role_change, &mut plan.write) {
            self.note(&format!("h{host} elects: {} {:?}", view.node_name(change.node), change.reason));
            crate::elected::mutate(self.settings.mutation, &view, change, txn);
        }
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
