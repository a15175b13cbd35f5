// The last log lines of a service that has a problem.
import { path } from "../../../api/client";
import type { Service, Task } from "../../../api/types";
import { Ago, Card, TaskBadge } from "../../../components";
import { hasEnded } from "../../../lib/phase";
import { href } from "../../../lib/url";
import { taskName, tasks } from "../../../state/store";
import { useLogs } from "../logs/follow";
import { Line } from "../logs/view";

const LINES = 10;

export function LastLines({ service }: { service: Service }) {
  const task = tasks.get(service.SuspectID);
  return task ? <TaskLines key={task.ID} task={task} /> : null;
}

function TaskLines({ task }: { task: Task }) {
  const { buffer, status } = useLogs(path`/tasks/${task.ID}/logs`, { tail: LINES, follow: !hasEnded(task) });
  const actions = (
    <>
      <TaskBadge task={task} />
      <Ago time={task.Since} />
      <a href={href(["tasks", task.ID, "logs"])}>Whole log</a>
    </>
  );
  const none = status.error ?? (status.state === "ended" ? "The task has written no lines." : "Waiting for lines…");
  return (
    <Card flush title={`Last log lines of ${taskName(task)}`} actions={actions}>
      <div class="logs-lines last-lines" role="log" aria-live="off" aria-label="Last log lines" tabIndex={0}>
        {buffer.rows.slice(-LINES).map((row) => (
          <Line key={row.key} row={row} />
        ))}
        {buffer.rows.length === 0 && <p class="log-line muted">{none}</p>}
      </div>
    </Card>
  );
}
