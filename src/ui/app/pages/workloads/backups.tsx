// Scheduled backups: the age of the last good backup and verification of each volume, and of the cluster's state.
import type { Attempts, Backup, Unprotected } from "../../api/types";
import { Ago, Card, None, Notice, StatusBadge, Table, type Column } from "../../components";
import { useResource } from "../../state/resource";
import { whyNot } from "../../state/session";
import { Detailed } from "./common";

const POLL_MS = 10_000;

const nameOf = (backup: Backup) => backup.Volume || "(cluster)";

function Age({ attempts }: { attempts: Attempts | null }) {
  if (!attempts) return <None />;
  return attempts.LastSuccess ? <Ago time={attempts.LastSuccess} /> : <>never</>;
}

function State({ backup: { Status } }: { backup: Backup }) {
  return (
    <Detailed detail={Status.Reason}>
      <StatusBadge status={Status} />
    </Detailed>
  );
}

const COLUMNS: Column<Backup>[] = [
  { title: "Name", wrap: true, cell: nameOf },
  { title: "Target", hide: "phone", cell: (backup) => backup.Target },
  { title: "Last good", cell: (backup) => <Age attempts={backup.Backup} /> },
  { title: "Last verified", hide: "phone", cell: (backup) => <Age attempts={backup.Verification} /> },
  { title: "State", width: "36%", wrap: true, cell: (backup) => <State backup={backup} /> },
];

const NAMES_MAX = 20;

/** The data that no backup covers, of one stack or of all. `except` is what the page shows as such already. */
export function MissingBackups({ stack, except = [] }: { stack?: string; except?: string[] }) {
  const url = whyNot("cluster read") ? undefined : "/backups/missing";
  const { data = [] } = useResource<Unprotected[]>(url, { poll: POLL_MS });
  const own = data.filter((one) => stack === undefined || one.Stack === stack);
  const names = own.map((one) => one.Name).filter((name) => !except.includes(name));
  if (names.length === 0) return null;
  const more = names.length > NAMES_MAX ? ` and ${names.length - NAMES_MAX} more` : "";
  return (
    <Notice tone="neutral" title="Without a backup:">
      {names.slice(0, NAMES_MAX).join(", ")}
      {more}. A top-level <code>x-backup</code> in the Compose file covers a project's volumes.
    </Notice>
  );
}

export function Backups() {
  const { data } = useResource<Backup[]>(whyNot("cluster read") ? undefined : "/backups", { poll: POLL_MS });
  if (!data?.length) return null;
  return (
    <Card title="Backups" flush>
      <Table
        label="Backups"
        columns={COLUMNS}
        rows={data}
        rowKey={(backup) => `${backup.Target}/${backup.Volume}`}
        rowHeight={56}
      />
    </Card>
  );
}
