import assert from "node:assert/strict";
import { test } from "node:test";
import type { DryRun } from "../../../api/types";
import type { ServiceSpec, StackRevision } from "../types";
import { diffSpecs, planChanges, serviceChanges, stackChanges, summary } from "./changes";
import { fieldsOf, goDuration } from "./fields";
import { diffText } from "./text";

const spec = (container: object = {}, rest: object = {}, Name = "web"): ServiceSpec => ({
  Name,
  Mode: { Replicated: { Replicas: 2 } },
  TaskTemplate: { ContainerSpec: { Image: "web:1", ...container } },
  ...rest,
});
const lines = (before: object, after: object) =>
  diffSpecs(before, after).map(({ name, before, after }) => `${name}: ${before?.text ?? "∅"} > ${after?.text ?? "∅"}`);
const noName = () => undefined;

test("fields have short names and readable values, also those that the page does not know", () => {
  const container = { Args: ["-c", "echo $A"], StopGracePeriod: 90e9, Labels: { a: "c" }, ShmSize: 2 ** 26 };
  const rest = { Labels: { a: "s" }, EndpointSpec: { Mode: "vip" }, Swarm: { Future: { Depth: 1 } } };
  assert.deepEqual(
    Object.fromEntries(Array.from(fieldsOf(spec(container, rest)), ([name, { text }]) => [name, text])),
    {
      Mode: "replicated",
      Replicas: "2",
      Image: "web:1",
      Args: "-c 'echo $A'",
      StopGracePeriod: "1m30s",
      ShmSize: "64 MiB",
      "ContainerLabels.a": "c",
      "Labels.a": "s",
      EndpointMode: "vip",
      "Future.Depth": "1",
    },
  );
  assert.deepEqual([0, 5e8, 3600e9, -1].map(goDuration), ["0s", "500ms", "1h", "never"]);
});

test("every place that can hold a password is marked", () => {
  const volume = { Target: "/d", VolumeOptions: { DriverConfig: { Options: { o: "password=hunter2" } } } };
  const fields = fieldsOf({
    TaskTemplate: {
      ContainerSpec: { Image: "web", Env: ["A=hunter2=x"], Mounts: [volume] },
      LogDriver: { Options: { "loki-url": "https://u:hunter2@logs" } },
    },
    Swarm: { PostStart: [{ Command: ["x"], Env: ["B=hunter2"] }] },
  });
  assert.equal(fields.size, 5);
  for (const [name, { text, sensitive }] of fields) {
    assert.equal(sensitive, text.includes("hunter2"), name);
    assert.doesNotMatch(name, /hunter2/);
  }
});

test("list items are matched by identity, and the image comes first", () => {
  const mount = (Target: string) => ({ Type: "tmpfs", Target });
  const before = spec({ Env: ["A=1", "B=2"], Mounts: [mount("/b")] });
  const after = spec({ Image: "web:2", Env: ["B=3", "C="], Mounts: [mount("/a"), mount("/b")] });
  const expected = [
    "Image: web:1 > web:2",
    "Env.A: 1 > ∅",
    "Env.B: 2 > 3",
    "Env.C: ∅ > ",
    "Mounts[/a]: ∅ > Type=tmpfs",
  ];
  assert.deepEqual(lines(before, after), expected);
});

test("changes that rounding or an empty list would hide are found", () => {
  assert.equal(lines({ MemoryBytes: 2 ** 30 }, { MemoryBytes: 2 ** 30 + 1 }).length, 1);
  assert.deepEqual(lines({}, { Swarm: { Policy: { Allow: [] } } }), ["Policy.Allow: ∅ > nothing"]);
  const port = (PublishedPort: number) => ({ TargetPort: 80, Protocol: "tcp", PublishedPort });
  assert.deepEqual(lines({ Ports: [port(1)] }, { Ports: [port(1), port(2)] }), [
    "Ports[80/tcp] (2): ∅ > PublishedPort=2",
  ]);
  assert.deepEqual(lines({}, { Swarm: { Canary: { Tasks: 1 } } }), []);
});

test("a plan leaves out what stays as it is, and names networks that it creates", () => {
  const Objects: DryRun["Objects"] = [
    { Action: "update", Kind: "stack", ID: "k", Name: "shop" },
    { Action: "create", Kind: "network", ID: "n1", Name: "back" },
    { Action: "update", Kind: "service", ID: "a", Name: "same", Before: spec(), After: spec() },
    { Action: "update", Kind: "service", ID: "b", Name: "web", Before: {}, After: { Networks: [{ Target: "n1" }] } },
    { Action: "update", Kind: "secret", ID: "c", Name: "key", Before: {}, After: {}, ContentChanged: true },
  ];
  const changes = planChanges({ Objects, Tasks: [], Services: [], Whole: true }, noName);
  assert.equal(summary(changes), "+back, web, key");
  assert.equal(summary(changes.slice(1, 2)), "web: Networks[back]");
});

test("revisions differ by objects, fields and content versions", () => {
  const revision = (Services: ServiceSpec[], ContentVersion: number): StackRevision => {
    return {
      Revision: 1,
      WrittenAt: "",
      Services,
      Networks: [],
      Secrets: [],
      Configs: [{ Name: "c", ContentVersion }],
    };
  };
  const before = revision([spec(), spec({}, {}, "old")], 1);
  const changes = stackChanges(before, revision([spec({ Image: "web:2" }), spec({}, {}, "new")], 2), noName);
  assert.equal(summary(changes), "web, +new, c, −old");
  assert.deepEqual(changes[2]?.content, [1, 2]);
  assert.equal(summary(stackChanges(before, before, noName)), "No changes");

  const version = (Version: number) => ({
    Revision: 1,
    WrittenAt: "",
    Spec: spec(),
    Contents: [{ Secret: "s", Version }],
  });
  assert.equal(summary(serviceChanges(version(1), version(2), noName)), "s");
  assert.equal(summary(serviceChanges(undefined, version(1), noName)), "+web");
});

test("a text diff shows changed lines with their context", () => {
  const show = (before: string, after: string) =>
    diffText(before.replaceAll(" ", "\n"), after.replaceAll(" ", "\n")).map(({ sign, text }) => (sign + text).trim());
  assert.deepEqual(show("1 2 3 4 5 a 6 b", "1 2 3 4 5 6 c b"), ["…", "3", "4", "5", "-a", "6", "+c", "b"]);
  assert.deepEqual(show("a a", "a a a"), ["a", "a", "+a"]);
  const large = (prefix: string) => Array.from({ length: 3000 }, (_, line) => prefix + String(line)).join("\n");
  assert.equal(diffText(large("a"), large("b")).length, 6000);
});
