// One node, and the actions that change its availability.
import { Box, LogOut, Pause, Play, SearchX } from "lucide-preact";
import { api, path } from "../api/client";
import type { DryRun, Node } from "../api/types";
import {
  ActionButton,
  Ago,
  Card,
  Empty,
  Facts,
  Labels,
  NodeBadge,
  Notice,
  Page,
  StateBadge,
  UsageCharts,
} from "../components";
import { bytes, plural } from "../lib/format";
import { hasEnded } from "../lib/phase";
import { href } from "../lib/url";
import { param, setParams } from "../state/router";
import { whyNot } from "../state/session";
import { nodes, problems, tasksOfNode, volumes } from "../state/store";
import { LossCard } from "./loss";
import { RoleBadge } from "./nodes";
import { ProblemCards } from "./problems";
import { TaskList } from "./tasks";
import { DryRunDialog } from "./workloads/diff/dry-run-dialog";

const CRUMBS = [["Nodes", href(["nodes"])]] as const;

export function NodePage({ id }: { id: string }) {
  const node = nodes.find(id);
  if (!node) {
    return (
      <Page title={id} crumbs={CRUMBS}>
        <Card>
          <Empty icon={SearchX} title="No such node">
            It may have been removed from the cluster.
          </Empty>
        </Card>
      </Page>
    );
  }
  const withEnded = param("ended") === "1";
  const rows = tasksOfNode(node.ID).filter((task) => withEnded || !hasEnded(task));
  const badges = (
    <>
      <NodeBadge node={node} />
      {node.Availability !== "active" && <StateBadge state={node.Availability} />}
      <RoleBadge node={node} />
    </>
  );
  const toggle = (
    <label class="check">
      <input type="checkbox" checked={withEnded} onChange={() => setParams({ ended: withEnded ? "" : "1" })} />
      Show ended tasks
    </label>
  );
  return (
    <Page title={node.Name} crumbs={CRUMBS} badges={badges} actions={<Actions node={node} />}>
      <Notices node={node} />
      <Card>
        <Facts
          items={[
            ["Address", node.Addr],
            [
              "Capacity",
              node.MemoryBytes && `${plural((node.NanoCPUs ?? 0) / 1e9, "core")}, ${bytes(node.MemoryBytes)}`,
            ],
            ["Platform", node.Platform],
            ["Version", node.EngineVersion],
            ["State changed", <Ago time={node.Since} />],
            ["ID", <code>{node.ID}</code>],
            ["Labels", node.Labels && <Labels labels={node.Labels} />],
          ]}
        />
      </Card>
      {!whyNot("cluster read") && <UsageCharts path={path`/nodes/${node.ID}/usage`} />}
      <Card flush title="Tasks" actions={toggle}>
        <TaskList ofNode rows={rows} empty={<Empty icon={Box} title="No tasks on this node" />} />
      </Card>
      {!whyNot("cluster read") && <LossCard title="If this host is lost" query={{ node: node.ID }} tasks={rows} />}
    </Page>
  );
}

const tasksLeft = (node: Node) => tasksOfNode(node.ID).filter((task) => !hasEnded(task)).length;
const volumesOn = (node: Node) => volumes.all.filter(({ NodeID }) => NodeID === node.ID);

function Notices({ node }: { node: Node }) {
  const reported = problems.value.filter((problem) => problem.NodeID === node.ID);
  const left = tasksLeft(node);
  return (
    <>
      <ProblemCards rows={reported} />
      {node.Suspected && node.State === "ready" && (
        <Notice tone="warn">The manager that serves this page cannot reach this node.</Notice>
      )}
      {node.Availability === "drain" && (
        <Notice tone={left > 0 ? "warn" : "info"} title={left > 0 ? "Draining." : "Drained."}>
          {left > 0 ? `${plural(left, "task")} still on this node. ` : "It gets no tasks until you activate it. "}
          {left > 0 && volumesOn(node).length > 0 && (
            <>
              A task with a local volume stays until you <a href={href(["volumes"])}>move the volume</a>.
            </>
          )}
        </Notice>
      )}
    </>
  );
}

async function setAvailability(id: string, Availability: Node["Availability"], dryRun: boolean): Promise<DryRun> {
  const { Spec, Version } = await api.get<{ Spec: object; Version: { Index: number } }>(path`/nodes/${id}`);
  const query = { version: Version.Index, dryRun };
  return api.post(path`/nodes/${id}/update`, { query, body: { ...Spec, Availability } });
}

function Actions({ node }: { node: Node }) {
  const { ID, Name, Availability } = node;
  const ambiguous = Name.startsWith("-") || nodes.all.some((other) => other.Name === Name && other.ID !== ID);
  const change = (availability: Node["Availability"], verb: string) => ({
    title: `${verb} ${Name}?`,
    confirm: verb,
    command: ["swarm", "node", "update", "--availability", availability, ambiguous ? ID : Name],
    request: (dryRun: boolean) => setAvailability(ID, availability, dryRun),
  });
  const held = volumesOn(node).map((volume) => volume.Name);
  return (
    <>
      {Availability !== "active" && (
        <ActionButton label="Activate" icon={Play} variant="primary" need="cluster write">
          <DryRunDialog {...change("active", "Activate")} done={`Activated ${Name}`}>
            <p>The node gets new tasks again. Tasks that have moved away do not return unless you rebalance.</p>
          </DryRunDialog>
        </ActionButton>
      )}
      {Availability === "active" && (
        <ActionButton label="Pause" icon={Pause} need="cluster write">
          <DryRunDialog {...change("pause", "Pause")} done={`Paused ${Name}`}>
            <p>The node keeps its tasks, and gets no new ones.</p>
          </DryRunDialog>
        </ActionButton>
      )}
      {Availability !== "drain" && (
        <ActionButton label="Drain" icon={LogOut} need="cluster write">
          <DryRunDialog {...change("drain", "Drain")} destructive done={`Draining ${Name}`}>
            <p>The node gets no new tasks, and those that can leave do so.</p>
            {held.length > 0 && (
              <p>
                It holds {held.join(", ")}. A volume with a standby switches over to that. The tasks of any other volume
                stay, unless you run the command with <code>--move-volumes</code>.
              </p>
            )}
          </DryRunDialog>
        </ActionButton>
      )}
    </>
  );
}
