// What can be done to a whole stack.
import { Play, Square, Trash2, Undo2 } from "lucide-preact";
import { useState } from "preact/hooks";
import { api, path } from "../../../api/client";
import type { DryRun, Stack, StackRecord } from "../../../api/types";
import { ActionButton, Loaded } from "../../../components";
import { dateTime } from "../../../lib/format";
import { href } from "../../../lib/url";
import { useResource } from "../../../state/resource";
import { navigate } from "../../../state/router";
import { session } from "../../../state/session";
import { DryRunDialog } from "../diff/dry-run-dialog";

/** For a stack's history. */
export const author = () => [session.value?.Name, "dashboard"].filter(Boolean).join("@");

export function RollBackStack({ stack, to }: { stack: Stack; to?: number }) {
  const label = to === undefined ? "Roll back" : `Roll back to revision ${to}`;
  const unavailable = stack.CanRollBack ? undefined : "The stack has no earlier revision";
  return (
    <ActionButton label={label} icon={Undo2} need={{ stack: stack.Name }} unavailable={unavailable}>
      <RollBackDialog stack={stack} initial={to} />
    </ActionButton>
  );
}

function RollBackDialog({ stack: { Name, Version }, initial }: { stack: Stack; initial: number | undefined }) {
  const history = useResource<StackRecord>(path`/stacks/${Name}?brief=1`);
  // Without a choice, the manager picks the last good revision.
  const [to, setChosen] = useState(initial);
  // With the version, the server refuses if someone has deployed since the dialog opened.
  const rollBack = (dryRun: boolean) =>
    api.post<DryRun>(path`/stacks/${Name}/rollback`, { query: { to, dryRun }, body: { Author: author(), Version } });
  return (
    <DryRunDialog
      title={`Roll back ${Name}`}
      command={["swarm", "stack", "rollback", ...(to === undefined ? [] : ["--to", String(to)]), Name]}
      confirm="Roll back"
      destructive
      input={to}
      request={rollBack}
      done={`Rolling back ${Name}`}
    >
      <p>
        This restores the services, the contents of secrets and configs, and the stored file. Data in volumes is not
        changed.
      </p>
      <Loaded resource={history}>
        {({ Revisions }) => (
          <label class="field">
            <span>Revision</span>
            <select value={to ?? ""} onChange={(event) => setChosen(Number(event.currentTarget.value) || undefined)}>
              <option value="">The last good one</option>
              {Revisions.map(({ Revision, WrittenAt, Outcome }, index) => (
                <option value={Revision}>
                  {`${Revision}, of ${dateTime(WrittenAt)}${Outcome === "failed" ? ", failed" : ""}${index === 0 ? " (undoes the changes since the last deploy)" : ""}`}
                </option>
              ))}
            </select>
          </label>
        )}
      </Loaded>
    </DryRunDialog>
  );
}

/** Stops all services of a stack, or starts those that are stopped. */
export function StopOrStartStack({ stack: { Name }, verb }: { stack: Stack; verb: "stop" | "start" }) {
  const isStop = verb === "stop";
  const label = isStop ? "Stop" : "Start";
  return (
    <ActionButton label={label} icon={isStop ? Square : Play} need={{ stack: Name }}>
      <DryRunDialog
        title={`${label} ${Name}`}
        command={["swarm", "compose", "-p", Name, verb]}
        confirm={label}
        destructive={isStop}
        request={(dryRun) => api.post(path`/stacks/${Name}/${verb}`, { query: { dryRun } })}
        done={`${isStop ? "Stopping" : "Starting"} ${Name}`}
      >
        <p>
          Stopped services keep their settings and their named volumes. A migration that has completed does not run
          again.
        </p>
      </DryRunDialog>
    </ActionButton>
  );
}

export function RemoveStack({ stack: { Name } }: { stack: Stack }) {
  return (
    <ActionButton label="Remove" icon={Trash2} need={{ stack: Name }}>
      <DryRunDialog
        title={`Remove ${Name}`}
        command={["swarm", "stack", "rm", Name]}
        confirm="Remove"
        destructive
        request={(dryRun) => api.post(path`/stacks/${Name}/remove`, { query: { dryRun } })}
        onDone={() => navigate(href(["stacks"]))}
        done={`Removed ${Name}`}
      >
        <p>This cannot be undone.</p>
      </DryRunDialog>
    </ActionButton>
  );
}
