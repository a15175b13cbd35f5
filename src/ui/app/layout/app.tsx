// The frame around every view.
import { Compass, Menu, Search } from "lucide-preact";
import type { ComponentChildren } from "preact";
import { useEffect, useErrorBoundary, useLayoutEffect, useRef } from "preact/hooks";
import {
  Button,
  closeDialog,
  Dialog,
  DialogHost,
  Empty,
  ErrorState,
  Loading,
  openDialog,
  Page,
  Toasts,
} from "../components";
import { href, matchPath } from "../lib/url";
import { LoginPage } from "../pages/login";
import { routes } from "../pages/routes";
import { pathname } from "../state/router";
import { followingLink, session } from "../state/session";
import { loaded } from "../state/store";
import { outage, reconnect } from "../state/stream";
import { ConnectionBanner, ConnectionStatus } from "./connection";
import { SearchDialog } from "./search";
import { Sidebar, ThemeSwitch } from "./sidebar";

export function App() {
  const loggedOut = session.value?.Authenticated === false && !followingLink.value;
  return (
    <>
      {loggedOut ? <LoginPage /> : <Shell />}
      <Toasts />
    </>
  );
}

function Shell() {
  const main = useRef<HTMLElement>(null);
  const { key, view } = resolve(pathname.value);
  const shown = useRef(key);
  // Closing a dialog returns the focus to its button, so that has to happen first.
  useLayoutEffect(() => closeDialog, [key]);
  useEffect(() => {
    if (shown.current !== key && !main.current?.contains(document.activeElement)) {
      main.current?.focus({ preventScroll: true });
    }
    shown.current = key;
  }, [key]);
  useEffect(() => {
    addEventListener("keydown", onShortcut);
    return () => removeEventListener("keydown", onShortcut);
  }, []);

  const menu = (
    <Dialog label="Menu" class="drawer">
      <Sidebar />
    </Dialog>
  );
  return (
    <div class="shell">
      <button type="button" class="button primary skip" onClick={() => main.current?.focus()}>
        Skip to content
      </button>
      <aside class="side">
        <Sidebar />
      </aside>
      <div class="content">
        <header class="topbar">
          <span class="menu-button">
            <Button variant="ghost" icon={Menu} aria-label="Menu" onClick={() => openDialog(menu)} />
          </span>
          <button type="button" class="search-button" aria-keyshortcuts="/ Control+K" onClick={openSearch}>
            <Search size={15} aria-hidden />
            Search
            <kbd aria-hidden>/</kbd>
          </button>
          <ConnectionStatus />
          <ThemeSwitch />
        </header>
        <main ref={main} tabIndex={-1}>
          {loaded.value ? (
            <>
              <ConnectionBanner />
              <Boundary key={key}>{view}</Boundary>
            </>
          ) : (
            <Connecting />
          )}
        </main>
      </div>
      <DialogHost />
    </div>
  );
}

/** `key` stays the same while only a tab or a filter changes, so that the view keeps its state. */
function resolve(path: string): { key: string; view: ComponentChildren } {
  for (const route of routes) {
    const params = matchPath(route.path, path);
    if (params) return { key: `${route.path} ${params[0] ?? ""}`, view: route.render(...params) };
  }
  const view = (
    <Page title="Page not found">
      <Empty icon={Compass} title="There is no page at this address">
        <a href={href([])}>Go to the overview</a>
      </Empty>
    </Page>
  );
  return { key: path, view };
}

const openSearch = () => openDialog(<SearchDialog />);

function onShortcut(event: KeyboardEvent) {
  const control = event.ctrlKey || event.metaKey;
  const target = event.target instanceof Element ? event.target : document.body;
  // In a terminal, Ctrl-K belongs to the shell.
  if (event.defaultPrevented || document.querySelector("dialog[open]") || target.closest(".xterm")) return;
  if (control ? event.key === "k" : event.key === "/" && !target.matches("input, textarea, select")) {
    event.preventDefault();
    openSearch();
  }
}

function Connecting() {
  const reason = outage.value?.reason;
  return (
    <Page title="Connecting">
      <div class="card">{reason ? <ErrorState error={reason} retry={reconnect} /> : <Loading rows={6} />}</div>
    </Page>
  );
}

/** Keeps the navigation usable if a view throws. */
function Boundary({ children }: { children: ComponentChildren }) {
  const [error, reset] = useErrorBoundary((thrown) => reportError(thrown)) as [unknown, () => void];
  return <>{error ? <ErrorState error={error} retry={reset} /> : children}</>;
}
