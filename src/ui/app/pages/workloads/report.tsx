// The history of a stack or a service, as `swarm stack report` prints it. The period and the filters are in the URL.
import type { ComponentChildren } from "preact";
import type { Mark, SlowPath, StackReport } from "../../api/types";
import {
  Badge,
  Card,
  Chart,
  Loaded,
  MARK_TONES,
  SelectFilter,
  SERIES_MAX,
  Stat,
  Table,
  type Column,
  type Series,
} from "../../components";
import { count, dateTime, latency } from "../../lib/format";
import { sortBy } from "../../lib/list";
import { withQuery } from "../../lib/url";
import { useResource } from "../../state/resource";
import { param, setParams } from "../../state/router";
import { Warnings } from "./diff/plan";

const POLL_MS = 30_000;
/** A chart is some hundred pixels wide. */
const POINTS = 240;
/** By the API's `since`. */
const PERIODS: [string, string][] = [
  ["1h", "Last hour"],
  ["6h", "Last 6 hours"],
  ["24h", "Last day"],
  ["47h", "Last 2 days"],
  ["168h", "Last week"],
  ["720h", "Last 30 days"],
];

interface Props {
  /** The report's route. */
  path: string;
  /** Charts of the last hour in more detail, which are then the default. */
  children?: ComponentChildren;
}

export function HistoryCharts({ path, children }: Props) {
  const periods: [string, string][] = children ? [["live", "Live"], ...PERIODS] : PERIODS;
  const [period = ""] = periods.find(([since]) => since === param("since")) ?? periods[0] ?? [];
  const isLive = period === "live";
  const report = useResource<StackReport>(isLive ? undefined : withQuery(path, { since: period, points: POINTS }), {
    poll: POLL_MS,
  });
  const routes = [...new Set(report.data?.Routes.map(routeName))];
  const services = report.data?.Services.map(({ Name }) => Name) ?? [];
  return (
    <>
      <div class="toolbar">
        <select
          aria-label="Period"
          value={period}
          onChange={(event) => setParams({ since: event.currentTarget.value })}
        >
          {periods.map(([since, label]) => (
            <option value={since}>{label}</option>
          ))}
        </select>
        {routes.length > 1 && <SelectFilter label="Route" name="route" all="All routes" options={routes} />}
        {services.length > 1 && <SelectFilter label="Service" name="service" all="All services" options={services} />}
      </div>
      {isLive ? children : <Loaded resource={report}>{(data) => <Charts report={data} />}</Loaded>}
    </>
  );
}

const routeName = ({ Route, Service }: StackReport["Routes"][number]) => `${Route} (${Service})`;
const sum = (values: (number | null)[]) => values.reduce<number>((total, value) => total + (value ?? 0), 0);
const peak = (values: (number | null)[]) => Math.max(0, ...values.map((value) => value ?? 0));

/** The series of the objects that have the highest values. */
function highest<T extends { Name: string }>(objects: T[], values: (object: T) => Series["values"]): Series[] {
  const series = objects.map((object) => ({ label: object.Name, values: values(object) }));
  return sortBy(series, ({ values }) => -peak(values)).slice(0, SERIES_MAX);
}

function Charts({ report }: { report: StackReport }) {
  const traffic = report.Routes.find((route) => routeName(route) === param("route")) ?? report.Traffic;
  const services = report.Services.filter(({ Name }) => [Name, ""].includes(param("service")));
  const restarted = services.filter(({ Restarts }) => sum(Restarts) > 0);
  const hasTraffic = report.Routes.length > 0;
  const rates = (counts: (number | null)[]) =>
    counts.map((value, step) => value && value / (report.Seconds[step] || report.Step));
  const chart = (title: string, unit: Parameters<typeof Chart>[0]["unit"], series: Series[]) =>
    series.length > 0 && <Chart title={title} unit={unit} time={report.Time} series={series} marks={report.Marks} />;
  return (
    <>
      <Warnings of={report} />
      <div class="stats" role="group" aria-label="Totals">
        <Stat label="Requests" value={count(sum(traffic.Requests))} />
        <Stat label="Errors" value={count(sum(traffic.Errors))} />
        <Stat label="Highest P95" value={hasTraffic ? latency(peak(traffic.P95)) : "–"} />
        <Stat label="Restarts" value={count(sum(services.flatMap(({ Restarts }) => Restarts)))} />
      </div>
      <div class="grid">
        {hasTraffic &&
          chart("Requests", "perSecond", [
            { label: "All", values: rates(traffic.Requests) },
            { label: "Errors", values: rates(traffic.Errors) },
          ])}
        {hasTraffic &&
          chart("Response time", "seconds", [
            { label: "Median", values: traffic.Median },
            { label: "P95", values: traffic.P95 },
          ])}
        {chart(
          "CPU (100% is one core)",
          "cores",
          highest(services, ({ CPU }) => CPU),
        )}
        {chart(
          "Memory",
          "bytes",
          highest(services, ({ Memory }) => Memory),
        )}
        {chart(
          "Restarts",
          "count",
          highest(restarted, ({ Restarts }) => Restarts),
        )}
        {chart(
          "Volumes",
          "bytes",
          highest(report.Volumes, ({ Size }) => Size),
        )}
      </div>
      {!hasTraffic && report.Services.length === 0 && (
        <p class="muted">Nothing was recorded in this period. A minute appears a few seconds after its end.</p>
      )}
      {report.SlowestPaths.length > 0 && (
        <Card flush title="Slowest paths">
          <Table label="Slowest paths" columns={PATH_COLUMNS} rows={report.SlowestPaths} rowKey={({ Path }) => Path} />
        </Card>
      )}
      {report.Marks.length > 0 && (
        <Card flush title="Events">
          <Table
            label="Events"
            columns={MARK_COLUMNS}
            rows={report.Marks.toReversed()}
            rowKey={({ Time, Text }) => `${Time} ${Text}`}
          />
        </Card>
      )}
    </>
  );
}

const PATH_COLUMNS: Column<SlowPath>[] = [
  { title: "Path", wrap: true, cell: ({ Path }) => Path },
  { title: "Over 100 ms", width: "110px", align: "right", cell: ({ Requests }) => count(Requests) },
  { title: "Mean", width: "84px", align: "right", cell: ({ Mean }) => latency(Mean) },
  { title: "Longest", width: "100px", align: "right", hide: "phone", cell: ({ Longest }) => latency(Longest) },
];

const MARK_COLUMNS: Column<Mark>[] = [
  { title: "Time", width: "120px", cell: ({ Time }) => dateTime(Time).slice(5, -3) },
  { title: "Kind", width: "110px", hide: "phone", cell: ({ Kind }) => <Badge tone={MARK_TONES[Kind]}>{Kind}</Badge> },
  { title: "Event", wrap: true, cell: ({ Text }) => Text },
];
