// Every node as a card with its load and its tasks.
import { Clock, Server } from "lucide-preact";
import type { Node, NodeUsage, Peer, Task } from "../api/types";
import {
  Button,
  Card,
  NodeBadge,
  NodeLink,
  NoMatches,
  Page,
  SearchFilter,
  SelectFilter,
  StateBadge,
} from "../components";
import { count, plural } from "../lib/format";
import { distinct, groupBy, matches, sortBy } from "../lib/list";
import { describePath } from "../lib/paths";
import { hasEnded } from "../lib/phase";
import { severity } from "../lib/tone";
import { href } from "../lib/url";
import { useResource } from "../state/resource";
import { param, setParams } from "../state/router";
import { session } from "../state/session";
import { nodes, services, stacks, taskName, tasks } from "../state/store";
import { Load, nodeMatches, RoleBadge, useNodeUsage } from "./nodes";

const NODES_PER_PAGE = 60;
const TASKS_PER_CARD = 30;
const PATHS_POLL_MS = 5000;

export function MapPage() {
  const usage = useNodeUsage();
  const [query, stack, label] = [param("q"), param("stack"), param("group")];
  const origin = nodes.all.find(({ Name }) => Name === param("paths"));
  const paths = useResource<{ Peers: Peer[] }>(origin && `/nodes/${origin.ID}/paths`, { poll: PATHS_POLL_MS });
  const pathTo = ({ ID }: Node) => {
    if (ID === origin?.ID) return paths.error?.message;
    const peers = paths.error ? [] : (paths.data?.Peers ?? []);
    const peer = peers.find(({ NodeID }) => NodeID === ID);
    return peer && describePath(peer, peers);
  };
  const limit = Math.max(Number(param("limit")) || 0, NODES_PER_PAGE);
  const current = tasks.all.filter(
    (task) => !hasEnded(task) && (!stack || services.get(task.ServiceID)?.Stack === stack),
  );
  const byNode = groupBy(current, ({ NodeID }) => NodeID);
  // The filter finds a node with all its tasks, or tasks with their nodes.
  const tasksOf = (node?: Node) => {
    const all = byNode.get(node?.ID) ?? [];
    return !query || (node && nodeMatches(query, node)) ? all : all.filter((task) => matches(query, taskName(task)));
  };
  const groupOf = ({ Labels }: Node) =>
    label && Labels && Object.hasOwn(Labels, label) ? `${label}=${Labels[label] ?? ""}` : "";
  const found = nodes.all.filter((node) => nodeMatches(query, node) || tasksOf(node).length > 0);
  const ordered = sortBy(
    sortBy(found, ({ Name }) => Name),
    groupOf,
  );
  const unplaced = tasksOf();
  const labels = distinct(
    nodes.all.flatMap(({ Labels }) => Object.keys(Labels ?? {})),
    (key) => key,
  );
  return (
    <Page title="Map">
      <div class="toolbar">
        <SearchFilter label="Filter nodes and tasks" />
        <SelectFilter label="Stack" name="stack" all="All stacks" options={distinct(stacks.all, ({ Name }) => Name)} />
        {(label || labels.length > 0) && (
          <SelectFilter label="Group by label" name="group" all="No grouping" options={labels} />
        )}
        {!session.value?.Stacks && (
          <SelectFilter
            label="Show paths from a node"
            name="paths"
            all="No paths"
            options={distinct(nodes.all, ({ Name }) => Name)}
          />
        )}
        <span class="total row muted">
          <span class="key tone-ok">running</span>
          <span class="key tone-info">starting</span>
          <span class="key tone-warn">waiting</span>
          <span class="key tone-bad">unhealthy</span>
        </span>
      </div>
      {unplaced.length > 0 && (
        <section class="card node-card unplaced" aria-label="Tasks without a node">
          <header>
            <Clock size={16} aria-hidden />
            <h2>Without a node</h2>
            <a href={href(["tasks"], { show: "waiting" })}>Why they wait</a>
          </header>
          <Chips tasks={unplaced} more={href(["tasks"], { show: "waiting" })} />
        </section>
      )}
      {Array.from(groupBy(ordered.slice(0, limit), groupOf), ([group, members]) => (
        <div key={group} class="column">
          {label && <h2>{group || `Without the label ${label}`}</h2>}
          <div class="node-grid">
            {members.map((node) => (
              <NodeCard
                key={node.ID}
                node={node}
                tasks={tasksOf(node)}
                usage={usage.get(node.ID)}
                path={pathTo(node)}
              />
            ))}
          </div>
        </div>
      ))}
      {found.length + unplaced.length === 0 && (
        <Card>
          <NoMatches />
        </Card>
      )}
      {found.length > limit && (
        <Button onClick={() => setParams({ limit: String(limit + NODES_PER_PAGE) })}>
          Show more ({plural(found.length - limit, "node")} left)
        </Button>
      )}
    </Page>
  );
}

interface NodeCardProps {
  node: Node;
  tasks: Task[];
  usage: NodeUsage | undefined;
  /** From the node that the toolbar names. */
  path: string | undefined;
}

function NodeCard({ node, tasks, usage, path }: NodeCardProps) {
  const lost = node.State !== "ready" || node.Suspected;
  return (
    <section class={`card node-card${lost ? " lost" : ""}`} aria-label={node.Name}>
      <header>
        <Server size={16} aria-hidden />
        <h2>
          <NodeLink id={node.ID} />
        </h2>
        <RoleBadge node={node} />
        {node.Availability !== "active" && <StateBadge state={node.Availability} />}
        <NodeBadge node={node} />
      </header>
      {!session.value?.Stacks && (
        <dl class="loads">
          {(["CPU", "Memory", "Disk"] as const).map((name) => (
            <div key={name}>
              <dt>{name}</dt>
              <dd>
                <Load of={name} usage={lost ? undefined : usage} />
              </dd>
            </div>
          ))}
        </dl>
      )}
      {path && <p class="muted">{path}</p>}
      <Chips tasks={tasks} more={href(["nodes", node.ID])} />
    </section>
  );
}

function Chips({ tasks, more }: { tasks: Task[]; more: string }) {
  if (tasks.length === 0) return <p class="task-chips muted">No tasks</p>;
  const worstFirst = sortBy(sortBy(tasks, taskName), severity);
  return (
    <div class="task-chips">
      {worstFirst.slice(0, TASKS_PER_CARD).map((task) => {
        const description = [taskName(task), task.Status.Label, task.Reason].filter(Boolean).join(": ");
        return (
          <a
            key={task.ID}
            class={`key tone-${task.Status.Tone}`}
            href={href(["tasks", task.ID])}
            title={description}
            aria-label={description}
          >
            {taskName(task)}
          </a>
        );
      })}
      {tasks.length > TASKS_PER_CARD && <a href={more}>{count(tasks.length - TASKS_PER_CARD)} more</a>}
    </div>
  );
}
