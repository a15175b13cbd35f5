// The stack files that are being edited. They outlive a visit to another page, but not the tab or the session.
import { effect, signal } from "@preact/signals";
import { session } from "../../../state/session";

/** Never stored in the browser or put in the URL: the file and the variables may hold secrets. */
export interface Draft {
  File: string;
  EnvFile: string;
  Prune: boolean;
  ResolveImage: string;
  Dialect: string;
  Keep: boolean;
}

/** `Base` is the stored file that the edit of `File` began with. */
export type Edits = Partial<Draft> & { Base?: string };

const byStack = signal<ReadonlyMap<string, Edits>>(new Map());

export const editsOf = (stack: string): Edits | undefined => byStack.value.get(stack);

export function setEdits(stack: string, edits: Edits | undefined) {
  const next = new Map(byStack.peek());
  if (edits) next.set(stack, edits);
  else next.delete(stack);
  byStack.value = next;
}

effect(() => {
  if (session.value?.Authenticated === false) byStack.value = new Map();
});

addEventListener("beforeunload", (event) => {
  if ([...byStack.peek().values()].some((edits) => edits.File)) event.preventDefault();
});
