// The colours of the server's verdicts, and of the plain states that have no verdict.
import type { Status, Tone } from "../api/types";

export type { Tone };

/** Sorts the worst first. */
export const severity = ({ Status }: { Status: Status }): number =>
  ["bad", "warn", "info", "ok", "neutral"].indexOf(Status.Tone);

const STATES: [Tone, string][] = [
  ["ok", "running ready active reachable healthy valid succeeded success completed current ok"],
  ["info", "new allocated assigned accepted preparing starting updating canary"],
  ["warn", "pending waiting degraded paused pause drain draining drained unknown denied disconnected"],
  ["warn", "rollback_started rollback_paused rollback_completed"],
  ["bad", "failed failure rejected orphaned down unreachable unhealthy expired missing"],
];
const tones = new Map(STATES.flatMap(([tone, states]) => states.split(" ").map((state) => [state, tone] as const)));

export const stateTone = (state: string): Tone => tones.get(state) ?? "neutral";
