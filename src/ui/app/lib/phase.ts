// Groups the phases that the server gives to tasks.
import type { Task } from "../api/types";

export const hasFailed = (task: Task): boolean => task.Phase === "failed";
export const hasEnded = (task: Task): boolean => task.Phase === "ended" || hasFailed(task);
export const isRunning = (task: Task): boolean => task.Phase === "running";
/** The work of a lost task waits too, for its node or for a replacement. */
export const isWaiting = (task: Task): boolean => task.Phase === "waiting" || (task.Phase === "lost" && !task.Desired);
