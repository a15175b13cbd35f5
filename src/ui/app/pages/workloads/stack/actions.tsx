// Rolling a stack back, and removing it.
import { Trash2, Undo2 } from "lucide-preact";
import { useState } from "preact/hooks";
import { api, ApiError, path } from "../../../api/client";
import type { Stack } from "../../../api/types";
import { ActionButton, ActionDialog, Facts, Loaded } from "../../../components";
import { dateTime } from "../../../lib/format";
import { href } from "../../../lib/url";
import { useResource } from "../../../state/resource";
import { navigate } from "../../../state/router";
import { session } from "../../../state/session";
import { configs, networks, secrets, services } from "../../../state/store";
import { Preview } from "../diff/plan";
import type { DryRun, StackRevision } from "../types";

/** For a stack's history. */
export const author = () => [session.value?.Name, "dashboard"].filter(Boolean).join("@");

export function RollBackStack({ stack, to }: { stack: Stack; to?: number }) {
  const label = to === undefined ? "Roll back stack" : `Roll back to revision ${to}`;
  const unavailable = stack.Revision ? undefined : "The stack has no history";
  return (
    <ActionButton label={label} icon={Undo2} need={{ stack: stack.Name }} unavailable={unavailable}>
      <RollBackDialog stack={stack} initial={to} />
    </ActionButton>
  );
}

function RollBackDialog({ stack: { Name, Version }, initial }: { stack: Stack; initial: number | undefined }) {
  const history = useResource<{ Revisions: StackRevision[] }>(path`/stacks/${Name}`);
  // Without a choice, the manager picks the last good revision.
  const [to, setChosen] = useState(initial);
  // With the version, the server refuses if someone has deployed since the dialog opened.
  const rollBack = (dryRun: boolean) =>
    api.post<DryRun>(path`/stacks/${Name}/rollback`, { query: { to, dryRun }, body: { Author: author(), Version } });
  return (
    <ActionDialog
      title={`Roll back ${Name}`}
      command={["swarm", "stack", "rollback", ...(to === undefined ? [] : ["--to", String(to)]), Name]}
      confirm="Roll back"
      destructive
      wide
      run={() => rollBack(false)}
      done={`Rolling back ${Name}`}
    >
      <p>This restores the services and the contents of secrets and configs. Data in volumes is not changed.</p>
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
      <Preview input={to ?? 0} dryRun={() => rollBack(true)} />
    </ActionDialog>
  );
}

export function partsOf(stack: string) {
  const own = (rows: readonly { ID: string; Name: string; Stack?: string }[]) =>
    rows.filter((row) => row.Stack === stack);
  return {
    Services: own(services.all),
    Secrets: own(secrets.all),
    Configs: own(configs.all),
    Networks: own(networks.all),
  };
}

/** The leader deletes the history once nothing else is left. */
async function removeStack(name: string) {
  await api.post(path`/stacks/${name}/remove`).catch((error: unknown) => {
    if (!(error instanceof ApiError && error.status === 404)) throw error;
  });
  navigate(href(["stacks"]));
}

export function RemoveStack({ stack: { Name } }: { stack: Stack }) {
  return (
    <ActionButton label="Remove" icon={Trash2} need={{ stack: Name }}>
      <RemoveDialog name={Name} />
    </ActionButton>
  );
}

function RemoveDialog({ name }: { name: string }) {
  return (
    <ActionDialog
      title={`Remove ${name}`}
      command={["swarm", "stack", "rm", name]}
      confirm="Remove"
      destructive
      run={() => removeStack(name)}
      done={`Removed ${name}`}
    >
      <p>
        This stops all its tasks, and deletes the following with the stack's history. It cannot be undone. Volumes stay.
      </p>
      <Facts
        items={Object.entries(partsOf(name)).map(([kind, rows]) => [kind, rows.map((row) => row.Name).join(", ")])}
      />
    </ActionDialog>
  );
}
