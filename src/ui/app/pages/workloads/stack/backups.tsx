// A stack's complete backups: making one, restoring one, and following that restore.
import { Archive } from "lucide-preact";
import { useState } from "preact/hooks";
import { api, path } from "../../../api/client";
import {
  ActionButton,
  ActionDialog,
  Ago,
  Card,
  Empty,
  Loaded,
  Notice,
  Table,
  VERBATIM,
  type Column,
} from "../../../components";
import { bytes, dateTime } from "../../../lib/format";
import { describeStep, type Restore } from "../../../lib/restore";
import { useDryRun } from "../../../state/dry-run";
import { useResource } from "../../../state/resource";
import { whyNot } from "../../../state/session";
import { MissingBackups, type Backup } from "../backups";

interface Snapshot {
  ID: string;
  Time: string;
  OldestTime: string;
  Size: number;
  Revision: number;
  Target: string;
  Cluster: string;
  IsOwn: boolean;
  Volumes: string[];
  Missing: string[];
}

const POLL_MS = 2000;

function RestorePlan({ plan, isCopy }: { plan: Restore; isCopy: boolean }) {
  const reruns = plan.Stacks.flatMap((part) => part.Reruns);
  const title = isCopy
    ? "The copy runs beside the original, and uses its secrets."
    : "The services stop, and start again on the older data.";
  return (
    <Notice tone={isCopy ? "info" : "warn"} title={title}>
      {plan.Stacks.flatMap((part) => part.Volumes).map((volume) => (
        <div key={volume.Name}>
          {volume.Name} {isCopy ? "gets the data of" : "goes back to"} {dateTime(volume.Time)}.
        </div>
      ))}
      {reruns.length > 0 && <div>These run again: {reruns.join(", ")}.</div>}
      {plan.Warnings.map((warning) => (
        <div key={warning}>Warning: {warning}.</div>
      ))}
      {!isCopy && "The replaced copies stay in the trash for seven days."}
    </Notice>
  );
}

function RestoreDialog({ stack, snapshot: { Time, Cluster, IsOwn } }: { stack: string; snapshot: Snapshot }) {
  const [copy, setCopy] = useState("");
  const from = IsOwn ? "" : Cluster;
  const body = { Stack: stack, At: Time, FromCluster: from, As: copy };
  const result = useDryRun(copy, () => api.post<Restore>("/restores/plan", { body, isPlan: true }));
  const options = [...(from ? ["--from-cluster", from] : []), ...(copy ? ["--as", copy] : [])];
  return (
    <ActionDialog
      title={`Restore ${stack}`}
      command={["swarm", "stack", "restore", "--at", Time, ...options, stack]}
      confirm={copy ? "Restore as a copy" : "Replace the data"}
      destructive={!copy}
      disabled={!result?.plan}
      run={() => api.post("/restores", { body })}
      done={`Restoring ${copy || stack}`}
    >
      <label class="field">
        <span>Restore as a new stack instead</span>
        <input {...VERBATIM} value={copy} onInput={(event) => setCopy(event.currentTarget.value.trim())} />
      </label>
      {!result && <p>Reading the backup…</p>}
      {result?.error && <Notice tone="bad">{result.error}</Notice>}
      {result?.plan && <RestorePlan plan={result.plan} isCopy={copy !== ""} />}
    </ActionDialog>
  );
}

function LastRestore({ stack }: { stack: string }) {
  const { data } = useResource<Restore[]>("/restores", { poll: POLL_MS });
  const concerns = ({ Request, Stacks }: Restore) =>
    Request.Stack === stack || Stacks.some((part) => part.Name === stack);
  const last = data?.filter(concerns).at(-1);
  const running = last?.State === "running" ? path`/restores/${String(last.ID)}` : undefined;
  const restore = useResource<Restore>(running, { poll: POLL_MS }).data ?? last;
  const part = restore?.Stacks.find(({ Name }) => Name === stack) ?? restore?.Stacks[0];
  if (!restore || !part) return null;
  const id = String(restore.ID);
  const label = part.IsLeftStopped ? "Start anyway" : "Cancel restore";
  const cancel = (running !== undefined || part.IsLeftStopped) && (
    <ActionButton label={label} small need="full">
      <ActionDialog
        title={`${label}: ${part.Name}`}
        command={["swarm", "backup", "cancel", id]}
        confirm={label}
        destructive
        run={() => api.delete(path`/restores/${id}`)}
        done={`Cancelled restore ${id}`}
      >
        <p>The volumes keep the data that they have now.</p>
      </ActionDialog>
    </ActionButton>
  );
  const tone = part.Step === "failed" ? "bad" : part.Step === "done" ? "ok" : "info";
  return (
    <Notice tone={tone} title={`Restore ${id} of ${part.Name}:`} actions={cancel || undefined}>
      {describeStep(part, restore.Errors)} It began <Ago time={restore.Started} />.
    </Notice>
  );
}

function Snapshots({ stack }: { stack: string }) {
  // Listing runs restic, so it is repeated only after a backup.
  const backups = useResource<Backup[]>("/backups", { poll: POLL_MS }).data;
  const own = backups?.filter((backup) => backup.Volume).map((backup) => backup.Backup.LastSuccess);
  const snapshots = useResource<Snapshot[]>(backups && path`/stacks/${stack}/snapshots`, { version: own?.join() });
  const columns: Column<Snapshot>[] = [
    { title: "Time", cell: (one) => dateTime(one.Time) },
    { title: "Oldest data", cell: (one) => dateTime(one.OldestTime) },
    { title: "Revision", hide: "phone", cell: (one) => one.Revision },
    { title: "Size", hide: "phone", cell: (one) => bytes(one.Size) },
    { title: "Target", hide: "narrow", cell: (one) => one.Target },
    { title: "Written by", hide: "narrow", cell: (one) => (one.IsOwn ? "this cluster" : one.Cluster) },
    {
      title: "",
      width: "124px",
      align: "right",
      cell: (one) =>
        one.Missing.length > 0 ? (
          <span title={`Deleted from the target: ${one.Missing.join(", ")}`}>Incomplete</span>
        ) : (
          <ActionButton label="Restore" small need="full">
            <RestoreDialog stack={stack} snapshot={one} />
          </ActionButton>
        ),
    },
  ];
  const backUp = (
    <ActionButton label="Back up now" small need="full">
      <ActionDialog
        title={`Back up ${stack}`}
        command={["swarm", "stack", "backup", stack]}
        confirm="Back up"
        run={() => api.post(path`/stacks/${stack}/backup`)}
        done={`Backing up ${stack}`}
      >
        <p>The backup appears in the list once it is complete. A failure is listed under Problems.</p>
      </ActionDialog>
    </ActionButton>
  );
  return (
    <Card title="Complete backups" flush actions={backUp}>
      <Loaded resource={snapshots}>
        {(all) => (
          <Table
            label="Complete backups"
            columns={columns}
            rows={[...all].reverse()}
            rowKey={(one) => one.ID}
            rowHeight={56}
            empty={<Empty icon={Archive} title="No complete backup yet" />}
          />
        )}
      </Loaded>
    </Card>
  );
}

export function StackBackups({ stack }: { stack: string }) {
  const denied = whyNot("cluster read");
  if (denied) return <Notice tone="neutral">{denied}</Notice>;
  return (
    <>
      <LastRestore stack={stack} />
      <MissingBackups stack={stack} />
      <Snapshots stack={stack} />
    </>
  );
}
