// The tasks of all services.
import { Box } from "lucide-preact";
import type { ComponentChildren } from "preact";
import type { Task } from "../api/types";
import {
  Ago,
  Card,
  Empty,
  NodeLink,
  None,
  Page,
  RESTARTS,
  SearchFilter,
  Table,
  Tabs,
  TaskBadge,
  TaskLink,
  type Column,
} from "../components";
import { plural } from "../lib/format";
import { matches } from "../lib/list";
import { hasEnded, hasFailed, isWaiting } from "../lib/phase";
import { severity } from "../lib/tone";
import { href } from "../lib/url";
import { isPhone } from "../state/display";
import { param } from "../state/router";
import { nodeName, taskName, tasks } from "../state/store";

const NODE: Column<Task> = {
  title: "Node",
  width: "16%",
  wrap: true,
  hide: "phone",
  cell: ({ NodeID }) => <NodeLink id={NodeID} />,
  sort: ({ NodeID }) => nodeName(NodeID),
};

/** A phone has no room for a column of reasons. */
function Name({ task }: { task: Task }) {
  return (
    <>
      <TaskLink task={task} />
      {isPhone.value && <p class="muted">{task.Reason}</p>}
    </>
  );
}

const COLUMNS: Column<Task>[] = [
  { title: "Task", wrap: true, cell: (task) => <Name task={task} />, sort: taskName },
  {
    title: "State",
    width: "128px",
    cell: (task) => <TaskBadge task={task} />,
    sort: severity,
  },
  NODE,
  { ...RESTARTS, hide: "narrow" },
  { title: "Reason", width: "38%", hide: "phone", wrap: true, cell: (task) => task.Reason || <None /> },
  {
    title: "Since",
    width: "96px",
    align: "right",
    hide: "phone",
    cell: ({ Since }) => <Ago time={Since} />,
    sort: ({ Since }) => -Since,
  },
];
const COLUMNS_OF_NODE = COLUMNS.filter((column) => column !== NODE);

export function TaskList({
  rows,
  ofNode,
  empty,
}: {
  rows: readonly Task[];
  ofNode?: boolean;
  empty?: ComponentChildren;
}) {
  const columns = ofNode ? COLUMNS_OF_NODE : COLUMNS;
  return (
    <Table
      label="Tasks"
      columns={columns}
      rows={rows}
      rowKey={({ ID }) => ID}
      sort="task"
      rowHeight={isPhone.value ? 56 : undefined}
      empty={empty}
    />
  );
}

const VIEWS = [
  { show: "", label: "Current", test: (task: Task) => !hasEnded(task) },
  { show: "waiting", label: "Waiting", test: isWaiting },
  { show: "failed", label: "Failed", test: hasFailed },
  { show: "all", label: "All", test: () => true },
] as const;

export function TasksPage() {
  const query = param("q");
  const view = VIEWS.find(({ show }) => show === param("show")) ?? VIEWS[0];
  const found = query
    ? tasks.all.filter((task) => matches(query, taskName(task), task.ID, nodeName(task.NodeID), task.Reason))
    : tasks.all;
  const rows = found.filter(view.test);
  const tabs = VIEWS.map(({ show, label, test }) => ({
    label,
    href: href(["tasks"], { show, q: query }),
    current: show === view.show,
    count: found.filter(test).length,
  }));
  return (
    <Page title="Tasks">
      <Tabs label="Task state" tabs={tabs} />
      <div class="toolbar">
        <SearchFilter label="Filter tasks" />
        <span class="muted total">{plural(rows.length, "task")}</span>
      </div>
      <Card flush>
        <TaskList
          rows={rows}
          empty={query ? undefined : <Empty icon={Box} title={`No ${view.show === "all" ? "" : view.show} tasks`} />}
        />
      </Card>
    </Page>
  );
}
