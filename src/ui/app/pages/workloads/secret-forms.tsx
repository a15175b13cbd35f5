// Forms that create a secret or replace its value. The value goes only into request bodies.
import { useState } from "preact/hooks";
import { api, path } from "../../api/client";
import type { Content, DryRun } from "../../api/types";
import { Notice, VERBATIM } from "../../components";
import { base64 } from "../../lib/base64";
import { secrets } from "../../state/store";
import { PlannedDialog } from "./diff/planned-dialog";
import { retryConflicts } from "./service/spec";

const dryRun = (secret: object) => api.post<DryRun>("/rehearsal", { body: { Secrets: [secret] } });

function ValueField({ value, onInput }: { value: string; onInput: (value: string) => void }) {
  return (
    <label class="field">
      <span>Value</span>
      <textarea
        {...VERBATIM}
        class="masked"
        rows={3}
        autofocus
        value={value}
        onInput={(event) => onInput(event.currentTarget.value)}
      />
    </label>
  );
}

export function ChangeSecretDialog({ choices }: { choices: readonly Content[] }) {
  const [id, setId] = useState(choices[0]?.ID ?? "");
  const [value, setValue] = useState("");
  const { Name = "", Stack } = choices.find(({ ID }) => ID === id) ?? {};
  // An update replaces the labels and the template driver too, so they are sent back.
  const changed = async () => {
    const { Version, Spec } = await api.get<{ Version: { Index: number }; Spec: object }>(path`/secrets/${id}`);
    return { query: { version: Version.Index }, body: { ...Spec, Data: base64(value) } };
  };
  const apply = () => retryConflicts(async () => api.post(path`/secrets/${id}/update`, await changed()));
  return (
    <PlannedDialog
      title={`Change secret ${Name}`}
      command={["swarm", "secret", "update", Name, "FILE"]}
      done={`Changed ${Name}`}
      input={value ? [id, value] : undefined}
      plan={async () => ({ plan: await dryRun((await changed()).body), apply })}
    >
      {choices.length > 1 && (
        <label class="field">
          <span>Secret</span>
          <select value={id} onChange={(event) => setId(event.currentTarget.value)}>
            {choices.map((secret) => (
              <option value={secret.ID}>{secret.Name}</option>
            ))}
          </select>
        </label>
      )}
      <ValueField value={value} onInput={setValue} />
      <Notice tone="info">
        This starts a rolling update of every service that uses the secret.
        {Stack && ` Change its source for stack ${Stack} too, or the next deploy undoes this.`}
      </Notice>
    </PlannedDialog>
  );
}

export function CreateSecretDialog() {
  const [text, setText] = useState("");
  const [value, setValue] = useState("");
  const Name = text.trim();
  const plan = async () => {
    // The dry run would plan an update.
    if (secrets.find(Name)) throw new Error(`Secret ${Name} already exists.`);
    const body = { Name, Data: base64(value) };
    return { plan: await dryRun(body), apply: () => api.post("/secrets/create", { body }) };
  };
  return (
    <PlannedDialog
      title="Create a secret"
      command={["swarm", "secret", "create", Name || "NAME", "FILE"]}
      done={`Created ${Name}`}
      input={Name && value ? [Name, value] : undefined}
      plan={plan}
    >
      <label class="field">
        <span>Name</span>
        <input {...VERBATIM} autofocus value={text} onInput={(event) => setText(event.currentTarget.value)} />
      </label>
      <ValueField value={value} onInput={setValue} />
    </PlannedDialog>
  );
}
