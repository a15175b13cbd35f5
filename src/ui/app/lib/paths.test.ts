import assert from "node:assert/strict";
import { test } from "node:test";
import { describePath } from "./paths";

test("a path names its relay, and shows only what was measured", () => {
  const relay = { NodeID: "a", Name: "hub", RoundTrip: 0, PathMTU: 1420 };
  const far = { NodeID: "b", Name: "edge", Relay: "a", RoundTrip: 41e6 };
  const described = [relay, far, { ...far, Silent: true }].map((peer) => describePath(peer, [relay, far]));
  assert.deepEqual(described, ["Direct, <1 ms, MTU 1420", "Relayed by hub, 41 ms", "No path"]);
});
