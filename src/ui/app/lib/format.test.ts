import assert from "node:assert/strict";
import { test } from "node:test";
import { bytes, count, percent, relativeTime } from "./format";

test("sizes have at most three digits", () => {
  assert.deepEqual([0, 0.4, 999, 1023, 1536, 2 ** 30].map(bytes), [
    "0 B",
    "0 B",
    "999 B",
    "0.999 KiB",
    "1.5 KiB",
    "1 GiB",
  ]);
});

test("small percentages keep their decimals", () => {
  assert.deepEqual([0, 0.0012, 0.056, 0.5, 2.504].map(percent), ["0%", "0.12%", "5.6%", "50%", "250%"]);
});

test("relative times go both ways", () => {
  const times = [1000, -59_999, -7_200_000, 3 * 86_400_000];
  assert.deepEqual(
    times.map((time) => relativeTime(time, 0)),
    ["just now", "59s ago", "2h ago", "in 3d"],
  );
});

test("counts are grouped in thousands", () => {
  assert.deepEqual([0, 999, 1000, 1234567, 0.12345].map(count), ["0", "999", "1,000", "1,234,567", "0.12345"]);
});
