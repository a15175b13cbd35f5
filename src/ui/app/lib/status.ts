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

export const serviceStatus = (service: Service) => withProblem(service, describeService(service));
export const nodeStatus = (node: Node) => withProblem(node, ownNodeStatus(node));

/** The label and colour of the manager's verdict. */
function describeService(service: Service): Status {
  const { State, Late, Up, RouteFault, UpdateStatus: update } = service;
  const underWay = (otherwise: string): Status => {
    if (update?.State === "rollback_started") return { state: "rolling back", tone: "info" };
    return { state: update?.State === "updating" ? (update.Canary ? "canary" : "updating") : otherwise, tone: "info" };
  };
  const short: Status = Up > 0 ? { state: "degraded", tone: "warn" } : { state: "down", tone: "bad" };
  switch (State) {
    case "working":
      return Late ? short : underWay(Up > 0 && isJob(service) ? "running" : "starting");
    case "blocked":
      return Late ? short : underWay("waiting");
    case "failing":
      return isJob(service) ? { state: "failing", tone: "warn" } : short;
    case "watching":
    case "ready":
    case "rolled-back":
      if (RouteFault) return { state: "unreachable", tone: "bad" };
      return State === "watching" ? underWay("starting") : { state: "healthy", tone: "ok" };
    case "failed":
      if (Up > 0 && update?.State.endsWith("paused")) return { state: "update paused", tone: "warn" };
      return Up > 0 ? short : { state: "failed", tone: "bad" };
    case "scheduled":
      return scheduleStatus(service);
    case "idle":
      return { state: service.Asleep ? "asleep" : "stopped", tone: "neutral" };
    case "canary":
      return { state: State, tone: "info" };
    case "completed":
    case "paused":
    case "stopped":
      return { state: State, tone: "neutral" };
  }
}

function scheduleStatus({ ScheduleStatus }: Service): Status {
  if (ScheduleStatus?.Active.length) return { state: "running", tone: "info" };
  if (ScheduleStatus?.Ended[0]?.State === "failed") return { state: "failed", tone: "bad" };
  return { state: ScheduleStatus?.NextRun ? "scheduled" : "stopped", tone: "neutral" };
}

function ownNodeStatus(node: Node): Status {
  if (node.State !== "ready") return { state: node.State, tone: stateTone(node.State) };
  if (node.Suspected) return { state: "unreachable", tone: "bad" };
  return node.Conditions ? { state: "degraded", tone: "warn" } : { state: "ready", tone: "ok" };
}

/** Sorts the worst first. */
export const severity = (tone: Tone) => ["bad", "warn", "info", "ok", "neutral"].indexOf(tone);
