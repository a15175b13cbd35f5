// What the rows of the stream mean to an operator.
import type { Assessed, Node, Service, Task } from "../api/types";
import { problemTone } from "./problems";
import { stateTone, type Tone } from "./tone";

export interface Status {
  state: string;
  tone: Tone;
}

const ENDED = new Set(["complete", "shutdown", "failed", "rejected", "remove", "orphaned"]);

export const hasEnded = (task: Task) => ENDED.has(task.State);
export const hasFailed = (task: Task) => task.State === "failed" || task.State === "rejected";
/** The cluster wants it to run, now or after a restart delay. */
export const isWanted = (task: Task) => !hasEnded(task) && !["shutdown", "remove"].includes(task.Desired ?? "");
export const isWaiting = (task: Task) => isWanted(task) && task.State !== "running";
export const isJob = (service: Service) => service.Mode.endsWith("-job");

export function taskStatus(task: Task): Status {
  if (hasEnded(task)) return { state: task.State, tone: stateTone(task.State) };
  if (!isWanted(task)) return { state: "stopping", tone: "neutral" };
  if (task.State === "running") {
    if (task.Health === "unhealthy") return { state: "unhealthy", tone: "bad" };
    return task.Up || task.Iteration !== undefined
      ? { state: "running", tone: "ok" }
      : { state: "not ready", tone: "warn" };
  }
  // Docker's state "ready" means "prepared, and not started yet".
  if (task.State === "ready") return { state: "waiting", tone: "warn" };
  return { state: task.State, tone: task.State === "pending" ? "warn" : "info" };
}

/** Why a task waits or failed, or "". */
export function taskReason({ Reason = "", OOMKilled }: Task): string {
  if (!OOMKilled || /memory|OOM/i.test(Reason)) return Reason;
  return Reason ? `out of memory: ${Reason}` : "out of memory";
}

/** An object never looks better than its worst problem. */
function withProblem({ Stale, Problem }: Assessed, own: Status): Status {
  if (Stale) return { state: "unknown", tone: "warn" };
  if (!Problem || severity(own.tone) <= severity(problemTone(Problem))) return own;
  const state = Problem.Severity === "critical" ? "failing" : Problem.Severity;
  return { state: Problem.Recovering ? "recovering" : state, tone: problemTone(Problem) };
}

export const serviceStatus = (service: Service) => withProblem(service, ownServiceStatus(service));
export const nodeStatus = (node: Node) => withProblem(node, ownNodeStatus(node));

function ownServiceStatus(service: Service): Status {
  const update = service.UpdateStatus;
  if (isJob(service)) return jobStatus(service);
  if (service.Up === 0 && service.Desired > 0) return { state: "down", tone: "bad" };
  if (update?.State === "paused" || update?.State === "rollback_paused")
    return { state: "update paused", tone: "warn" };
  if (update?.State === "rollback_started") return { state: "rolling back", tone: "info" };
  if (update?.State === "updating") return { state: update.Canary ? "canary" : "updating", tone: "info" };
  if (service.Up < service.Desired) return { state: "degraded", tone: "warn" };
  if (service.Desired === 0) return { state: service.Asleep ? "asleep" : "stopped", tone: "neutral" };
  return { state: "healthy", tone: "ok" };
}

function jobStatus({ Schedule, ScheduleStatus, Completed = 0, Desired, Up, Reason }: Service): Status {
  if (Schedule && !ScheduleStatus?.Active.length) {
    if (ScheduleStatus?.Ended[0]?.State === "failed") return { state: "failed", tone: "bad" };
    return { state: ScheduleStatus?.NextRun ? "scheduled" : "stopped", tone: "neutral" };
  }
  if (Up === 0 && Completed >= Desired) return { state: "completed", tone: "neutral" };
  if (Up > 0) return { state: "running", tone: "info" };
  return { state: "incomplete", tone: Reason ? "warn" : "neutral" };
}

function ownNodeStatus(node: Node): Status {
  if (node.State !== "ready") return { state: node.State, tone: stateTone(node.State) };
  if (node.Suspected) return { state: "unreachable", tone: "bad" };
  return node.Conditions ? { state: "degraded", tone: "warn" } : { state: "ready", tone: "ok" };
}

/** Sorts the worst first. */
export const severity = (tone: Tone) => ["bad", "warn", "info", "ok", "neutral"].indexOf(tone);
