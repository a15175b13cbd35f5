// Edits of a service's spec that leave every other field exactly as the server sent it.
import type { Platform, ServiceDetails, ServiceSpec } from "../types";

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

export const setImage =
  (image: string, Platforms?: Platform[]): Edit =>
  ({ TaskTemplate }) => {
    TaskTemplate.ContainerSpec.Image = image;
    if (Platforms) TaskTemplate.Placement = { ...TaskTemplate.Placement, Platforms };
  };

export const variableName = (entry: string) => entry.replace(/=.*/s, "");

/** Removes the variable if there is no value. It keeps its position, so that setting the same value changes nothing. */
export const setVariable =
  (name: string, value: string | undefined): Edit =>
  ({ TaskTemplate: { ContainerSpec } }) => {
    const old = ContainerSpec.Env ?? [];
    const at = old.findIndex((entry) => variableName(entry) === name);
    ContainerSpec.Env = old.filter((entry) => variableName(entry) !== name);
    if (value !== undefined) ContainerSpec.Env.splice(at < 0 ? old.length : at, 0, `${name}=${value}`);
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
