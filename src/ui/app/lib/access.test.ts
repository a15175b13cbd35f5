import assert from "node:assert/strict";
import { test } from "node:test";
import { refusal, type Need } from "./access";

test("the rules are those of docs/api.md", () => {
  const needs: Need[] = [
    "cluster read",
    "cluster write",
    "full",
    "stack write",
    { stack: "shop" },
    { stack: "blog" },
    { stack: undefined },
  ];
  const allowed = (ReadOnly: boolean, Stacks: string[] | null) =>
    needs.filter((need) => !refusal({ Authenticated: true, Login: "token", ReadOnly, Stacks }, need));
  assert.deepEqual(allowed(false, null), needs);
  assert.deepEqual(allowed(true, null), ["cluster read"]);
  assert.deepEqual(allowed(false, ["shop"]), ["stack write", { stack: "shop" }]);
  assert.deepEqual(allowed(true, ["shop"]), []);
});
