// What the overview lists first.
import type { Problem, Task } from "../api/types";
import { groupBy, sortBy } from "./list";
import { hasFailed, isWaiting, taskReason } from "./status";

const URGENCY: Problem["Kind"][] = [
  "quorum",
  "manager",
  "node",
  "volume",
  "image",
  "service",
  "backup",
  "certificate",
  "store",
];

export function byUrgency(problems: readonly Problem[]): Problem[] {
  return sortBy(
    sortBy(problems, ({ Name }) => Name),
    ({ Kind }) => URGENCY.indexOf(Kind),
  );
}

/** Tasks of one service with the same reason. `task` stands for them. */
export interface TaskGroup {
  task: Task;
  size: number;
}

function group(tasks: Task[], order: (task: Task) => number): TaskGroup[] {
  const groups = groupBy(tasks, (task) => `${task.ServiceID} ${taskReason(task) || task.State}`);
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
