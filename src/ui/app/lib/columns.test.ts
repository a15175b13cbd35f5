import assert from "node:assert/strict";
import { test } from "node:test";
import { fitting, type Sized } from "./columns";

test("optional columns go until the names have room", () => {
  const columns: Sized[] = [
    {},
    { width: "50%" },
    { width: "100px", hide: "narrow" },
    { width: "80px", hide: "narrow" },
  ];
  const widths = (table: number) => fitting(columns, table).map(({ width }) => width);
  assert.deepEqual(widths(660), [undefined, "50%", "100px", "80px"]);
  assert.deepEqual(widths(659), [undefined, "50%", "100px"]);
  assert.deepEqual(widths(100), [undefined, "50%"]);
});
