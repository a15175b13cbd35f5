// Takes a stack's data back to a backup or a checkpoint, and follows that restore.
import { useRef, useState } from "preact/hooks";
import { api, path } from "../../../api/client";
import type { Restore, RestoreRequest, StackSnapshot } from "../../../api/types";
import { ActionButton, Ago, Notice, VERBATIM } from "../../../components";
import { dateTime } from "../../../lib/format";
import { describeStep } from "../../../lib/restore";
import { useResource } from "../../../state/resource";
import { whyNot } from "../../../state/session";
import { auditVersion, stacks } from "../../../state/store";
import { DryRunDialog, PreviewDialog } from "../diff/dry-run-dialog";
import { Warnings } from "../diff/plan";

const POLL_MS = 2000;

function RestorePlan({ plan }: { plan: Restore }) {
  const isCopy = plan.Request.As !== "";
  const title = isCopy
    ? "The copy runs beside the original, and uses its secrets."
    : "The services stop, and start again on the older data.";
  return (
    <>
      <Notice tone={isCopy ? "info" : "warn"} title={title}>
        {plan.Stacks.map(({ Volumes, Revision, Reruns }) => (
          <>
            {Volumes.map(({ Name, Time }) => (
              <div key={Name}>
                {Name} {isCopy ? "gets the data of" : "goes back to"} {dateTime(Time)}.
              </div>
            ))}
            {Revision !== undefined && <div>The services go back to revision {Revision}.</div>}
            {Reruns.length > 0 && <div>These run again: {Reruns.join(", ")}.</div>}
          </>
        ))}
        {!isCopy && "The replaced data stays on its host for seven days."}
      </Notice>
      <Warnings of={plan} />
    </>
  );
}

const plan = (body: Partial<RestoreRequest>) => api.post<Restore>("/restores/plan", { body, isPlan: true });
const start = (body: Partial<RestoreRequest>) => api.post("/restores", { body });

function RestoreDialog({ stack, snapshot }: { stack: string; snapshot: StackSnapshot }) {
  const { ID, Time, Cluster, IsOwn, Checkpoint } = snapshot;
  const [copy, setCopy] = useState("");
  const from = IsOwn ? "" : Cluster;
  const source = Checkpoint ? { Checkpoint: Number(ID) } : { At: Time, FromCluster: from };
  const flags = Checkpoint ? ["--checkpoint", ID] : ["--at", Time, ...(from ? ["--from-cluster", from] : [])];
  const body = { Stack: stack, As: copy, ...source };
  return (
    <PreviewDialog
      title={`Restore ${stack}`}
      command={["swarm", "stack", "restore", ...flags, ...(copy ? ["--as", copy] : []), stack]}
      confirm={copy ? "Restore as a copy" : "Replace the data"}
      destructive={!copy}
      input={copy}
      plan={() => plan(body)}
      show={(planned) => <RestorePlan plan={planned} />}
      run={() => start(body)}
      done={`Restoring ${copy || stack}`}
    >
      <label class="field">
        <span>Restore as a new stack instead</span>
        <input {...VERBATIM} value={copy} onInput={(event) => setCopy(event.currentTarget.value.trim())} />
      </label>
    </PreviewDialog>
  );
}

export function RestoreButton({ stack, snapshot }: { stack: string; snapshot: StackSnapshot }) {
  const { Missing } = snapshot;
  if (Missing.length > 0) return <span title={`Deleted: ${Missing.join(", ")}`}>Incomplete</span>;
  return (
    <ActionButton label="Restore" small need="full">
      <RestoreDialog stack={stack} snapshot={snapshot} />
    </ActionButton>
  );
}

/** The manager chooses the checkpoint, and the start names it, so that a repeated request cannot undo the undo. */
export function UndoDialog({ stack }: { stack: string }) {
  return (
    <PreviewDialog
      title={`Undo the last change to the data of ${stack}`}
      command={["swarm", "undo", stack]}
      confirm="Undo"
      destructive
      plan={() => plan({ Stack: stack, LastCheckpoint: true })}
      show={(planned) => <RestorePlan plan={planned} />}
      run={(planned) => start({ Stack: stack, Checkpoint: planned.Request.Checkpoint })}
      done={`Undoing the last change to ${stack}`}
    />
  );
}

/** A restore that is under way or has left the stack stopped, and the outcome of one that this page has seen begin. */
export function RestoreProgress({ stack }: { stack: string }) {
  // A new restore must replace the outcome of the last one at once.
  const options = { poll: POLL_MS, version: auditVersion.value };
  const { data } = useResource<Restore[]>(whyNot("cluster read") ? undefined : "/restores", options);
  const hasEnded = ({ State }: Restore) => State === "succeeded" || State === "failed";
  const earlier = useRef<number[]>(undefined);
  earlier.current ??= data?.filter(hasEnded).map(({ ID }) => ID);
  const last = data?.findLast(
    ({ Request, Stacks }) => Request.Stack === stack || Stacks.some(({ Name }) => Name === stack),
  );
  const running = last?.State === "running" ? path`/restores/${String(last.ID)}` : undefined;
  const restore = useResource<Restore>(running, { poll: POLL_MS }).data ?? last;
  const part = restore?.Stacks.find(({ Name }) => Name === stack) ?? restore?.Stacks[0];
  if (!restore || !part || (earlier.current?.includes(restore.ID) && !part.IsLeftStopped)) return null;
  // A later fault has made the success old news.
  if (part.Step === "done" && stacks.get(stack)?.Status.Tone === "bad") return null;
  const id = String(restore.ID);
  const label = part.IsLeftStopped ? "Start anyway" : "Cancel restore";
  const cancel = (running !== undefined || part.IsLeftStopped) && (
    <ActionButton label={label} small need="full">
      <DryRunDialog
        title={`${label}: ${part.Name}`}
        command={["swarm", "backup", "cancel", id]}
        confirm={label}
        destructive
        request={(dryRun) => api.delete(path`/restores/${id}`, { query: { dryRun } })}
        done={`Cancelled restore ${id}`}
      >
        <p>The volumes keep the data that they have now.</p>
      </DryRunDialog>
    </ActionButton>
  );
  const tone = part.Step === "failed" ? "bad" : part.Step === "done" ? "ok" : "info";
  return (
    <Notice tone={tone} title={`Restore ${id} of ${part.Name}:`} actions={cancel || undefined}>
      {describeStep(part, restore.Errors)} It began <Ago time={restore.Started} />.
    </Notice>
  );
}
