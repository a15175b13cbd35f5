// A rollout while it happens.
import type { Rollout, RolloutStep, Service } from "../../../api/types";
import { Ago } from "../../../components";
import { count, plural } from "../../../lib/format";
import { groupBy, sortBy } from "../../../lib/list";
import { taskName, tasksOfService } from "../../../state/store";
import { diffSpecs } from "../diff/changes";
import { Changes, networkName } from "../diff/view";
import type { ServiceDetails } from "../types";
import { Promote } from "./actions";
import "./rollout.css";

/** Above this, the bar has one segment for each state instead of one for each slot. */
const SEGMENTS_MAX = 48;
const SLOT_STATES: RolloutStep[] = ["updated", "starting", "failed", "old"];
const LABELS = { updated: "Updated", starting: "Starting", failed: "Failed", old: "Not updated" };

interface Props {
  service: Service;
  rollout: Rollout;
  /** Adds what the update changes. */
  details?: ServiceDetails;
  /** For a page with several rollouts. */
  named?: boolean;
}

export function RolloutCard({ service, rollout, details, named }: Props) {
  const { Label: title, Tone: tone, Reason: message } = rollout.Status;
  const tasks = sortBy(tasksOfService(service.ID), (task) => task.Slot ?? task.NodeID ?? "");
  const slots = tasks.flatMap((task) => (task.Rollout ? [{ state: task.Rollout, task }] : []));
  const byState = groupBy(slots, ({ state }) => state);
  const amount = (state: keyof typeof LABELS) => byState.get(state)?.length ?? 0;
  const progress = `${count(amount("updated"))} of ${plural(slots.length, "task")} updated`;
  const troubled = [...(byState.get("failed") ?? []), ...(byState.get("starting") ?? [])];
  const obstacle = troubled.find(({ task }) => task.Reason)?.task;
  const fields = details?.PreviousSpec ? diffSpecs(details.PreviousSpec, details.Spec, networkName) : [];
  return (
    <section class={`card rollout tone-${tone}`} aria-label={named ? `Rollout of ${service.Name}` : "Rollout"}>
      <div class="rollout-heading">
        <div>
          <h2>{named ? `${service.Name}: ${title}` : title.charAt(0).toUpperCase() + title.slice(1)}</h2>
          <p class="muted">
            <span role="status">{progress}</span> · started <Ago time={rollout.StartedAt} />
          </p>
        </div>
        <div class="row">{rollout.CanPromote && <Promote service={service} />}</div>
      </div>
      <div class="rollout-bar" role="img" aria-label={progress}>
        {slots.length <= SEGMENTS_MAX
          ? slots.map(({ state, task }) => (
              <span class={`slot-${state}`} title={`${taskName(task)}: ${LABELS[state]}`} />
            ))
          : SLOT_STATES.map(
              (state) => amount(state) > 0 && <span class={`slot-${state}`} style={{ flexGrow: amount(state) }} />,
            )}
      </div>
      <div class="rollout-legend">
        {SLOT_STATES.map((state) => (
          <span key={state}>
            <i class={`slot-${state}`} /> {LABELS[state]} <b>{count(amount(state))}</b>
          </span>
        ))}
      </div>
      {message && <p class="rollout-message">{message}</p>}
      {obstacle && (
        <p class="rollout-message">
          <strong>{taskName(obstacle)}:</strong> {obstacle.Reason}
        </p>
      )}
      {fields.length > 0 && <Changes changes={[{ action: "update", kind: "service", name: service.Name, fields }]} />}
    </section>
  );
}
