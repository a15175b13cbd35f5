// The first page: what is wrong and why, then the stacks, the totals and all services.
import { computed } from "@preact/signals";
import { Clock, RefreshCw, Rocket, TriangleAlert, type LucideIcon } from "lucide-preact";
import type { ComponentChildren } from "preact";
import type { ClusterUsage } from "../api/types";
import {
  Ago,
  Badge,
  Card,
  Item,
  Meter,
  Notice,
  Page,
  SearchFilter,
  ServiceBadge,
  ServiceLink,
  Stat,
  TaskLink,
} from "../components";
import { failureGroups, waitingGroups, type TaskGroup } from "../lib/attention";
import { bytes, count, percent, plural } from "../lib/format";
import { matches, sortBy } from "../lib/list";
import { isRunning, isWaiting } from "../lib/phase";
import type { Tone } from "../lib/tone";
import { href } from "../lib/url";
import { useUsage } from "../state/resource";
import { param } from "../state/router";
import { session } from "../state/session";
import {
  cluster,
  hasQuorum,
  nodeName,
  nodes,
  now,
  problems,
  services,
  stacks,
  tasks,
  unmutedProblems,
} from "../state/store";
import { outage } from "../state/stream";
import { ProblemItem } from "./problems";
import { DeployLink, ServiceTable } from "./services";
import { StackTable } from "./workloads/stack/list";

/** Entries of each list. The rest is behind a link. */
const SHOWN = 4;
const RECENT_MS = 3_600_000;

const waiting = computed(() => waitingGroups(tasks.all));
const failures = computed(() => failureGroups(tasks.all, now() - RECENT_MS));
const rollouts = computed(() => {
  const active = services.all.filter(({ Rollout }) => Rollout);
  return sortBy(active, ({ Name }) => Name);
});

export function OverviewPage() {
  const usage = useUsage();
  return (
    <Page title="Overview" subtitle={<Managers />} actions={<DeployLink />}>
      <Attention />
      {stacks.all.length > 0 && (
        <Card flush title="Stacks">
          <StackTable rows={stacks.all} sort="status" />
        </Card>
      )}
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
  const open = unmutedProblems.value;
  const [worst] = open;
  const muted = problems.value.length - open.length;
  const mutedLink = muted > 0 && <a href={href(["problems"])}>{count(muted)} muted</a>;
  return (
    <>
      {!worst && !outage.value && (
        <Notice tone={muted > 0 ? "neutral" : "ok"} title={muted > 0 ? "No unmuted problems." : "No problems."}>
          {mutedLink}
        </Notice>
      )}
      <div class="attention">
        {worst && (
          <List title="Problems" tone={worst.Status.Tone} total={open.length} all={href(["problems"])} note={mutedLink}>
            {open.slice(0, SHOWN).map((problem) => (
              <ProblemItem key={problem.ID} problem={problem} />
            ))}
          </List>
        )}
        <List title="Waiting tasks" tone="warn" total={size(waiting.value)} all={href(["tasks"], { show: "waiting" })}>
          {waiting.value.slice(0, SHOWN).map(taskItem(Clock))}
        </List>
        <List title="Rollouts" tone="info" total={rollouts.value.length} all={href(["services"], { sort: "-updated" })}>
          {rollouts.value.slice(0, SHOWN).map((service) => (
            <Item
              key={service.ID}
              icon={service.Rollout?.CanPromote ? Rocket : RefreshCw}
              tone="info"
              name={<ServiceLink id={service.ID} />}
              aside={<ServiceBadge service={service} />}
            >
              {service.Rollout?.Status.Reason}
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

interface ListProps {
  title: string;
  tone: Tone;
  total: number;
  all: string;
  note?: ComponentChildren;
  children: ComponentChildren;
}

function List({ title, tone, total, all, note, children }: ListProps) {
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
      {note && <p class="card-note">{note}</p>}
    </Card>
  );
}

function TaskItem({ task, size, icon }: TaskGroup & { icon: LucideIcon }) {
  const { Label, Tone } = task.Status;
  const name = (
    <>
      <TaskLink task={task} /> {size > 1 && <span class="muted">and {count(size - 1)} more</span>}
    </>
  );
  return (
    <Item icon={icon} tone={Tone} name={name} aside={<Ago time={task.Since} />}>
      {task.Reason ?? (task.NodeID ? `${Label} on ${nodeName(task.NodeID)}` : Label)}
    </Item>
  );
}

const totals = computed(() => ({
  ready: nodes.all.filter(({ Status }) => Status.Tone === "ok").length,
  troubled: services.all.filter(({ Status }) => Status.Tone === "bad" || Status.Tone === "warn").length,
  running: tasks.all.filter(isRunning).length,
  waiting: tasks.all.filter(isWaiting).length,
}));

function Totals({ usage }: { usage: ClusterUsage | undefined }) {
  const { ready, troubled, running, waiting } = totals.value;
  const note = (amount: number, bad: string, good: string) => {
    if (!hasQuorum.value) return { note: "State unknown", tone: "warn" } as const;
    return amount > 0 ? ({ note: `${count(amount)} ${bad}`, tone: "warn" } as const) : { note: good };
  };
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
        value={hasQuorum.value ? count(running) : "–"}
        href={href(["tasks"])}
        {...note(waiting, "waiting", "None waiting")}
      />
      {!session.value?.Stacks && load("CPU", cpu, cores, `${cpu.toFixed(1)} of ${plural(cores, "core")}`)}
      {!session.value?.Stacks && load("Memory", memory, memoryTotal, `${bytes(memory)} of ${bytes(memoryTotal)}`)}
    </div>
  );
}
