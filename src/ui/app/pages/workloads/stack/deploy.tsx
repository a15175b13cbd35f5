// Deploying a pasted stack file. Only a file whose plan is on screen can be deployed.
import { FolderOpen, ListChecks, Lock, Rocket } from "lucide-preact";
import type { RefObject } from "preact";
import { useRef, useState } from "preact/hooks";
import { api, ApiError, path } from "../../../api/client";
import {
  ActionButton,
  ActionDialog,
  Button,
  Card,
  closeDialog,
  CommandLine,
  Empty,
  Loading,
  Notice,
  Page,
  toast,
} from "../../../components";
import { errorMessage } from "../../../lib/format";
import { href, withQuery } from "../../../lib/url";
import { useResource } from "../../../state/resource";
import { navigate, param, setParams } from "../../../state/router";
import { session, whyNot } from "../../../state/session";
import { arrival, stacks } from "../../../state/store";
import { planChanges } from "../diff/changes";
import { Plan } from "../diff/plan";
import { networkName, TextDiff } from "../diff/view";
import type { DryRun, FileNote, FilePlan, StoredFile } from "../../../api/types";
import { author } from "./actions";
import { editsOf, setEdits, type Draft, type Edits } from "./drafts";
import { Editor, selectLine } from "./editor";
import "./deploy.css";

/** The user's edits, on top of what suits the stack. */
function draftOf(stored: StoredFile | undefined, all: Edits = {}): Draft {
  const edits = { ...all, Base: undefined };
  const Dialect = edits.Dialect ?? stored?.Dialect ?? "compose";
  const ResolveImage = Dialect === "compose" ? "changed" : "always";
  return {
    File: stored?.File ?? "",
    EnvFile: "",
    Prune: false,
    Keep: true,
    Dialect,
    ResolveImage,
    ...edits,
  };
}

/** A request for a plan. It has no result while it is under way. */
interface Attempt {
  name: string;
  draft: Draft;
  result?: FilePlan;
}

const FILE_BYTES_MAX = 1 << 20;

function command(verb: string, name: string, { EnvFile, Prune, ResolveImage, Dialect }: Draft): string[] {
  if (Dialect === "compose") {
    const flags = { "--dry-run": verb === "plan", "--prune": Prune, "--pull": ResolveImage === "always" };
    return [
      "swarm",
      "deploy",
      "-p",
      name || "STACK",
      ...Object.entries(flags).flatMap(([flag, on]) => (on ? flag : [])),
    ];
  }
  return [
    ...["swarm", "stack", verb, "-c", "stack.yml"],
    ...(EnvFile.trim() ? ["--env-file", ".env"] : []),
    ...(Prune ? ["--prune"] : []),
    ...(ResolveImage === "always" ? [] : ["--resolve-image", ResolveImage]),
    name || "STACK",
  ];
}

export function DeployPage() {
  const refusal = whyNot("stack write");
  return (
    <Page title="Deploy a stack" crumbs={[["Stacks", href(["stacks"])]]}>
      {refusal ? (
        <Card>
          <Empty icon={Lock} title={refusal}>
            Planning and deploying need write access.
          </Empty>
        </Card>
      ) : (
        <Deploy />
      )}
    </Page>
  );
}

function Deploy() {
  const name = param("stack");
  const area = useRef<HTMLTextAreaElement>(null);
  const panel = useRef<HTMLElement>(null);
  const isAllowed = /^[a-zA-Z0-9][\w.-]*$/.test(name) && !whyNot({ stack: name });
  const { data: stored, error: unread } = useResource<StoredFile>(
    isAllowed ? withQuery(path`/stacks/${name}/file`, { revision: param("revision") }) : undefined,
    { version: stacks.get(name)?.Version },
  );
  const edits = editsOf(name);
  const edit = (change: Edits) => setEdits(name, { ...editsOf(name), ...change });
  // Someone who types a name may not know that the stack exists, so only its own Deploy button begins an edit of its file.
  const openedWith = useRef(name);
  // The stored file that the user began with. Another tab may have replaced it since.
  const base = edits?.File !== undefined ? edits.Base : openedWith.current === name ? stored?.File : undefined;
  const editFile = (change: Edits) => edit({ Base: base, ...change });
  const draft = draftOf(stored, edits);
  // A name that is being typed may pass through that of another stack, whose edits must outlast that.
  const displaced = useRef<Edits>(undefined);
  const rename = (to: string) => {
    // The text on screen stays, also if it is the stored file of the last name.
    const carried = draft.File
      ? {
          ...edits,
          File: draft.File,
          Dialect: draft.Dialect,
          Base: edits?.File === undefined ? draft.File : edits.Base,
        }
      : edits;
    setEdits(name, displaced.current);
    displaced.current = editsOf(to);
    setEdits(to, carried ?? displaced.current);
    setParams({ stack: to, revision: "" });
  };
  const [attempt, setAttempt] = useState<Attempt>();
  const plan = async () => {
    const started = { name, draft };
    setAttempt(started);
    const failed = (Message: string): FilePlan => ({ Errors: [{ Message }], Warnings: [] });
    const refusal = whyNot({ stack: name });
    const result = refusal
      ? failed(refusal)
      : await api
          .post<FilePlan>(path`/stacks/${name}/plan`, { body: draft, isPlan: true })
          .catch((error: unknown) => failed(errorMessage(error)));
    setAttempt((latest) => (latest === started ? { ...started, result } : latest));
    panel.current?.scrollIntoView({ block: "nearest" });
  };
  const isCurrent = attempt?.name === name && JSON.stringify(attempt.draft) === JSON.stringify(draft);
  const result = isCurrent ? attempt.result : undefined;
  const replaced = result?.Replaces;
  const overwrites = replaced !== undefined && (replaced !== base || !draft.Keep);
  return (
    <div class="deploy">
      <Card title="Compose file" actions={<OpenFile onText={(File) => edit({ File, Base: undefined })} />}>
        <form
          class="column"
          onSubmit={(event) => {
            event.preventDefault();
            void plan();
          }}
        >
          <Fields
            name={name}
            draft={draft}
            area={area}
            needsVariables={Boolean(stored?.Variables?.length)}
            onChange={editFile}
            onRename={rename}
          />
          {unread && !stored && <Notice tone="bad">{errorMessage(unread)}</Notice>}
          {stored && <StoredNotes name={name} stored={stored} draft={draft} />}
          <div class="deploy-submit">
            <CommandLine command={command("plan", name, draft)} />
            <Button
              type="submit"
              disabled={isAllowed && !stored}
              variant={result?.Plan ? "default" : "primary"}
              icon={ListChecks}
            >
              Plan
            </Button>
          </div>
        </form>
      </Card>
      <section ref={panel} class="card" aria-label="Plan">
        <header>
          <h2>Plan</h2>
          {result?.Plan && (
            <Apply
              name={name}
              draft={draft}
              plan={result.Plan}
              ticket={result.Ticket}
              overwrites={overwrites}
              replan={plan}
            />
          )}
        </header>
        <div class="card-body column">
          {!isCurrent && (
            <Empty
              icon={ListChecks}
              title={attempt ? "Plan again to see your changes" : "Nothing is deployed without a plan"}
            >
              The plan runs the real scheduler on a copy of the cluster. It shows what changes, and where each task
              starts or stops.
            </Empty>
          )}
          {isCurrent && !result && <Loading rows={6} />}
          {result && <Notes notes={result.Errors} tone="bad" area={area} />}
          {result && <Notes notes={result.Warnings} tone="warn" area={area} />}
          {replaced !== undefined && <FileChange before={replaced} draft={draft} overwrites={overwrites} />}
          {result?.Plan && <Plan plan={result.Plan} />}
        </div>
      </section>
    </div>
  );
}

/** What the deploy does to the stored file. The lines stay folded, because they may hold passwords. */
function FileChange({ before, draft, overwrites }: { before: string; draft: Draft; overwrites: boolean }) {
  if (!draft.Keep) return <Notice tone="warn">The stored file is deleted, with those of earlier revisions.</Notice>;
  return (
    <>
      {overwrites && <Notice tone="warn">This replaces a stored file that your edit did not begin with.</Notice>}
      <details>
        <summary>Changes to the stored file</summary>
        <TextDiff before={before} after={draft.File} />
      </details>
    </>
  );
}

function StoredNotes({ name, stored, draft }: { name: string; stored: StoredFile; draft: Draft }) {
  const { File, Changed, Variables = [] } = stored;
  const discard = (
    <Button small onClick={() => setEdits(name, undefined)}>
      Discard the edits
    </Button>
  );
  return (
    <>
      {File === undefined && stacks.find(name) && (
        <Notice tone="info" title={`${name} exists, and the cluster does not have its file.`}>
          A deploy from here updates that stack. Open the file that it was deployed from, or choose another name.
        </Notice>
      )}
      {File !== undefined && File !== draft.File && (
        <Notice tone="info" actions={discard}>
          This differs from the stored file of {name}.
        </Notice>
      )}
      {Changed && (
        <Notice tone="warn">
          The stack has changed since its stored file was deployed. Check what the plan would undo.
        </Notice>
      )}
      {Variables.length > 0 && (
        <Notice tone="info">Variables are not stored. Set these again: {Variables.join(", ")}.</Notice>
      )}
    </>
  );
}

interface FieldsProps {
  name: string;
  draft: Draft;
  area: RefObject<HTMLTextAreaElement | null>;
  needsVariables: boolean;
  onChange: (change: Edits) => void;
  onRename: (name: string) => void;
}

function Fields({ name, draft, area, needsVariables, onChange, onRename }: FieldsProps) {
  const known = session.value?.Stacks ?? stacks.all.map((stack) => stack.Name);
  return (
    <>
      <label class="field">
        <span>Stack name</span>
        <input
          required
          pattern="[a-zA-Z0-9][\w.\-]*"
          title="Letters, digits, _, . and -, starting with a letter or digit"
          list="stack-names"
          autocapitalize="off"
          autocomplete="off"
          spellcheck={false}
          value={name}
          onInput={(event) => onRename(event.currentTarget.value)}
        />
      </label>
      <datalist id="stack-names">
        {known.map((stack) => (
          <option key={stack} value={stack} />
        ))}
      </datalist>
      <label class="field">
        <span>Read the file as</span>
        <select value={draft.Dialect} onChange={(event) => onChange({ Dialect: event.currentTarget.value })}>
          <option value="compose">Docker Compose does (swarm deploy)</option>
          <option value="stack">docker stack does (swarm stack deploy)</option>
        </select>
      </label>
      <Editor area={area} value={draft.File} onInput={(File) => onChange({ File })} />
      <label class="check">
        <input type="checkbox" checked={draft.Keep} onChange={() => onChange({ Keep: !draft.Keep })} />
        Store the file in the cluster, to edit it later
      </label>
      <details open={needsVariables || undefined}>
        <summary>Variables and options</summary>
        <div class="column">
          <label class="field">
            <span>Variables, as in a .env file</span>
            <textarea
              class="mono"
              rows={3}
              placeholder="TAG=2"
              autocapitalize="off"
              autocomplete="off"
              spellcheck={false}
              value={draft.EnvFile}
              onInput={(event) => onChange({ EnvFile: event.currentTarget.value })}
            />
          </label>
          <label class="field">
            <span>Look up image digests</span>
            <select
              value={draft.ResolveImage}
              onChange={(event) => onChange({ ResolveImage: event.currentTarget.value })}
            >
              <option value="always">Always</option>
              <option value="changed">If the image name changed</option>
              <option value="never">Never</option>
            </select>
          </label>
          <label class="check">
            <input type="checkbox" checked={draft.Prune} onChange={() => onChange({ Prune: !draft.Prune })} />
            Remove the stack's services that are not in the file
          </label>
        </div>
      </details>
    </>
  );
}

function OpenFile({ onText }: { onText: (text: string) => void }) {
  const input = useRef<HTMLInputElement>(null);
  const read = async (file: File) => {
    try {
      if (file.size > FILE_BYTES_MAX) throw new Error("a stack file may have at most 1 MiB");
      onText(new TextDecoder("utf-8", { fatal: true }).decode(await file.arrayBuffer()));
    } catch (error) {
      toast(
        `Cannot open ${file.name}: ${error instanceof TypeError ? "it is not UTF-8 text" : errorMessage(error)}`,
        "bad",
      );
    }
  };
  const onChange = ({ currentTarget }: { currentTarget: HTMLInputElement }) => {
    const file = currentTarget.files?.[0];
    if (file) void read(file);
    currentTarget.value = "";
  };
  return (
    <>
      <input ref={input} type="file" accept=".yml,.yaml,.json" hidden onChange={onChange} />
      <Button small icon={FolderOpen} onClick={() => input.current?.click()}>
        Open a file
      </Button>
    </>
  );
}

function Notes({
  notes,
  tone,
  area,
}: {
  notes: FileNote[];
  tone: "bad" | "warn";
  area: RefObject<HTMLTextAreaElement | null>;
}) {
  return (
    <>
      {notes.map(({ File, Line, Path, Message }) => {
        const inEditor = Line !== undefined && File !== ".env";
        const place = Line !== undefined && !inEditor ? `Variables, line ${Line}` : Path;
        const jump = inEditor && (
          <Button small onClick={() => area.current && selectLine(area.current, Line)}>
            Line {Line}
          </Button>
        );
        return (
          <Notice tone={tone} title={place && `${place}:`} actions={jump || undefined}>
            {Message}
          </Notice>
        );
      })}
    </>
  );
}

interface ApplyProps {
  name: string;
  draft: Draft;
  plan: DryRun;
  ticket: object | undefined;
  /** It would replace or delete a stored file that the user has not edited. */
  overwrites: boolean;
  replan: () => Promise<void>;
}

function Apply(props: ApplyProps) {
  return (
    <ActionButton label="Deploy" icon={Rocket} variant="primary" small need={{ stack: props.name }}>
      <ApplyDialog {...props} />
    </ActionButton>
  );
}

function ApplyDialog({ name, draft, plan, ticket, overwrites, replan }: ApplyProps) {
  const [mayOverwrite, setMayOverwrite] = useState(false);
  const changes = planChanges(plan, networkName);
  const amount = (action: string) => changes.filter((change) => change.action === action).length;
  const removed = changes.filter(({ action }) => action === "remove").map((change) => change.name);
  const apply = async () => {
    try {
      await api.post(path`/stacks/${name}/apply`, { body: { ...draft, Ticket: ticket, Author: author() } });
    } catch (error) {
      // The ticket is of the old plan, so the dialog could only fail again.
      if (error instanceof ApiError && error.status === 409) {
        closeDialog();
        void replan();
      }
      throw error;
    }
    setEdits(name, undefined);
    await arrival(() => stacks.get(name) !== undefined);
    navigate(href(["stacks", name]));
  };
  return (
    <ActionDialog
      title={`Deploy ${name}`}
      command={command("deploy", name, draft)}
      confirm="Deploy"
      destructive={removed.length > 0 || overwrites}
      disabled={overwrites && !mayOverwrite}
      run={apply}
      done={`Deploying ${name}`}
    >
      <p>
        This applies the plan: {amount("create")} to create, {amount("update")} to update, {removed.length} to remove.
      </p>
      {removed.length > 0 && (
        <Notice tone="warn" title="It removes:">
          {removed.join(", ")}
        </Notice>
      )}
      {overwrites && (
        <label class="check">
          <input type="checkbox" checked={mayOverwrite} onChange={() => setMayOverwrite(!mayOverwrite)} />
          {draft.Keep ? "Replace" : "Delete"} the stored file of {name}
        </label>
      )}
    </ActionDialog>
  );
}
