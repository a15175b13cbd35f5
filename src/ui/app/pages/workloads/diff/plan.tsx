// The result of a dry run: which objects change, what happens to tasks, and how the services end up.
import { Badge, Facts, Notice } from "../../../components";
import { count, plural } from "../../../lib/format";
import type { DryRun, Section, TaskStep } from "../../../api/types";
import { planChanges } from "./changes";
import { goDuration } from "./fields";
import { Changes, networkName } from "./view";

const STEPS_MAX = 200;
const STEP_TONES = { start: "ok", replace: "info", move: "info", stop: "neutral", wait: "warn" } as const;

export function Plan({ plan }: { plan: DryRun }) {
  const changes = planChanges(plan, networkName);
  const short = plan.Services.filter(({ IsShort }) => IsShort);
  return (
    <div class="column">
      <Warnings of={plan} />
      {plan.Summary && <Summary sections={plan.Summary} />}
      {changes.length === 0 && plan.Tasks.every(({ Action }) => Action === "wait") && (
        <Notice tone="neutral">
          No task would start or stop, and no service, network, secret or config would change.
        </Notice>
      )}
      {short.map(({ ID, Name, Up, Wanted, Job, Message }) => (
        <Notice key={ID} tone="warn" title={`${Name}:`}>
          {count(Up)} of {plural(Wanted, "task")} would {Job ? "complete" : "run"}
          {Message && `; ${Message}`}
        </Notice>
      ))}
      {changes.length > 0 && <Changes changes={changes} />}
      {plan.Tasks.length > 0 && <Steps steps={plan.Tasks} whole={plan.Whole} />}
    </div>
  );
}

export function Warnings({ of }: { of: { Warnings?: string[] } | undefined }) {
  return (
    <>
      {of?.Warnings?.map((warning) => (
        <Notice tone="warn">{warning}</Notice>
      ))}
    </>
  );
}

function Summary({ sections }: { sections: Section[] }) {
  const losses = sections.filter(({ IsLoss }) => IsLoss);
  const others = sections.filter(({ IsLoss }) => !IsLoss);
  return (
    <>
      {losses.map(({ Title, Items }) => (
        <Notice key={Title} tone="warn" title={`${Title}:`}>
          {Items.join(", ")}
        </Notice>
      ))}
      {others.length > 0 && <Facts items={others.map(({ Title, Items }) => [Title, Items.join(", ")])} />}
    </>
  );
}

function place({ FromHostname: from, ToHostname: to, Reason, Order }: TaskStep): string {
  const nodes = from && to && from !== to ? `${from} → ${to}` : (to ?? from ?? "");
  return Reason ?? (Order === "start-first" ? `${nodes}, start first` : nodes);
}

function Steps({ steps, whole }: { steps: TaskStep[]; whole: boolean }) {
  return (
    <div class="steps" role="region" aria-label="Planned task changes" tabIndex={0}>
      <table>
        <thead>
          <tr>
            <th scope="col">After</th>
            <th scope="col">Action</th>
            <th scope="col">Task</th>
            <th scope="col">Node</th>
          </tr>
        </thead>
        <tbody>
          {steps.slice(0, STEPS_MAX).map((step) => (
            <tr>
              <td class="muted">{step.Action === "wait" ? "–" : goDuration(Math.round(step.After / 1e9) * 1e9)}</td>
              <td>
                <Badge tone={STEP_TONES[step.Action]}>{step.Action}</Badge>
              </td>
              <td>{`${step.Service}.${step.Slot ?? step.PlaceHostname ?? ""}`}</td>
              <td>{place(step)}</td>
            </tr>
          ))}
        </tbody>
      </table>
      {(steps.length > STEPS_MAX || !whole) && <p class="muted">More steps of the same kind follow.</p>}
    </div>
  );
}
