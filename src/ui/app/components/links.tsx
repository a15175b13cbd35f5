// Links to the cluster's objects, and their states.
import type { Node, Service, Task } from "../api/types";
import { count, shortId } from "../lib/format";
import { href } from "../lib/url";
import { nodes, services, taskName } from "../state/store";
import { Meter, None, StatusBadge } from "./basics";

export function NodeLink({ id }: { id: string | undefined }) {
  const node = nodes.get(id);
  if (!node) return id ? <code>{shortId(id)}</code> : <None />;
  // Host names need not be unique.
  return <a href={href(["nodes", node.ID])}>{node.Name}</a>;
}

export function ServiceLink({ id }: { id: string }) {
  const service = services.get(id);
  return service ? <a href={href(["services", service.Name])}>{service.Name}</a> : <code>{shortId(id)}</code>;
}

export function StackLink({ name }: { name: string | undefined }) {
  return name ? <a href={href(["stacks", name])}>{name}</a> : <None />;
}

export function TaskLink({ task }: { task: Task }) {
  return <a href={href(["tasks", task.ID])}>{taskName(task)}</a>;
}

export const NodeBadge = ({ node }: { node: Node }) => <StatusBadge status={node.Status} />;
export const ServiceBadge = ({ service }: { service: Service }) => <StatusBadge status={service.Status} />;
export const TaskBadge = ({ task }: { task: Task }) => <StatusBadge status={task.Status} />;

/** "2/3" with a bar: tasks that are up, or a job's completions. */
export function Replicas({ service }: { service: Service }) {
  if (service.Schedule && !service.ScheduleStatus?.Active.length) return <None />;
  if (!service.Job && service.State === "completed") return <None />;
  const job = service.Job;
  const value = job ? (service.Completed ?? 0) : service.Up;
  const tone = job ? "neutral" : service.Status.Tone;
  return (
    <span class="gauge">
      <span>{`${count(value)}/${count(service.Desired)}`}</span>
      <Meter label={job ? "Completed" : "Up"} value={value} max={service.Desired} tone={tone} />
    </span>
  );
}
