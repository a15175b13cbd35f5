//! What all controllers share: fencing, coalescing of store changes, the limit on calls, and cancellation.

use super::{Controller, Effect, Effects, Input, Now, OpId};
use crate::Mono;
use crate::store::{Txn, View};
use std::collections::{BTreeMap, BTreeSet};

/// Runs one controller for one term. The caller passes [`Input::Wake`] at [`Self::wake_at`], and each result.
pub struct Driver<C: Controller> {
    controller: C,
    term: Option<u64>,
    effects: Effects<C::Request>,
    last_wake: Mono,
    /// Reads and writes in flight.
    store_ops: BTreeSet<OpId>,
    calls: BTreeSet<OpId>,
    queued_calls: BTreeMap<OpId, C::Request>,
}

impl<C: Controller> Driver<C> {
    /// Without a `term`, writes are protected by their preconditions alone, as a user's are.
    pub fn new(controller: C, term: Option<u64>) -> Self {
        Self {
            controller,
            term,
            effects: Effects { queue: Vec::new(), last_op: OpId::default(), timer: Some(Mono(0)) },
            last_wake: Mono(0),
            store_ops: BTreeSet::new(),
            calls: BTreeSet::new(),
            queued_calls: BTreeMap::new(),
        }
    }

    pub fn store_changed(&mut self) {
        self.effects.wake_at(self.last_wake + C::INTERVAL);
    }

    /// It may be in the past.
    pub fn wake_at(&self) -> Option<Mono> {
        self.effects.timer
    }

    /// Ignores the result of an operation that was cancelled.
    pub fn input(&mut self, now: Now, view: &View, input: Input<C::Response>) -> Vec<Effect<C::Request>> {
        match input.op() {
            None => (self.last_wake, self.effects.timer) = (now.mono, None),
            Some(op) if self.end(op) => {}
            Some(_) => return Vec::new(),
        }
        self.controller.input(now, view, input, &mut self.effects);
        let mut out = Vec::new();
        for effect in std::mem::take(&mut self.effects.queue) {
            match effect {
                Effect::Read(op) => {
                    self.store_ops.insert(op);
                    out.push(effect);
                }
                Effect::Write(op, txn) => {
                    self.store_ops.insert(op);
                    // Followers take the leaders' time from every transaction that has a term.
                    out.push(Effect::Write(op, Txn { term: self.term, wall: now.leader, ..txn }));
                }
                Effect::Call(op, request) => {
                    self.queued_calls.insert(op, request);
                }
                Effect::Cancel(op) => {
                    self.queued_calls.remove(&op);
                    out.extend(self.end(op).then_some(effect));
                }
                Effect::Succeeded => out.push(effect),
            }
        }
        while self.calls.len() < C::CALLS_MAX
            && let Some((op, request)) = self.queued_calls.pop_first()
        {
            self.calls.insert(op);
            out.push(Effect::Call(op, request));
        }
        out
    }

    pub fn is_finished(&self) -> bool {
        self.controller.is_finished()
    }

    pub fn into_controller(self) -> C {
        self.controller
    }

    /// Returns whether the operation was in flight.
    fn end(&mut self, op: OpId) -> bool {
        self.store_ops.remove(&op) || self.calls.remove(&op)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::WallTime;
    use std::time::Duration;

    /// Runs a function at each wakeup, and counts its results.
    struct Scripted(fn(&mut Effects<u8>), usize);

    impl Controller for Scripted {
        const NAME: &'static str = "scripted";
        const INTERVAL: Duration = Duration::from_secs(1);
        const CALLS_MAX: usize = 2;
        type Request = u8;
        type Response = ();

        fn input(&mut self, _: Now, _: &View, input: Input<()>, effects: &mut Effects<u8>) {
            match input {
                Input::Wake => self.0(effects),
                _ => self.1 += 1,
            }
        }
    }

    fn input(driver: &mut Driver<Scripted>, input: Input<()>) -> Vec<Effect<u8>> {
        driver.input(Now { mono: Mono(500), leader: WallTime(7), host: WallTime(9) }, &View::default(), input)
    }

    #[test]
    fn a_write_carries_the_term_and_the_leaders_time() {
        let mut driver = Driver::new(Scripted(|effects| _ = effects.write(Txn::default()), 0), Some(3));
        let effects = input(&mut driver, Input::Wake);
        assert!(matches!(effects[..], [Effect::Write(_, Txn { term: Some(3), wall: WallTime(7), .. })]));
    }

    #[test]
    fn store_changes_are_coalesced_and_never_postpone_the_timer() {
        let mut driver = Driver::new(Scripted(|_| (), 0), None);
        input(&mut driver, Input::Wake);
        assert_eq!(driver.wake_at(), None);
        driver.store_changed();
        assert_eq!(driver.wake_at(), Some(Mono(1500)));
        driver.controller.0 = |effects| effects.wake_at(Mono(600));
        input(&mut driver, Input::Wake);
        driver.store_changed();
        assert_eq!(driver.wake_at(), Some(Mono(600)));
    }

    #[test]
    fn calls_wait_their_turn_and_a_cancelled_one_has_no_result() {
        let mut driver = Driver::new(Scripted(|effects| (1..=5).for_each(|n| _ = effects.call(n)), 0), None);
        assert!(matches!(input(&mut driver, Input::Wake)[..], [Effect::Call(_, 1), Effect::Call(_, 2)]));
        assert!(matches!(input(&mut driver, Input::Response(OpId(1), ()))[..], [Effect::Call(_, 3)]));
        driver.controller.0 = |effects| [2, 4].into_iter().for_each(|op| effects.cancel(OpId(op)));
        assert!(matches!(input(&mut driver, Input::Wake)[..], [Effect::Cancel(OpId(2)), Effect::Call(_, 5)]));
        assert!(input(&mut driver, Input::Response(OpId(2), ())).is_empty());
        assert_eq!(driver.controller.1, 1);
    }
}
