import assert from "node:assert/strict";
import { test } from "node:test";
import type { Service, Task } from "../api/types";
import { failureGroups, waitingGroups } from "./attention";
import { serviceStatus, taskStatus } from "./status";

const task = (fields: Partial<Task>): Task => ({
  ID: "t",
  ServiceID: "s",
  State: "pending",
  Since: 0,
  CreatedAt: 0,
  SpecVersion: 1,
  ...fields,
});

test("a task is green only when it is up", () => {
  const cases: [Partial<Task>, string][] = [
    [{ State: "running", Up: true }, "running"],
    [{ State: "running" }, "not ready"],
    [{ State: "running", Health: "unhealthy" }, "unhealthy"],
    [{ State: "running", Up: true, Desired: "shutdown" }, "stopping"],
    [{ State: "ready", Desired: "ready" }, "waiting"],
    [{ State: "failed", Desired: "shutdown" }, "failed"],
  ];
  for (const [fields, state] of cases) assert.equal(taskStatus(task(fields)).state, state);
});

test("a service shows the manager's verdict", () => {
  const UpdateStatus = { State: "updating", StartedAt: "", Message: "" } as const;
  const cases: [Partial<Service>, string][] = [
    [{ State: "ready" }, "healthy"],
    [{ State: "ready", RouteFault: "no certificate" }, "unreachable"],
    [{ State: "working", Up: 0 }, "starting"],
    [{ State: "blocked", Up: 0 }, "waiting"],
    [{ State: "blocked", Up: 1, Late: true }, "degraded"],
    [{ State: "working", Up: 1, UpdateStatus }, "updating"],
    [{ State: "failing", Up: 0, UpdateStatus }, "down"],
    [{ State: "working", UpdateStatus: { ...UpdateStatus, Canary: { Tasks: 1 } } }, "canary"],
    [{ State: "idle", Up: 0, Desired: 0, Asleep: true }, "asleep"],
    [{ State: "completed", Up: 0 }, "completed"],
    [{ State: "failed", Up: 0 }, "failed"],
    [{ State: "failed", UpdateStatus: { ...UpdateStatus, State: "paused" } }, "update paused"],
  ];
  for (const [fields, state] of cases) {
    assert.equal(serviceStatus({ Mode: "replicated", Up: 2, Desired: 2, ...fields } as Service).state, state);
  }
});

test("tasks are grouped by service and reason", () => {
  const tasks = [
    task({ ID: "a", Reason: "no GPU", Since: 5 }),
    task({ ID: "b", Reason: "no GPU", Since: 3 }),
    task({ ID: "c", Reason: "no memory", Since: 1 }),
    task({ ID: "d", Reason: "no GPU", Since: 9, ServiceID: "other" }),
    task({ ID: "unwanted", Desired: "shutdown" }),
    task({ ID: "running", State: "running" }),
    ...[1, 7, 8].map((Since) => task({ ID: `failed${Since}`, State: "failed", Since })),
  ];
  const summary = (groups: ReturnType<typeof waitingGroups>) => groups.map((group) => `${group.task.ID}:${group.size}`);
  assert.deepEqual(summary(waitingGroups(tasks)), ["c:1", "b:2", "d:1"]);
  assert.deepEqual(summary(failureGroups(tasks, 2)), ["failed8:2"]);
});
