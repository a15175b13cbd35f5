import assert from "node:assert/strict";
import { test } from "node:test";
import { base64 } from "./base64";

test("text is encoded as UTF-8, at the size of the largest secret too", () => {
  for (const text of ["pä€🔑\n", "x".repeat(500_000)]) assert.equal(base64(text), Buffer.from(text).toString("base64"));
});
