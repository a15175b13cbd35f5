import assert from "node:assert/strict";
import { test } from "node:test";
import type { ServiceSpec } from "../types";
import { isImageName, pinImage } from "./pin";
import { editService, restart, retryConflicts, scale, setVariable, type Edit } from "./spec";

const inspected = (spec: string) => `{"Version":{"Index":7},"Spec":${spec}}`;

test("an edit keeps unknown fields and 64-bit integers", () => {
  const spec = (replicas: number) =>
    `{"Mode":{"Replicated":{"Replicas":${replicas}}},"New":[9223372036854775807,-9223372036854775808,0.10000000149011612],` +
    `"Labels":{"a":"\\" 9223372036854775807 \\\\"}}`;
  assert.deepEqual(editService(inspected(spec(1)), scale(3)), { version: 7, body: spec(3) });
});

test("an edit drops the last canary, and keeps the object that says that extensions are known", () => {
  const { body } = editService(inspected(`{"TaskTemplate":{"ForceUpdate":4},"Swarm":{"Canary":{"Tasks":1}}}`), restart);
  assert.equal(body, `{"TaskTemplate":{"ForceUpdate":5},"Swarm":{}}`);
});

test("scaling sets a job's completions and rejects a global service", () => {
  const { body } = editService(inspected(`{"Mode":{"ReplicatedJob":{"TotalCompletions":1}}}`), scale(0));
  assert.equal(body, `{"Mode":{"ReplicatedJob":{"TotalCompletions":0}}}`);
  assert.throws(() => editService(inspected(`{"Mode":{"Global":{}}}`), scale(1)), /global/);
});

const edited = (ContainerSpec: object, edit: Edit) =>
  (JSON.parse(editService(inspected(JSON.stringify({ TaskTemplate: { ContainerSpec } })), edit).body) as ServiceSpec)
    .TaskTemplate;

test("a variable is replaced in place, added or removed", () => {
  const env = (name: string, value?: string) =>
    edited({ Env: ["A=1", "AB", "A=x=y"] }, setVariable(name, value)).ContainerSpec.Env;
  assert.deepEqual(env("A", "b=c"), ["A=b=c", "AB"]);
  assert.deepEqual(env("C", ""), ["A=1", "AB", "A=x=y", "C="]);
  assert.deepEqual(env("AB"), ["A=1", "A=x=y"]);
});

test("an image is pinned to its digest and platforms", async () => {
  const found = { Descriptor: { digest: "sha256:ab" }, Platforms: [{ os: "linux", architecture: "arm64" }] };
  const pinned = async (image: string) => edited({}, (await pinImage(image, "", () => Promise.resolve(found))).edit);
  assert.deepEqual(await pinned("host:5000/app"), {
    ContainerSpec: { Image: "host:5000/app:latest@sha256:ab" },
    Placement: { Platforms: [{ Architecture: "arm64", OS: "linux" }] },
  });
  assert.equal((await pinned("app@sha256:cd")).ContainerSpec.Image, "app@sha256:cd");
  assert.deepEqual(["[::1]:5000/a/b:1", "", "a b", "a/../b"].map(isImageName), [true, false, false, false]);
});

test("a failed look-up is an error only if the service runs a digest of that tag", async () => {
  const pin = (image: string) => pinImage(image, "app:1@sha256:ab", () => Promise.reject(new Error("refused")));
  await assert.rejects(pin("app:1"), /whether app:1 has changed: refused/);
  const { edit, warning } = await pin("app:2");
  assert.deepEqual([edited({}, edit), !!warning], [{ ContainerSpec: { Image: "app:2" } }, true]);
});

test("only version conflicts are retried, and not for ever", async () => {
  let calls = 0;
  const failing = (times: number, message: string) => {
    calls = 0;
    return retryConflicts(() => (++calls <= times ? Promise.reject(new Error(message)) : Promise.resolve(calls)));
  };
  assert.equal(await failing(2, "update out of sequence"), 3);
  await assert.rejects(failing(1, "no response from the manager"));
  assert.equal(calls, 1);
  await assert.rejects(failing(Infinity, "update out of sequence"));
  assert.equal(calls, 8);
});
