import { Boxes, Upload } from "lucide-preact";
import type { ComponentChildren } from "preact";
import { useMemo } from "preact/hooks";
import type { ClusterUsage, Service } from "../api/types";
import {
  Ago,
  Card,
  Empty,
  None,
  Page,
  Replicas,
  RESTARTS,
  SearchFilter,
  SelectFilter,
  ServiceBadge,
  StackLink,
  Table,
  type Column,
} from "../components";
import { bytes, imageName, percent, plural } from "../lib/format";
import { distinct, matches, sortBy } from "../lib/list";
import { severity } from "../lib/tone";
import { href } from "../lib/url";
import { isPhone } from "../state/display";
import { useUsage } from "../state/resource";
import { param } from "../state/router";
import { whyNot } from "../state/session";
import { services } from "../state/store";

export function DeployLink() {
  if (whyNot("stack write")) return null;
  return (
    <a class="button primary" href={href(["deploy"])}>
      <Upload size={15} aria-hidden />
      Deploy a stack
    </a>
  );
}

export function ServicesPage() {
  const [query, stack, status] = [param("q"), param("stack"), param("status")];
  const rows = services.all.filter(
    (service) =>
      (!stack || service.Stack === stack) &&
      (!status || service.Status.Label === status) &&
      matches(query, service.Name, service.Image),
  );
  const usage = useUsage();
  return (
    <Page title="Services" actions={<DeployLink />}>
      <div class="toolbar">
        <SearchFilter label="Filter services" />
        <SelectFilter
          label="Stack"
          name="stack"
          all="All stacks"
          options={distinct(services.all, ({ Stack }) => Stack)}
        />
        <SelectFilter
          label="Status"
          name="status"
          all="Any status"
          options={distinct(services.all, (service) => service.Status.Label)}
        />
        <span class="muted total">{plural(rows.length, "service")}</span>
      </div>
      <Card flush>
        <ServiceTable rows={rows} usage={usage} />
      </Card>
    </Page>
  );
}

function columns(usage: ClusterUsage | undefined, phone: boolean): Column<Service>[] {
  const byId = new Map(usage?.Services.map(({ ID, Usage }) => [ID, Usage]));
  const load = (title: "CPU" | "Memory", width: string, format: (value: number) => string): Column<Service> => ({
    title,
    width,
    align: "right",
    hide: "narrow",
    cell: ({ ID }) => {
      const used = byId.get(ID);
      return used ? format(used[title]) : <None />;
    },
    sort: ({ ID }) => byId.get(ID)?.[title] ?? -1,
  });
  return [
    {
      title: "Name",
      cell: ({ Name }) => (
        <a href={href(["services", Name])} title={Name}>
          {Name}
        </a>
      ),
      sort: ({ Name }) => Name,
    },
    {
      title: "Status",
      width: "132px",
      cell: (service) => <ServiceBadge service={service} />,
      sort: severity,
    },
    {
      title: "Tasks",
      width: phone ? "72px" : "11%",
      cell: (service) => <Replicas service={service} />,
      sort: ({ Desired }) => Desired,
    },
    {
      title: "Stack",
      width: "11%",
      hide: "narrow",
      cell: ({ Stack }) => <StackLink name={Stack} />,
      sort: ({ Stack }) => Stack ?? "",
    },
    {
      title: "Image",
      hide: "phone",
      cell: ({ Image }) => (
        <span class="muted" title={Image}>
          {imageName(Image)}
        </span>
      ),
      sort: ({ Image }) => Image,
    },
    RESTARTS,
    ...(usage ? [load("CPU", "76px", percent), load("Memory", "96px", bytes)] : []),
    {
      title: "Updated",
      width: "104px",
      align: "right",
      hide: "phone",
      cell: ({ UpdatedAt }) => <Ago time={UpdatedAt} />,
      sort: ({ UpdatedAt }) => UpdatedAt,
    },
  ];
}

interface ServiceTableProps {
  rows: readonly Service[];
  /** Adds the columns for CPU and memory. */
  usage?: ClusterUsage;
  sort?: string;
  empty?: ComponentChildren;
}

export function ServiceTable({ rows, usage, sort = "name", empty }: ServiceTableProps) {
  const byName = useMemo(() => sortBy(rows, ({ Name }) => Name), [rows]);
  const phone = isPhone.value;
  const shown = useMemo(() => columns(usage, phone), [usage, phone]);
  const none = services.all.length === 0 && (
    <Empty icon={Boxes} title="No services yet" command={["swarm", "stack", "deploy", "-c", "compose.yml", "app"]}>
      Deploy a stack file to start some.
    </Empty>
  );
  return (
    <Table
      label="Services"
      columns={shown}
      rows={byName}
      rowKey={({ ID }) => ID}
      sort={sort}
      empty={empty ?? (none || undefined)}
    />
  );
}
