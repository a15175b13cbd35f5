// The frame of a view: heading, cards, tabs and filters.
import { ChevronRight, Search } from "lucide-preact";
import type { ComponentChildren } from "preact";
import { useEffect } from "preact/hooks";
import { count } from "../lib/format";
import type { Tone } from "../lib/tone";
import { param, setParams } from "../state/router";

interface PageProps {
  title: string;
  /** The views above this one, as [label, href]. */
  crumbs?: readonly (readonly [string, string])[];
  badges?: ComponentChildren;
  subtitle?: ComponentChildren;
  actions?: ComponentChildren;
  children: ComponentChildren;
}

export function Page({ title, crumbs, badges, subtitle, actions, children }: PageProps) {
  useEffect(() => {
    document.title = `${title} · swarm`;
  }, [title]);
  return (
    <div class="page">
      <header class="page-header">
        <div class="page-heading">
          {crumbs && (
            <nav class="crumbs" aria-label="Breadcrumb">
              {crumbs.map(([label, href]) => (
                <span key={href}>
                  <a href={href}>{label}</a>
                  <ChevronRight size={13} aria-hidden />
                </span>
              ))}
            </nav>
          )}
          <div class="row">
            <h1>{title}</h1>
            {badges}
          </div>
          {subtitle && <p class="muted">{subtitle}</p>}
        </div>
        {actions && <div class="row">{actions}</div>}
      </header>
      {children}
    </div>
  );
}

interface CardProps {
  title?: ComponentChildren;
  actions?: ComponentChildren;
  /** No padding, for a table or a list. */
  flush?: boolean;
  children: ComponentChildren;
}

export function Card({ title, actions, flush, children }: CardProps) {
  return (
    <section class="card">
      {(title ?? actions) && (
        <header>
          {title && <h2>{title}</h2>}
          {actions && <div class="row">{actions}</div>}
        </header>
      )}
      {flush ? children : <div class="card-body">{children}</div>}
    </section>
  );
}

interface StatProps {
  label: string;
  value: ComponentChildren;
  /** A line below the value. */
  note?: ComponentChildren;
  tone?: Tone;
  href?: string;
  /** Beside the value, such as a <Meter>. */
  children?: ComponentChildren;
}

/** A headline figure. Put several in <div class="stats">. */
export function Stat({ label, value, note, tone = "neutral", href, children }: StatProps) {
  const Tag = href ? "a" : "div";
  return (
    <Tag class="card stat" href={href}>
      <span class="stat-label">{label}</span>
      <span class="stat-value">
        {value}
        {children}
      </span>
      {note && <span class={`stat-note tone-${tone}`}>{note}</span>}
    </Tag>
  );
}

export interface Tab {
  label: string;
  href: string;
  current: boolean;
  count?: number;
}

/** Tabs are links, so that each has a URL. */
export function Tabs({ label, tabs }: { label: string; tabs: readonly Tab[] }) {
  return (
    <nav class="tabs" aria-label={label}>
      {tabs.map((tab) => (
        <a key={tab.label} href={tab.href} aria-current={tab.current ? "page" : undefined}>
          {tab.label}
          {tab.count !== undefined && <span class="count">{count(tab.count)}</span>}
        </a>
      ))}
    </nav>
  );
}

/** A text filter that is kept in the query parameter `name`. */
export function SearchFilter({ label, name = "q" }: { label: string; name?: string }) {
  return (
    <label class="search-filter">
      <Search size={15} aria-hidden />
      <input
        type="search"
        aria-label={label}
        placeholder={label}
        autocomplete="off"
        spellcheck={false}
        value={param(name)}
        onInput={(event) => setParams({ [name]: event.currentTarget.value })}
      />
    </label>
  );
}

interface SelectFilterProps {
  label: string;
  name: string;
  /** The label of the choice that does not filter. */
  all: string;
  options: readonly string[];
  /** The parameter that holds the position in the list, which a new choice takes back to the start. */
  position?: string;
}

/** A choice that is kept in the query parameter `name`. */
export function SelectFilter({ label, name, all, options, position }: SelectFilterProps) {
  const value = param(name);
  // A link may name a value that no longer occurs. It still filters, so it is shown.
  const shown = value && !options.includes(value) ? [...options, value] : options;
  const choose = (choice: string) => setParams({ [name]: choice, ...(position && { [position]: "" }) });
  return (
    <select aria-label={label} value={value} onChange={(event) => choose(event.currentTarget.value)}>
      <option value="">{all}</option>
      {shown.map((option) => (
        <option key={option} value={option}>
          {option}
        </option>
      ))}
    </select>
  );
}
