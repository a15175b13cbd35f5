import assert from "node:assert/strict";
import { test } from "node:test";
import { withQuery } from "../../../lib/url";
import { logOptions, logQuery, selectionOf } from "./selection";

const selection = (search: string) => selectionOf((name) => new URLSearchParams(search).get(name) ?? "", 200);
const query = (search: string, resume?: number) =>
  decodeURIComponent(withQuery("", logQuery(selection(search), resume)));

test("a range or a search on the nodes reads whole logs, with those of removed tasks", () => {
  assert.equal(query("since=yesterday&q=ab&grep=a"), "?tail=200");
  assert.equal(query("tail=20&since=60&until=120"), "?tail=all&since=60&until=120&removedTasks=1");
  assert.equal(query("q=a.b&grep=a.b"), "?tail=all&grep=(?i)a\\.b&removedTasks=1");
  assert.deepEqual(logOptions(selection("until=60")), ["--until", "1970-01-01T00:01:00Z"]);
});

test("a reconnect stays within the range", () => {
  assert.equal(query("", 50), "?tail=10000&since=50");
  assert.equal(query("since=60&until=120", 50), query("since=60&until=120"));
});
