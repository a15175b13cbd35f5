// Jobs, their schedules and their runs.
import { CalendarClock } from "lucide-preact";
import type { Run, Service } from "../../api/types";
import {
  Ago,
  Card,
  Empty,
  None,
  Page,
  SearchFilter,
  ServiceBadge,
  ServiceLink,
  StateBadge,
  Table,
  type Column,
} from "../../components";
import { count, duration, plural } from "../../lib/format";
import { matches } from "../../lib/list";
import { severity } from "../../lib/tone";
import { isPhone } from "../../state/display";
import { param } from "../../state/router";
import { now, services } from "../../state/store";
import { Detailed } from "./common";
import { RunNow } from "./service/actions";

const scheduleText = ({ Schedule }: Service) => (Schedule ? `${Schedule.Cron} (${Schedule.Timezone ?? "UTC"})` : "");

function LastRun({ service }: { service: Service }) {
  const run = service.ScheduleStatus?.Ended[0];
  if (!service.Schedule)
    return <>{`${count(service.Completed ?? 0)} of ${plural(service.Desired, "task")} completed`}</>;
  if (!run) return <None />;
  return (
    <Detailed detail={run.Error}>
      <StateBadge state={run.State} /> <Ago time={run.EndedAt} />
    </Detailed>
  );
}

const JOB_COLUMNS: Column<Service>[] = [
  {
    title: "Name",
    wrap: true,
    sort: (job) => job.Name,
    cell: (job) => (
      <Detailed detail={isPhone.value ? scheduleText(job) : ""}>
        <ServiceLink id={job.ID} /> {isPhone.value && <ServiceBadge service={job} />}
      </Detailed>
    ),
  },
  {
    title: "Status",
    hide: "phone",
    width: "120px",
    sort: severity,
    cell: (job) => <ServiceBadge service={job} />,
  },
  {
    title: "Schedule",
    hide: "phone",
    cell: (job) => (job.Schedule ? <span class="mono">{scheduleText(job)}</span> : <None />),
  },
  {
    title: "Next run",
    width: "110px",
    hide: "phone",
    sort: (job) => job.ScheduleStatus?.NextRun ?? "never",
    cell: (job) => <Ago time={job.ScheduleStatus?.NextRun} />,
  },
  { title: "Last run", hide: "narrow", cell: (job) => <LastRun service={job} /> },
  { title: "", width: "120px", align: "right", cell: (job) => <RunNow service={job} small /> },
];

export function JobsPage() {
  const jobs = services.all.filter((service) => service.Job);
  const example = ["--name", "backup", "--mode", "replicated-job", "--schedule", "@daily", "IMAGE"];
  const empty = (
    <Empty icon={CalendarClock} title="No jobs" command={["swarm", "service", "create", ...example]}>
      A job runs its tasks until they complete, once or on a schedule.
    </Empty>
  );
  return (
    <Page title="Jobs">
      <div class="toolbar">
        <SearchFilter label="Filter jobs" />
      </div>
      <Card flush>
        <Table
          label="Jobs"
          columns={JOB_COLUMNS}
          rows={jobs.filter((job) => matches(param("q"), job.Name, job.Status.Label))}
          rowKey={(job) => job.ID}
          rowHeight={56}
          sort="name"
          empty={jobs.length === 0 ? empty : undefined}
        />
      </Card>
    </Page>
  );
}

const took = (run: Run) => duration((run.EndedAt ? Date.parse(run.EndedAt) : now()) - Date.parse(run.StartedAt));

const RUN_COLUMNS: Column<Run>[] = [
  { title: "Run", width: "64px", cell: (run) => run.Iteration },
  {
    title: "Result",
    wrap: true,
    cell: (run) => (
      <Detailed detail={run.Error}>
        <StateBadge state={run.State} />
      </Detailed>
    ),
  },
  { title: "Trigger", width: "120px", hide: "phone", cell: (run) => (run.DueAt ? "schedule" : "manual") },
  { title: "Started", width: "110px", cell: (run) => <Ago time={run.StartedAt} /> },
  { title: "Duration", width: "100px", align: "right", hide: "phone", cell: took },
];

export function JobRuns({ service }: { service: Service }) {
  const { NextRun, Active = [], Ended = [], Skipped = 0, LastSkipped } = service.ScheduleStatus ?? {};
  const schedule = (
    <span class="muted">
      <span class="mono">{scheduleText(service)}</span> ·{" "}
      {NextRun ? (
        <>
          next run <Ago time={NextRun} />
        </>
      ) : (
        "suspended"
      )}
    </span>
  );
  return (
    <Card flush title="Runs" actions={schedule}>
      <Table
        label="Runs"
        columns={RUN_COLUMNS}
        rows={[...Active.toReversed(), ...Ended]}
        rowKey={(run) => run.Iteration}
        empty={<Empty icon={CalendarClock} title="It has not run yet" />}
      />
      {LastSkipped && (
        <p class="card-note">
          {plural(Skipped, "run")} skipped. The last was due <Ago time={LastSkipped.DueAt} />: {LastSkipped.Reason}
        </p>
      )}
    </Card>
  );
}
