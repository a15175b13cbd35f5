// The tasks of a service or stack, with the reasons why they wait or ended.
import { Boxes, ScrollText, SquareTerminal } from "lucide-preact";
import type { ClusterUsage, Task } from "../../../api/types";
import {
  Ago,
  Card,
  Empty,
  NodeLink,
  None,
  RESTARTS,
  SearchFilter,
  Table,
  TaskBadge,
  TaskLink,
  type Column,
} from "../../../components";
import { bytes, count, percent } from "../../../lib/format";
import { matches } from "../../../lib/list";
import { hasEnded } from "../../../lib/phase";
import { severity } from "../../../lib/tone";
import { href } from "../../../lib/url";
import { isPhone } from "../../../state/display";
import { param } from "../../../state/router";
import { whyNot } from "../../../state/session";
import { nodeName, services, taskName } from "../../../state/store";
import { Detailed } from "../common";

const TASK: Column<Task> = {
  title: "Task",
  sort: taskName,
  wrap: true,
  cell: (task) =>
    isPhone.value ? (
      <Detailed detail={[nodeName(task.NodeID), task.Reason].filter(Boolean).join(": ")}>
        <TaskLink task={task} /> <TaskBadge task={task} />
      </Detailed>
    ) : (
      <TaskLink task={task} />
    ),
};
const STATE: Column<Task> = {
  title: "State",
  width: "116px",
  hide: "phone",
  sort: severity,
  cell: (task) => <TaskBadge task={task} />,
};
const NODE: Column<Task> = {
  title: "Node",
  width: "16%",
  wrap: true,
  hide: "phone",
  sort: (task) => nodeName(task.NodeID),
  cell: (task) => (task.NodeID ? <NodeLink id={task.NodeID} /> : <None />),
};
const REASON: Column<Task> = {
  title: "Reason",
  width: "24%",
  hide: "phone",
  wrap: true,
  cell: (task) => task.Reason || (task.Outdated ? <span class="muted">runs an earlier spec</span> : <None />),
};
const SINCE: Column<Task> = {
  title: "Since",
  align: "right",
  width: "96px",
  hide: "narrow",
  sort: (task) => task.Since,
  cell: (task) => <Ago time={task.Since} />,
};
const LINKS: Column<Task> = { title: "", width: "88px", align: "right", cell: (task) => <TaskLinks task={task} /> };
const EXIT: Column<Task> = {
  title: "Exit code",
  width: "176px",
  align: "right",
  hide: "narrow",
  cell: (task) => task.ExitCode ?? <None />,
};

function TaskLinks({ task }: { task: Task }) {
  const hasShell = task.State === "running" && !whyNot({ stack: services.get(task.ServiceID)?.Stack });
  const link = (tab: string, label: string, Icon: typeof ScrollText) => (
    <a class="button ghost small square" href={href(["tasks", task.ID, tab])} aria-label={label} title={label}>
      <Icon size={15} aria-hidden />
    </a>
  );
  return (
    <span class="cell-actions">
      {hasShell && link("shell", `Shell in ${taskName(task)}`, SquareTerminal)}
      {link("logs", `Logs of ${taskName(task)}`, ScrollText)}
    </span>
  );
}

function usageColumns(usage: ClusterUsage | undefined): Column<Task>[] {
  const byTask = new Map(usage?.Containers.map(({ TaskID, Usage }) => [TaskID, Usage]));
  const column = (title: "CPU" | "Memory", width: string, format: (value: number) => string): Column<Task> => ({
    title,
    width,
    align: "right",
    hide: "narrow",
    sort: (task) => byTask.get(task.ID)?.[title] ?? -1,
    cell: (task) => {
      const value = byTask.get(task.ID)?.[title];
      return value === undefined ? <None /> : format(value);
    },
  });
  return [column("CPU", "80px", percent), column("Memory", "96px", bytes)];
}

/** `idle` says why there may be no current task. */
export function TaskTables({ tasks, usage, idle }: { tasks: readonly Task[]; usage?: ClusterUsage; idle: string }) {
  const query = param("q");
  const found = tasks.filter((task) =>
    matches(query, taskName(task), task.ID, nodeName(task.NodeID), task.Status.Label, task.Reason),
  );
  const [current, ended] = [found.filter((task) => !hasEnded(task)), found.filter(hasEnded)];
  const common = { rowKey: (task: Task) => task.ID, rowHeight: isPhone.value ? 58 : undefined };
  return (
    <>
      <Card flush title="Tasks" actions={<SearchFilter label="Filter tasks" />}>
        <Table
          {...common}
          label="Tasks"
          columns={[TASK, STATE, NODE, REASON, RESTARTS, ...usageColumns(usage), SINCE, LINKS]}
          rows={current}
          sort="task"
          empty={
            query ? undefined : (
              <Empty icon={Boxes} title="No task is running">
                {idle}
              </Empty>
            )
          }
        />
      </Card>
      {ended.length > 0 && (
        <Card flush title={`Ended tasks (${count(ended.length)})`}>
          <Table
            {...common}
            label="Ended tasks"
            columns={[TASK, STATE, NODE, REASON, EXIT, SINCE, LINKS]}
            rows={ended}
            sort="-since"
            sortParam="sort-ended"
          />
        </Card>
      )}
    </>
  );
}
