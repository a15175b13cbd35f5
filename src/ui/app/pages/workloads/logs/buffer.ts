// The newest log lines in time order, within fixed bounds, and without the repeats that a reconnect brings.

import type { LogLine } from "./decode";

export const LINES_MAX = 10_000;
const CHARACTERS_MAX = 4_000_000;
/** A reconnect starts this much before the newest line, because nodes lag and their clocks differ. */
const OVERLAP_SECONDS = 30;

export interface Row extends LogLine {
  key: number;
}

/** How far one stream of one task has been read: its last time, and the number of lines that had that time. */
interface Mark {
  time: string;
  count: number;
}

export class LogBuffer {
  /** Replaced on every change, never modified. */
  rows: readonly Row[] = [];
  /** Lines that were discarded to stay within the bounds. */
  dropped = 0;
  private characters = 0;
  private nextKey = 0;
  private readonly marks = new Map<string, Mark>();
  /** The marks that the current connection has not passed yet. */
  private replay = new Map<string, Mark>();

  constructor(
    private readonly linesMax = LINES_MAX,
    private readonly charactersMax = CHARACTERS_MAX,
  ) {}

  /** Starts a connection. Returns its `since` in Unix seconds, or nothing while no line has been read. */
  resume(): number | undefined {
    const newest = this.rows.at(-1);
    if (!newest) return undefined;
    const since = Math.max(0, Math.floor(Date.parse(newest.time) / 1000) - OVERLAP_SECONDS);
    this.replay = new Map([...this.marks].map(([source, mark]) => [source, { ...mark }]));
    return since;
  }

  add(lines: readonly LogLine[]): void {
    const fresh = lines.filter((line) => this.accept(line)).map((line) => ({ ...line, key: this.nextKey++ }));
    if (fresh.length === 0) return;
    for (const row of fresh) this.characters += row.text.length;
    // The sort is stable, and linear for input that is nearly in order.
    const rows = this.rows.concat(fresh).sort((a, b) => (a.time < b.time ? -1 : Number(a.time > b.time)));
    let first = 0;
    while (rows.length - first > this.linesMax || this.characters > this.charactersMax) {
      this.characters -= rows[first++]?.text.length ?? 0;
    }
    this.dropped += first;
    this.rows = rows.slice(first);
  }

  private accept(line: LogLine): boolean {
    const source = `${line.task}/${String(line.stderr)}`;
    const seen = this.replay.get(source);
    if (seen) {
      if (line.time < seen.time || (line.time === seen.time && seen.count-- > 0)) return false;
      this.replay.delete(source);
    }
    const mark = this.marks.get(source);
    // Deleting first keeps the map in order of use, so that the mark to forget is the first.
    this.marks.delete(source);
    this.marks.set(source, { time: line.time, count: mark?.time === line.time ? mark.count + 1 : 1 });
    if (this.marks.size > this.linesMax) this.marks.delete(this.marks.keys().next().value ?? "");
    return true;
  }
}
