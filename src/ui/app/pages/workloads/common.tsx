// Parts that several of these pages share.
import { SearchX } from "lucide-preact";
import type { ComponentChildren } from "preact";
import { Card, Empty, None, Page, ServiceLink, Tabs } from "../../components";
import { href } from "../../lib/url";
import { session } from "../../state/session";

/** For an object that is not in the store. The page replaces this by itself if the object appears. */
export function NotFound({ kind, name, list = `${kind}s` }: { kind: string; name: string; list?: string }) {
  return (
    <Page title={name}>
      <Card>
        <Empty icon={SearchX} title={`No such ${kind}`}>
          <p>
            It may have been removed{session.value?.Stacks ? ", or belong to a stack that this token cannot see" : ""}.
          </p>
          <a class="button" href={href([list])}>
            Show all {list}
          </a>
        </Empty>
      </Card>
    </Page>
  );
}

interface SectionsProps {
  /** The page's path. Each section but the first adds its name in lower case. */
  base: string[];
  current: string | undefined;
  sections: Record<string, () => ComponentChildren>;
}

/** Tabs with their content. An unknown tab shows the first. */
export function Sections({ base, current, sections }: SectionsProps) {
  const labels = Object.keys(sections);
  const shown = labels.find((label) => label.toLowerCase() === current) ?? labels[0] ?? "";
  const tabs = labels.map((label, index) => ({
    label,
    href: href(index === 0 ? base : [...base, label.toLowerCase()]),
    current: label === shown,
  }));
  return (
    <>
      <Tabs label="Sections" tabs={tabs} />
      {sections[shown]?.()}
    </>
  );
}

/** Items side by side, or nothing if there are none, so that `Facts` leaves the entry out. */
export function inline(items: ComponentChildren[] = []) {
  return items.length > 0 ? (
    <span class="inline-list">
      {items.map((item) => (
        <span>{item}</span>
      ))}
    </span>
  ) : undefined;
}

const LINKS_MAX = 2;

/** For a table cell. */
export function ServiceLinks({ ids }: { ids: readonly string[] }) {
  const more = ids.length - LINKS_MAX;
  const links = ids.slice(0, LINKS_MAX).map((id) => <ServiceLink id={id} />);
  return inline(more > 0 ? [...links, <span class="muted">+{more}</span>] : links) ?? <None />;
}

/** A cell with a second line, for the reason behind a state. */
export function Detailed({ detail, children }: { detail: string | undefined; children: ComponentChildren }) {
  return (
    <>
      {children}
      {detail && (
        <span class="cell-detail" title={detail}>
          {detail}
        </span>
      )}
    </>
  );
}
