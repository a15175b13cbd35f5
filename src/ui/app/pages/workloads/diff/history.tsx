// The revisions of a service or stack beside the differences between two of them. The choice is in the URL.
import type { ComponentChildren } from "preact";
import { Ago, Badge, Card, Empty, Notice } from "../../../components";
import { withQuery } from "../../../lib/url";
import { param, pathname, setParams } from "../../../state/router";
import { summary, type ObjectChange } from "./changes";
import { Changes } from "./view";

interface Revision {
  Revision: number;
  WrittenAt: string;
}

interface HistoryProps<T> {
  /** Newest first. */
  revisions: readonly T[];
  compare: (before: T | undefined, after: T) => ObjectChange[];
  note?: (revision: T) => string;
  rollBack: (revision: T) => ComponentChildren;
}

export function History<T extends Revision>({ revisions, compare, note, rollBack }: HistoryProps<T>) {
  const named = (name: string) => revisions.find(({ Revision }) => String(Revision) === param(name));
  const [current] = revisions;
  const shown = named("revision") ?? current;
  if (!shown) return <Empty title="No revisions" />;
  const base = named("base") ?? revisions[revisions.indexOf(shown) + 1];
  const changes = compare(base, shown);
  const actions = (
    <>
      {revisions.length > 1 && (
        <select
          aria-label="Compare with"
          value={base?.Revision ?? ""}
          onChange={(event) => setParams({ base: event.currentTarget.value })}
        >
          {shown === revisions.at(-1) && <option value="">Whole revision</option>}
          {revisions.map(
            (other) => other !== shown && <option value={other.Revision}>Compared with {other.Revision}</option>,
          )}
        </select>
      )}
      {shown !== current && rollBack(shown)}
    </>
  );
  return (
    <div class="history">
      <nav class="card revisions" aria-label="Revision list">
        {revisions.map((revision, index) => (
          <a
            key={revision.Revision}
            href={withQuery(pathname.value, { revision: revision.Revision })}
            aria-current={revision === shown ? "true" : undefined}
          >
            <span class="row">
              <strong>Revision {revision.Revision}</strong>
              {revision === current && <Badge tone="ok">current</Badge>}
              <Ago time={revision.WrittenAt} />
            </span>
            <span class="muted">
              {revisions[index + 1] ? summary(compare(revisions[index + 1], revision)) : "Oldest revision"}
            </span>
          </a>
        ))}
      </nav>
      <Card title={`Revision ${shown.Revision}`} actions={actions}>
        <div class="column">
          {param("revision") && !named("revision") && (
            <Notice tone="warn">Revision {param("revision")} is not in the history. This is the current one.</Notice>
          )}
          {note?.(shown) && <p class="muted">{note(shown)}</p>}
          {changes.length > 0 ? <Changes key={shown.Revision} changes={changes} /> : <Empty title="No differences" />}
        </div>
      </Card>
    </div>
  );
}
