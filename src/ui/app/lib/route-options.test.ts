import assert from "node:assert/strict";
import { test } from "node:test";
import { proxySettings, routeOptions } from "./route-options";

test("only what is set is shown, and no header's value", () => {
  assert.deepEqual([routeOptions({ Host: "a.example" }), proxySettings()], [[], []]);
  assert.deepEqual(routeOptions({ Compress: true, Timeout: 3e11, RequestHeaders: { Authorization: "Bearer x" } }), [
    ["timeout", "300 s"],
    ["compress"],
    ["request headers", "Authorization"],
  ]);
  assert.deepEqual(proxySettings({ HTTPPort: 8080, HealthPath: "/up" }), ["Ports 8080 and 443", "Health path: /up"]);
});
