// Dialogs that show the server's plan of a change, and make the change only once that plan is on screen.
import type { ComponentChildren } from "preact";
import type { DryRun } from "../../../api/types";
import { ActionDialog, Loading, Notice, type ActionDialogProps } from "../../../components";
import { useDryRun } from "../../../state/dry-run";
import { Plan } from "./plan";

interface CommonProps extends Omit<ActionDialogProps, "run"> {
  /** The form's values. The plan is made again when they change. */
  input?: string | number;
}

interface PreviewProps<T> extends CommonProps {
  plan: () => Promise<T>;
  show: (plan: T) => ComponentChildren;
  run: (plan: T) => Promise<unknown>;
}

/** For a change that has a plan of its own kind, such as a restore. */
export function PreviewDialog<T>({ input = "", plan, show, run, disabled, children, ...dialog }: PreviewProps<T>) {
  const outcome = useDryRun(input, plan);
  const planned = outcome?.plan;
  return (
    <ActionDialog {...dialog} disabled={disabled || !planned} run={async () => planned && run(planned)}>
      {children}
      <section class="field" aria-label="Plan" aria-busy={!outcome}>
        <span>Plan</span>
        {!outcome && <Loading rows={3} />}
        {planned && <div class="column">{show(planned)}</div>}
        {outcome?.error && <Notice tone="bad">{outcome.error}</Notice>}
      </section>
    </ActionDialog>
  );
}

interface DryRunProps extends CommonProps {
  /** Sends the change, or with `dryRun` asks what it would do. */
  request: (dryRun: boolean) => Promise<DryRun>;
  /** Called once the change is made. */
  onDone?: () => void;
}

/** For a route that takes `dryRun`. */
export function DryRunDialog({ request, onDone, ...dialog }: DryRunProps) {
  const run = () => request(false).then(onDone);
  return <PreviewDialog {...dialog} wide plan={() => request(true)} show={(plan) => <Plan plan={plan} />} run={run} />;
}
