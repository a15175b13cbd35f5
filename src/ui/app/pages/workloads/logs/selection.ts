// Which lines the server is asked for, as a query and as command line options.
import type { Query } from "../../../lib/url";
import { LINES_MAX } from "./buffer";
import { escapeRegex } from "./search";

export interface Selection {
  /** Lines of each task. The server applies it before the rest, so a range or a search needs "all". */
  tail: number | "all";
  /** Unix seconds. */
  since?: number;
  until?: number;
  /** Literal text that the nodes search for. */
  text?: string;
}

export const TAILS = [20, 200, 1000, 10_000, "all"] as const;

const grep = (text: string | undefined) => text && `(?i)${escapeRegex(text)}`;

/** `resume` is the time from which a new connection repeats the lines. */
export function logQuery({ tail, since, until, text }: Selection, resume?: number): Query {
  return {
    tail: resume === undefined || tail === "all" ? tail : LINES_MAX,
    since: resume === undefined ? since : Math.max(resume, since ?? 0),
    until,
    grep: grep(text),
    // A tail counts for each task, and there may be many removed ones.
    removedTasks: tail === "all" && 1,
  };
}

export function logOptions({ tail, since, until, text }: Selection): string[] {
  const time = (seconds?: number) => seconds && new Date(seconds * 1000).toISOString().replace(".000", "");
  const options = { tail: tail !== "all" && tail, since: time(since), until: time(until), grep: grep(text) };
  return Object.entries(options).flatMap(([name, value]) => (value ? [`--${name}`, String(value)] : []));
}

/** Reads a selection from the page's query parameters. Values that make no sense are ignored. */
export function selectionOf(param: (name: string) => string, defaultTail: number): Selection {
  const seconds = (name: string) => (/^[1-9]\d{0,10}$/.test(param(name)) ? Number(param(name)) : undefined);
  // Editing the search ends the one on the nodes, which would otherwise start again with each key.
  const text = (param("grep") === param("q") && param("q")) || undefined;
  const filters = { since: seconds("since"), until: seconds("until"), text };
  const tail = TAILS.find((lines) => String(lines) === param("tail")) ?? defaultTail;
  return { ...filters, tail: isFiltered(filters) ? "all" : tail };
}

export const isFiltered = ({ since, until, text }: Omit<Selection, "tail">) => !!(since ?? until ?? text);
