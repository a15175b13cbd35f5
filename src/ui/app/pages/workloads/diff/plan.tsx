// The result of a dry run: which objects change, what happens to tasks, and how the services end up.
import { Badge, Loading, Notice } from "../../../components";
import { count, plural } from "../../../lib/format";
import { useDryRun } from "../../../state/dry-run";
import type { DryRun, TaskStep } from "../types";
import { planChanges } from "./changes";
import { goDuration } from "./fields";
import { Changes, networkName } from "./view";

const STEPS_MAX = 200;
const STEP_TONES = { start: "ok", replace: "info", move: "info", stop: "neutral", wait: "warn" } as const;

export function Plan({ plan }: { plan: DryRun }) {
  const changes = planChanges(plan, networkName);
  const short = plan.Whole
    ? plan.Services.filter(({ Up, Wanted, Message }) => Up < Wanted && Message !== "removed")
    : [];
  return (
    <div class="column">
      {plan.Warnings?.map((warning) => (
        <Notice tone="warn">{warning}</Notice>
      ))}
      {changes.length === 0 && plan.Tasks.every(({ Action }) => Action === "wait") && (
        <Notice tone="ok">No service, network, secret or config would change.</Notice>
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

/** Runs a dry run and shows its plan, and again whenever `input` changes. */
export function Preview({ input = "", dryRun }: { input?: string | number; dryRun: () => Promise<DryRun> }) {
  const result = useDryRun(input, dryRun);
  return (
    <section class="field" aria-label="Plan" aria-busy={!result}>
      <span>Plan</span>
      {!result && <Loading rows={3} />}
      {result?.plan && <Plan plan={result.plan} />}
      {result?.error && (
        <Notice tone="warn" title="The dry run failed:">
          {result.error}
        </Notice>
      )}
    </section>
  );
}
