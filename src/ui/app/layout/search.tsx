// Jumps to any page or object by name.
import { Search } from "lucide-preact";
import { useEffect, useState } from "preact/hooks";
import type { Task } from "../api/types";
import { closeDialog, Dialog } from "../components";
import { rank, sortBy } from "../lib/list";
import { hasEnded } from "../lib/phase";
import { href } from "../lib/url";
import { navigate } from "../state/router";
import * as store from "../state/store";
import { SECTIONS } from "./sections";

interface Hit {
  kind: string;
  name: string;
  url: () => string;
}

const MAX_HITS = 30;
/** Tasks are found by ID, from this many characters on. */
const MIN_ID_LENGTH = 4;

function search(query: string): Hit[] {
  const pages: Hit[] = [
    ...SECTIONS.flatMap(([, sections]) => sections),
    { label: "Problems", path: "problems" },
    { label: "Deploy a stack", path: "deploy" },
  ].map(({ label, path }) => ({ kind: "page", name: label, url: () => href([path]) }));
  if (query === "") return pages;
  const named = <T extends { Name: string }>(kind: string, rows: readonly T[], url: (row: T) => string) =>
    rows.map((row) => ({ kind, name: row.Name, url: () => url(row) }));
  const hits = [
    ...pages,
    ...named("stack", store.stacks.all, ({ Name }) => href(["stacks", Name])),
    ...named("service", store.services.all, ({ Name }) => href(["services", Name])),
    ...named("node", store.nodes.all, ({ ID }) => href(["nodes", ID])),
    ...named("network", store.networks.all, ({ Name }) => href(["networks", Name])),
    ...named("volume", store.volumes.all, ({ Name }) => href(["volumes"], { q: Name })),
    ...named("secret", store.secrets.all, ({ Name }) => href(["secrets"], { q: Name })),
    ...named("config", store.configs.all, ({ Name }) => href(["configs", Name])),
    ...store.httpRoutes.all.map(({ Host, Path }) => ({
      kind: "route",
      name: Host + Path,
      url: () => href(["routes"], { q: Host }),
    })),
  ];
  const nodes = store.nodes.all.filter(({ Addr }) => Addr?.startsWith(query));
  // A service's name alone would list all its tasks.
  const isNamed = (task: Task) => query.includes(".") && !hasEnded(task) && store.taskName(task).startsWith(query);
  const hasId = ({ ID }: Task) => query.length >= MIN_ID_LENGTH && ID.startsWith(query);
  const tasks = store.tasks.all.filter((task) => hasId(task) || isNamed(task));
  return [
    ...rank(hits, query, ({ name }) => name),
    ...named("node", nodes, ({ ID }) => href(["nodes", ID])),
    ...sortBy(tasks, store.taskName).map((task) => ({
      kind: "task",
      name: store.taskName(task),
      url: () => href(["tasks", task.ID]),
    })),
  ].slice(0, MAX_HITS);
}

export function SearchDialog() {
  const [query, setQuery] = useState("");
  const [position, setPosition] = useState(0);
  const hits = search(query.trim());
  const selected = Math.min(position, hits.length - 1);
  useEffect(() => document.getElementById(`hit-${selected}`)?.scrollIntoView({ block: "nearest" }), [selected]);

  const open = (hit: Hit | undefined) => {
    if (!hit) return;
    closeDialog();
    navigate(hit.url());
  };
  const onKeyDown = (event: KeyboardEvent) => {
    if (event.isComposing) return;
    if (event.key === "Enter") open(hits[selected]);
    else if (event.key === "ArrowDown") setPosition((selected + 1) % (hits.length || 1));
    else if (event.key === "ArrowUp") setPosition((selected || hits.length) - 1);
    else return;
    event.preventDefault();
  };
  return (
    <Dialog label="Search" class="palette">
      <div class="palette-input">
        <Search size={18} aria-hidden />
        <input
          type="text"
          role="combobox"
          aria-label="Search"
          aria-expanded={hits.length > 0}
          aria-controls="hits"
          aria-activedescendant={hits.length > 0 ? `hit-${selected}` : undefined}
          placeholder="Find anything by name"
          autofocus
          autocomplete="off"
          spellcheck={false}
          value={query}
          onKeyDown={onKeyDown}
          onInput={(event) => {
            setQuery(event.currentTarget.value);
            setPosition(0);
          }}
        />
        <kbd aria-hidden>Esc</kbd>
      </div>
      <ul id="hits" role="listbox" aria-label="Results" hidden={hits.length === 0}>
        {hits.map((hit, index) => (
          <li
            key={index}
            id={`hit-${index}`}
            role="option"
            aria-selected={index === selected}
            onClick={() => open(hit)}
          >
            <span>{hit.name}</span> <span class="muted">{hit.kind}</span>
          </li>
        ))}
      </ul>
      <p class="muted" role="status">
        {hits.length === 0 && "Nothing has that name."}
      </p>
    </Dialog>
  );
}
