// The logs of a task, a service or a stack, and the page that chooses among them.
import { ScrollText } from "lucide-preact";
import { path } from "../../../api/client";
import type { Service, Task } from "../../../api/types";
import { Card, Empty, Loaded, Page } from "../../../components";
import { sortBy } from "../../../lib/list";
import { hasEnded } from "../../../lib/phase";
import { href } from "../../../lib/url";
import { useResource } from "../../../state/resource";
import { navigate, param } from "../../../state/router";
import { services, stacks, taskName, tasksOfService } from "../../../state/store";
import type { ServiceDetails, TaskSpec } from "../types";
import { LogView } from "./view";

function NoLogs({ title, children }: { title: string; children: string }) {
  return (
    <Card>
      <Empty icon={ScrollText} title={title}>
        {children}
      </Empty>
    </Card>
  );
}

const NOT_KEPT = <NoLogs title="Logs are not kept">The log driver is "none".</NoLogs>;
const isKept = (spec: TaskSpec) => spec.LogDriver?.Name !== "none";

export function TaskLogs({ task, spec }: { task: Task; spec: TaskSpec }) {
  if (!isKept(spec)) return NOT_KEPT;
  if (!hasEnded(task) && task.State !== "running" && task.State !== "starting") {
    return <NoLogs title="The task has not started">Its logs appear here when it does.</NoLogs>;
  }
  const source = { name: taskName(task), path: path`/tasks/${task.ID}/logs`, tasks: 1, single: true };
  return <LogView source={{ ...source, ended: hasEnded(task), command: ["swarm", "task", "logs", task.ID] }} />;
}

export function ServiceLogs({ service: { ID, Name, SpecVersion } }: { service: Service }) {
  const details = useResource<ServiceDetails>(path`/services/${ID}`, { version: SpecVersion });
  const source = {
    name: Name,
    path: path`/services/${ID}/logs`,
    tasks: tasksOfService(ID).length,
    command: ["swarm", "service", "logs", Name],
  };
  return (
    <Loaded resource={details}>
      {({ Spec }) => (isKept(Spec.TaskTemplate) ? <LogView source={source} /> : NOT_KEPT)}
    </Loaded>
  );
}

export function StackLogs({ name }: { name: string }) {
  const own = sortBy(
    services.all.filter((service) => service.Stack === name),
    (service) => service.Name,
  );
  if (own.length === 0) return <NoLogs title="The stack has no services">Only services have logs.</NoLogs>;
  const source = {
    name,
    path: path`/stacks/${name}/logs`,
    tasks: own.reduce((sum, service) => sum + tasksOfService(service.ID).length, 0),
    services: own.map((service) => service.Name),
    // The stream covers the services that the stack had when it was opened.
    version: own.map((service) => service.ID).join(),
    command: ["swarm", "stack", "logs", name],
  };
  return <LogView source={source} />;
}

const SUGGESTIONS_MAX = 12;

export function LogsPage() {
  const [stack, service] = [stacks.find(param("stack")), services.find(param("service"))];
  const choices = (kind: string, rows: readonly { Name: string }[]) =>
    sortBy(rows, (row) => row.Name).map(({ Name }) => ({ name: Name, url: href(["logs"], { [kind]: Name }) }));
  const groups = { Stacks: choices("stack", stacks.all), Services: choices("service", services.all) };
  const chosen = href(["logs"], service ? { service: service.Name } : { stack: stack?.Name });
  const picker = (
    <select aria-label="Stack or service" value={chosen} onChange={(event) => navigate(event.currentTarget.value)}>
      <option value={href(["logs"])}>Choose a stack or service</option>
      {Object.entries(groups).map(([label, group]) => (
        <optgroup label={label}>
          {group.map(({ name, url }) => (
            <option value={url}>{name}</option>
          ))}
        </optgroup>
      ))}
    </select>
  );
  const asked = param("service") || param("stack");
  const suggestions = [
    ...groups.Stacks,
    ...choices(
      "service",
      services.all.filter((row) => !row.Stack),
    ),
  ];
  return (
    <Page title="Logs" subtitle="The lines of all tasks, from all nodes, merged by time." actions={picker}>
      {service && <ServiceLogs key={service.ID} service={service} />}
      {stack && !service && <StackLogs key={stack.Name} name={stack.Name} />}
      {!stack && !service && (
        <Card>
          <Empty icon={ScrollText} title={asked ? `There is no ${asked}` : "Choose a stack or service"}>
            <div class="row logs-choices">
              {suggestions.slice(0, SUGGESTIONS_MAX).map(({ name, url }) => (
                <a class="button" href={url}>
                  {name}
                </a>
              ))}
              {suggestions.length === 0 && "There are no services yet."}
            </div>
          </Empty>
        </Card>
      )}
    </Page>
  );
}
