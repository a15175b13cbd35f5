// Specs and their differences on screen.
import { ChevronRight, Eye, EyeOff } from "lucide-preact";
import { useState } from "preact/hooks";
import { path } from "../../../api/client";
import { Badge, Button, Card, Loaded } from "../../../components";
import { plural } from "../../../lib/format";
import { sortBy } from "../../../lib/list";
import { useResource } from "../../../state/resource";
import { configs, networks } from "../../../state/store";
import { configText, whyNoText, type ConfigDetails } from "../config-text";
import type { FieldChange, ObjectChange } from "./changes";
import { fieldsOf, type Field } from "./fields";
import { diffText } from "./text";
import "./diff.css";

export const networkName = (id: string) => networks.get(id)?.Name;

/** The state is not in the URL, so that a shared link never opens with passwords on screen. */
function useMask() {
  const [shown, setShown] = useState(false);
  const toggle = (
    <Button small icon={shown ? EyeOff : Eye} onClick={() => setShown(!shown)}>
      {shown ? "Hide values" : "Show values"}
    </Button>
  );
  const text = (field: Field) => (field.sensitive && !shown ? "••••••••" : field.text || '""');
  return { toggle, text };
}

type Text = (field: Field) => string;

export function SpecCard({ spec }: { spec: object }) {
  const { toggle, text } = useMask();
  const fields = sortBy(fieldsOf(spec, networkName), ([name]) => (name === "Image" ? "" : name));
  return (
    <Card title="Spec" flush actions={fields.some(([, field]) => field.sensitive) && toggle}>
      <dl class="spec-fields">
        {fields.map(([name, field]) => (
          <div key={name}>
            <dt>{name}</dt>
            <dd>{text(field)}</dd>
          </div>
        ))}
      </dl>
    </Card>
  );
}

const isSensitive = ({ before, after }: FieldChange) => !!before?.sensitive || !!after?.sensitive;

export function Changes({ changes }: { changes: readonly ObjectChange[] }) {
  const { toggle, text } = useMask();
  return (
    <div class="changes">
      {changes.map((change) => (
        <Change key={`${change.kind} ${change.name}`} change={change} text={text} />
      ))}
      {changes.some(({ fields }) => fields.some(isSensitive)) && (
        <p class="row muted">{toggle} Environment values and driver options may hold passwords.</p>
      )}
    </div>
  );
}

const TONES = { create: "ok", update: "info", remove: "bad" } as const;

function Change({ change, text }: { change: ObjectChange; text: Text }) {
  const { action, kind, name, fields, content } = change;
  const heading = (
    <>
      <Badge tone={TONES[action]}>{action}</Badge>
      <span class="muted">{kind}</span>
      <strong>{name}</strong>
      {content && <span class="muted">new content{content !== true && `, version ${content.join(" → ")}`}</span>}
    </>
  );
  const config = kind === "config" && Array.isArray(content) ? configs.find(name) : undefined;
  const [open, setOpen] = useState(action === "update" && !config);
  if (fields.length === 0 && !config) return <div class="change change-heading">{heading}</div>;
  return (
    <details class="change" open={open} onToggle={(event) => setOpen(event.currentTarget.open)}>
      <summary class="change-heading">
        {heading}
        <span class="change-count muted">{config ? "text" : plural(fields.length, "field")}</span>
        <ChevronRight size={15} aria-hidden />
      </summary>
      {open && fields.length > 0 && <FieldChanges fields={fields} text={text} />}
      {open && config && Array.isArray(content) && <ConfigDiff id={config.ID} versions={content} />}
    </details>
  );
}

function FieldChanges({ fields, text }: { fields: FieldChange[]; text: Text }) {
  return (
    <dl class="spec-fields">
      {fields.map(({ name, before, after }) => (
        <div key={name}>
          <dt>{name}</dt>
          <dd>
            {before && <del>{text(before)}</del>}
            {after && <ins>{text(after)}</ins>}
          </dd>
        </div>
      ))}
    </dl>
  );
}

const DIFF_LINES_MAX = 2000;

export function TextDiff({ before, after }: { before: string; after: string }) {
  const lines = diffText(before, after);
  return (
    <div class="text-diff">
      {lines.slice(0, DIFF_LINES_MAX).map(({ sign, text }) => {
        if (sign === "+") return <ins>{text}</ins>;
        return sign === "-" ? <del>{text}</del> : <span>{sign === "…" ? sign : text}</span>;
      })}
      {lines.length > DIFF_LINES_MAX && <span>… and {plural(lines.length - DIFF_LINES_MAX, "more line")}</span>}
    </div>
  );
}

function ConfigDiff({ id, versions }: { id: string; versions: [number, number] }) {
  const before = useResource<ConfigDetails>(path`/configs/${id}?contentVersion=${versions[0]}`);
  const after = useResource<ConfigDetails>(path`/configs/${id}?contentVersion=${versions[1]}`);
  const show = (oldConfig: ConfigDetails, currentConfig: ConfigDetails) => {
    const old = configText(oldConfig);
    const current = configText(currentConfig);
    if (old === undefined || current === undefined) return <p class="text-diff">{whyNoText(currentConfig)}.</p>;
    return <TextDiff before={old} after={current} />;
  };
  return (
    <Loaded resource={before}>{(old) => <Loaded resource={after}>{(current) => show(old, current)}</Loaded>}</Loaded>
  );
}
