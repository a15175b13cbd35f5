// What a stack's data can go back to: its backups, its checkpoints, and its volumes in the trash.
import { Archive, History, Undo2 } from "lucide-preact";
import { ApiError, path } from "../../../api/client";
import type { CheckpointReason, Stack, StackSnapshot, StackVolume } from "../../../api/types";
import { ActionButton, Ago, Card, Empty, Item, Loaded, Loading, Notice, Table, type Column } from "../../../components";
import { bytes, dateTime } from "../../../lib/format";
import { href } from "../../../lib/url";
import { useResource, type Resource } from "../../../state/resource";
import { whyNot } from "../../../state/session";
import { stacks } from "../../../state/store";
import { TrashItem, undeletable, useTrash } from "../volume/trash";
import { DataCard, volumesOf } from "./data";
import { RestoreButton, UndoDialog } from "./restore";

/** Of each kind on the stack's first tab. */
const SHOWN = 2;
const REASONS: Record<CheckpointReason, string> = {
  release: "before a release",
  restore: "before a restore",
  request: "on request",
};

/** Newest first. A stack that has none gets 404. */
function useSnapshots(route: string, version: string): Resource<StackSnapshot[]> {
  const resource = useResource<StackSnapshot[]>(route, { version });
  const hasNone = resource.error instanceof ApiError && resource.error.status === 404;
  return hasNone ? { ...resource, data: [], error: undefined } : { ...resource, data: resource.data?.toReversed() };
}

/** Listing runs restic, so it is repeated only after a backup. */
function useBackups(stack: string): Resource<StackSnapshot[]> {
  const times = volumesOf(stack).map(({ Protection }) => [Protection?.BackedUpAt, Protection?.Backup.Label]);
  return useSnapshots(path`/stacks/${stack}/snapshots`, times.join());
}

function useCheckpoints(stack: string): Resource<StackSnapshot[]> {
  return useSnapshots(path`/stacks/${stack}/snapshots?checkpoints=only`, String(stacks.get(stack)?.Version));
}

function SnapshotItem({ stack, snapshot }: { stack: string; snapshot: StackSnapshot }) {
  const { ID, Time, Revision, Target, Checkpoint, LogUntil } = snapshot;
  const name = <strong>{Checkpoint ? `Checkpoint ${ID}` : `Backup on ${Target}`}</strong>;
  return (
    <Item
      icon={Checkpoint ? History : Archive}
      tone="neutral"
      name={name}
      aside={<RestoreButton stack={stack} snapshot={snapshot} />}
    >
      Taken <Ago time={Time} /> {Checkpoint && REASONS[Checkpoint]} at revision {Revision}.
      {LogUntil && ` Its databases can go to any second up to ${dateTime(LogUntil)}.`}
    </Item>
  );
}

function UndoButton({ stack }: { stack: Stack }) {
  return (
    <ActionButton
      label="Undo"
      icon={Undo2}
      small
      need="full"
      unavailable={stack.CanUndo ? undefined : "The stack has no checkpoint"}
    >
      <UndoDialog stack={stack.Name} />
    </ActionButton>
  );
}

/** The newest of each kind. */
export function GoBackCard({ name }: { name: string }) {
  const stack = stacks.get(name);
  const backups = useBackups(name);
  const checkpoints = useCheckpoints(name);
  const trash = useTrash();
  const own = useResource<StackVolume[]>(path`/stacks/${name}/volumes`, { version: trash.data?.Entries.length });
  const trashed = undeletable(trash.data).filter(({ Volume }) => own.data?.some(({ Name }) => Name === Volume));
  const snapshots = [checkpoints, backups].flatMap(({ data }) => data?.slice(0, SHOWN) ?? []);
  const sources = [backups, checkpoints, trash, own];
  const errors = new Set(sources.flatMap(({ error }) => error?.message ?? []));
  const isLoading = sources.some(({ data, error }) => !data && !error);
  const actions = (
    <>
      {stack && <a href={href(["stacks", name, "backups"])}>All backups</a>}
      {stack && <UndoButton stack={stack} />}
    </>
  );
  return (
    <Card flush title="Go back" actions={actions}>
      <ul class="items" aria-label="Go back">
        {snapshots.map((snapshot) => (
          <SnapshotItem key={snapshot.ID} stack={name} snapshot={snapshot} />
        ))}
        {trashed.slice(0, SHOWN).map((entry) => (
          <TrashItem key={entry.ID} entry={entry} />
        ))}
      </ul>
      {isLoading && <Loading rows={1} />}
      {[...errors].map((message) => (
        <Notice tone="warn">{message}</Notice>
      ))}
      {!isLoading && errors.size + snapshots.length + trashed.length === 0 && (
        <p class="card-note">There is no backup, checkpoint or deleted volume. A rollback takes back only the code.</p>
      )}
    </Card>
  );
}

function BackupTable({ stack }: { stack: string }) {
  const backups = useBackups(stack);
  const columns: Column<StackSnapshot>[] = [
    { title: "Time", wrap: true, cell: (one) => dateTime(one.Time) },
    { title: "Oldest data", hide: "phone", cell: (one) => dateTime(one.OldestTime) },
    { title: "Revision", hide: "phone", cell: (one) => one.Revision },
    { title: "Size", hide: "phone", cell: (one) => bytes(one.Size) },
    { title: "Target", hide: "phone", cell: (one) => one.Target },
    { title: "Written by", hide: "narrow", cell: (one) => (one.IsOwn ? "this cluster" : one.Cluster) },
    { title: "", width: "124px", align: "right", cell: (one) => <RestoreButton stack={stack} snapshot={one} /> },
  ];
  const empty = (
    <Empty icon={Archive} title="No complete backup yet">
      A default target, or <code>x-backup</code> in the Compose file, backs up the stack's volumes.
    </Empty>
  );
  return (
    <Card title="Complete backups" flush>
      <Loaded resource={backups}>
        {(rows) => (
          <Table
            label="Complete backups"
            columns={columns}
            rows={rows}
            rowKey={(one) => one.ID}
            rowHeight={56}
            empty={empty}
          />
        )}
      </Loaded>
    </Card>
  );
}

function Checkpoints({ stack }: { stack: string }) {
  const { data = [] } = useCheckpoints(stack);
  if (data.length === 0) return null;
  return (
    <Card title="Checkpoints" flush>
      <ul class="items" aria-label="Checkpoints">
        {data.map((snapshot) => (
          <SnapshotItem key={snapshot.ID} stack={stack} snapshot={snapshot} />
        ))}
      </ul>
    </Card>
  );
}

export function StackBackups({ stack }: { stack: string }) {
  const denied = whyNot("cluster read");
  if (denied) return <Notice tone="neutral">{denied}</Notice>;
  return (
    <>
      <DataCard stack={stack} />
      <BackupTable stack={stack} />
      <Checkpoints stack={stack} />
    </>
  );
}
