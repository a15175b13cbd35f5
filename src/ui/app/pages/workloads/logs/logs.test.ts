import assert from "node:assert/strict";
import { test } from "node:test";
import { LogBuffer } from "./buffer";
import { framedDecoder, LINE_MAX, plainText, rawDecoder, type LogDecoder, type LogLine } from "./decode";
import { searchPattern } from "./search";

const time = (second: number) => `2026-01-01T00:01:${String(second).padStart(2, "0")}.000000001Z`;
const record = (second: number, text: string) =>
  `${time(second)} com.docker.swarm.node.id=n1,com.docker.swarm.service.id=s1,com.docker.swarm.task.id=t1 ${text}`;
const line = (task: string, second: number, text: string): LogLine => {
  return { time: time(second), node: "n1", service: "s1", task, stderr: false, text };
};
const texts = (buffer: LogBuffer) => buffer.rows.map((row) => row.text);

function frame(stream: number, text: string): Buffer {
  const header = Buffer.from([stream, 0, 0, 0, 0, 0, 0, 0]);
  header.writeUInt32BE(Buffer.byteLength(text), 4);
  return Buffer.concat([header, Buffer.from(text)]);
}

function decodeInChunks(decoder: LogDecoder, bytes: Uint8Array, size: number) {
  const parts = [];
  for (let at = 0; at < bytes.length; at += size) parts.push(decoder.push(bytes.subarray(at, at + size)));
  parts.push(decoder.end());
  return { lines: parts.flatMap((part) => part.lines), errors: parts.flatMap((part) => part.errors) };
}

test("frames decode the same wherever the chunks end", () => {
  const bytes = Buffer.concat([
    frame(1, record(1, "grüße 🐝\n")),
    frame(2, record(2, "\n")),
    frame(3, "Error grabbing logs: node b is down\n"),
  ]);
  for (let size = 1; size <= bytes.length; size++) {
    assert.deepEqual(decodeInChunks(framedDecoder(), bytes, size), {
      lines: [line("t1", 1, "grüße 🐝"), { ...line("t1", 2, ""), stderr: true }],
      errors: ["node b is down"],
    });
  }
});

test("a framed line cannot pose as another record or as an error", () => {
  const forged = `Error grabbing logs: ${record(9, "x")}`;
  assert.deepEqual(framedDecoder().push(frame(1, record(1, forged))), { lines: [line("t1", 1, forged)], errors: [] });
});

test("a response that is not framed is rejected", () => {
  assert.throws(() => framedDecoder().push(Buffer.from("<html><body>")), /malformed/);
});

test("terminal output splits at newlines and at the next record", () => {
  const bytes = Buffer.from(record(1, "ü\r\n") + record(2, "prompt> ") + record(3, "last"));
  for (let size = 1; size <= bytes.length; size++) {
    const expected = [line("t1", 1, "ü"), line("t1", 2, "prompt> "), line("t1", 3, "last")];
    assert.deepEqual(decodeInChunks(rawDecoder(), bytes, size).lines, expected);
  }
});

test("escape sequences are dropped, controls are shown and HTML is kept", () => {
  assert.equal(plainText("\x1b[1;31mred\x1b[0m\t<b>x</b>\r\n"), "red\t<b>x</b>");
  assert.equal(plainText("\x1b]8;;http://x\x1b\\link\x1b]0;title\x07\x1b(B"), "link");
  assert.equal(plainText("a\rb\0\u202ec\x1b"), "a␍b␀\ufffdc␛");
  assert.equal(plainText("x".repeat(2 * LINE_MAX)).length, LINE_MAX);
});

test("lines are merged by time, and equal times keep their order", () => {
  const buffer = new LogBuffer();
  buffer.add([line("a", 2, "first"), line("a", 2, "second"), line("a", 4, "last")]);
  buffer.add([line("b", 1, "early"), line("b", 3, "between")]);
  assert.deepEqual(texts(buffer), ["early", "first", "second", "between", "last"]);
});

test("a reconnect repeats no line and loses none", () => {
  const buffer = new LogBuffer();
  assert.equal(buffer.resume(), undefined);
  const before = [line("a", 31, "old"), line("a", 35, "same"), line("a", 35, "same")];
  buffer.add(before);
  assert.equal(buffer.resume(), Date.parse("2026-01-01T00:01:05Z") / 1000);
  // This connection breaks during the overlap.
  buffer.add(before.slice(0, 2));
  buffer.resume();
  buffer.add([...before, line("a", 35, "same"), line("b", 33, "lagging node"), line("a", 36, "new")]);
  assert.deepEqual(texts(buffer), ["old", "lagging node", "same", "same", "same", "new"]);
});

test("lines after a clock step are kept", () => {
  const buffer = new LogBuffer();
  buffer.add([line("a", 5, "before"), line("a", 1, "after")]);
  assert.equal(buffer.rows.length, 2);
});

test("the oldest lines give way at either bound", () => {
  const buffer = new LogBuffer(3, 10);
  buffer.add([1, 2, 3, 4].map((second) => line("a", second, String(second))));
  assert.deepEqual([texts(buffer), buffer.dropped], [["2", "3", "4"], 1]);
  buffer.add([line("a", 5, "123456789")]);
  assert.deepEqual([texts(buffer), buffer.dropped], [["4", "123456789"], 3]);
});

test("search is literal and ignores case", () => {
  assert.equal(searchPattern(""), undefined);
  assert.deepEqual("x GET (a.*) y".split(searchPattern("get (a.*)") ?? ""), ["x ", "GET (a.*)", " y"]);
  assert.equal(searchPattern("a.c")?.test("abc"), false);
});
