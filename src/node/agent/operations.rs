//! Limits the preparations and starts that run at once, and shares them fairly between services.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use swarm_core::ServiceId;
use tokio::sync::oneshot;
use tokio::time::Instant;

/// Enough to keep two cores and a disk busy, few enough that the first container does not wait for the last.
const AT_ONCE: usize = 8;
/// A service with more operations waiting is bulk work. It leaves room for others, and while they have been active
/// within [`YIELD_TIME`] it runs one at a time, so that they also get the processors.
const BULK_WAITING: usize = 100;
const BULK_AT_ONCE: usize = AT_ONCE - 2;
const YIELD_TIME: Duration = Duration::from_secs(5);

#[derive(Clone, Default)]
pub(super) struct Operations(Arc<Mutex<Queues>>);

#[derive(Default)]
struct Queues {
    services: BTreeMap<ServiceId, Queue>,
    /// When a service that is not bulk work last got a permit.
    served: Option<(ServiceId, Instant)>,
}

#[derive(Default)]
struct Queue {
    running: usize,
    waiting: VecDeque<oneshot::Sender<()>>,
}

/// Gives its place back when it is dropped, also if it is still waiting.
pub(super) struct Permit {
    operations: Operations,
    service: ServiceId,
    grant: oneshot::Receiver<()>,
    is_granted: bool,
}

impl Operations {
    /// `is_start`: it goes before the service's preparations, so that work is finished before more is begun.
    pub async fn acquire(&self, service: ServiceId, is_start: bool) -> Permit {
        let (sender, grant) = oneshot::channel();
        let mut permit = Permit { operations: self.clone(), service, grant, is_granted: false };
        {
            let mut queues = self.lock();
            let waiting = &mut queues.services.entry(service).or_default().waiting;
            if is_start {
                waiting.push_front(sender)
            } else {
                waiting.push_back(sender)
            }
            queues.grant();
        }
        permit.is_granted = (&mut permit.grant).await.is_ok();
        permit
    }

    fn lock(&self) -> MutexGuard<'_, Queues> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Queues {
    /// Each free place goes to the service that has the fewest.
    fn grant(&mut self) {
        while self.services.values().map(|queue| queue.running).sum::<usize>() < AT_ONCE {
            let active = self.served.filter(|(_, at)| at.elapsed() < YIELD_TIME).map(|(service, _)| service);
            let limit = |service: ServiceId, queue: &Queue| match queue.waiting.len() {
                0 => 0,
                1..=BULK_WAITING => AT_ONCE,
                _ if active.is_some_and(|other| other != service) => 1,
                _ => BULK_AT_ONCE,
            };
            let ready = self.services.iter_mut().filter(|(service, queue)| queue.running < limit(**service, queue));
            let Some((service, queue)) = ready.min_by_key(|(_, queue)| (queue.running, queue.waiting.len())) else {
                break;
            };
            if queue.waiting.pop_front().is_some_and(|waiter| waiter.send(()).is_ok()) {
                queue.running += 1;
                self.served = (queue.waiting.len() < BULK_WAITING).then(|| (*service, Instant::now())).or(self.served);
            }
        }
        self.services.retain(|_, queue| queue.running > 0 || !queue.waiting.is_empty());
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.grant.close();
        if self.is_granted || self.grant.try_recv().is_ok() {
            let mut queues = self.operations.lock();
            queues.services.entry(self.service).and_modify(|queue| queue.running -= 1);
            queues.grant();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt as _;

    #[test]
    fn a_small_service_passes_a_backlog_which_then_yields_to_it() {
        let (operations, large, small) = (Operations::default(), ServiceId(1), ServiceId(2));
        let running = |service| operations.lock().services.get(&service).map_or(0, |queue| queue.running);
        let mut held: Vec<Permit> =
            (0..AT_ONCE).filter_map(|_| operations.acquire(large, false).now_or_never()).collect();
        let mut backlog: Vec<_> = (0..500).map(|_| Box::pin(operations.acquire(large, false))).collect();
        assert!(backlog.iter_mut().all(|waiter| waiter.now_or_never().is_none()));
        let mut other = Box::pin(operations.acquire(small, false));
        assert!((&mut other).now_or_never().is_none());
        held.pop();
        assert_eq!((running(large), running(small)), (AT_ONCE - 1, 1));
        held.clear();
        assert_eq!(running(large), 1);
        // Waiters that have gone, granted or not, keep no place.
        drop((other, backlog));
        assert!(operations.lock().services.is_empty());
    }
}
