//! Image pulls ahead of an update: the leader asks through a running task, and gets the result in that task's status.

use super::{Command, Effects, Worker};
use crate::model::{InitContainer, PullResult, Task};
use crate::{TaskId, WallTime};
use std::sync::Arc;

impl Worker {
    /// Starts the pull that the task's assignment asks for, once for each request.
    pub(super) fn begin_pull(&mut self, id: TaskId, out: &mut Effects) {
        let Some(managed) = self.tasks.get_mut(&id) else { return };
        let is_wanted = managed.task.is_wanted() && !managed.status.state.is_terminal();
        let Some(pull) = managed.task.pull.clone().filter(|_| is_wanted) else { return };
        let is_answered = managed.status.pulled.as_ref().is_some_and(|result| result.request == pull.request);
        if is_answered || managed.pull_request.replace(pull.request) == Some(pull.request) {
            return;
        }
        let mut task = Task::clone(&managed.task);
        task.restricted_image = pull.restricted;
        let container = &mut Arc::make_mut(&mut task.spec).container;
        (container.image, container.pull_policy, container.pull_auth) =
            (pull.image.clone(), pull.policy, pull.auth.clone());
        let init = |image: &String| InitContainer { image: image.clone(), ..InitContainer::default() };
        container.pre_start = pull.init_images.iter().map(init).collect();
        out.commands.push(Command::Pull { task: Arc::new(task), request: pull.request });
    }

    /// Reports the result, unless a newer request has been made.
    pub(super) fn pulled(&mut self, wall: WallTime, id: TaskId, result: PullResult, out: &mut Effects) {
        let Some(managed) = self.tasks.get_mut(&id).filter(|managed| managed.pull_request == Some(result.request))
        else {
            return;
        };
        managed.status.pulled = Some(result);
        let (state, message, error) =
            (managed.status.state, managed.status.message.clone(), managed.status.reason().unwrap_or_default());
        self.report(wall, id, state, &message, error, out);
    }
}
