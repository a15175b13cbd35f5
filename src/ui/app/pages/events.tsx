import { Activity, Pause, Play } from "lucide-preact";
import { useState } from "preact/hooks";
import type { EngineEvent } from "../api/types";
import {
  Badge,
  Button,
  Card,
  Empty,
  Notice,
  Page,
  SearchFilter,
  SelectFilter,
  Table,
  type Column,
} from "../components";
import { eventAction, eventDetail, eventObject, eventTone, isHealthCheck } from "../lib/events";
import { clockTime, count, dateTime, plural } from "../lib/format";
import { distinct, matches } from "../lib/list";
import { eventKey, MAX_EVENTS } from "../lib/tables";
import { href } from "../lib/url";
import { param, setParams } from "../state/router";
import { eventsMissed, nodes, services, taskName, tasks } from "../state/store";
import { useEvents } from "../state/stream";

/** Links to the object if it still exists. */
function ObjectLink({ event }: { event: EngineEvent }) {
  const { ID, Attributes } = event.Actor;
  const service = services.get(ID);
  const task = tasks.get(Attributes?.["com.docker.swarm.task.id"]);
  const target = service ? ["services", service.Name] : task ? ["tasks", task.ID] : nodes.get(ID) && ["nodes", ID];
  return target ? <a href={href(target)}>{task ? taskName(task) : eventObject(event)}</a> : <>{eventObject(event)}</>;
}

const COLUMNS: Column<EngineEvent>[] = [
  {
    title: "Time",
    width: "92px",
    cell: ({ timeNano }) => (
      <span class="muted" title={dateTime(timeNano / 1e6)}>
        {clockTime(timeNano / 1e6)}
      </span>
    ),
  },
  { title: "Type", width: "104px", hide: "phone", cell: ({ Type }) => Type },
  { title: "Action", width: "122px", cell: (event) => <Badge tone={eventTone(event)}>{eventAction(event)}</Badge> },
  { title: "Object", cell: (event) => <ObjectLink event={event} /> },
  { title: "Details", width: "38%", hide: "phone", wrap: true, cell: eventDetail },
];

export function EventsPage() {
  const live = useEvents();
  const [frozen, setFrozen] = useState<readonly EngineEvent[]>();
  const withChecks = param("checks") === "1";
  const events = (frozen ?? live).filter((event) => withChecks || !isHealthCheck(event));
  const [query, type, action] = [param("q"), param("type"), param("action")];
  const rows = events.filter(
    (event) =>
      (!type || event.Type === type) &&
      (!action || eventAction(event) === action) &&
      (!query || matches(query, eventObject(event), event.Action, eventDetail(event))),
  );
  const toggle = (
    <Button icon={frozen ? Play : Pause} onClick={() => setFrozen(frozen ? undefined : live)}>
      {frozen ? "Resume" : "Pause"}
    </Button>
  );
  const none = (
    <Empty icon={Activity} title="No events yet" command={["swarm", "events"]}>
      They appear here as they happen.
    </Empty>
  );
  return (
    <Page
      title="Events"
      subtitle={`This manager's recent events, then those of all nodes as they happen, up to ${count(MAX_EVENTS)}.`}
      actions={toggle}
    >
      <div class="toolbar">
        <SearchFilter label="Filter events" />
        <SelectFilter label="Type" name="type" all="All types" options={distinct(events, ({ Type }) => Type)} />
        <SelectFilter label="Action" name="action" all="All actions" options={distinct(events, eventAction)} />
        <label class="check">
          <input type="checkbox" checked={withChecks} onChange={() => setParams({ checks: withChecks ? "" : "1" })} />
          Show health checks
        </label>
        <span class="muted total">{plural(rows.length, "event")}</span>
      </div>
      {eventsMissed.value && (
        <Notice tone="warn">Some events are missing: they came faster than this page could read them.</Notice>
      )}
      <Card flush>
        <Table
          label="Events"
          columns={COLUMNS}
          rows={rows}
          rowKey={eventKey}
          empty={events.length === 0 ? none : undefined}
        />
      </Card>
    </Page>
  );
}
