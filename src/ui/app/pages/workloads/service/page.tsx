// One service: its rollout, tasks, charts, logs, history and spec.
import { path } from "../../../api/client";
import type { Service } from "../../../api/types";
import { Ago, Loaded, Notice, Page, ServiceBadge, TrafficCharts, UsageCharts } from "../../../components";
import { imageName } from "../../../lib/format";
import { href } from "../../../lib/url";
import { useResource } from "../../../state/resource";
import { httpRoutes, problems, services } from "../../../state/store";
import { ProblemCards } from "../../problems";
import { NotFound, Sections } from "../common";
import { serviceChanges } from "../diff/changes";
import { History } from "../diff/history";
import { networkName, SpecCard } from "../diff/view";
import { HistoryCharts } from "../report";
import { ServiceLogs } from "../logs/sources";
import type { ServiceDetails, ServiceRevision } from "../types";
import { Remove, Restart, RollBack, RunNow, Scale, StopOrStart } from "./actions";
import { ChangeButtons } from "./forms";
import { LastLines } from "./last-lines";
import { ServiceOverview } from "./overview";
import { RolloutCard } from "./rollout-card";

export function ServicePage({ name, tab }: { name: string; tab?: string }) {
  const service = services.find(name);
  return service ? (
    <ServiceView key={service.ID} service={service} tab={tab} />
  ) : (
    <NotFound kind="service" name={name} />
  );
}

function ServiceView({ service, tab }: { service: Service; tab?: string }) {
  const { ID, Name, Stack, Status, UpdateStatus, Rollout: rollout } = service;
  const details = useResource<ServiceDetails>(path`/services/${ID}`, { version: service.Version });
  const isFirst = details.data && !details.data.PreviousSpec;
  const isGoingBack = rollout && !rollout.CanRollBack;
  const noRollBack = isFirst
    ? "There is no previous spec"
    : isGoingBack
      ? "Choose a revision under History"
      : undefined;
  const reported = problems.value.filter((problem) => problem.ServiceID === ID);
  const actions = (
    <>
      {service.Mode.startsWith("replicated") && <Scale service={service} />}
      {service.Job ? <RunNow service={service} /> : <Restart service={service} />}
      <RollBack service={service} unavailable={noRollBack} />
      {service.State !== "completed" && <StopOrStart service={service} />}
      <Remove service={service} />
    </>
  );
  const sections = {
    Overview: () => (
      <>
        <ProblemCards rows={reported} />
        <LastLines service={service} />
        {rollout && <RolloutCard service={service} rollout={rollout} details={details.data} />}
        {Status.Reason && !rollout && reported.length === 0 && <Notice tone={Status.Tone}>{Status.Reason}</Notice>}
        {UpdateStatus?.State === "rollback_completed" && (
          <Notice tone="neutral">
            The last update was rolled back <Ago time={UpdateStatus.CompletedAt} />.
          </Notice>
        )}
        <ServiceOverview service={service} details={details.data} />
      </>
    ),
    Charts: () => (
      <HistoryCharts path={path`/services/${ID}/report`}>
        {httpRoutes.all.some(({ ServiceID }) => ServiceID === ID) && (
          <TrafficCharts path={path`/services/${ID}/traffic`} />
        )}
        <UsageCharts path={path`/services/${ID}/usage`} />
      </HistoryCharts>
    ),
    Logs: () => <ServiceLogs service={service} />,
    History: () => <ServiceHistory service={service} />,
    Spec: () => <Loaded resource={details}>{({ Spec }) => <SpecCard spec={Spec} />}</Loaded>,
  };
  return (
    <Page
      title={Name}
      crumbs={
        Stack
          ? [
              ["Stacks", href(["stacks"])],
              [Stack, href(["stacks", Stack])],
            ]
          : [["Services", href(["services"])]]
      }
      badges={<ServiceBadge service={service} />}
      subtitle={imageName(service.Image)}
      actions={actions}
    >
      <ChangeButtons service={service} />
      <Sections base={["services", Name]} current={tab} sections={sections} />
    </Page>
  );
}

function ServiceHistory({ service }: { service: Service }) {
  const history = useResource<ServiceRevision[]>(path`/services/${service.ID}/history`, { version: service.Version });
  return (
    <Loaded resource={history}>
      {(revisions) => (
        <History
          revisions={revisions}
          compare={(before, after) => serviceChanges(before, after, networkName)}
          rollBack={({ Revision }) => <RollBack service={service} to={Revision} />}
        />
      )}
    </Loaded>
  );
}
