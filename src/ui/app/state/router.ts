// The current URL as signals. Links are ordinary <a href> elements.
import { batch, signal } from "@preact/signals";
import type { ComponentChildren } from "preact";
import { BASE } from "../lib/url";

export interface Route {
  /** Below /ui/, such as "services/:name/:tab?". */
  path: string;
  render: (...params: string[]) => ComponentChildren;
}

export const pathname = signal(location.pathname);
const search = signal(location.search);

function sync() {
  batch(() => {
    pathname.value = location.pathname;
    search.value = location.search;
  });
}

export function navigate(url: string, { replace = false } = {}) {
  const before = location.pathname;
  if (replace || url === before + location.search) history.replaceState(null, "", url);
  else history.pushState(null, "", url);
  if (location.pathname !== before) scrollTo(0, 0);
  sync();
}

/** A query parameter, or "". A component that calls this renders again when the query changes. */
export function param(name: string): string {
  return new URLSearchParams(search.value).get(name) ?? "";
}

/** Sets query parameters without a new history entry; "" removes one. */
export function setParams(values: Record<string, string>) {
  const url = new URL(location.href);
  for (const [name, value] of Object.entries(values)) {
    if (value) url.searchParams.set(name, value);
    else url.searchParams.delete(name);
  }
  navigate(url.pathname + url.search, { replace: true });
}

export function startRouter() {
  addEventListener("popstate", sync);
  addEventListener("click", (event) => {
    const modified = event.metaKey || event.ctrlKey || event.shiftKey || event.altKey;
    const link = event.target instanceof Element ? event.target.closest("a") : null;
    if (!link || modified || event.defaultPrevented || link.target || link.hasAttribute("download")) return;
    if (link.origin !== location.origin || !link.pathname.startsWith(`${BASE}/`) || link.hash) return;
    event.preventDefault();
    navigate(link.pathname + link.search);
  });
}
