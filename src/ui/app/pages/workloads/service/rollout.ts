// How far an update or rollback has come, slot by slot.
import type { Service, Task, UpdateStatus } from "../../../api/types";
import { groupBy, sortBy } from "../../../lib/list";
import { hasFailed, isWanted } from "../../../lib/status";
import type { Tone } from "../../../lib/tone";

export const SLOT_STATES = ["updated", "starting", "failed", "old"] as const;
export type SlotState = (typeof SLOT_STATES)[number];

export interface Rollout {
  title: string;
  tone: Tone;
  message: string;
  startedAt: string;
  /** Each with the task that decides its state. */
  slots: { state: SlotState; task: Task }[];
  canPromote: boolean;
  /** False during a rollback, where it would lead back to the version that is being left. */
  canRollBack: boolean;
}

function heading({ State, Canary }: UpdateStatus): [string, Tone] | undefined {
  if (State === "paused") return ["Update paused", "bad"];
  if (State === "rollback_paused") return ["Rollback paused", "bad"];
  if (State === "rollback_started") return ["Rolling back", "warn"];
  if (State !== "updating") return undefined;
  if (!Canary) return ["Updating", "info"];
  return [Canary.Since ? "Canary awaits promotion" : "Starting the canary", "info"];
}

/** Nothing unless a rollout is under way or paused. */
export function rolloutOf(service: Service, tasks: readonly Task[]): Rollout | undefined {
  const status = service.UpdateStatus;
  const named = status && heading(status);
  if (!named) return undefined;
  const started = Date.parse(status.StartedAt);
  const slot = (own: Task[]) => {
    const wanted = own.filter(isWanted);
    const fresh = wanted.filter((task) => !task.Outdated);
    const deciding: Record<SlotState, Task | undefined> = {
      updated: fresh.find((task) => task.Up),
      failed: own.find((task) => hasFailed(task) && task.UpToDate && task.Since >= started),
      starting: fresh[0],
      old: wanted[0],
    };
    for (const state of ["updated", "failed", "starting", "old"] as const) {
      const task = deciding[state];
      if (task) return [{ state, task }];
    }
    return [];
  };
  const bySlot = sortBy(
    groupBy(tasks, (task) => task.Slot ?? task.NodeID ?? ""),
    ([key]) => key,
  );
  return {
    title: named[0],
    tone: named[1],
    // The rest of a canary's message names the commands that the buttons stand for.
    message: status.Canary && status.State === "updating" ? canaryMessage(status.Message) : status.Message,
    startedAt: status.StartedAt,
    slots: bySlot.flatMap(([, own]) => slot(own)),
    canPromote: status.State === "updating" && status.Canary !== undefined,
    canRollBack: !status.State.startsWith("rollback"),
  };
}

function canaryMessage(message: string): string {
  const analysis = /; analysing (.*)/.exec(message)?.[1];
  if (analysis) return `The analysis is at ${analysis}.`;
  const automatic = /waiting for (\w+), /.exec(message)?.[1];
  return automatic ? `It is promoted automatically once it has been up for ${automatic}.` : "";
}
