// The first page: what is wrong and why, then the totals, then all services.
import { computed } from "@preact/signals";
import {
  Boxes,
  Clock,
  Database,
  FileBadge,
  RefreshCw,
  Rocket,
  Server,
  TriangleAlert,
  Vote,
  type LucideIcon,
} from "lucide-preact";
import type { ComponentChildren } from "preact";
import type { ClusterUsage, Problem } from "../api/types";
import {
  Ago,
  Badge,
  Card,
  Empty,
  Meter,
  Notice,
  Page,
  SearchFilter,
  ServiceBadge,
  ServiceLink,
  Stat,
  Table,
  TaskLink,
  type Column,
} from "../components";
import { byUrgency, failureGroups, waitingGroups, type TaskGroup } from "../lib/attention";
import { bytes, count, percent, plural } from "../lib/format";
import { matches, sortBy } from "../lib/list";
import { isWaiting, nodeStatus, serviceStatus, severity, taskReason, taskStatus } from "../lib/status";
import type { Tone } from "../lib/tone";
import { href } from "../lib/url";
import { useUsage } from "../state/resource";
import { param } from "../state/router";
import { session } from "../state/session";
import { cluster, nodeName, nodes, now, problems, services, tasks } from "../state/store";
import { DeployLink, ServiceTable } from "./services";

/** Entries of each list. The rest is behind a link. */
const SHOWN = 4;
const RECENT_MS = 3_600_000;

const urgent = computed(() => byUrgency(problems.all));
const waiting = computed(() => waitingGroups(tasks.all));
const failures = computed(() => failureGroups(tasks.all, now() - RECENT_MS));
const rollouts = computed(() => {
  const active = services.all.filter(({ UpdateStatus }) => UpdateStatus && !UpdateStatus.State.endsWith("completed"));
  return sortBy(active, ({ Name }) => Name);
});

export function OverviewPage() {
  const usage = useUsage();
  return (
    <Page title="Overview" subtitle={<Managers />} actions={<DeployLink />}>
      <Attention />
      <Totals usage={usage} />
      <Card flush title="Services" actions={services.all.length > 0 && <SearchFilter label="Filter services" />}>
        <ServiceTable rows={listed.value} usage={usage} sort="status" />
      </Card>
    </Page>
  );
}

const listed = computed(() => {
  const query = param("q");
  return services.all.filter(({ Name, Image }) => matches(query, Name, Image));
});

function Managers() {
  if (!cluster.value) return null;
  const { Managers, Reachable, MayFail, LeaderID, Quorum } = cluster.value;
  const leader = Quorum && LeaderID ? `leader ${nodeName(LeaderID)} · ${MayFail} more may fail` : "no leader";
  return <>{`${Reachable} of ${plural(Managers, "manager")} reachable · ${leader}`}</>;
}

function Attention() {
  const taskItem = (icon: LucideIcon) => (group: TaskGroup) => <TaskItem key={group.task.ID} icon={icon} {...group} />;
  const size = (groups: TaskGroup[]) => groups.reduce((sum, group) => sum + group.size, 0);
  return (
    <>
      {urgent.value.length === 0 && (
        <Notice tone="ok" title="No problems.">
          {session.value?.Stacks
            ? "Your services have all their tasks."
            : "All nodes are ready, and all services have their tasks."}
        </Notice>
      )}
      <div class="attention">
        <List title="Problems" tone="bad" total={urgent.value.length} all={href(["problems"])}>
          {urgent.value.slice(0, SHOWN).map((problem) => (
            <Item key={problem.ID} {...look(problem)} name={<ProblemLink problem={problem} />} aside={problem.Kind}>
              {problem.Message}
            </Item>
          ))}
        </List>
        <List title="Waiting tasks" tone="warn" total={size(waiting.value)} all={href(["tasks"], { show: "waiting" })}>
          {waiting.value.slice(0, SHOWN).map(taskItem(Clock))}
        </List>
        <List title="Rollouts" tone="info" total={rollouts.value.length} all={href(["services"], { sort: "-updated" })}>
          {rollouts.value.slice(0, SHOWN).map((service) => (
            <Item
              key={service.ID}
              icon={service.UpdateStatus?.Canary ? Rocket : RefreshCw}
              tone="info"
              name={<ServiceLink id={service.ID} />}
              aside={<ServiceBadge service={service} />}
            >
              {service.UpdateStatus?.Message}
            </Item>
          ))}
        </List>
        <List
          title="Failed in the last hour"
          tone="bad"
          total={size(failures.value)}
          all={href(["tasks"], { show: "failed", sort: "since" })}
        >
          {failures.value.slice(0, SHOWN).map(taskItem(TriangleAlert))}
        </List>
      </div>
    </>
  );
}

function List(props: { title: string; tone: Tone; total: number; all: string; children: ComponentChildren }) {
  const { title, tone, total, all, children } = props;
  if (total === 0) return null;
  const heading = (
    <>
      {title} <Badge tone={tone}>{count(total)}</Badge>
    </>
  );
  const link = (
    <a href={all} aria-label={`View all: ${title}`}>
      View all
    </a>
  );
  return (
    <Card flush title={heading} actions={link}>
      <ul class="items">{children}</ul>
    </Card>
  );
}

interface ItemProps {
  icon: LucideIcon;
  tone: Tone;
  name: ComponentChildren;
  aside: ComponentChildren;
  children: ComponentChildren;
}

function Item({ icon: Icon, tone, name, aside, children }: ItemProps) {
  return (
    <li>
      <span class={`item-icon tone-${tone}`}>
        <Icon size={16} aria-hidden />
      </span>
      <span class="item-name">{name}</span>
      <span class="item-aside">{aside}</span>
      <p>{children}</p>
    </li>
  );
}

function TaskItem({ task, size, icon }: TaskGroup & { icon: LucideIcon }) {
  const { state, tone } = taskStatus(task);
  const name = (
    <>
      <TaskLink task={task} /> {size > 1 && <span class="muted">and {count(size - 1)} more</span>}
    </>
  );
  return (
    <Item icon={icon} tone={tone} name={name} aside={<Ago time={task.Since} />}>
      {taskReason(task) || (task.NodeID ? `${state} on ${nodeName(task.NodeID)}` : state)}
    </Item>
  );
}

const ICONS: Partial<Record<Problem["Kind"], LucideIcon>> = {
  quorum: Vote,
  manager: Server,
  node: Server,
  service: Boxes,
  certificate: FileBadge,
  store: Database,
};

function look({ Kind }: Problem): { icon: LucideIcon; tone: Tone } {
  return {
    icon: ICONS[Kind] ?? TriangleAlert,
    tone: Kind === "certificate" || Kind === "store" ? "warn" : "bad",
  };
}

function ProblemLink({ problem: { Kind, Name } }: { problem: Problem }) {
  if (Kind === "service") return <a href={href(["services", Name])}>{Name}</a>;
  const node = nodes.find(Name);
  if (node) return <a href={href(["nodes", node.ID])}>{Name}</a>;
  return Kind === "certificate" && Name !== "cluster" ? (
    <a href={href(["routes"], { q: Name })}>{Name}</a>
  ) : (
    <>{Name}</>
  );
}

const totals = computed(() => ({
  ready: nodes.all.filter((node) => nodeStatus(node).state === "ready").length,
  troubled: services.all.filter((service) => severity(serviceStatus(service).tone) <= severity("warn")).length,
  running: tasks.all.filter((task) => task.State === "running").length,
  waiting: tasks.all.filter(isWaiting).length,
}));

function Totals({ usage }: { usage: ClusterUsage | undefined }) {
  const { ready, troubled, running, waiting } = totals.value;
  const note = (amount: number, bad: string, good: string) =>
    amount > 0 ? ({ note: `${count(amount)} ${bad}`, tone: "warn" } as const) : { note: good };
  const sum = (value: (node: ClusterUsage["Nodes"][number]) => number) =>
    usage?.Nodes.reduce((total, node) => total + value(node), 0) ?? 0;
  const load = (label: string, used: number, total: number, detail: string) => (
    <Stat
      label={label}
      value={total > 0 ? percent(Math.min(1, used / total)) : "–"}
      note={total > 0 ? detail : "No data"}
      href={href(["map"])}
    >
      <Meter label={label} value={used} max={total} />
    </Stat>
  );
  const [cpu, cores] = [sum((node) => node.Usage.CPU), sum((node) => node.CPUs)];
  const [memory, memoryTotal] = [sum((node) => node.Usage.Memory), sum((node) => node.MemoryTotal)];
  return (
    <div class="stats">
      <Stat
        label="Nodes"
        value={count(nodes.all.length)}
        href={href(["nodes"])}
        {...note(nodes.all.length - ready, "not healthy", "All ready")}
      />
      <Stat
        label="Services"
        value={count(services.all.length)}
        href={href(["services"])}
        {...note(troubled, "not healthy", "None unhealthy")}
      />
      <Stat
        label="Running tasks"
        value={count(running)}
        href={href(["tasks"])}
        {...note(waiting, "waiting", "None waiting")}
      />
      {!session.value?.Stacks && load("CPU", cpu, cores, `${cpu.toFixed(1)} of ${plural(cores, "core")}`)}
      {!session.value?.Stacks && load("Memory", memory, memoryTotal, `${bytes(memory)} of ${bytes(memoryTotal)}`)}
    </div>
  );
}

const PROBLEM_COLUMNS: Column<Problem>[] = [
  {
    title: "Name",
    width: "32%",
    wrap: true,
    cell: (problem) => <ProblemLink problem={problem} />,
    sort: ({ Name }) => Name,
  },
  {
    title: "Kind",
    width: "120px",
    hide: "phone",
    cell: (problem) => <Badge tone={look(problem).tone}>{problem.Kind}</Badge>,
    sort: ({ Kind }) => Kind,
  },
  { title: "Problem", wrap: true, cell: ({ Message }) => Message },
];

export function ProblemsPage() {
  const query = param("q");
  const rows = urgent.value.filter(({ Kind, Name, Message }) => matches(query, Kind, Name, Message));
  return (
    <Page title="Problems" crumbs={[["Overview", href([])]]}>
      <div class="toolbar">
        <SearchFilter label="Filter problems" />
      </div>
      <Card flush>
        <Table
          label="Problems"
          columns={PROBLEM_COLUMNS}
          rows={rows}
          rowKey={({ ID }) => ID}
          empty={query ? undefined : <Empty tone="ok" title="No problems" />}
        />
      </Card>
    </Page>
  );
}
