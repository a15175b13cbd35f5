// One stack: its services, tasks, logs and revisions.
import { History as HistoryIcon } from "lucide-preact";
import { path } from "../../../api/client";
import type { Service, Stack } from "../../../api/types";
import { Ago, Card, Empty, Facts, Loaded, Meter, None, Page, Stat, StateBadge } from "../../../components";
import { bytes, count, percent, plural } from "../../../lib/format";
import { sortBy } from "../../../lib/list";
import { href } from "../../../lib/url";
import { useResource, useUsage } from "../../../state/resource";
import { httpRoutes, services, stacks, tasksOfService } from "../../../state/store";
import { ServiceTable } from "../../services";
import { inline, NotFound, Sections } from "../common";
import { stackChanges } from "../diff/changes";
import { History } from "../diff/history";
import { networkName } from "../diff/view";
import { RouteLink } from "../http-routes";
import { StackLogs } from "../logs/sources";
import { rolloutOf } from "../service/rollout";
import { RolloutCard } from "../service/rollout-card";
import { TaskTables } from "../task/table";
import type { StackRevision } from "../types";
import { partsOf, RemoveStack, RollBackStack } from "./actions";
import { StackBackups } from "./backups";
import { DeployLink, stackHealth } from "./list";

const ROLLOUTS_MAX = 3;
const FILTER_IDS_MAX = 50;

export function StackPage({ name, tab }: { name: string; tab?: string }) {
  const stack = stacks.get(name);
  if (!stack) return <NotFound kind="stack" name={name} />;
  const own = services.all.filter((service) => service.Stack === name);
  const { state, tone } = stackHealth(own);
  const sections = {
    Overview: () => <StackOverview stack={stack} own={own} />,
    Tasks: () => <StackTasks own={own} />,
    Logs: () => <StackLogs name={name} />,
    Revisions: () => <Revisions stack={stack} />,
    Backups: () => <StackBackups stack={name} />,
  };
  return (
    <Page
      title={name}
      crumbs={[["Stacks", href(["stacks"])]]}
      badges={<StateBadge state={state} tone={tone} />}
      subtitle={plural(own.length, "service")}
      actions={
        <>
          <RollBackStack stack={stack} />
          <RemoveStack stack={stack} />
          <DeployLink stack={name} />
        </>
      }
    >
      <Sections base={["stacks", name]} current={tab} sections={sections} />
    </Page>
  );
}

function StackTasks({ own }: { own: Service[] }) {
  // A large stack's IDs would not fit in a URL.
  const usage = useUsage({ containers: 1, service: own.length <= FILTER_IDS_MAX ? own.map(({ ID }) => ID) : [] });
  return (
    <TaskTables tasks={own.flatMap(({ ID }) => tasksOfService(ID))} usage={usage} idle="No service needs one now." />
  );
}

function StackOverview({ stack, own }: { stack: Stack; own: Service[] }) {
  const { Name, Revision } = stack;
  const { up, desired } = stackHealth(own);
  const ids = new Set(own.map(({ ID }) => ID));
  const load = useUsage();
  const usage = load?.Services.filter(({ ID }) => ids.has(ID));
  const total = (key: "CPU" | "Memory", format: (value: number) => string) =>
    usage ? format(usage.reduce((sum, { Usage }) => sum + Usage[key], 0)) : <None />;
  const rollouts = sortBy(own, (service) => service.Name).flatMap((service) => {
    const rollout = rolloutOf(service, tasksOfService(service.ID));
    return rollout ? [<RolloutCard key={service.ID} service={service} rollout={rollout} named />] : [];
  });
  const { Networks, Secrets, Configs } = partsOf(Name);
  const links = (rows: { Name: string }[], to: (name: string) => string) =>
    inline(sortBy(rows, (row) => row.Name).map((row) => <a href={to(row.Name)}>{row.Name}</a>));
  const routes = httpRoutes.all.filter((route) => route.Stack === Name);
  return (
    <>
      <div class="stats">
        <Stat label="Tasks up" value={`${count(up)} / ${count(desired)}`} href={href(["stacks", Name, "tasks"])}>
          <Meter value={up} max={desired} label="Tasks" tone={up < desired ? "warn" : "ok"} />
        </Stat>
        <Stat label="CPU" value={total("CPU", percent)} note="of one core" />
        <Stat label="Memory" value={total("Memory", bytes)} note="in all tasks" />
        <Stat
          label="Revision"
          value={Revision ?? <None />}
          note={Revision ? <Ago time={stack.UpdatedAt} /> : "no history"}
          href={href(["stacks", Name, "revisions"])}
        />
      </div>
      {rollouts.slice(0, ROLLOUTS_MAX)}
      <Card flush title="Services">
        <ServiceTable rows={own} usage={load} empty={<Empty title="No services" />} />
      </Card>
      <Card title="Details">
        <Facts
          items={[
            ["Routes", inline(routes.map((route) => <RouteLink route={route} />))],
            ["Networks", links(Networks, (name) => href(["networks", name])) ?? <None />],
            ["Secrets", links(Secrets, (q) => href(["secrets"], { q }))],
            ["Configs", links(Configs, (name) => href(["configs", name]))],
            ["Deployed by", stack.Author],
          ]}
        />
      </Card>
    </>
  );
}

const OUTCOMES = {
  "in-progress": " It is being released.",
  good: "",
  failed: " It has failed.",
  superseded: " Another change came before it was verified.",
};

function revisionNote({ Author, Found, Restores, IsAutomatic, Outcome, Failure }: StackRevision): string {
  if (Found) return "Changes that were made outside a deploy, as the next deploy found them.";
  const author = IsAutomatic ? "the cluster" : Author;
  const deed = `${Restores ? `Rolled back to revision ${Restores}` : "Deployed"}${author ? ` by ${author}` : ""}.`;
  return deed + OUTCOMES[Outcome ?? "good"] + (Failure ? ` ${Failure.Service}: ${Failure.Text}` : "");
}

function Revisions({ stack }: { stack: Stack }) {
  const { Name, Revision, Version } = stack;
  const history = useResource<{ Revisions: StackRevision[] }>(Revision ? path`/stacks/${Name}` : undefined, {
    version: Version,
  });
  if (!Revision) {
    return (
      <Card>
        <Empty icon={HistoryIcon} title="No history" command={["swarm", "stack", "deploy", "-c", "stack.yml", Name]}>
          Docker's CLI records no revisions. The history starts with the next deploy by swarm or from this page.
        </Empty>
      </Card>
    );
  }
  return (
    <Loaded resource={history}>
      {({ Revisions }) => (
        <History
          revisions={Revisions}
          compare={(before, after) => stackChanges(before, after, networkName)}
          note={revisionNote}
          rollBack={(revision) => <RollBackStack stack={stack} to={revision.Revision} />}
        />
      )}
    </Loaded>
  );
}
