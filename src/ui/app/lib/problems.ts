// Orders the server's problems and relates them to objects. The browser derives none of its own.
import type { Assessed, Problem } from "../api/types";
import { sortBy } from "./list";
import type { Tone } from "./tone";

const SEVERITIES = ["critical", "warning", "unknown"];
/** Within one severity these come first, because they tend to cause the others. */
const CAUSES = ["quorum", "manager", "node", "volume", "image"];

export function byUrgency(problems: readonly Problem[]): Problem[] {
  const byKind = sortBy(
    sortBy(problems, ({ Name }) => Name),
    ({ Kind }) => (CAUSES.includes(Kind) ? CAUSES.indexOf(Kind) : CAUSES.length),
  );
  return sortBy(byKind, ({ Severity, Recovering }) => (Recovering ? SEVERITIES.length : SEVERITIES.indexOf(Severity)));
}

export const problemTone = ({ Severity, Recovering }: Problem): Tone =>
  Severity === "critical" && !Recovering ? "bad" : "warn";

export const isOfService = ({ Kind }: Problem) => Kind === "service" || Kind === "route";
export const isOfNode = ({ Kind, Code, Name }: Problem) =>
  Kind === "node" || ((Kind === "manager" || (Kind === "certificate" && Code === "expiry")) && Name !== "cluster");

/** The targets of a mute that cover the problem, the narrowest first. */
export const muteTargets = ({ Kind, Name, Code }: Problem) =>
  [`${Kind}/${Name}/${Code}`, `${Kind}/${Name}`, Name] as const;

/** Gives each row the first of `problems` that has its name, or marks all rows as stale. */
export function assess<Row extends Assessed & { Name: string }>(
  rows: ReadonlyMap<string, Row>,
  problems: readonly Problem[],
  quorum: boolean,
): ReadonlyMap<string, Row> {
  if (quorum && problems.length === 0) return rows;
  const first = new Map([...problems].reverse().map((problem) => [problem.Name, problem]));
  const assessed = (row: Row): Row => {
    const Problem = first.get(row.Name);
    return !quorum ? { ...row, Stale: true } : Problem ? { ...row, Problem } : row;
  };
  return new Map(Array.from(rows, ([id, row]) => [id, assessed(row)]));
}
