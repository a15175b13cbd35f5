// Empty, loading and error states.
import { CircleAlert, CircleCheck, Inbox, Info, Lock, SearchX, TriangleAlert, type LucideIcon } from "lucide-preact";
import type { ComponentChildren } from "preact";
import { ApiError } from "../api/client";
import { errorMessage } from "../lib/format";
import type { Tone } from "../lib/tone";
import type { Resource } from "../state/resource";
import { Button, CommandLine } from "./basics";

interface EmptyProps {
  title: string;
  icon?: LucideIcon;
  tone?: Tone;
  /** A command that would create what is missing. */
  command?: readonly string[];
  children?: ComponentChildren;
}

export function Empty({ title, icon: Icon = Inbox, tone = "neutral", command, children }: EmptyProps) {
  return (
    <div class="empty">
      <span class={`empty-icon tone-${tone}`}>
        <Icon size={22} aria-hidden />
      </span>
      <p class="empty-title">{title}</p>
      {children && <div class="empty-text">{children}</div>}
      {command && <CommandLine command={command} />}
    </div>
  );
}

export function NoMatches() {
  return (
    <Empty icon={SearchX} title="Nothing matches">
      Change or clear the filters.
    </Empty>
  );
}

export function Loading({ rows = 4 }: { rows?: number }) {
  return (
    <div class="skeleton" role="status" aria-label="Loading">
      {Array.from({ length: rows }, (_, row) => (
        <span key={row} />
      ))}
    </div>
  );
}

export function ErrorState({ error, retry }: { error: unknown; retry?: () => void }) {
  const status = error instanceof ApiError ? error.status : 0;
  const message = <p>{errorMessage(error)}</p>;
  if (status === 403 || status === 404) {
    return (
      <Empty icon={status === 403 ? Lock : SearchX} title={status === 403 ? "Not allowed" : "Not found"}>
        {message}
      </Empty>
    );
  }
  return (
    <div role="alert">
      <Empty icon={CircleAlert} tone="bad" title="Could not load this">
        {message}
        {retry && <Button onClick={retry}>Try again</Button>}
      </Empty>
    </div>
  );
}

/** Shows a resource's data, or its loading or error state. Data that could not be refreshed is marked. */
export function Loaded<T>({ resource, children }: { resource: Resource<T>; children: (data: T) => ComponentChildren }) {
  const { data, error, reload } = resource;
  if (data === undefined) return error ? <ErrorState error={error} retry={reload} /> : <Loading />;
  return (
    <>
      {error && <Notice tone="warn">This may be out of date: {error.message}</Notice>}
      {children(data)}
    </>
  );
}

const NOTICE_ICONS = { ok: CircleCheck, info: Info, neutral: Info, warn: TriangleAlert, bad: CircleAlert };

interface NoticeProps {
  tone: Tone;
  title?: string;
  actions?: ComponentChildren;
  children?: ComponentChildren;
}

export function Notice({ tone, title, actions, children }: NoticeProps) {
  const Icon = NOTICE_ICONS[tone];
  return (
    <div class={`notice tone-${tone}`} role={tone === "bad" ? "alert" : undefined}>
      <Icon size={17} aria-hidden />
      <div class="notice-text">
        {title && <strong>{title} </strong>}
        {children}
      </div>
      {actions && <div class="row">{actions}</div>}
    </div>
  );
}
