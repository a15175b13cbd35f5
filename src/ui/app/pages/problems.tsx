// The server's list of problems, as `swarm status` shows it.
import {
  Bell,
  Boxes,
  CircleCheck,
  Database,
  FileBadge,
  Globe,
  Server,
  TriangleAlert,
  Vote,
  type LucideIcon,
} from "lucide-preact";
import type { Problem } from "../api/types";
import { Ago, Badge, Card, Empty, Item, NoMatches, Page, SearchFilter } from "../components";
import { dateTime, duration } from "../lib/format";
import { matches } from "../lib/list";
import { href } from "../lib/url";
import { param } from "../state/router";
import { whyNot } from "../state/session";
import { hasQuorum, now, problems } from "../state/store";
import { outage } from "../state/stream";
import { Mute, Unmute } from "./mute";

const ICONS: Partial<Record<string, LucideIcon>> = {
  quorum: Vote,
  manager: Server,
  node: Server,
  service: Boxes,
  route: Globe,
  certificate: FileBadge,
  store: Database,
  notification: Bell,
};

function objectUrl({ Kind, Name, ServiceID, NodeID, Stacks: [stack] }: Problem): string | undefined {
  if (ServiceID) return href(["services", Name]);
  if (NodeID) return href(["nodes", NodeID]);
  if (Kind === "volume") return href(["volumes"], { q: Name });
  if (Kind === "certificate" && stack) return href(["routes"], { q: Name });
  return stack && href(["stacks", stack]);
}

export function ProblemItem({ problem }: { problem: Problem }) {
  const { Kind, Name, Severity, Since, Message, Remedy, Caution, Runbook, Recovering, MutedUntil } = problem;
  const [url, tone] = [objectUrl(problem), MutedUntil ? "neutral" : problem.Status.Tone];
  const name = (
    <>
      {url ? <a href={url}>{Name}</a> : <strong>{Name}</strong>} <span class="muted">{Kind}</span>{" "}
      <Badge tone={tone}>{Recovering ? "recovering" : Severity}</Badge>
    </>
  );
  const aside = (
    <span class="row">
      {Since !== undefined && <span title={`Since ${dateTime(Since)}`}>for {duration(now() - Since)}</span>}
      {hasQuorum.value &&
        !whyNot("cluster write") &&
        (MutedUntil ? <Unmute problem={problem} /> : <Mute problem={problem} />)}
    </span>
  );
  return (
    <Item icon={ICONS[Kind] ?? TriangleAlert} tone={tone} name={name} aside={aside}>
      <span class="problem-cause">{Recovering ? `was: ${Message}` : Message}</span>
      {Remedy && !Recovering && <span class="problem-line">Remedy: {Remedy}</span>}
      {Caution && !Recovering && <strong class="problem-line">Caution: this {Caution}</strong>}
      {Runbook && !Recovering && (
        <span class="problem-line">
          Runbook: <code>swarm status explain {Runbook}</code>
        </span>
      )}
      {MutedUntil && (
        <span class="problem-line">
          The mute ends <Ago time={MutedUntil} />.
        </span>
      )}
    </Item>
  );
}

/** The open problems, and the muted ones apart. */
export function ProblemCards({ rows }: { rows: readonly Problem[] }) {
  const card = (title: string, listed: Problem[]) =>
    listed.length > 0 && (
      <Card flush title={title}>
        <ul class="items" aria-label={title}>
          {listed.map((problem) => (
            <ProblemItem key={problem.ID} problem={problem} />
          ))}
        </ul>
      </Card>
    );
  const [open, muted] = [rows.filter((row) => !row.MutedUntil), rows.filter((row) => row.MutedUntil)];
  return (
    <>
      {card("Open problems", open)}
      {card("Muted problems", muted)}
    </>
  );
}

export function ProblemsPage() {
  const query = param("q");
  const rows = problems.value.filter(({ Kind, Name, Severity, Message }) =>
    matches(query, Kind, Name, Severity, Message),
  );
  return (
    <Page title="Problems" crumbs={[["Overview", href([])]]}>
      <div class="toolbar">
        <SearchFilter label="Filter problems" />
      </div>
      <ProblemCards rows={rows} />
      {rows.length === 0 && !outage.value && (
        <Card>{query ? <NoMatches /> : <Empty icon={CircleCheck} tone="ok" title="No problems" />}</Card>
      )}
    </Page>
  );
}
