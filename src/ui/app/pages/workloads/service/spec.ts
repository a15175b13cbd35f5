// Edits of a service's spec that leave every other field exactly as the server sent it.
import type { ServiceDetails, ServiceSpec } from "../types";

export type Edit = (spec: ServiceSpec) => void;

export const scale =
  (replicas: number): Edit =>
  (spec) => {
    if (spec.Mode.Replicated) spec.Mode.Replicated.Replicas = replicas;
    else if (spec.Mode.ReplicatedJob) spec.Mode.ReplicatedJob.TotalCompletions = replicas;
    else throw new Error("a global service cannot be scaled");
  };

export const restart: Edit = ({ TaskTemplate }) => {
  TaskTemplate.ForceUpdate = (TaskTemplate.ForceUpdate ?? 0) + 1;
};

/** Takes the text of `GET /services/{id}`, and returns the version and the body for the update. */
export function editService(json: string, edit: Edit): { version: number; body: string } {
  // A double would round a 64-bit integer, such as an unlimited ulimit, so these travel as marked strings.
  const mark = `int${Math.random().toString(36).slice(2)}:`;
  const protect = (token: string) =>
    /^-?\d+$/.test(token) && !Number.isSafeInteger(Number(token)) ? `"${mark}${token}"` : token;
  const { Version, Spec } = JSON.parse(
    json.replace(/"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g, protect),
  ) as ServiceDetails;
  // A canary belongs to the update that asked for it. The server keeps one that is waiting.
  delete Spec.Swarm?.Canary;
  edit(Spec);
  return { version: Version.Index, body: JSON.stringify(Spec).replace(new RegExp(`"${mark}(-?\\d+)"`, "g"), "$1") };
}

const WRITE_TRIES = 8;

/** Repeats a read-modify-write while someone else wrote the service in between, as its own rollout does. */
export async function retryConflicts<T>(attempt: () => Promise<T>): Promise<T> {
  for (let tries = 1; ; tries++) {
    try {
      return await attempt();
    } catch (error) {
      if (tries === WRITE_TRIES || !(error instanceof Error && error.message.includes("out of sequence"))) throw error;
    }
  }
}
