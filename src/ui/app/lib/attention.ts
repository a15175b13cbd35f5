// Groups the waiting and the failed tasks for the overview.
import type { Task } from "../api/types";
import { groupBy, sortBy } from "./list";
import { hasFailed, isWaiting } from "./phase";

/** Tasks of one service with the same reason. `task` stands for them. */
export interface TaskGroup {
  task: Task;
  size: number;
}

function group(tasks: Task[], order: (task: Task) => number): TaskGroup[] {
  const groups = groupBy(tasks, (task) => `${task.ServiceID} ${task.Reason ?? task.State}`);
  const first = (members: Task[]) => members.reduce((a, b) => (order(b) < order(a) ? b : a));
  return sortBy(
    Array.from(groups.values(), (members) => ({ task: first(members), size: members.length })),
    ({ task }) => order(task),
  );
}

/** The longest wait first. */
export const waitingGroups = (tasks: readonly Task[]) => group(tasks.filter(isWaiting), ({ Since }) => Since);

/** The failures after `since`, the latest first. */
export function failureGroups(tasks: readonly Task[], since: number): TaskGroup[] {
  return group(
    tasks.filter((task) => hasFailed(task) && task.Since > since),
    ({ Since }) => -Since,
  );
}
