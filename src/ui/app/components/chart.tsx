// Time series charts.
import type { ComponentChildren } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import uPlot from "uplot";
import "uplot/dist/uPlot.min.css";
import type { History, Usage } from "../api/types";
import { bytes, clockTime, latency, percent, perSecond, rate } from "../lib/format";
import { cssColor, isDark } from "../state/display";
import { useResource } from "../state/resource";
import { Loaded, Notice } from "./states";

interface ChartProps {
  title: string;
  /** Unix seconds. */
  time: number[];
  /** One or two series. A null is a gap. */
  series: { label: string; values: (number | null)[] }[];
  unit: keyof typeof UNITS;
}

const HEIGHT = 150;
const BINARY_STEPS = Array.from({ length: 50 }, (_, power) => 2 ** power);
/** `least` is the top of the axis when all values are small. */
const UNITS = {
  cores: { format: percent, least: 0.01, steps: undefined },
  bytes: { format: bytes, least: 2 ** 20, steps: BINARY_STEPS },
  rate: { format: rate, least: 2 ** 10, steps: BINARY_STEPS },
  perSecond: { format: perSecond, least: 0.1, steps: undefined },
  seconds: { format: latency, least: 0.001, steps: undefined },
};

/** The samples without a neighbour, which a line would not show. */
function isolated(plot: uPlot, line: number): number[] {
  const has = (index: number) => typeof plot.data[line]?.[index] === "number";
  return Array.from(plot.data[0].keys()).filter((index) => has(index) && !has(index - 1) && !has(index + 1));
}

function options(unit: ChartProps["unit"], lines: number, onCursor: (index?: number) => void) {
  const { format, least, steps } = UNITS[unit];
  const axis = { stroke: cssColor("--text-muted"), font: `11px ${cssColor("--font")}`, ticks: { show: false } };
  const line = (index: number): uPlot.Series => {
    const color = cssColor(`--series-${index + 1}`);
    return {
      stroke: color,
      fill: `${color}22`,
      width: 1.5,
      points: { show: false, filter: isolated, size: 5, fill: color },
    };
  };
  return {
    height: HEIGHT,
    padding: [8, 14, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false, y: false }, sync: { key: "usage" } },
    scales: { y: { range: (_plot, _min, max) => [0, Math.max(least, max * 1.15)] } },
    series: [{}, ...Array.from({ length: lines }, (_, index) => line(index))],
    axes: [
      {
        ...axis,
        size: 26,
        space: 70,
        grid: { show: false },
        values: (_plot, ticks) => ticks.map((tick) => clockTime(tick * 1000).replace(/:00$/, "")),
      },
      {
        ...axis,
        size: 72,
        space: 26,
        grid: { stroke: cssColor("--border"), width: 1 },
        values: (_plot, ticks) => ticks.map(format),
        ...(steps && { incrs: steps }),
      },
    ],
    hooks: { setCursor: [(plot) => onCursor(plot.cursor.idx ?? undefined)] },
  } satisfies Omit<uPlot.Options, "width">;
}

export function Chart({ title, time, series, unit }: ChartProps) {
  const frame = useRef<HTMLDivElement>(null);
  const [plot, setPlot] = useState<uPlot>();
  const [cursor, setCursor] = useState<number>();
  const [dark, lines] = [isDark.value, series.length];

  useEffect(() => {
    const element = frame.current;
    if (!element) return undefined;
    const created = new uPlot({ ...options(unit, lines, setCursor), width: element.clientWidth }, undefined, element);
    const observer = new ResizeObserver(() => created.setSize({ width: element.clientWidth, height: HEIGHT }));
    observer.observe(element);
    setPlot(created);
    return () => {
      observer.disconnect();
      created.destroy();
    };
  }, [unit, lines, dark]);
  useEffect(() => plot?.setData([time, ...series.map(({ values }) => values)]), [plot, time, series]);

  const latest = series[0]?.values.findLastIndex((value) => value !== null) ?? -1;
  const index = cursor ?? latest;
  // The newest value is shown with its time unless it is current.
  const shownTime = cursor !== undefined || latest < time.length - 2 ? time[index] : undefined;
  return (
    <figure class="card chart">
      <figcaption>
        <strong>{title}</strong>
        {shownTime !== undefined && <span class="muted">{clockTime(shownTime * 1000)}</span>}
        {series.map(({ label, values }, line) => {
          const value = values[index];
          return (
            <span key={label} class={`legend series-${line + 1}`}>
              {label} <b>{typeof value === "number" ? UNITS[unit].format(value) : "–"}</b>
            </span>
          );
        })}
      </figcaption>
      <div ref={frame} class="plot" role="img" aria-label={`${title} over time`} />
      {latest < 0 && <p class="chart-empty">No samples yet</p>}
    </figure>
  );
}

const HISTORY_POLL_MS = 15_000;
/** Leading gaps are cut off, but never to fewer points than this. */
const MIN_POINTS = 20;

type Draw<Column> = (title: string, unit: ChartProps["unit"], lines: Record<string, Column>) => ComponentChildren;

interface HistoryProps<Column> {
  path: string;
  /** The charts begin at the first value of this column that is above zero. */
  lead: Column;
  children: (chart: Draw<Column>) => ComponentChildren;
}

function HistoryCharts<Column extends string>({ path, lead, children }: HistoryProps<Column>) {
  const resource = useResource<History<Column>>(path, { poll: HISTORY_POLL_MS });
  const grid = (history: History<Column>) => {
    const first = history[lead].findIndex(Boolean);
    const start = Math.max(0, Math.min(first, history.Time.length - MIN_POINTS));
    const chart: Draw<Column> = (title, unit, lines) => {
      const series = Object.entries(lines).map(([label, column]) => ({ label, values: history[column].slice(start) }));
      return <Chart title={title} unit={unit} time={history.Time.slice(start)} series={series} />;
    };
    return (
      <>
        {history.Missing.length > 0 && (
          <Notice tone="warn" title="Incomplete:">
            {history.Missing.map(({ Name, Reason }) => `node ${Name} ${Reason}`).join("; ")}
          </Notice>
        )}
        <div class="grid">{children(chart)}</div>
      </>
    );
  };
  return <Loaded resource={resource}>{grid}</Loaded>;
}

/** CPU, memory, network and disk for the last hour. `path` is the usage route of a node, service or task. */
export function UsageCharts({ path }: { path: string }) {
  return (
    <HistoryCharts<keyof Usage> path={path} lead="Memory">
      {(chart) => [
        chart("CPU (100% is one core)", "cores", { Used: "CPU" }),
        chart("Memory", "bytes", { Used: "Memory" }),
        chart("Network", "rate", { In: "NetworkRx", Out: "NetworkTx" }),
        chart("Disk", "rate", { Read: "DiskRead", Write: "DiskWrite" }),
      ]}
    </HistoryCharts>
  );
}

/** The requests to a service's routes in the last hour. `path` is its traffic route. */
export function TrafficCharts({ path }: { path: string }) {
  return (
    <HistoryCharts<"Requests" | "Errors" | "Latency"> path={path} lead="Requests">
      {(chart) => [
        chart("Requests", "perSecond", { All: "Requests", Errors: "Errors" }),
        chart("Latency", "seconds", { Mean: "Latency" }),
      ]}
    </HistoryCharts>
  );
}
