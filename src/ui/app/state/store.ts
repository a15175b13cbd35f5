// The cluster as signals. A component that reads one renders again when it changes. stream.ts writes them.
import { computed, effect, signal } from "@preact/signals";
import type { EngineEvent, Rows, Task } from "../api/types";
import { groupBy, sortBy } from "../lib/list";
import { NO_TABLES } from "../lib/tables";

export const tables = signal(NO_TABLES);
/** False until the first snapshot. Views are only rendered after it. */
export const loaded = computed(() => tables.value !== NO_TABLES);

type ById<Name extends keyof Rows> = ReadonlyMap<string, Rows[Name]>;

function table<Name extends keyof Rows>(name: Name) {
  const byId = computed(() => tables.value[name] as ById<Name>);
  const list = computed<readonly Rows[Name][]>(() => [...byId.value.values()]);
  return {
    /** In no particular order. The array keeps its identity until a row changes. */
    get all() {
      return list.value;
    },
    get: (id: string | undefined) => (id === undefined ? undefined : byId.value.get(id)),
    /** By ID, or else by name. */
    find: (key: string) => byId.value.get(key) ?? list.value.find((row) => "Name" in row && row.Name === key),
  };
}

const clusters = table("Cluster");
export const cluster = computed(() => clusters.all[0]);
export const hasQuorum = computed(() => cluster.value?.Quorum ?? false);

const problemRows = table("Problems");
/** The most urgent first, including those that are muted. */
export const problems = computed(() => sortBy(problemRows.all, ({ Rank }) => Rank));
export const unmutedProblems = computed(() => problems.value.filter(({ MutedUntil }) => !MutedUntil));

export const nodes = table("Nodes");
export const stacks = table("Stacks");
export const services = table("Services");
export const tasks = table("Tasks");
export const networks = table("Networks");
export const volumes = table("Volumes");
export const httpRoutes = table("Routes");
export const secrets = table("Secrets");
export const configs = table("Configs");

const NO_TASKS: readonly Task[] = [];
const byService = computed(() => groupBy(tasks.all, (task) => task.ServiceID));
const byNode = computed(() => groupBy(tasks.all, (task) => task.NodeID));
/** These include the ended tasks that the cluster keeps as history. */
export const tasksOfService = (id: string) => byService.value.get(id) ?? NO_TASKS;
export const tasksOfNode = (id: string) => byNode.value.get(id) ?? NO_TASKS;

export const nodeName = (id: string | undefined) => nodes.get(id)?.Name ?? id ?? "";

/** "web.3", or "agent.host1" for a global service. */
export function taskName(task: Task): string {
  return `${services.get(task.ServiceID)?.Name ?? task.ServiceID}.${task.Slot ?? nodeName(task.NodeID)}`;
}

const ARRIVAL_TIMEOUT_MS = 3000;

/** Waits for a moment until the stream shows a change whose request has succeeded. */
export function arrival(isShown: () => boolean): Promise<void> {
  const { promise, resolve } = Promise.withResolvers<undefined>();
  setTimeout(resolve, ARRIVAL_TIMEOUT_MS);
  const dispose = effect(() => {
    if (isShown()) resolve(undefined);
  });
  return promise.finally(dispose);
}

/** Newest first. Filled only while a view asks for events. */
export const events = signal<readonly EngineEvent[]>([]);
/** Set when the server has dropped events because the browser did not keep up. */
export const eventsMissed = signal(false);
/** Rises when there may be new audit records. */
export const auditVersion = signal(0);
/** Rises with each snapshot, after which anything that was fetched may be out of date. */
export const epoch = signal(0);

/** The manager's clock minus the browser's. */
export const clockOffset = signal(0);
const TICK_MS = 5000;
const tick = signal(Date.now());
setInterval(() => (tick.value = Date.now()), TICK_MS);

/** The cluster's time in milliseconds. A component that calls this renders again every few seconds. */
export const now = () => Math.max(tick.value, Date.now()) + clockOffset.peek();
