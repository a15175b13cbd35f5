// What was released when, by whom, and with what outcome.
import { History as HistoryIcon, Rocket, Undo2 } from "lucide-preact";
import { path } from "../../../api/client";
import type { Outcome, RevisionHeader, Stack, StackRecord, Tone } from "../../../api/types";
import { Ago, Badge, Card, Empty, Item, Loaded } from "../../../components";
import { href } from "../../../lib/url";
import { useResource } from "../../../state/resource";
import { whyNot } from "../../../state/session";
import { stackChanges } from "../diff/changes";
import { History } from "../diff/history";
import { networkName } from "../diff/view";
import type { StackRevision } from "../types";
import { RollBackStack } from "./actions";

const SHOWN = 3;
const NO_HISTORY =
  "Docker's CLI records no revisions. The history starts with the next deploy by swarm or from this page.";
const OUTCOMES: Record<Outcome, [string, Tone]> = {
  "in-progress": ["in progress", "info"],
  good: ["good", "ok"],
  failed: ["failed", "bad"],
  superseded: ["superseded", "neutral"],
};

function describe({ Author, Caller, Commit, Found, Restores, IsAutomatic, Failure }: RevisionHeader): string {
  if (Found) return "Changes that were made outside a deploy, as the next deploy found them.";
  // The author is what the client said of itself, and the caller is who the manager authenticated.
  const people = IsAutomatic ? "the cluster" : Author && Caller ? `${Author} (${Caller})` : (Author ?? Caller);
  const deed = Restores
    ? `Rolled back to revision ${Restores}`
    : `Deployed${Commit ? ` from ${Commit.slice(0, 12)}` : ""}`;
  return `${deed}${people ? ` by ${people}` : ""}.${Failure ? ` ${Failure.Service}: ${Failure.Text}` : ""}`;
}

function ReleaseItem({ stack, revision }: { stack: string; revision: RevisionHeader }) {
  const [label, tone] = revision.Outcome ? OUTCOMES[revision.Outcome] : (["", "neutral"] as const);
  const name = (
    <>
      <a href={href(["stacks", stack, "revisions"], { revision: revision.Revision })}>Revision {revision.Revision}</a>{" "}
      {label && <Badge tone={tone}>{label}</Badge>}
    </>
  );
  return (
    <Item icon={revision.Restores ? Undo2 : Rocket} tone={tone} name={name} aside={<Ago time={revision.WrittenAt} />}>
      {describe(revision)}
    </Item>
  );
}

export function ReleasesCard({ stack: { Name, Revision, Version } }: { stack: Stack }) {
  const record = useResource<StackRecord>(Revision ? path`/stacks/${Name}?brief=1` : undefined, { version: Version });
  const list = ({ Revisions }: StackRecord) => (
    <ul class="items" aria-label="Releases">
      {Revisions.slice(0, SHOWN).map((revision) => (
        <ReleaseItem key={revision.Revision} stack={Name} revision={revision} />
      ))}
    </ul>
  );
  return (
    <Card flush title="Releases" actions={<a href={href(["stacks", Name, "revisions"])}>All revisions</a>}>
      {Revision ? <Loaded resource={record}>{list}</Loaded> : <p class="card-note">{NO_HISTORY}</p>}
    </Card>
  );
}

export function Revisions({ stack }: { stack: Stack }) {
  const { Name, Revision, Version } = stack;
  const history = useResource<{ Revisions: StackRevision[] }>(Revision ? path`/stacks/${Name}` : undefined, {
    version: Version,
  });
  if (!Revision) {
    return (
      <Card>
        <Empty icon={HistoryIcon} title="No history" command={["swarm", "stack", "deploy", "-c", "stack.yml", Name]}>
          {NO_HISTORY}
        </Empty>
      </Card>
    );
  }
  const note = (revision: StackRevision) =>
    describe(revision) + (revision.Outcome ? ` Outcome: ${OUTCOMES[revision.Outcome][0]}.` : "");
  const actions = (revision: StackRevision) => (
    <>
      {revision.HasFile && !whyNot({ stack: Name }) && (
        <a class="button" href={href(["deploy"], { stack: Name, revision: revision.Revision })}>
          Edit its file
        </a>
      )}
      <RollBackStack stack={stack} to={revision.Revision} />
    </>
  );
  return (
    <Loaded resource={history}>
      {({ Revisions }) => (
        <History
          revisions={Revisions}
          compare={(before, after) => stackChanges(before, after, networkName)}
          note={note}
          rollBack={actions}
        />
      )}
    </Loaded>
  );
}
