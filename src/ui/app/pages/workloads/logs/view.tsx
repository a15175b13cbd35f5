// The log viewer: filters, lines and status.
import { ArrowDown, Download, ScrollText, SearchX } from "lucide-preact";
import { useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import {
  Badge,
  Button,
  CommandLine,
  Empty,
  Loading,
  NoMatches,
  Notice,
  SearchFilter,
  SelectFilter,
} from "../../../components";
import { clockTime, count, dateTime, plural, shortId } from "../../../lib/format";
import { sortBy } from "../../../lib/list";
import { param, setParams } from "../../../state/router";
import { services, taskName, tasks } from "../../../state/store";
import { download } from "../download";
import type { Row } from "./buffer";
import { useLogs, type LogStatus } from "./follow";
import { RangeControls } from "./range";
import { searchPattern } from "./search";
import { logOptions, selectionOf } from "./selection";
import "./logs.css";

export interface LogSource {
  name: string;
  path: string;
  /** The number of tasks, which decides how many earlier lines of each are loaded. */
  tasks: number;
  /** The names of its services, if it has several. */
  services?: string[];
  /** One task, so that lines need no name. */
  single?: boolean;
  /** No more lines can come. */
  ended?: boolean;
  /** The connection is opened again when this changes. */
  version?: string;
  /** The equivalent command. Options are inserted before its last word. */
  command?: string[];
}

const MANY_TASKS = 50;
/** Lines in the document at first, and added by each "Show earlier lines". */
const PAGE = 500;
const COLORS = 6;

interface Origin {
  task: string;
  service: string;
  color: number;
}

/** Remembers the names, since lines outlive their tasks in the store. */
function useOrigins(): (row: Row) => Origin {
  const known = useRef(new Map<string, Origin>()).current;
  const colors = useRef(new Map<string, number>()).current;
  return (row) => {
    const remembered = known.get(row.task);
    if (remembered) return remembered;
    const task = tasks.get(row.task);
    const service = services.get(row.service)?.Name ?? shortId(row.service);
    if (!task) return { task: `${service}.${shortId(row.task)}`, service, color: 0 };
    const name = taskName(task);
    if (!colors.has(name)) colors.set(name, colors.size % COLORS);
    const origin = { task: name, service, color: colors.get(name) ?? 0 };
    known.set(row.task, origin);
    return origin;
  };
}

export function LogView({ source }: { source: LogSource }) {
  const [defaultTail] = useState(source.tasks > MANY_TASKS ? 20 : 200);
  const selection = selectionOf(param, defaultTail);
  const canFollow = !source.ended && !selection.until;
  const follow = canFollow && param("follow") !== "0";
  const { buffer, status } = useLogs(source.path, { ...selection, follow, version: source.version });
  const origin = useOrigins();
  const [query, service, task, stream] = [param("q"), param("only"), param("task"), param("stream")];
  const pattern = useMemo(() => searchPattern(query), [query]);
  const ofService = buffer.rows.filter((row) => !service || origin(row).service === service);
  const rows = ofService.filter(
    (row) =>
      (!task || origin(row).task === task) &&
      (!stream || row.stderr === (stream === "stderr")) &&
      // What the nodes have searched has matches only, and the line that says which node did not respond.
      (!pattern || selection.text === query || pattern.test(row.text)),
  );
  const save = () =>
    download(`${source.name}.log`, rows.map((row) => `${row.time} ${origin(row).task} | ${row.text}\n`).join(""));
  const taskNames = sortBy(new Set(ofService.map((row) => origin(row).task)), (name) => name);
  const nameWidth = taskNames.reduce((width, name) => Math.max(width, name.length), 0);
  const options = [...(follow ? ["--follow"] : []), ...logOptions(selection)];
  return (
    <>
      <section class="card logs" aria-label="Logs" style={{ "--origin-width": `${nameWidth}ch` }}>
        <div class="logs-bar">
          <SearchFilter label="Search logs" />
          {source.services && <SelectFilter label="Service" name="only" all="All services" options={source.services} />}
          {!source.single && <SelectFilter label="Task" name="task" all="All tasks" options={taskNames} />}
          <SelectFilter label="Stream" name="stream" all="Both streams" options={["stdout", "stderr"]} />
        </div>
        <div class="logs-bar">
          <RangeControls selection={selection} single={source.single} />
          <label class="check">
            <input
              type="checkbox"
              checked={follow}
              disabled={!canFollow}
              onChange={() => setParams({ follow: follow ? "0" : "" })}
            />
            Follow
          </label>
        </div>
        {status.error && <Notice tone={status.state === "failed" ? "bad" : "warn"}>{status.error}</Notice>}
        {rows.length > 0 ? (
          <Lines
            key={[query, service, task, stream, ...logOptions(selection)].join()}
            rows={rows}
            pattern={pattern}
            origin={source.single ? undefined : origin}
          />
        ) : (
          <div class="logs-lines logs-empty">
            {buffer.rows.length === 0 && <NoLines state={status.state} />}
            {buffer.rows.length > 0 && (query && selection.tail !== "all" ? NOT_LOADED : <NoMatches />)}
          </div>
        )}
        <div class="logs-bar logs-status">
          <span role="status">
            <Badge tone={STATES[status.state][1]}>{STATES[status.state][0]}</Badge>
          </span>
          <span class="muted">
            {rows.length < buffer.rows.length && `${count(rows.length)} of `}
            {plural(buffer.rows.length, "line")}
            {buffer.dropped > 0 && `; ${count(buffer.dropped)} older ones were unloaded`}
          </span>
          <Button small variant="ghost" icon={Download} disabled={rows.length === 0} onClick={save}>
            Download
          </Button>
        </div>
      </section>
      {source.command && (
        <CommandLine command={[...source.command.slice(0, -1), ...options, ...source.command.slice(-1)]} />
      )}
    </>
  );
}

const NOT_LOADED = (
  <Empty icon={SearchX} title="None of the last lines matches">
    "Search all lines" also looks at the earlier ones.
  </Empty>
);

const STATES = {
  loading: ["Loading", "neutral"],
  live: ["Following", "ok"],
  reconnecting: ["Reconnecting", "warn"],
  ended: ["Not following", "neutral"],
  failed: ["Failed", "bad"],
} as const;

function NoLines({ state }: { state: LogStatus["state"] }) {
  if (state === "loading") return <Loading />;
  return (
    <Empty icon={ScrollText} title="No log lines">
      {state === "live" && "New lines appear here as they are written."}
    </Empty>
  );
}

interface LinesProps {
  rows: readonly Row[];
  pattern: RegExp | undefined;
  origin: ((row: Row) => Origin) | undefined;
}

/** Sticks to the end. Scrolling up freezes the lines, so that they do not move while the user reads or selects. */
function Lines({ rows, pattern, origin }: LinesProps) {
  const box = useRef<HTMLDivElement>(null);
  const [frozen, setFrozen] = useState<readonly Row[]>();
  const [limit, setLimit] = useState(PAGE);
  const fromBottom = useRef(0);
  const lastTop = useRef(0);
  const all = frozen ?? rows;
  useLayoutEffect(() => {
    const element = box.current;
    if (!element) return;
    element.scrollTop = element.scrollHeight - element.clientHeight - fromBottom.current;
    lastTop.current = element.scrollTop;
  }, [all, limit, frozen]);
  const resume = () => {
    fromBottom.current = 0;
    setFrozen(undefined);
    setLimit(PAGE);
  };
  const onScroll = ({ currentTarget: { scrollHeight, scrollTop, clientHeight } }: { currentTarget: HTMLElement }) => {
    const distance = scrollHeight - scrollTop - clientHeight;
    if (distance < 2) resume();
    else if (frozen || scrollTop < lastTop.current) {
      fromBottom.current = distance;
      setFrozen(all);
    }
    lastTop.current = scrollTop;
  };
  return (
    <div class="logs-frame">
      <div
        ref={box}
        class="logs-lines"
        role="log"
        aria-live="off"
        aria-label="Log lines"
        tabIndex={0}
        onScroll={onScroll}
      >
        {all.length > limit && (
          <Button small onClick={() => setLimit(limit + PAGE)}>
            Show earlier lines
          </Button>
        )}
        {all.slice(-limit).map((row) => (
          <Line key={row.key} row={row} pattern={pattern} origin={origin?.(row)} />
        ))}
      </div>
      {frozen && (
        <Button variant="primary" small icon={ArrowDown} onClick={resume}>
          {rows.at(-1) === frozen.at(-1) ? "Jump to the end" : "Show new lines"}
        </Button>
      )}
    </div>
  );
}

export function Line({ row, pattern, origin }: { row: Row; pattern?: RegExp; origin?: Origin }) {
  // Preact skips an element that it has already rendered.
  return useMemo(() => {
    const parts = pattern ? row.text.split(pattern) : [row.text];
    const isToday = new Date(row.time).toDateString() === new Date().toDateString();
    return (
      <div class={row.stderr ? "log-line stderr" : "log-line"}>
        <time dateTime={row.time.slice(0, 23) + "Z"} title={row.time}>
          {(isToday ? clockTime : dateTime)(row.time)}.{row.time.slice(20, 23)}
        </time>
        {origin && (
          <span class={`log-origin origin-${origin.color}`} title={origin.task}>
            {origin.task}
          </span>
        )}
        <span class="log-text">{parts.map((part, index) => (index % 2 ? <mark>{part}</mark> : part))}</span>
      </div>
    );
  }, [row, pattern, origin]);
}
