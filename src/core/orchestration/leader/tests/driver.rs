//! The driver's reactions to write outcomes.

use super::world::{World, node, replicated};
use crate::Mono;
use crate::leader::{Action, Driver, WriteOutcome};
use crate::model::{ServiceSpec, TaskState, UpdateConfig, UpdateOrder, UpdateState};
use crate::store::{Change, Object, Precondition, Txn};

const TERM: u64 = 1;

fn next(driver: &mut Driver, world: &mut World, now: Mono, store_bytes: u64) -> Action {
    let view = world.view();
    driver.next(now, world.now, store_bytes, |ledger| ledger.step(&view, world.now, &mut world.rng))
}

/// Runs the driver until it is idle and returns what it wrote. `reject` can fail a write.
fn drive(driver: &mut Driver, world: &mut World, now: Mono, reject: impl Fn(&Txn) -> Option<WriteOutcome>) -> Vec<Txn> {
    let mut written = Vec::new();
    for _ in 0..1000 {
        match next(driver, world, now, 0) {
            Action::Barrier(_) => driver.written(WriteOutcome::Applied),
            Action::Write(txn) => {
                let outcome = reject(&txn).unwrap_or_else(|| {
                    world.apply(&Txn { term: None, ..txn.clone() });
                    written.push(txn);
                    WriteOutcome::Applied
                });
                driver.written(outcome);
            }
            Action::Backoff(_) => {}
            Action::Idle(_) => return written,
        }
    }
    panic!("the driver never becomes idle");
}

fn at_most(limit: usize) -> impl Fn(&Txn) -> Option<WriteOutcome> {
    move |txn| (txn.changes.len() > limit).then_some(WriteOutcome::TooLarge { bytes: txn.changes.len(), limit })
}

fn creates_task(txn: &Txn) -> bool {
    txn.changes.iter().any(|change| matches!(change, Change::Create(Object::Task(_))))
}

#[test]
fn nothing_is_decided_while_an_earlier_write_may_be_in_flight() {
    let (mut world, mut driver) = (World::new(1), Driver::new(TERM, Mono(0)));
    world.create(replicated("web", "app:1", 1));
    let mut actions = Vec::new();
    let mut outcomes = [WriteOutcome::Failed, WriteOutcome::Applied, WriteOutcome::Failed].into_iter().cycle();
    for _ in 0..6 {
        let (name, txn) = match next(&mut driver, &mut world, Mono(0), 0) {
            Action::Barrier(txn) => ("barrier", Some(txn)),
            Action::Write(txn) => ("write", Some(txn)),
            Action::Backoff(_) => ("backoff", None),
            Action::Idle(_) => ("idle", None),
        };
        actions.push(name);
        if let Some(txn) = txn {
            assert_eq!(txn.term, Some(TERM));
            driver.written(outcomes.next().unwrap());
        }
    }
    assert_eq!(actions, ["barrier", "backoff", "barrier", "write", "backoff", "barrier"]);
}

#[test]
fn a_decision_that_keeps_conflicting_is_slowed_down() {
    let (mut world, mut driver) = (World::new(1), Driver::new(TERM, Mono(0)));
    drive(&mut driver, &mut world, Mono(0), |_| None);
    world.create(replicated("web", "app:1", 1));
    let mut writes = 0;
    while let Action::Write(_) = next(&mut driver, &mut world, Mono(0), 0) {
        driver.written(WriteOutcome::Conflict);
        writes += 1;
        assert!(writes < 100);
    }
    assert_eq!(writes, 9);
}

#[test]
fn splitting_keeps_a_replacement_with_its_shutdown_and_its_precondition() {
    let (mut world, mut driver) = (World::new(3), Driver::new(TERM, Mono(0)));
    let id = world.create(replicated("web", "app:1", 7));
    world.settle();
    world.update(id, |spec| {
        spec.task.force_update += 1;
        spec.update = Some(UpdateConfig { parallelism: 0, ..UpdateConfig::default() });
    });
    let written = drive(&mut driver, &mut world, Mono(0), at_most(3));
    let replacements: Vec<&Txn> = written.iter().filter(|txn| creates_task(txn)).collect();
    assert_eq!(replacements.len(), 7);
    for txn in replacements {
        let stops = |change: &Change| matches!(change, Change::TaskDesired { desired: TaskState::Shutdown, .. });
        assert!(txn.changes.iter().any(stops), "{txn:?}");
        assert!(matches!(txn.preconditions[..], [Precondition::Version(..)]), "{txn:?}");
    }
}

#[test]
fn rebalancing_that_is_too_large_is_written_in_smaller_batches() {
    let (mut world, mut driver) = (World::new(1), Driver::new(TERM, Mono(0)));
    world.settings(|spec| spec.rebalance_moves_per_minute = 60);
    let update = UpdateConfig { order: UpdateOrder::StartFirst, parallelism: 0, ..UpdateConfig::default() };
    world.create(ServiceSpec { update: Some(update), ..replicated("web", "app:1", 8) });
    world.settle();
    world.change(vec![Change::Create(node(2).into())]);
    let written = drive(&mut driver, &mut world, Mono(0), at_most(1));
    assert!(written.iter().any(creates_task), "{written:?}");
}

#[test]
fn a_task_that_never_fits_pauses_its_service_and_blocks_no_other() {
    let (mut world, mut driver) = (World::new(1), Driver::new(TERM, Mono(0)));
    let (huge, small) = (world.create(replicated("huge", "app:1", 2)), world.create(replicated("small", "app:1", 2)));
    let is_huge = |change: &Change| matches!(change, Change::Create(Object::Task(task)) if task.service == huge);
    let too_large = WriteOutcome::TooLarge { bytes: 9, limit: 8 };
    drive(&mut driver, &mut world, Mono(0), |txn| txn.changes.iter().any(is_huge).then_some(too_large));
    let view = world.view();
    assert_eq!((view.count_tasks(huge), view.count_tasks(small)), (0, 2));
    assert_eq!(view.service(huge).unwrap().update_status.as_ref().unwrap().state, UpdateState::Paused);
}

#[test]
fn tasks_that_did_not_fit_a_full_store_are_tried_again_once_space_is_freed() {
    let (mut world, mut driver) = (World::new(1), Driver::new(TERM, Mono(0)));
    let id = world.create(replicated("web", "app:1", 1));
    let used = 1 << 20;
    let full = WriteOutcome::StoreFull { needed: 1000, used, limit: used };
    drive(&mut driver, &mut world, Mono(0), |txn| creates_task(txn).then_some(full));
    assert!(matches!(next(&mut driver, &mut world, Mono(10_000), used), Action::Idle(_)), "it is still full");
    drive(&mut driver, &mut world, Mono(20_000), |_| None);
    assert_eq!(world.view().count_tasks(id), 1);
}
