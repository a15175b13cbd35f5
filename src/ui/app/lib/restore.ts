// What a restore is doing.
import type { RestoredStack } from "../api/types";
import { bytes } from "./format";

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
