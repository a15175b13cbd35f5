// One application: whether it works, what was released, where its data is, and what it can go back to.
import { Globe, Plug } from "lucide-preact";
import { path } from "../../../api/client";
import type { Service, Stack } from "../../../api/types";
import { Card, Empty, Facts, Item, Notice, Page, StatusBadge } from "../../../components";
import { count, plural } from "../../../lib/format";
import { sortBy } from "../../../lib/list";
import { href } from "../../../lib/url";
import { useUsage } from "../../../state/resource";
import { whyNot } from "../../../state/session";
import {
  configs,
  hasQuorum,
  httpRoutes,
  networks,
  problems,
  secrets,
  services,
  stacks,
  tasksOfService,
} from "../../../state/store";
import { LossCard } from "../../loss";
import { ProblemCards } from "../../problems";
import { ServiceTable } from "../../services";
import { inline, NotFound, Sections } from "../common";
import { RouteLink } from "../http-routes";
import { StackLogs } from "../logs/sources";
import { HistoryCharts } from "../report";
import { LastLines } from "../service/last-lines";
import { RolloutCard } from "../service/rollout-card";
import { TaskTables } from "../task/table";
import { RemoveStack, RollBackStack, StopOrStartStack } from "./actions";
import { GoBackCard, StackBackups } from "./backups";
import { DataCard, volumesOf } from "./data";
import { DeployLink } from "./list";
import { ReleasesCard, Revisions } from "./releases";
import { RestoreProgress } from "./restore";
import "./page.css";

const ROLLOUTS_MAX = 3;
const FILTER_IDS_MAX = 50;
const CRUMBS = [["Stacks", href(["stacks"])]] as const;

export function StackPage({ name, tab }: { name: string; tab?: string }) {
  const stack = stacks.get(name);
  if (!stack) return <RemovedStack name={name} />;
  const own = sortBy(
    services.all.filter((service) => service.Stack === name),
    (service) => service.Name,
  );
  const sections = {
    Overview: () => <StackOverview stack={stack} own={own} />,
    Charts: () => <HistoryCharts path={path`/stacks/${name}/report`} />,
    Tasks: () => <StackTasks own={own} />,
    Logs: () => <StackLogs name={name} />,
    Revisions: () => <Revisions stack={stack} />,
    Backups: () => <StackBackups stack={name} />,
  };
  const actions = (
    <>
      <RollBackStack stack={stack} />
      {stack.CanStart && <StopOrStartStack stack={stack} verb="start" />}
      {stack.CanStop && <StopOrStartStack stack={stack} verb="stop" />}
      <RemoveStack stack={stack} />
      <DeployLink stack={name} />
    </>
  );
  const subtitle = `${plural(own.length, "service")} · ${count(stack.Up)} of ${plural(stack.Desired, "task")} up`;
  return (
    <Page
      title={name}
      crumbs={CRUMBS}
      badges={<StatusBadge status={stack.Status} />}
      subtitle={hasQuorum.value ? subtitle : `Last known: ${subtitle}`}
      actions={actions}
    >
      <RestoreProgress stack={name} />
      <Sections base={["stacks", name]} current={tab} sections={sections} />
    </Page>
  );
}

/** Its volumes, its backups and its history outlive it. */
function RemovedStack({ name }: { name: string }) {
  if (whyNot("cluster read")) return <NotFound kind="stack" name={name} />;
  return (
    <Page title={name} crumbs={CRUMBS} actions={<DeployLink stack={name} />}>
      <Notice tone="neutral" title="No stack of this name is deployed.">
        {volumesOf(name).length > 0 && "A deploy under this name gets the volumes below."}
      </Notice>
      <RestoreProgress stack={name} />
      <div class="stack-columns">
        {volumesOf(name).length > 0 && <DataCard stack={name} />}
        <GoBackCard name={name} />
      </div>
      <HistoryCharts path={path`/stacks/${name}/report`} />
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
  const { Name, Status } = stack;
  const usage = useUsage();
  const reported = problems.value.filter(({ Stacks }) => Stacks.includes(Name));
  const suspect = own.find((service) => service.SuspectID && service.Status.Tone === "bad");
  const rollouts = own.flatMap((service) =>
    service.Rollout ? [<RolloutCard key={service.ID} service={service} rollout={service.Rollout} named />] : [],
  );
  // Without a quorum these could only say so.
  const canAsk = hasQuorum.value && !whyNot("cluster read");
  return (
    <>
      {Status.Reason && reported.length === 0 && <Notice tone={Status.Tone}>{Status.Reason}</Notice>}
      <ProblemCards rows={reported} />
      {suspect && <LastLines service={suspect} />}
      {rollouts.slice(0, ROLLOUTS_MAX)}
      <div class="stack-columns">
        <div class="column">
          <Addresses stack={stack} />
          {hasQuorum.value && <ReleasesCard stack={stack} />}
          <DataCard stack={Name} />
        </div>
        <div class="column">
          {canAsk && (
            <LossCard
              title="If a host is lost"
              query={{ stack: Name }}
              tasks={own.flatMap(({ ID }) => tasksOfService(ID))}
            />
          )}
          {canAsk && <GoBackCard name={Name} />}
        </div>
      </div>
      <Card flush title="Services">
        <ServiceTable rows={own} usage={usage} empty={<Empty title="No services" />} />
      </Card>
      <Details stack={Name} />
    </>
  );
}

function Addresses({ stack }: { stack: Stack }) {
  const routes = sortBy(
    httpRoutes.all.filter((route) => route.Stack === stack.Name),
    (route) => route.URL,
  );
  return (
    <Card flush title="Addresses">
      <ul class="items" aria-label="Addresses">
        {routes.map((route) => (
          <Item
            key={route.ID}
            icon={Globe}
            tone={route.Status.Tone}
            name={<RouteLink route={route} />}
            aside={<StatusBadge status={route.Status} />}
          >
            {route.Status.Reason || route.Service}
          </Item>
        ))}
        {stack.Addresses.map(({ Service, Text, IsLink }) => {
          const status = services.find(Service)?.Status;
          const name = IsLink ? (
            <a href={Text} target="_blank" rel="noreferrer">
              {Text}
            </a>
          ) : (
            Text
          );
          return (
            <Item
              key={Text}
              icon={Plug}
              tone={status?.Tone ?? "neutral"}
              name={name}
              aside={status && <StatusBadge status={status} />}
            >
              {Service}
            </Item>
          );
        })}
      </ul>
      {routes.length + stack.Addresses.length === 0 && <p class="card-note">It has no route and publishes no port.</p>}
    </Card>
  );
}

function Details({ stack }: { stack: string }) {
  const links = (rows: readonly { Name: string; Stack?: string }[], to: (name: string) => string) => {
    const names = rows.filter((row) => row.Stack === stack).map((row) => row.Name);
    return inline(names.sort().map((name) => <a href={to(name)}>{name}</a>));
  };
  const items = [
    ["Networks", links(networks.all, (name) => href(["networks", name]))],
    ["Secrets", links(secrets.all, (q) => href(["secrets"], { q }))],
    ["Configs", links(configs.all, (name) => href(["configs", name]))],
  ] as const;
  if (items.every(([, value]) => !value)) return null;
  return (
    <Card title="Details">
      <Facts items={items} />
    </Card>
  );
}
