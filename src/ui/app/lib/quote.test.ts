import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";
import { commandLine, quote } from "./quote";

test("ordinary arguments stay as they are", () => {
  assert.equal(
    commandLine(["swarm", "service", "scale", "shop_web=3", "--to", "a/b:1"]),
    "swarm service scale shop_web=3 --to a/b:1",
  );
});

test("bash reads back every argument", () => {
  const characters = Array.from({ length: 127 }, (_, code) => String.fromCharCode(code + 1));
  const words = ["", "it's", "$(echo x)", "`echo x`", "~", "{a,b}", "é 😀", "a\\n'\n7", "\u202eabc", ...characters];
  const output = execFileSync("bash", ["-c", commandLine(["printf", "%s\\0", ...words])], { encoding: "utf8" });
  assert.deepEqual(output.split("\0").slice(0, -1), words);
});

test("invisible characters are spelled out", () => {
  assert.equal(quote("a\nb\u202e"), "$'a\\012b\\342\\200\\256'");
});
