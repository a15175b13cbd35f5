import assert from "node:assert/strict";
import { test } from "node:test";
import { lines } from "./lines";

test("lines survive any chunking, and a line that is cut off is dropped", async () => {
  const data = new TextEncoder().encode('{"a":"é😀"}\n\nsecond\n{"cut');
  for (let size = 1; size <= data.length; size++) {
    const body = new ReadableStream<Uint8Array>({
      start(controller) {
        for (let at = 0; at < data.length; at += size) controller.enqueue(data.slice(at, at + size));
        controller.close();
      },
    });
    const read = [];
    for await (const line of lines(body)) read.push(line);
    assert.deepEqual(read, ['{"a":"é😀"}', "second"]);
  }
});
