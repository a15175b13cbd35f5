// The API's `Restore`, and what it is doing.
import { bytes } from "./format";

export interface RestoredStack {
  Name: string;
  Step: "queued" | "downloading" | "stopping" | "installing" | "starting" | "done" | "failed";
  Volumes: { Name: string; Time: string; Size: number; Downloaded: number }[];
  Reruns: string[];
  Waiting: string[];
  IsLeftStopped: boolean;
}

export interface Restore {
  ID: number;
  Request: { Stack: string };
  State: "planning" | "running" | "succeeded" | "failed";
  Started: string;
  Stacks: RestoredStack[];
  Warnings: string[];
  Errors: string[];
}

export function describeStep(stack: RestoredStack, errors: string[]): string {
  const total = (key: "Size" | "Downloaded") => bytes(stack.Volumes.reduce((sum, volume) => sum + volume[key], 0));
  const steps: Record<RestoredStack["Step"], string> = {
    queued: "Waiting for its turn.",
    downloading: `Downloaded ${total("Downloaded")} of ${total("Size")}. The services still run.`,
    stopping: "Stopping the services.",
    installing: "Putting the volumes in place.",
    starting: `Starting ${stack.Waiting.join("; ") || "the services"}.`,
    done: "The data is back and the services run.",
    failed: `It failed: ${errors.join("; ")}.${stack.IsLeftStopped ? " The services stay stopped." : ""}`,
  };
  return steps[stack.Step];
}
