// The first tab of a service: its figures, its tasks, and what it is connected to.
import type { Port, Service } from "../../../api/types";
import { Ago, Card, Facts, Meter, None, StackLink, Stat } from "../../../components";
import { bytes, count, percent } from "../../../lib/format";
import { href } from "../../../lib/url";
import { useUsage } from "../../../state/resource";
import { configs, httpRoutes, networks, secrets, tasksOfService } from "../../../state/store";
import { inline } from "../common";
import { RouteLink } from "../http-routes";
import { JobRuns } from "../jobs";
import { TaskTables } from "../task/table";
import type { ServiceDetails } from "../types";

function idleReason(service: Service): string {
  if (service.Stopped) return "It is stopped. Press Start to run it again.";
  if (service.State === "completed") return "It has completed.";
  if (service.Asleep) return "It is scaled to zero. The next request to one of its routes starts a task.";
  if (service.Job) return "A job has tasks only while it runs.";
  if (service.Desired > 0) return "Its restart policy decides when a new one starts.";
  return service.Mode === "global" ? "No node is eligible for it." : "Scale the service to start one.";
}

export function ServiceOverview({ service, details }: { service: Service; details: ServiceDetails | undefined }) {
  const { ID, Name, Desired } = service;
  const usage = useUsage({ service: ID, containers: 1 });
  const own = usage?.Services.find((other) => other.ID === ID);
  const done = service.Job ? (service.Completed ?? 0) : service.Up;
  const charts = href(["services", Name, "charts"]);
  return (
    <>
      <div class="stats">
        <Stat label={service.Job ? "Tasks completed" : "Tasks up"} value={`${count(done)} / ${count(Desired)}`}>
          <Meter value={done} max={Desired} label="Tasks" tone={service.Status.Tone} />
        </Stat>
        <Stat label="Restarts" value={count(service.Restarts)} note="since the last update" />
        <Stat label="CPU" value={own ? percent(own.Usage.CPU) : <None />} note="of one core" href={charts} />
        <Stat
          label="Memory"
          value={own ? bytes(own.Usage.Memory) : <None />}
          note={own && (own.MemoryLimit ? `of ${bytes(own.MemoryLimit)}` : "no limit")}
          href={charts}
        />
        <Stat
          label="Revision"
          value={service.Revision}
          note={
            <>
              updated <Ago time={service.UpdatedAt} />
            </>
          }
          href={href(["services", Name, "history"])}
        />
      </div>
      {service.Schedule && <JobRuns service={service} />}
      <TaskTables tasks={tasksOfService(ID)} usage={usage} idle={idleReason(service)} />
      <Card title="Details">
        <ServiceFacts service={service} details={details} />
      </Card>
    </>
  );
}

function portText({ PublishedPort, TargetPort, Protocol, PublishMode }: Port): string {
  return `${PublishedPort ?? "any"} → ${TargetPort}/${Protocol}${PublishMode === "host" ? " (host)" : ""}`;
}

function ServiceFacts({ service, details }: { service: Service; details: ServiceDetails | undefined }) {
  const { Autoscale, Stack } = service;
  const links = (
    ids: string[] = [],
    table: { get: (id: string) => { Name: string } | undefined },
    to: (name: string) => string,
  ) => inline(ids.flatMap((id) => table.get(id)?.Name ?? []).map((name) => <a href={to(name)}>{name}</a>));
  const mounts = details?.Spec.TaskTemplate.ContainerSpec.Mounts ?? [];
  const volumes = mounts.flatMap(({ Type, Source }) => (Type === "volume" && Source ? [Source] : []));
  const routes = httpRoutes.all.filter((route) => route.ServiceID === service.ID);
  return (
    <Facts
      items={[
        ["Stack", Stack && <StackLink name={Stack} />],
        ["Mode", service.Mode],
        [
          "Autoscaling",
          Autoscale && [`${Autoscale.Min} to ${Autoscale.Max} replicas`, Autoscale.Reason].filter(Boolean).join("; "),
        ],
        ["Routes", inline(routes.map((route) => <RouteLink route={route} />))],
        ["Published ports", inline(service.Ports?.map(portText))],
        ["Networks", links(service.Networks, networks, (name) => href(["networks", name]))],
        ["Virtual IPs", inline(details?.Endpoint.VirtualIPs?.map(({ Addr }) => Addr))],
        ["Volumes", inline(volumes.map((q) => <a href={href(["volumes"], { q })}>{q}</a>))],
        ["Secrets", links(service.Secrets, secrets, (q) => href(["secrets"], { q }))],
        ["Configs", links(service.Configs, configs, (name) => href(["configs", name]))],
        ["Created", <Ago time={service.CreatedAt} />],
        ["ID", <span class="mono">{service.ID}</span>],
      ]}
    />
  );
}
