// Time series charts.
import type { ComponentChildren } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import uPlot from "uplot";
import "uplot/dist/uPlot.min.css";
import type { History, Mark, MarkKind, Tone, Usage } from "../api/types";
import { bytes, clockTime, count, dateTime, latency, percent, perSecond, rate } from "../lib/format";
import { cssColor, isDark } from "../state/display";
import { useResource } from "../state/resource";
import { Loaded, Notice } from "./states";

interface ChartProps {
  title: string;
  /** Unix seconds. */
  time: number[];
  /** At most `SERIES_MAX`. */
  series: Series[];
  unit: keyof typeof UNITS;
  marks?: readonly Mark[];
}

export interface Series {
  label: string;
  /** A null is a gap. */
  values: (number | null)[];
}

/** As many as there are colours. */
export const SERIES_MAX = 4;
export const MARK_TONES: Record<MarkKind, Tone> = {
  release: "info",
  backup: "ok",
  restore: "warn",
  failover: "warn",
  problem: "bad",
};
const DAY_SECONDS = 86_400;

const HEIGHT = 150;
const BINARY_STEPS = Array.from({ length: 50 }, (_, power) => 2 ** power);
const WHOLE_STEPS = Array.from({ length: 12 }, (_, power) => [1, 2, 5].map((digit) => digit * 10 ** power)).flat();
/** `least` is the top of the axis when all values are small. */
const UNITS = {
  cores: { format: percent, least: 0.01, steps: undefined },
  bytes: { format: bytes, least: 2 ** 20, steps: BINARY_STEPS },
  rate: { format: rate, least: 2 ** 10, steps: BINARY_STEPS },
  perSecond: { format: perSecond, least: 0.1, steps: undefined },
  count: { format: count, least: 4, steps: WHOLE_STEPS },
  seconds: { format: latency, least: 0.001, steps: undefined },
};

/** The samples without a neighbour, which a line would not show. */
function isolated(plot: uPlot, line: number): number[] {
  const has = (index: number) => typeof plot.data[line]?.[index] === "number";
  return Array.from(plot.data[0].keys()).filter((index) => has(index) && !has(index - 1) && !has(index + 1));
}

/** "14:05", with the date if the chart spans more than a day. */
function timeLabel(time: number, span: number): string {
  const minute = dateTime(time * 1000).slice(5, -3);
  return span > DAY_SECONDS ? minute.replace(" 00:00", "") : clockTime(time * 1000).replace(/:00$/, "");
}

const spanOf = (time: ArrayLike<number>) => (time[time.length - 1] ?? 0) - (time[0] ?? 0);

function drawMarks(plot: uPlot, marks: readonly Mark[]) {
  const { left, top, width, height } = plot.bbox;
  plot.ctx.save();
  plot.ctx.globalAlpha = 0.6;
  for (const { Time, Kind } of marks) {
    // The last step begins at the right edge.
    const x = Math.min(left + width, Math.max(left, plot.valToPos(Time / 1000, "x", true)));
    // Backups are frequent, and full lines would hide the data.
    const length = Kind === "backup" ? height / 12 : height;
    plot.ctx.fillStyle = cssColor(`--${MARK_TONES[Kind]}-solid`);
    plot.ctx.fillRect(x - uPlot.pxRatio, top, 1.5 * uPlot.pxRatio, length);
  }
  plot.ctx.restore();
}

function options(
  unit: ChartProps["unit"],
  lines: number,
  onCursor: (index?: number) => void,
  marks: () => readonly Mark[],
) {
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
    padding: [8, 22, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false, y: false }, sync: { key: "usage" } },
    scales: { y: { range: (_plot, _min, max) => [0, Math.max(least, max * 1.15)] } },
    series: [{}, ...Array.from({ length: lines }, (_, index) => line(index))],
    axes: [
      {
        ...axis,
        size: 26,
        space: 84,
        grid: { show: false },
        values: (plot, ticks) => ticks.map((tick) => timeLabel(tick, spanOf(plot.data[0]))),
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
    hooks: {
      setCursor: [(plot) => onCursor(plot.cursor.idx ?? undefined)],
      // Before the series, so that those stay on top.
      drawAxes: [(plot) => drawMarks(plot, marks())],
    },
  } satisfies Omit<uPlot.Options, "width">;
}

export function Chart({ title, time, series, unit, marks = [] }: ChartProps) {
  const latestMarks = useRef(marks);
  latestMarks.current = marks;
  const frame = useRef<HTMLDivElement>(null);
  const [plot, setPlot] = useState<uPlot>();
  const [cursor, setCursor] = useState<number>();
  const [dark, lines] = [isDark.value, series.length];

  useEffect(() => {
    const element = frame.current;
    if (!element) return undefined;
    const created = new uPlot(
      { ...options(unit, lines, setCursor, () => latestMarks.current), width: element.clientWidth },
      undefined,
      element,
    );
    const observer = new ResizeObserver(() => created.setSize({ width: element.clientWidth, height: HEIGHT }));
    observer.observe(element);
    setPlot(created);
    return () => {
      observer.disconnect();
      created.destroy();
    };
  }, [unit, lines, dark]);
  useEffect(() => plot?.setData([time, ...series.map(({ values }) => values)]), [plot, time, series]);

  const latest = Math.max(-1, ...series.map(({ values }) => values.findLastIndex((value) => value !== null)));
  const index = cursor ?? latest;
  // The newest value is shown with its time unless it is current.
  const shownTime = cursor !== undefined || latest < time.length - 2 ? time[index] : undefined;
  const step = (time[1] ?? 0) - (time[0] ?? 0);
  const start = cursor === undefined ? NaN : (time[cursor] ?? NaN);
  const pointed = marks.filter(({ Time }) => Time / 1000 >= start && Time / 1000 < start + step);
  return (
    <figure class="card chart">
      <figcaption>
        <strong>{title}</strong>
        {shownTime !== undefined && <span class="muted">{timeLabel(shownTime, spanOf(time))}</span>}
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
      {pointed.length > 0 && <p class="chart-marks">{pointed.map(({ Text }) => Text).join("; ")}</p>}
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

function LiveCharts<Column extends string>({ path, lead, children }: HistoryProps<Column>) {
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
    <LiveCharts<keyof Usage> path={path} lead="Memory">
      {(chart) => [
        chart("CPU (100% is one core)", "cores", { Used: "CPU" }),
        chart("Memory", "bytes", { Used: "Memory" }),
        chart("Network", "rate", { In: "NetworkRx", Out: "NetworkTx" }),
        chart("Disk", "rate", { Read: "DiskRead", Write: "DiskWrite" }),
      ]}
    </LiveCharts>
  );
}

/** The requests to a service's routes in the last hour. `path` is its traffic route. */
export function TrafficCharts({ path }: { path: string }) {
  return (
    <LiveCharts<"Requests" | "Errors" | "Latency"> path={path} lead="Requests">
      {(chart) => [
        chart("Requests", "perSecond", { All: "Requests", Errors: "Errors" }),
        chart("Latency", "seconds", { Mean: "Latency" }),
      ]}
    </LiveCharts>
  );
}
