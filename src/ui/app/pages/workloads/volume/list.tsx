// Named volumes: the node that holds each, its other copies, and what protects it.
import { HardDrive, RefreshCw } from "lucide-preact";
import type { ClusterVolumes, NodeCopy, Volume } from "../../../api/types";
import {
  Button,
  Card,
  Empty,
  NodeLink,
  None,
  Notice,
  Page,
  SearchFilter,
  StateBadge,
  Table,
  type Column,
} from "../../../components";
import { bytes } from "../../../lib/format";
import { matches } from "../../../lib/list";
import { isPhone } from "../../../state/display";
import { useResource } from "../../../state/resource";
import { param } from "../../../state/router";
import { whyNot } from "../../../state/session";
import { nodeName, services, tasks, volumes } from "../../../state/store";
import { Backups, MissingBackups } from "../backups";
import { Detailed, ServiceLinks } from "../common";
import { RemoveCopy, VolumeAction } from "./actions";
import { BackupState, StandbyState, VolumeState } from "./cells";
import { TrashItem, undeletable, useTrash } from "./trash";

/** One copy of a volume. Only the one that the cluster has recorded has `volume`. */
interface Row {
  name: string;
  node: string;
  volume?: Volume;
  copy?: NodeCopy;
}

function rowsOf(inventory: ClusterVolumes | undefined): Row[] {
  const rows = new Map<string, Row>();
  for (const volume of volumes.all)
    rows.set(`${volume.Name} ${volume.NodeID ?? ""}`, { name: volume.Name, node: volume.NodeID ?? "", volume });
  for (const { Name, Copies = [] } of inventory?.Volumes ?? []) {
    for (const copy of Copies) {
      const key = `${Name} ${copy.NodeID}`;
      rows.set(key, { name: Name, node: copy.NodeID, ...rows.get(key), copy });
    }
  }
  return [...rows.values()];
}

function usersOf({ volume, copy }: Row): string[] {
  const bound = volume?.Tasks.flatMap((id) => tasks.get(id)?.ServiceID ?? []) ?? [];
  return [...new Set([...bound, ...(copy?.Users.flatMap((name) => services.find(name)?.ID ?? []) ?? [])])];
}

function State({ row: { volume, copy } }: { row: Row }) {
  return volume ? <VolumeState volume={volume} /> : <StateBadge state={copy?.State ?? ""} />;
}

function Action({ row, reload }: { row: Row; reload: () => void }) {
  const { name, node, volume, copy } = row;
  const isUnused = copy && copy.Size >= 0 && copy.Users.length === 0 && (!volume || volume.Status.Tone === "neutral");
  if (isUnused) return <RemoveCopy name={name} node={node} onDone={reload} />;
  return volume ? <VolumeAction volume={volume} /> : null;
}

/** A phone has room for one column, which then says it all. */
function PhoneCell({ row }: { row: Row }) {
  return (
    <div class="cell-lines">
      <Detailed detail={nodeName(row.node)}>{row.name}</Detailed>
      <div>
        <State row={row} />
      </div>
      {row.volume?.Protection && (
        <div>
          <BackupState volume={row.volume} />
        </div>
      )}
      {row.volume?.Protection?.Standby && (
        <div>
          Standby <StandbyState volume={row.volume} />
        </div>
      )}
    </div>
  );
}

const columns = (reload: () => void): Column<Row>[] => [
  {
    title: "Name",
    sort: (row) => row.name,
    wrap: true,
    cell: (row) => (isPhone.value ? <PhoneCell row={row} /> : row.name),
  },
  { title: "State", hide: "phone", wrap: true, cell: (row) => <State row={row} /> },
  {
    title: "Node",
    width: "16%",
    wrap: true,
    hide: "phone",
    sort: (row) => nodeName(row.node),
    cell: (row) => <NodeLink id={row.node} />,
  },
  {
    title: "Backup",
    hide: "phone",
    wrap: true,
    cell: ({ volume }) => (volume ? <BackupState volume={volume} /> : <None />),
  },
  {
    title: "Standby",
    hide: "phone",
    wrap: true,
    cell: ({ volume }) => (volume ? <StandbyState volume={volume} /> : <None />),
  },
  { title: "Used by", hide: "narrow", cell: (row) => <ServiceLinks ids={usersOf(row)} /> },
  {
    title: "Size",
    width: "90px",
    align: "right",
    hide: "phone",
    sort: ({ copy }) => copy?.Size ?? -1,
    cell: ({ copy }) => (copy && copy.Size >= 0 ? bytes(copy.Size) : <None />),
  },
  { title: "", width: "124px", align: "right", cell: (row) => <Action row={row} reload={reload} /> },
];

export function VolumesPage() {
  // Every node measures its volumes for this, so it is not polled.
  const url = whyNot("cluster read") ? undefined : "/cluster-volumes?copies=1";
  const version = volumes.all
    .map(({ Name, NodeID, Status }) => [Name, NodeID, Status.Label].join())
    .sort()
    .join();
  const { data, error, reload } = useResource<ClusterVolumes>(url, { version });
  const rows = rowsOf(data);
  const trash = useTrash();
  const trashed = undeletable(trash.data);
  const problems = [
    ...(error ? [`sizes and other copies are not shown: ${error.message}`] : []),
    ...(data?.Warnings ?? []),
    ...(trash.error ? [`the trash is not shown: ${trash.error.message}`] : (trash.data?.Warnings ?? [])),
  ];
  const empty = (
    <Empty icon={HardDrive} title="No volumes">
      A named volume appears here once a task has used it. Its tasks then stay on the node that holds the data.
    </Empty>
  );
  const refresh = url && (
    <Button icon={RefreshCw} title="swarm volume ls --cluster" onClick={reload}>
      Refresh sizes
    </Button>
  );
  return (
    <Page title="Volumes" actions={refresh}>
      {problems.length > 0 && <Notice tone="warn">{problems.slice(0, 5).join("; ")}</Notice>}
      <div class="toolbar">
        <SearchFilter label="Filter volumes" />
      </div>
      <Card flush>
        <Table
          label="Volumes"
          columns={columns(reload)}
          rows={rows.filter((row) => matches(param("q"), row.name, nodeName(row.node)))}
          rowKey={(row) => `${row.name} ${row.node}`}
          rowHeight={56}
          sort="name"
          empty={rows.length === 0 ? empty : undefined}
        />
      </Card>
      <MissingBackups />
      {trashed.length > 0 && (
        <Card flush title="Trash">
          <ul class="items" aria-label="Trash">
            {trashed.map((entry) => (
              <TrashItem key={entry.ID} entry={entry} />
            ))}
          </ul>
        </Card>
      )}
      <Backups />
    </Page>
  );
}
