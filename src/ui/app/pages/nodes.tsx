import type { Node, NodeUsage } from "../api/types";
import {
  Badge,
  Card,
  Meter,
  NodeBadge,
  NodeLink,
  None,
  Page,
  SearchFilter,
  SelectFilter,
  StateBadge,
  Table,
  type Column,
} from "../components";
import { count, percent, plural } from "../lib/format";
import { matches } from "../lib/list";
import { isRunning } from "../lib/phase";
import { severity } from "../lib/tone";
import { useUsage } from "../state/resource";
import { param } from "../state/router";
import { session } from "../state/session";
import { nodes, tasksOfNode } from "../state/store";

/** The fraction of a node's capacity that is in use. */
export const LOADS = {
  CPU: (node: NodeUsage) => node.Usage.CPU / (node.CPUs || 1),
  Memory: (node: NodeUsage) => node.Usage.Memory / (node.MemoryTotal || 1),
  Disk: (node: NodeUsage) => node.DiskUsed / (node.DiskTotal || 1),
};

export function useNodeUsage(): Map<string, NodeUsage> {
  return new Map(useUsage()?.Nodes.map((node) => [node.ID, node]));
}

export function Load({ of, usage }: { of: keyof typeof LOADS; usage: NodeUsage | undefined }) {
  if (!usage) return <None />;
  const fraction = Math.min(1, LOADS[of](usage));
  return (
    <span class="gauge">
      <span>{percent(fraction)}</span>
      <Meter label={of} value={fraction} max={1} />
    </span>
  );
}

export function RoleBadge({ node }: { node: Node }) {
  return <Badge tone={node.Leader ? "info" : "neutral"}>{node.Leader ? "leader" : node.Role}</Badge>;
}

export function nodeMatches(query: string, { Name, ID, Addr, Labels = {} }: Node): boolean {
  return matches(query, Name, ID, Addr, ...Object.entries(Labels).map((label) => label.join("=")));
}

const running = ({ ID }: Node) => tasksOfNode(ID).filter(isRunning).length;

export function NodesPage() {
  const usage = useNodeUsage();
  const [query, role, availability] = [param("q"), param("role"), param("availability")];
  const rows = nodes.all.filter(
    (node) =>
      (!role || node.Role === role) &&
      (!availability || node.Availability === availability) &&
      nodeMatches(query, node),
  );
  const load = (title: keyof typeof LOADS, hide: Column<Node>["hide"]): Column<Node> => ({
    title,
    hide,
    cell: ({ ID }) => <Load of={title} usage={usage.get(ID)} />,
    sort: ({ ID }) => {
      const used = usage.get(ID);
      return used ? LOADS[title](used) : -1;
    },
  });
  const columns: Column<Node>[] = [
    { title: "Name", wrap: true, cell: ({ ID }) => <NodeLink id={ID} />, sort: ({ Name }) => Name },
    {
      title: "Status",
      width: "126px",
      cell: (node) => <NodeBadge node={node} />,
      sort: severity,
    },
    {
      title: "Availability",
      width: "110px",
      cell: (node) => <StateBadge state={node.Availability} />,
      sort: (node) => node.Availability,
    },
    {
      title: "Role",
      width: "100px",
      hide: "phone",
      cell: (node) => <RoleBadge node={node} />,
      sort: ({ Role }) => Role,
    },
    { title: "Address", hide: "narrow", cell: ({ Addr }) => <code>{Addr}</code>, sort: ({ Addr }) => Addr ?? "" },
    ...(session.value?.Stacks ? [] : [load("CPU", "phone"), load("Memory", "phone"), load("Disk", "narrow")]),
    {
      title: "Tasks",
      width: "80px",
      align: "right",
      hide: "phone",
      cell: (node) => count(running(node)),
      sort: running,
    },
  ];
  return (
    <Page title="Nodes">
      <div class="toolbar">
        <SearchFilter label="Filter by name, address or label" />
        <SelectFilter label="Role" name="role" all="Any role" options={["manager", "worker"]} />
        <SelectFilter
          label="Availability"
          name="availability"
          all="Any availability"
          options={["active", "pause", "drain"]}
        />
        <span class="muted total">{plural(rows.length, "node")}</span>
      </div>
      <Card flush>
        <Table label="Nodes" columns={columns} rows={rows} rowKey={({ ID }) => ID} sort="name" />
      </Card>
    </Page>
  );
}
