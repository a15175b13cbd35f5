import assert from "node:assert/strict";
import { test } from "node:test";
import { href, matchPath, path, withQuery } from "./url";

test("a name cannot change the path or the query", () => {
  const name = "a/../b?c#d %";
  assert.equal(path`/services/${name}/logs`, "/services/a%2F..%2Fb%3Fc%23d%20%25/logs");
  assert.deepEqual(matchPath("services/:name", href(["services", name])), [name]);
});

test("patterns match whole paths", () => {
  assert.deepEqual(matchPath("", "/ui/"), []);
  assert.deepEqual(matchPath("services/:name/:tab?", "/ui/services/web/"), ["web"]);
  assert.deepEqual(matchPath("services/:name/:tab?", "/ui/services/web/logs"), ["web", "logs"]);
  assert.deepEqual(matchPath("services/:name", "/ui/services/%zz"), ["%zz"]);
  for (const other of ["/ui/services", "/ui/nodes/web", "/ui/services/web/logs"]) {
    assert.equal(matchPath("services/:name", other), undefined);
  }
});

test("empty parameters are left out, and zero is not empty", () => {
  assert.equal(withQuery("/x", { a: "", b: undefined, c: false }), "/x");
  assert.equal(withQuery("/x?k=1", { a: 0, b: ["1", "&"] }), "/x?k=1&a=0&b=1&b=%26");
});
