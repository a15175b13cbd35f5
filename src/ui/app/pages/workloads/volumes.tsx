// Named volumes: the node that holds each, its other copies, and moves.
import { HardDrive, RefreshCw } from "lucide-preact";
import { useState } from "preact/hooks";
import { api, path } from "../../api/client";
import type { Volume } from "../../api/types";
import {
  ActionButton,
  ActionDialog,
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
} from "../../components";
import { bytes } from "../../lib/format";
import { matches, sortBy } from "../../lib/list";
import { isPhone } from "../../state/display";
import { useResource } from "../../state/resource";
import { param } from "../../state/router";
import { whyNot } from "../../state/session";
import { nodeName, nodes, services, tasks, volumes } from "../../state/store";
import { Backups, MissingBackups } from "./backups";
import { Detailed, ServiceLinks } from "./common";

interface Copy {
  NodeID: string;
  State: string;
  /** -1 if unknown. */
  Size: number;
  Users: string[];
}

interface Inventory {
  Volumes: { Name: string; Copies?: Copy[] }[];
  Warnings: string[];
}

/** One copy of a volume. Only the one that the cluster has recorded has `volume`. */
interface Row {
  name: string;
  node: string;
  volume?: Volume;
  copy?: Copy;
}

function rowsOf(inventory: Inventory | undefined): Row[] {
  const rows = new Map<string, Row>();
  for (const volume of volumes.all)
    rows.set(`${volume.Name} ${volume.NodeID}`, { name: volume.Name, node: volume.NodeID, volume });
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

const PROGRESS_POLL_MS = 2000;

function State({ row: { name, node, volume, copy } }: { row: Row }) {
  const move = volume?.Move;
  const url = move && !whyNot("cluster read") ? path`/cluster-volumes/${name}` : undefined;
  const copied =
    useResource<{ Move?: { CopiedBytes: number } | null }>(url, { poll: PROGRESS_POLL_MS }).data?.Move?.CopiedBytes ??
    -1;
  if (move) {
    const phase =
      move.Phase === "cutover" ? "tasks stopped for the last pass" : copied < 0 ? "copying" : `${bytes(copied)} copied`;
    return (
      <Detailed detail={`to ${move.Node}: ${phase}`}>
        <StateBadge state="moving" tone="info" />
      </Detailed>
    );
  }
  const absent = volume?.Removed && !copy?.Users.length ? "removed" : "missing";
  const recorded = nodes.get(node)?.State !== "ready" ? "unreachable" : copy?.State === "missing" ? absent : "current";
  return (
    <Detailed detail={volume?.Error && `The last move did not finish: ${volume.Error}`}>
      <StateBadge state={volume ? recorded : (copy?.State ?? "")} />
    </Detailed>
  );
}

function MoveDialog({ volume: { Name, NodeID } }: { volume: Volume }) {
  const [target, setTarget] = useState("");
  const eligible = nodes.all.filter(
    ({ ID, State, Availability }) => ID !== NodeID && State === "ready" && Availability === "active",
  );
  return (
    <ActionDialog
      title={`Move ${Name}`}
      command={["swarm", "volume", "move", Name, ...(target ? [nodeName(target)] : [])]}
      confirm="Move"
      destructive
      run={() => api.post(path`/cluster-volumes/${Name}/move`, { query: { node: target } })}
      done={`Moving ${Name}`}
    >
      <p>
        The data is copied while the tasks run. They then stop for a last pass, and start on the new node. The old copy
        stays on {nodeName(NodeID)}.
      </p>
      <label class="field">
        <span>Target node</span>
        <select autofocus value={target} onChange={(event) => setTarget(event.currentTarget.value)}>
          <option value="">Any suitable node</option>
          {sortBy(eligible, (node) => node.Name).map((node) => (
            <option value={node.ID}>{node.Name}</option>
          ))}
        </select>
      </label>
    </ActionDialog>
  );
}

function Actions({ volume }: { volume: Volume }) {
  const { Name, NodeID, Node, Move } = volume;
  if (Move) {
    return (
      <ActionButton label="Cancel move" small need="full">
        <ActionDialog
          title={`Cancel the move of ${Name}`}
          command={["swarm", "volume", "move", "--cancel", Name]}
          confirm="Cancel move"
          destructive
          run={() => api.delete(path`/cluster-volumes/${Name}/move`)}
          done={`Cancelled the move of ${Name}`}
        >
          <p>
            The volume and its tasks stay on {Node}. The partial copy on {Move.Node} is deleted.
          </p>
        </ActionDialog>
      </ActionButton>
    );
  }
  if (nodes.get(NodeID)?.State === "ready") {
    return (
      <ActionButton label="Move" small need="full">
        <MoveDialog volume={volume} />
      </ActionButton>
    );
  }
  return (
    <ActionButton label="Release" small need="full">
      <ActionDialog
        title={`Release ${Name}`}
        command={["swarm", "volume", "release", Name]}
        confirm="Release"
        destructive
        run={() => api.post(path`/cluster-volumes/${Name}/release`, { query: { node: NodeID } })}
        done={`Released ${Name}`}
      >
        <Notice tone="warn" title={`This abandons the data on ${Node}.`}>
          Tasks that wait for the volume start on any node, with an empty volume or an old copy. Do this only if the
          node is gone for good.
        </Notice>
      </ActionDialog>
    </ActionButton>
  );
}

const COLUMNS: Column<Row>[] = [
  {
    title: "Name",
    sort: (row) => row.name,
    cell: (row) => (isPhone.value ? <Detailed detail={nodeName(row.node)}>{row.name}</Detailed> : row.name),
  },
  { title: "State", wrap: true, cell: (row) => <State row={row} /> },
  {
    title: "Node",
    width: "14%",
    hide: "phone",
    sort: (row) => nodeName(row.node),
    cell: (row) => <NodeLink id={row.node} />,
  },
  { title: "Used by", hide: "narrow", cell: (row) => <ServiceLinks ids={usersOf(row)} /> },
  {
    title: "Size",
    width: "100px",
    align: "right",
    hide: "phone",
    sort: ({ copy }) => copy?.Size ?? -1,
    cell: ({ copy }) => (copy && copy.Size >= 0 ? bytes(copy.Size) : <None />),
  },
  { title: "", width: "124px", align: "right", cell: ({ volume }) => volume && <Actions volume={volume} /> },
];

export function VolumesPage() {
  // Every node measures its volumes for this, so it is not polled.
  const url = whyNot("cluster read") ? undefined : "/cluster-volumes?copies=1";
  const version = volumes.all
    .map(({ Name, NodeID }) => `${Name} ${NodeID}`)
    .sort()
    .join();
  const { data, error, reload } = useResource<Inventory>(url, { version });
  const rows = rowsOf(data);
  const problems = [
    ...(error ? [`sizes and other copies are not shown: ${error.message}`] : []),
    ...(data?.Warnings ?? []),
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
          columns={COLUMNS}
          rows={rows.filter((row) => matches(param("q"), row.name, nodeName(row.node)))}
          rowKey={(row) => `${row.name} ${row.node}`}
          rowHeight={56}
          sort="name"
          empty={rows.length === 0 ? empty : undefined}
        />
      </Card>
      <MissingBackups />
      <Backups />
    </Page>
  );
}
