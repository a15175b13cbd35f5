// Small presentational components.
import { Check, Copy, type LucideIcon } from "lucide-preact";
import type { ButtonHTMLAttributes, ComponentChildren } from "preact";
import { useEffect, useState } from "preact/hooks";
import type { Status } from "../api/types";
import { dateTime, percent, relativeTime } from "../lib/format";
import { commandLine } from "../lib/quote";
import { stateTone, type Tone } from "../lib/tone";
import { now } from "../state/store";
import { toast } from "./toast";

export function Badge({ tone = "neutral", children }: { tone?: Tone; children: ComponentChildren }) {
  return <span class={`badge tone-${tone}`}>{children}</span>;
}

/** A plain state, such as that of a job's run or a certificate, in its usual colour. */
export function StateBadge({ state, tone = stateTone(state) }: { state: string; tone?: Tone }) {
  return <span class={`badge state tone-${tone}`}>{state.replaceAll("_", " ")}</span>;
}

/** The server's verdict on an object. */
export function StatusBadge({ status: { Label, Tone, Reason } }: { status: Status }) {
  return (
    <span class={`badge state tone-${Tone}`} title={Reason || undefined}>
      {Label}
    </span>
  );
}

/** For a text field that the browser must not correct, remember or send to a spell checker. */
export const VERBATIM = { autocapitalize: "off", autocomplete: "off", autocorrect: "off", spellcheck: false } as const;

export type Variant = "default" | "primary" | "danger" | "ghost";

interface ButtonProps extends Omit<ButtonHTMLAttributes, "icon"> {
  variant?: Variant;
  icon?: LucideIcon;
  small?: boolean;
}

export function Button({ variant = "default", icon: Icon, small, children, ...rest }: ButtonProps) {
  return (
    <button type="button" class={`button ${variant}${small ? " small" : ""}${children ? "" : " square"}`} {...rest}>
      {Icon && <Icon size={15} aria-hidden />}
      {children}
    </button>
  );
}

export function CopyButton({ text, label }: { text: string; label: string }) {
  const [copied, setCopied] = useState(false);
  useEffect(() => {
    if (!copied) return undefined;
    const timer = setTimeout(() => setCopied(false), 1500);
    return () => clearTimeout(timer);
  }, [copied]);
  const copy = async () => {
    try {
      await navigator.clipboard.writeText(text);
      setCopied(true);
    } catch {
      toast("The browser did not allow copying. Select the text instead.", "bad");
    }
  };
  const name = copied ? "Copied" : label;
  return (
    <Button
      variant="ghost"
      small
      icon={copied ? Check : Copy}
      aria-label={name}
      title={name}
      onClick={() => void copy()}
    />
  );
}

/** A command's words, starting with "swarm". */
export function CommandLine({ command }: { command: readonly string[] }) {
  const line = commandLine(command);
  return (
    <div class="command">
      <code>{line}</code>
      <CopyButton text={line} label="Copy command" />
    </div>
  );
}

/** A relative time, with the exact one as its tooltip. `time` is RFC 3339 or milliseconds. */
export function Ago({ time }: { time: string | number | undefined }) {
  const date = new Date(time ?? NaN);
  if (Number.isNaN(date.getTime())) return <None />;
  return (
    <time dateTime={date.toISOString()} title={dateTime(date.getTime())}>
      {relativeTime(date.getTime(), now())}
    </time>
  );
}

/** Stands for an absent value. */
export function None() {
  return <span class="muted">–</span>;
}

/** A bar for `value` of `max`. Without a tone it changes colour as it fills up. */
export function Meter({ value, max, label, tone }: { value: number; max: number; label: string; tone?: Tone }) {
  const fraction = max > 0 ? Math.min(1, value / max) : 0;
  const shown = tone ?? (fraction >= 0.9 ? "bad" : fraction >= 0.75 ? "warn" : "info");
  return (
    <span class={`meter tone-${shown}`} role="img" aria-label={`${label}: ${percent(fraction)}`}>
      <span style={{ width: `${fraction * 100}%` }} />
    </span>
  );
}

/** Names and values. Entries whose value is absent or empty are left out. */
export function Facts({ items }: { items: readonly (readonly [string, ComponentChildren])[] }) {
  const present = items.filter(([, value]) => value !== undefined && value !== null && value !== false && value !== "");
  return (
    <dl class="facts">
      {present.map(([name, value]) => (
        <div key={name}>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}

export function Labels({ labels }: { labels: Record<string, string> | undefined }) {
  const entries = Object.entries(labels ?? {});
  if (entries.length === 0) return <None />;
  return (
    <span class="chips">
      {entries.map(([name, value]) => (
        <code key={name}>{value ? `${name}=${value}` : name}</code>
      ))}
    </span>
  );
}
