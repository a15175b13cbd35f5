// Applies the lines of `GET /watch` to the browser's copy of the cluster.
import type { EngineEvent, Rows, StateLine } from "../api/types";
import { isHealthCheck } from "./events";

export type Tables = { readonly [Name in keyof Rows]: ReadonlyMap<string, Rows[Name]> };

export const NO_TABLES: Tables = {
  Cluster: new Map(),
  Problems: new Map(),
  Nodes: new Map(),
  Stacks: new Map(),
  Services: new Map(),
  Tasks: new Map(),
  Networks: new Map(),
  Volumes: new Map(),
  Routes: new Map(),
  Secrets: new Map(),
  Configs: new Map(),
};

/** A snapshot replaces everything. A table that a delta does not touch keeps its identity. */
export function applyLine(tables: Tables, line: StateLine): Tables {
  const base = line.Type === "snapshot" ? NO_TABLES : tables;
  const apply = (name: keyof Rows) => {
    const [rows, removed] = [line[name], line.Removed?.[name]];
    if (!rows && !removed) return base[name];
    const table = new Map<string, { ID: string }>(base[name]);
    for (const id of removed ?? []) table.delete(id);
    for (const row of rows ?? []) table.set(row.ID, row);
    return table;
  };
  return Object.fromEntries((Object.keys(base) as (keyof Rows)[]).map((name) => [name, apply(name)])) as Tables;
}

export const MAX_EVENTS = 2000;
/** Health checks have their own limit, so that they do not push other events out. */
const MAX_HEALTH_CHECKS = 300;

export const eventKey = (event: EngineEvent) => `${event.timeNano} ${event.Actor.ID} ${event.Action}`;

/** Newest first, without the events that a new connection repeats. */
export function mergeEvents(known: readonly EngineEvent[], batch: readonly EngineEvent[]): EngineEvent[] {
  const unique = new Map([...[...batch].reverse(), ...known].map((event) => [eventKey(event), event]));
  let [checks, others] = [0, 0];
  const fits = (event: EngineEvent) => (isHealthCheck(event) ? ++checks <= MAX_HEALTH_CHECKS : ++others <= MAX_EVENTS);
  return [...unique.values()].sort((a, b) => b.timeNano - a.timeNano).filter(fits);
}
