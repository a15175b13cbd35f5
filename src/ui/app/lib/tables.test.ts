import assert from "node:assert/strict";
import { test } from "node:test";
import type { Problem, Stack } from "../api/types";
import { applyLine, MAX_EVENTS, mergeEvents, NO_TABLES } from "./tables";

const stack = (ID: string, Revision = 1) => ({ ID, Name: ID, Revision }) as Stack;
const Problems = [{ ID: "p", Kind: "node", Name: "host1" } as Problem];
const first = applyLine(NO_TABLES, { Type: "snapshot", Now: 0, Stacks: [stack("a"), stack("b")], Problems });

test("a delta changes only the rows that it names", () => {
  const next = applyLine(first, {
    Type: "delta",
    Now: 1,
    Stacks: [stack("b", 2), stack("c")],
    Removed: { Stacks: ["a"] },
  });
  assert.deepEqual([...next.Stacks.values()], [stack("b", 2), stack("c")]);
  assert.equal(next.Problems, first.Problems);
  assert.deepEqual([...first.Stacks.keys()], ["a", "b"]);
});

test("a snapshot drops what was removed while disconnected", () => {
  const next = applyLine(first, { Type: "snapshot", Now: 1, Stacks: [stack("b")] });
  assert.deepEqual([[...next.Stacks.keys()], next.Problems.size], [["b"], 0]);
});

test("events are unique, newest first and bounded", () => {
  const event = (timeNano: number) => ({ Type: "service", Action: "update", Actor: { ID: "s" }, timeNano });
  assert.deepEqual(mergeEvents([3, 1].map(event), [1, 2, 3, 4].map(event)), [4, 3, 2, 1].map(event));
  const many = mergeEvents(
    [],
    Array.from({ length: MAX_EVENTS + 5 }, (_, time) => event(time)),
  );
  assert.deepEqual([many.length, many.at(-1)], [MAX_EVENTS, event(5)]);
});

test("health checks do not push other events out", () => {
  const start = { Type: "container", Action: "start", Actor: { ID: "c" }, timeNano: 0 };
  const Actor = { ID: "c", Attributes: { "swarm.healthcheck": "" } };
  const checks = Array.from({ length: MAX_EVENTS }, (_, time) => ({ ...start, Actor, timeNano: time + 1 }));
  const merged = mergeEvents([start], checks);
  assert.deepEqual([merged.length < MAX_EVENTS, merged.at(-1)], [true, start]);
});
