// Modal dialogs, and the one through which every change to the cluster is made.
import { signal } from "@preact/signals";
import type { LucideIcon } from "lucide-preact";
import type { ComponentChildren } from "preact";
import { useId, useLayoutEffect, useRef, useState } from "preact/hooks";
import { errorMessage } from "../lib/format";
import { whyNot, type Need } from "../state/session";
import { Button, CommandLine, type Variant } from "./basics";
import { Notice } from "./states";
import { toast } from "./toast";

/** Held outside the views, so that a live update that removes a button does not close its dialog. */
const current = signal<{ content: ComponentChildren } | undefined>(undefined);

export function openDialog(content: ComponentChildren) {
  current.value = { content };
}

export function closeDialog() {
  current.value = undefined;
}

export function DialogHost() {
  return <>{current.value?.content}</>;
}

interface DialogProps {
  label: string;
  class?: string;
  children: ComponentChildren;
}

/** The browser traps the focus, gives it to the element with `autofocus`, and returns it afterwards. */
export function Dialog({ label, class: style = "", children }: DialogProps) {
  const dialog = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => {
    const element = dialog.current;
    element?.showModal();
    return () => element?.close();
  }, []);
  return (
    <dialog
      ref={dialog}
      class={`dialog ${style}`}
      aria-label={label}
      onCancel={closeDialog}
      onMouseDown={(event) => {
        if (event.target === dialog.current) closeDialog();
      }}
    >
      {children}
    </dialog>
  );
}

export interface ActionDialogProps {
  title: string;
  /** The equivalent command, starting with "swarm". */
  command: readonly string[];
  /** The label of the button that runs the action. */
  confirm: string;
  destructive?: boolean;
  /** The form is not complete. */
  disabled?: boolean;
  wide?: boolean;
  /** If it fails, the dialog stays open and shows the error. */
  run: () => Promise<unknown>;
  /** The toast after success. */
  done: string;
  /** What the action will do, and its form fields. */
  children?: ComponentChildren;
}

export function ActionDialog(props: ActionDialogProps) {
  const { title, command, confirm, destructive, disabled, wide, run, done, children } = props;
  const [busy, setBusy] = useState(false);
  const [error, setError] = useState("");
  const submit = async () => {
    const dialog = current.peek();
    setBusy(true);
    setError("");
    try {
      await run();
      if (current.peek() === dialog) closeDialog();
      toast(done);
    } catch (failure) {
      // The user may have closed the dialog while the request was under way.
      if (current.peek() !== dialog) toast(`${confirm} failed: ${errorMessage(failure)}`, "bad");
      setError(errorMessage(failure));
      setBusy(false);
    }
  };
  return (
    <Dialog label={title} class={wide ? "wide" : ""}>
      <form
        onSubmit={(event) => {
          event.preventDefault();
          if (!busy && !disabled) void submit();
        }}
        onKeyDown={(event) => {
          // Enter in a field would press the button, and only a deliberate press may destroy something.
          if (destructive && event.key === "Enter" && event.target instanceof HTMLInputElement) event.preventDefault();
        }}
      >
        <h2>{title}</h2>
        <div class="dialog-body column">
          {children}
          <div class="field">
            <span>Command line</span>
            <CommandLine command={command} />
          </div>
          {error && <Notice tone="bad">{error}</Notice>}
        </div>
        <footer>
          <Button autofocus={destructive} onClick={closeDialog}>
            {busy ? "Close" : "Cancel"}
          </Button>
          <Button
            type="submit"
            variant={destructive ? "danger" : "primary"}
            autofocus={!destructive}
            disabled={disabled}
            aria-busy={busy}
          >
            {confirm}
          </Button>
        </footer>
      </form>
    </Dialog>
  );
}

interface ActionButtonProps {
  label: string;
  need: Need;
  /** Another reason why the action is not possible now. */
  unavailable?: string;
  icon?: LucideIcon;
  variant?: Variant;
  small?: boolean;
  /** An <ActionDialog>, or a component that renders one. It is mounted when the button is pressed. */
  children: ComponentChildren;
}

/** Opens an action's dialog. If the action is not allowed, the button stays focusable and shows why. */
export function ActionButton({ label, need, unavailable, children, ...look }: ActionButtonProps) {
  const reason = whyNot(need) ?? unavailable;
  const tip = useId();
  return (
    <span class="has-tip">
      <Button
        {...look}
        aria-haspopup="dialog"
        aria-disabled={reason ? true : undefined}
        aria-describedby={reason ? tip : undefined}
        onClick={() => {
          if (!reason) openDialog(children);
        }}
      >
        {label}
      </Button>
      {reason && (
        <span id={tip} class="tip" role="tooltip">
          {reason}
        </span>
      )}
    </span>
  );
}
