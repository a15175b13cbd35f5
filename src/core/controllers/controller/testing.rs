//! Runs a controller against a store in virtual time. Reads, writes and calls complete at once.

use super::{Controller, Driver, Effect, Input, Now, WriteOutcome};
use crate::store::testing::cluster;
use crate::store::{Object, Store, Txn};
use std::collections::VecDeque;
use std::time::Duration;

pub struct Harness<C: Controller> {
    pub driver: Driver<C>,
    pub store: Store,
    pub now: Now,
    /// Without one, reads fail.
    pub has_quorum: bool,
}

impl<C: Controller> Harness<C> {
    /// On a [`cluster`] with these objects.
    pub fn new(controller: C, objects: impl IntoIterator<Item = Object>) -> Self {
        Self {
            driver: Driver::new(controller, Some(1)),
            store: cluster(objects),
            now: Now::default(),
            has_quorum: true,
        }
    }

    pub fn commit(&mut self, txn: &Txn) -> WriteOutcome {
        self.driver.store_changed();
        let result = self.store.apply(self.store.view().index() + 1, 1, txn);
        result.map_or(WriteOutcome::Conflict, |_| WriteOutcome::Applied)
    }

    pub fn run(&mut self, seconds: u64, mut execute: impl FnMut(C::Request) -> C::Response) {
        let end = self.now.mono + Duration::from_secs(seconds);
        while let Some(at) = self.driver.wake_at().filter(|at| *at <= end) {
            self.now.mono = self.now.mono.max(at);
            let mut inputs = VecDeque::from([Input::Wake]);
            while let Some(input) = inputs.pop_front() {
                for effect in self.driver.input(self.now, &self.store.view(), input) {
                    inputs.push_back(match effect {
                        Effect::Read(op) => Input::Read(op, self.has_quorum.then(|| self.store.view())),
                        Effect::Write(op, txn) => Input::Written(op, self.commit(&txn)),
                        Effect::Call(op, request) => Input::Response(op, execute(request)),
                        Effect::Cancel(_) | Effect::Succeeded => continue,
                    });
                }
            }
        }
        self.now.mono = end;
    }
}
