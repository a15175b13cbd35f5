// All stacks, with the server's verdict on each.
import { Layers, Rocket } from "lucide-preact";
import type { ComponentChildren } from "preact";
import type { Stack } from "../../../api/types";
import {
  Ago,
  Card,
  Empty,
  Meter,
  None,
  Page,
  SearchFilter,
  StackLink,
  StatusBadge,
  Table,
  type Column,
} from "../../../components";
import { count } from "../../../lib/format";
import { matches } from "../../../lib/list";
import { severity } from "../../../lib/tone";
import { href } from "../../../lib/url";
import { param } from "../../../state/router";
import { whyNot } from "../../../state/session";
import { stacks, volumes } from "../../../state/store";
import { Detailed, inline } from "../common";

export function DeployLink({ stack }: { stack?: string }) {
  if (whyNot("stack write")) return null;
  return (
    <a class="button primary" href={href(["deploy"], { stack })}>
      <Rocket size={15} aria-hidden />
      {stack ? "Deploy" : "Deploy a stack"}
    </a>
  );
}

const COLUMNS: Column<Stack>[] = [
  { title: "Name", wrap: true, sort: (row) => row.Name, cell: (row) => <StackLink name={row.Name} /> },
  {
    title: "Status",
    width: "40%",
    sort: severity,
    cell: ({ Status }) => (
      <Detailed detail={Status.Reason}>
        <StatusBadge status={Status} />
      </Detailed>
    ),
  },
  {
    title: "Tasks",
    width: "130px",
    hide: "phone",
    sort: (row) => row.Desired,
    cell: ({ Up, Desired, Status }) => (
      <span class="gauge">
        <span>{`${count(Up)}/${count(Desired)}`}</span>
        <Meter value={Up} max={Desired} label="Tasks up" tone={Status.Tone} />
      </span>
    ),
  },
  { title: "Revision", width: "100px", hide: "phone", cell: (row) => row.Revision ?? <None /> },
  {
    title: "Deployed",
    width: "120px",
    hide: "phone",
    sort: (row) => row.UpdatedAt ?? 0,
    cell: (row) => <Ago time={row.UpdatedAt} />,
  },
  { title: "By", width: "16%", hide: "narrow", cell: (row) => row.Author ?? <None /> },
];

interface TableProps {
  rows: readonly Stack[];
  sort: string;
  empty?: ComponentChildren;
}

export function StackTable(props: TableProps) {
  return (
    <Table {...props} label="Stacks" columns={COLUMNS} rowKey={(row) => row.ID} sortParam="stacks" rowHeight={56} />
  );
}

export function StacksPage() {
  const owners = new Set(volumes.all.flatMap(({ Stack }) => Stack ?? []));
  const removed = [...owners].filter((name) => !stacks.get(name)).sort();
  const empty = (
    <Empty icon={Layers} title="No stacks yet" command={["swarm", "stack", "deploy", "-c", "stack.yml", "shop"]}>
      A stack is the services, networks, secrets and configs of a compose file.
    </Empty>
  );
  return (
    <Page title="Stacks" actions={<DeployLink />}>
      <div class="toolbar">
        <SearchFilter label="Filter stacks" />
      </div>
      <Card flush>
        <StackTable
          rows={stacks.all.filter((row) => matches(param("q"), row.Name, row.Status.Label))}
          sort="name"
          empty={stacks.all.length === 0 ? empty : undefined}
        />
      </Card>
      {removed.length > 0 && (
        <Card title="Removed stacks that have left data">
          {inline(removed.map((name) => <StackLink name={name} />))}
        </Card>
      )}
    </Page>
  );
}
