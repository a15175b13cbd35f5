// Picks the task whose log is most likely to say why a service fails.
import type { Problem, Task } from "../../../api/types";
import { sortBy } from "../../../lib/list";
import { isWanted } from "../../../lib/status";

/** A problem is found a while after the failure that causes it. */
const LEAD_MS = 5 * 60_000;

export function suspectOf(problem: Problem, tasks: readonly Task[], now: number): Task | undefined {
  const newest = sortBy(tasks, ({ Since }) => -Since);
  const live = newest.filter(isWanted);
  return (
    newest.find(({ State, Since }) => State === "failed" && Since >= (problem.Since ?? now) - LEAD_MS) ??
    live.find(({ State, Ready }) => State === "starting" || (State === "running" && Ready === false)) ??
    live.find(({ State }) => State === "running" && problem.Kind === "route")
  );
}
