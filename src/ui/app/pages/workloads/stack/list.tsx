// All stacks, with the state of their services.
import { Layers, Rocket } from "lucide-preact";
import type { Service, Stack } from "../../../api/types";
import {
  Ago,
  Card,
  Empty,
  Meter,
  None,
  Page,
  SearchFilter,
  StackLink,
  StateBadge,
  Table,
  type Column,
} from "../../../components";
import { count } from "../../../lib/format";
import { groupBy, matches, sortBy } from "../../../lib/list";
import { isJob, serviceStatus, severity, type Status } from "../../../lib/status";
import { href } from "../../../lib/url";
import { param } from "../../../state/router";
import { whyNot } from "../../../state/session";
import { services, stacks } from "../../../state/store";

export interface Health extends Status {
  up: number;
  desired: number;
}

/** A stack has the state of its worst service, except that it is down only if nothing runs. */
export function stackHealth(own: readonly Service[]): Health {
  const lasting = own.filter((service) => !isJob(service) && service.State !== "completed");
  const up = lasting.reduce((sum, service) => sum + service.Up, 0);
  const desired = lasting.reduce((sum, service) => sum + service.Desired, 0);
  const states = own.map(serviceStatus).filter(({ state }) => state !== "running" || lasting.length === 0);
  const [worst = { state: "empty", tone: "neutral" } as const] = sortBy(states, ({ tone }) => severity(tone));
  return { up, desired, ...(worst.tone === "bad" && up > 0 ? { state: "degraded", tone: "warn" } : worst) };
}

export function DeployLink({ stack }: { stack?: string }) {
  if (whyNot("stack write")) return null;
  return (
    <a class="button primary" href={href(["deploy"], { stack })}>
      <Rocket size={15} aria-hidden />
      {stack ? "Deploy" : "Deploy a stack"}
    </a>
  );
}

type Row = Stack & Health & { services: number };

const COLUMNS: Column<Row>[] = [
  { title: "Name", sort: (row) => row.Name, cell: (row) => <StackLink name={row.Name} /> },
  {
    title: "Status",
    width: "140px",
    sort: (row) => severity(row.tone),
    cell: (row) => <StateBadge state={row.state} tone={row.tone} />,
  },
  {
    title: "Tasks",
    width: "20%",
    sort: (row) => row.desired,
    cell: ({ up, desired }) => (
      <span class="gauge">
        <span>{`${count(up)}/${count(desired)}`}</span>
        <Meter value={up} max={desired} label="Tasks up" tone={up < desired ? "warn" : "ok"} />
      </span>
    ),
  },
  { title: "Services", width: "100px", hide: "phone", sort: (row) => row.services, cell: (row) => count(row.services) },
  { title: "Revision", width: "100px", hide: "phone", cell: (row) => row.Revision ?? <None /> },
  {
    title: "Deployed",
    width: "120px",
    hide: "phone",
    sort: (row) => row.UpdatedAt ?? 0,
    cell: (row) => <Ago time={row.UpdatedAt} />,
  },
  { title: "By", width: "18%", hide: "narrow", cell: (row) => row.Author ?? <None /> },
];

export function StacksPage() {
  const byStack = groupBy(services.all, (service) => service.Stack);
  const all = stacks.all.map((stack) => {
    const own = byStack.get(stack.Name) ?? [];
    return { ...stack, ...stackHealth(own), services: own.length };
  });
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
        <Table
          label="Stacks"
          columns={COLUMNS}
          rows={all.filter((row) => matches(param("q"), row.Name, row.state))}
          rowKey={(row) => row.ID}
          sort="name"
          empty={all.length === 0 ? empty : undefined}
        />
      </Card>
    </Page>
  );
}
