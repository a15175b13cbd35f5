//! The last hour of a node's usage, in memory of a fixed maximum size.
//!
//! Nothing is kept per container apart from its points, so churn costs nothing extra. Frames are numbered by a
//! monotonic clock and requested by age, so clocks that differ between nodes do not shift their series.

use super::rates::{Report, Usage};
use std::collections::VecDeque;
use std::time::Duration;
use swarm_core::ServiceId;

pub const STEP: Duration = Duration::from_secs(15);
pub const FRAMES: usize = 240;
/// Points of containers: a full hour for 400 of them, in 3.84 MB. Beyond that the oldest are dropped.
const POINTS_MAX: usize = 400 * FRAMES;

/// [`FRAMES`] entries, oldest first.
pub type Series = Vec<Option<Usage>>;

/// Whose usage is requested. IDs are random, so 64 of their bits tell them apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subject {
    Node,
    Service(u64),
    Container(u64),
    /// The requests to a service through this node.
    Routes(u64),
}

impl Subject {
    pub fn service(id: ServiceId) -> Self {
        Self::Service(id.0 as u64)
    }

    pub fn container(id: &str) -> Self {
        Self::Container(container_key(id))
    }
}

fn container_key(id: &str) -> u64 {
    id.get(..16).and_then(|start| u64::from_str_radix(start, 16).ok()).unwrap_or(0)
}

/// In place of a container, for the point of a service's routes.
const ROUTES: u64 = u64::MAX;

struct Point {
    container: u64,
    /// Zero for a standalone container.
    service: u64,
    usage: Usage,
}

struct Frame {
    tick: u64,
    node: Usage,
    points: Box<[Point]>,
}

#[derive(Default)]
pub struct History {
    frames: VecDeque<Frame>,
}

impl History {
    /// Records the step number `tick`, unless that or a later one is recorded.
    pub fn push(&mut self, tick: u64, report: &Report) {
        if self.frames.back().is_some_and(|last| last.tick >= tick) {
            return;
        }
        self.frames.retain(|frame| tick - frame.tick < FRAMES as u64);
        let points = report.containers.iter().map(|container| Point {
            container: container_key(&container.id),
            service: container.service.map_or(0, |id| id.0 as u64),
            usage: container.usage,
        });
        let routes =
            report.routes.iter().map(|(id, usage)| Point { container: ROUTES, service: id.0 as u64, usage: *usage });
        self.frames.push_back(Frame { tick, node: report.usage, points: points.chain(routes).collect() });
        let mut total = 0;
        for frame in self.frames.iter_mut().rev() {
            total += frame.points.len();
            if total > POINTS_MAX {
                frame.points = Box::default();
            }
        }
    }

    /// The series as of step `tick`. It ends one step earlier while that step is still being sampled.
    pub fn series(&self, tick: u64, subject: Subject) -> Series {
        let newest = self.frames.back().map_or(0, |last| last.tick).max(tick.saturating_sub(1));
        let mut series = vec![None; FRAMES];
        for frame in &self.frames {
            let Some(entry) = series.iter_mut().nth_back((newest - frame.tick) as usize) else { continue };
            let points = frame.points.iter().filter(|point| match point.container {
                ROUTES => subject == Subject::Routes(point.service),
                container => subject == Subject::Service(point.service) || subject == Subject::Container(container),
            });
            points.for_each(|point| *entry.get_or_insert_default() += point.usage);
            if subject == Subject::Node {
                *entry = Some(frame.node);
            }
        }
        series
    }

    /// The memory that it takes.
    pub fn bytes(&self) -> usize {
        self.frames.iter().map(|frame| size_of::<Frame>() + size_of_val(&*frame.points)).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::super::rates::ContainerReport;
    use super::*;

    const ONE: Usage = Usage([1.0; 6]);

    /// Container N belongs to service N / 10.
    fn report(containers: impl IntoIterator<Item = u64>) -> Report {
        let container = |number: u64| ContainerReport {
            id: format!("{number:016x}"),
            service: Some(ServiceId((number / 10).into())),
            usage: ONE,
            ..Default::default()
        };
        Report { usage: ONE, containers: containers.into_iter().map(container).collect(), ..Default::default() }
    }

    #[test]
    fn a_service_is_the_sum_of_its_containers_and_a_missed_step_is_a_gap() {
        let mut history = History::default();
        history.push(1, &report([10, 11, 20]));
        history.push(3, &report([12, 20]));
        history.push(3, &report([13, 14]));
        let end = |tick, subject| history.series(tick, subject).split_off(FRAMES - 3);
        assert_eq!(end(3, Subject::Service(1)), [Some(Usage([2.0; 6])), None, Some(ONE)]);
        assert_eq!(end(3, Subject::Container(11)), [Some(ONE), None, None]);
        assert_eq!(end(4, Subject::Node), [Some(ONE), None, Some(ONE)]);
        assert_eq!(end(5, Subject::Node), [None, Some(ONE), None]);
        assert_eq!(history.series(1000, Subject::Node), [None; FRAMES]);
    }

    #[test]
    fn memory_is_bounded_when_every_container_is_new_in_every_step() {
        let mut history = History::default();
        for tick in 1..300 {
            history.push(tick, &report(tick * 1000..tick * 1000 + 800));
            assert!(history.bytes() < 3_900_000, "{} bytes", history.bytes());
        }
        let entries = |subject| history.series(299, subject).iter().flatten().count();
        assert_eq!(entries(Subject::Node), FRAMES);
        assert_eq!((entries(Subject::Container(180_000)), entries(Subject::Container(179_000))), (1, 0));
    }
}
