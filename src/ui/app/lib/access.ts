import type { Session } from "../api/types";

/** The access rule of a route, as in docs/api.md. `{ stack }` is "stack write" for an object of that stack, or of none. */
export type Need = "cluster read" | "cluster write" | "full" | "stack write" | { stack: string | undefined };

/** Why the server would refuse the session. This only informs the user; the server decides. */
export function refusal({ ReadOnly, Stacks }: Session, need: Need): string | undefined {
  if (ReadOnly && need !== "cluster read") return "Not allowed with a read-only token";
  if (!Stacks || need === "stack write") return undefined;
  if (typeof need === "object" && need.stack !== undefined && covers(Stacks, need.stack)) return undefined;
  return `Not allowed: this token is limited to ${Stacks.length === 1 ? "the stack" : "the stacks"} ${Stacks.join(", ")}`;
}

/** The `*` at the end of a pattern matches anything but an underscore. */
function covers(names: string[], stack: string): boolean {
  const matches = (start: string) => stack.startsWith(start) && /^[^_]+$/.test(stack.slice(start.length));
  return names.some((name) => (name.endsWith("*") ? matches(name.slice(0, -1)) : name === stack));
}
