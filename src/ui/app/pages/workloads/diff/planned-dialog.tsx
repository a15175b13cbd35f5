// A form whose change can be applied only while its plan is on screen.
import { ListChecks } from "lucide-preact";
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { ActionDialog, Button, Loading, Notice } from "../../../components";
import { errorMessage } from "../../../lib/format";
import type { DryRun } from "../../../api/types";
import { Plan } from "./plan";

export interface Planned {
  plan: DryRun;
  apply: () => Promise<unknown>;
}

interface Props {
  title: string;
  command: readonly string[];
  done: string;
  /** The form's values, or nothing while it is incomplete. A plan holds only for the values that it was made for. */
  input: readonly unknown[] | undefined;
  /** Runs on request and not while typing, because it may send a secret or contact a registry. */
  plan: () => Promise<Planned>;
  children: ComponentChildren;
}

export function PlannedDialog({ input, plan, children, ...dialog }: Props) {
  const [attempt, setAttempt] = useState<{ key: string; planned?: Planned; error?: string }>();
  const key = JSON.stringify(input ?? null);
  const current = attempt?.key === key ? attempt : undefined;
  const planned = current?.planned;
  const start = async () => {
    const started = { key };
    setAttempt(started);
    const outcome = await plan().then(
      (result) => ({ planned: result }),
      (error: unknown) => ({ error: errorMessage(error) }),
    );
    setAttempt((latest) => (latest === started ? { key, ...outcome } : latest));
  };
  return (
    <ActionDialog {...dialog} wide confirm="Apply" disabled={!planned} run={async () => planned?.apply()}>
      {children}
      <div class="row">
        <Button
          icon={ListChecks}
          variant={planned ? "default" : "primary"}
          disabled={!input}
          onClick={() => void start()}
        >
          Plan
        </Button>
        {!current && <span class="muted">Nothing is changed until you apply the plan.</span>}
      </div>
      {current && (
        <section aria-label="Plan">
          {planned && <Plan plan={planned.plan} />}
          {current.error && <Notice tone="bad">{current.error}</Notice>}
          {!planned && !current.error && <Loading rows={3} />}
        </section>
      )}
    </ActionDialog>
  );
}
