import assert from "node:assert/strict";
import { test } from "node:test";
import { matches, rank, sortBy, visibleRange } from "./list";

test("every word of a filter must occur, as text", () => {
  assert.ok(matches("WEB  host1 ", "shop_web", undefined, "host1"));
  assert.ok(!matches("web host2", "shop_web", "host1"));
  assert.ok(!matches(".*", "shop_web"));
});

test("sorting is numeric and stable in both directions", () => {
  assert.deepEqual(sortBy(["web.10", "web.2"], String), ["web.2", "web.10"]);
  assert.deepEqual(
    sortBy(["b", "a", "cc"], (name) => name.length, true),
    ["cc", "b", "a"],
  );
});

test("search puts exact names first, then prefixes", () => {
  assert.deepEqual(rank(["a_web", "webhooks", "db", "Web"], "web", String), ["Web", "webhooks", "a_web"]);
});

test("the rendered rows cover the viewport and little more", () => {
  for (let top = 2000; top > -420_000; top -= 977) {
    const [start, end] = visibleRange(top, 900, 40, 10_000);
    assert.ok(start >= 0 && start <= end && end <= 10_000 && end - start <= 40);
    assert.ok(start === 0 || top + start * 40 <= 0);
    assert.ok(end === 10_000 || top + end * 40 >= 900);
  }
});
