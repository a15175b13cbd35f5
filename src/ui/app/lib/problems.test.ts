import assert from "node:assert/strict";
import { test } from "node:test";
import type { Node, Problem, Service } from "../api/types";
import { assess, byUrgency, isOfNode, isOfService } from "./problems";
import { nodeStatus, serviceStatus } from "./status";

const problem = (Kind: string, Name: string, Severity: Problem["Severity"], rest?: Partial<Problem>) =>
  ({ Kind, Name, Severity, ...rest }) as Problem;
const PROBLEMS = byUrgency([
  problem("service", "old", "critical", { Recovering: true }),
  problem("service", "web", "warning"),
  problem("route", "web", "critical", { MutedUntil: 1 }),
  problem("from a later release", "x", "critical"),
  problem("node", "db", "critical"),
]);

test("problems are ordered by severity, then causes first, and recovering ones last", () => {
  assert.deepEqual(
    PROBLEMS.map(({ Kind, Name }) => `${Kind}/${Name}`),
    ["node/db", "route/web", "from a later release/x", "service/web", "service/old"],
  );
});

test("an object is not healthy while it has a problem, or without a quorum", () => {
  const services = new Map(
    ["web", "db", "old"].map((Name) => [Name, { Name, Mode: "global", State: "ready", Up: 1, Desired: 1 } as Service]),
  );
  const nodes = new Map(["web", "db"].map((Name) => [Name, { Name, State: "ready" } as Node]));
  const states = (quorum: boolean) =>
    [
      ...Array.from(assess(services, PROBLEMS.filter(isOfService), quorum).values(), serviceStatus),
      ...Array.from(assess(nodes, PROBLEMS.filter(isOfNode), quorum).values(), nodeStatus),
    ].map(({ state }) => state);
  assert.deepEqual(states(true), ["failing", "healthy", "recovering", "ready", "failing"]);
  assert.deepEqual(new Set(states(false)), new Set(["unknown"]));
});
