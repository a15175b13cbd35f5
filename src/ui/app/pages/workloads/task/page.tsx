// One task: its state, logs, shell and spec.
import { useRef } from "preact/hooks";
import { path } from "../../../api/client";
import type { Task } from "../../../api/types";
import {
  Ago,
  Card,
  Facts,
  Loaded,
  NodeLink,
  Notice,
  Page,
  ServiceLink,
  TaskBadge,
  UsageCharts,
} from "../../../components";
import { imageName, shortId } from "../../../lib/format";
import { hasEnded, hasFailed } from "../../../lib/phase";
import { href } from "../../../lib/url";
import { useResource } from "../../../state/resource";
import { nodeName, services, taskName, tasks } from "../../../state/store";
import { inline, NotFound, Sections } from "../common";
import { SpecCard } from "../diff/view";
import { TaskLogs } from "../logs/sources";
import { Shell } from "../shell/view";
import type { TaskDetails } from "../types";

export function TaskPage({ id, tab }: { id: string; tab?: string }) {
  // A crash loop soon pushes a task out of the cluster's history, and the user may still be reading its log.
  const lastKnown = useRef<Task>(undefined);
  const task = (lastKnown.current = tasks.get(id) ?? lastKnown.current);
  return task ? <TaskView task={task} tab={tab} /> : <NotFound kind="task" name={shortId(id)} list="services" />;
}

function TaskView({ task, tab }: { task: Task; tab?: string }) {
  const details = useResource<TaskDetails>(path`/tasks/${task.ID}`, { version: task.State });
  const service = services.get(task.ServiceID);
  const name = service?.Name ?? task.ServiceID;
  const reason = task.Reason;
  const container = details.data?.Status.ContainerStatus?.ContainerID;
  const sections = {
    Overview: () => (
      <>
        <Card title="Details">
          <Loaded resource={details}>{(data) => <TaskFacts task={task} details={data} />}</Loaded>
        </Card>
        {container && <UsageCharts path={path`/tasks/${task.ID}/usage`} />}
      </>
    ),
    Logs: () => <Loaded resource={details}>{({ Spec }) => <TaskLogs task={task} spec={Spec} />}</Loaded>,
    Shell: () => null,
    Spec: () => <Loaded resource={details}>{({ Spec }) => <SpecCard spec={Spec} />}</Loaded>,
  };
  return (
    <Page
      title={taskName(task)}
      crumbs={[
        ["Services", href(["services"])],
        [name, href(["services", name])],
      ]}
      badges={<TaskBadge task={task} />}
      subtitle={`Task ${shortId(task.ID)}${task.NodeID ? ` on ${nodeName(task.NodeID)}` : ""}`}
    >
      {reason && <Notice tone={hasFailed(task) ? "bad" : hasEnded(task) ? "neutral" : "warn"}>{reason}</Notice>}
      {!tasks.get(task.ID) && (
        <Notice tone="neutral" actions={<a href={href(["services", name, "logs"])}>Logs of {name}</a>}>
          The cluster has removed this task.
        </Notice>
      )}
      <Sections base={["tasks", task.ID]} current={tab} sections={sections} />
      {/* It stays mounted, so that a look at the logs does not end the shell. */}
      <div class="column" hidden={tab !== "shell"}>
        <Shell task={task} container={container} />
      </div>
    </Page>
  );
}

function TaskFacts({ task, details }: { task: Task; details: TaskDetails }) {
  const container = details.Status.ContainerStatus?.ContainerID;
  const addresses = details.NetworksAttachments?.flatMap(({ Network, Addresses = [] }) =>
    Addresses.map((address) => `${address} (${Network?.Spec.Name ?? "removed network"})`),
  );
  return (
    <Facts
      items={[
        ["Service", <ServiceLink id={task.ServiceID} />],
        ["Node", task.NodeID ? <NodeLink id={task.NodeID} /> : "not placed yet"],
        ["Image", imageName(details.Spec.ContainerSpec.Image)],
        ["Spec", task.Outdated && "earlier than the service's"],
        ["Desired state", task.Desired ?? "running"],
        ["Health check", task.Health],
        ["Readiness probe", task.Ready !== undefined && (task.Ready ? "passing" : "failing")],
        ["Exit code", task.ExitCode],
        ["Restarts", task.Restarts],
        ["Job run", task.Iteration],
        ["Created", <Ago time={task.CreatedAt} />],
        [hasEnded(task) ? "Ended" : "In this state since", <Ago time={task.Since} />],
        ["Addresses", inline(addresses)],
        ["Task ID", <span class="mono">{task.ID}</span>],
        ["Container ID", container && <span class="mono">{shortId(container)}</span>],
      ]}
    />
  );
}
