//! Queues the task statuses that nodes report, and decides how soon they are written.

use super::{Dispatch, REPORT_DELAY, SessionId};
use crate::model::{Task, TaskState, TaskStatus};
use crate::store::View;
use crate::{Mono, TaskId};

impl Dispatch {
    pub(super) fn reported(
        &mut self,
        now: Mono,
        heard: Mono,
        session: SessionId,
        sequence: u64,
        reports: Vec<(TaskId, TaskStatus)>,
    ) {
        let Some(open) = self.sessions.get_mut(&session) else { return };
        open.hear(heard);
        let node = open.node;
        for (task, mut status) in reports {
            status.bound();
            // An agent speaks for the tasks of its own node only.
            let own = self.view.task(task).is_some_and(|known| known.node == Some(node));
            let newer = self.reports.get(&task).is_none_or(|pending| pending.state <= status.state);
            if own && newer && !self.is_repeated(task, &status) {
                if self.view.task(task).is_some_and(|known| is_urgent(&self.view, known, &status)) {
                    self.report_due = Some(now);
                }
                self.reports.insert(task, status);
            }
        }
        self.waiting.insert(session, sequence);
        self.report_due.get_or_insert(now + REPORT_DELAY);
    }

    /// A new session reports every task again. Before a task runs, the leader may be writing a status of its own.
    fn is_repeated(&self, task: TaskId, status: &TaskStatus) -> bool {
        let is_being_written = self.writing.as_ref().is_some_and(|writing| writing.reports.contains_key(&task));
        status.state >= TaskState::Running
            && !is_being_written
            && !self.reports.contains_key(&task)
            && self.view.has_status(task, status)
    }
}

/// An upper estimate of its size in a Raft log entry.
pub(super) fn report_bytes(status: &TaskStatus) -> usize {
    let container = status.container.as_ref().map_or(0, |container| container.container_id.len());
    let pull_error = status.pulled.as_ref().map_or(0, |pulled| pulled.error.len());
    let ports: usize = status.host_ports.iter().map(|port| 64 + port.name.len()).sum();
    let paths: usize = status.image_volumes.iter().chain(&status.conflicts).map(String::len).sum();
    200 + status.message.len()
        + status.err.len()
        + container
        + pull_error
        + ports
        + paths
        + 128 * status.addresses.len()
}

/// Requests or the next step of a rolling update are waiting for this report, so it does not wait for others.
fn is_urgent(view: &View, known: &Task, status: &TaskStatus) -> bool {
    let is_ready = status.container.as_ref().is_some_and(|container| container.ready == Some(true));
    let is_step = status.state >= TaskState::Running && *status != known.status;
    let update = view.service(known.service).and_then(|service| service.update_status.as_ref());
    is_ready && known.wake_port.is_some() && !known.is_up()
        || is_step && update.is_some_and(|update| update.completed.is_none())
}
