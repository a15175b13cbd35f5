// Forms that change a service's image, one of its environment variables, or one of its secrets.
import { KeyRound, Package, Variable } from "lucide-preact";
import { useState } from "preact/hooks";
import { api, path } from "../../../api/client";
import type { Service } from "../../../api/types";
import { ActionButton, Notice, VERBATIM } from "../../../components";
import { imageName } from "../../../lib/format";
import { useResource } from "../../../state/resource";
import { secrets, services } from "../../../state/store";
import { PlannedDialog, type Planned } from "../diff/planned-dialog";
import { ChangeSecretDialog } from "../secret-forms";
import type { ServiceDetails } from "../types";
import { update } from "./actions";
import { isImageName, pinImage } from "./pin";
import { setImage, setVariable, variableName, type Edit } from "./spec";

interface Props {
  service: Service;
}

export function ChangeButtons({ service }: Props) {
  const need = { stack: service.Stack };
  const mounted = [...new Set(service.Secrets)].flatMap((id) => secrets.get(id) ?? []);
  return (
    <div class="row">
      <ActionButton label="Change image" icon={Package} small need={need}>
        <ImageDialog service={service} />
      </ActionButton>
      <ActionButton label="Change variable" icon={Variable} small need={need}>
        <VariableDialog service={service} />
      </ActionButton>
      {mounted.length > 0 && (
        <ActionButton label="Change secret" icon={KeyRound} small need={need}>
          <ChangeSecretDialog choices={mounted} />
        </ActionButton>
      )}
    </div>
  );
}

async function planEdit(id: string, edit: Edit, warning?: string): Promise<Planned> {
  const plan = await update(id, edit, true);
  if (warning) plan.Warnings = [warning, ...(plan.Warnings ?? [])];
  return { plan, apply: () => update(id, edit) };
}

function StackNote({ service: { Stack } }: Props) {
  return Stack ? (
    <Notice tone="info">Change the file of stack {Stack} too, or its next deploy undoes this.</Notice>
  ) : null;
}

function ImageDialog({ service }: Props) {
  const { ID, Name, Image } = service;
  const [text, setText] = useState(imageName(Image));
  const [resolve, setResolve] = useState(true);
  const image = text.trim();
  const plan = async () => {
    if (!resolve) return planEdit(ID, setImage(image));
    const { edit, warning } = await pinImage(image, services.get(ID)?.Image ?? Image, api.get);
    return planEdit(ID, edit, warning);
  };
  return (
    <PlannedDialog
      title={`Change the image of ${Name}`}
      command={[
        "swarm",
        "service",
        "update",
        ...(resolve ? [] : ["--no-resolve-image"]),
        "--image",
        image || "IMAGE",
        Name,
      ]}
      done={`Updating ${Name}`}
      input={isImageName(image) ? [image, resolve] : undefined}
      plan={plan}
    >
      <label class="field">
        <span>Image</span>
        <input {...VERBATIM} autofocus value={text} onInput={(event) => setText(event.currentTarget.value)} />
      </label>
      <label class="check">
        <input type="checkbox" checked={resolve} onChange={() => setResolve(!resolve)} />
        Look up the digest that the tag points to now
      </label>
      <StackNote service={service} />
    </PlannedDialog>
  );
}

function VariableDialog({ service }: Props) {
  const { ID, Name } = service;
  const details = useResource<ServiceDetails>(path`/services/${ID}`);
  const known = details.data?.Spec.TaskTemplate.ContainerSpec.Env?.map(variableName) ?? [];
  const [text, setText] = useState("");
  const [value, setValue] = useState("");
  const [remove, setRemove] = useState(false);
  const name = text.trim();
  const option = remove ? ["--env-rm", name || "NAME"] : ["--env-add", `${name || "NAME"}=${value}`];
  return (
    <PlannedDialog
      title={`Change an environment variable of ${Name}`}
      command={["swarm", "service", "update", ...option, Name]}
      done={`Updating ${Name}`}
      input={/^[^=]+$/.test(name) ? option : undefined}
      plan={() => planEdit(ID, setVariable(name, remove ? undefined : value))}
    >
      <label class="field">
        <span>Name</span>
        <input
          {...VERBATIM}
          autofocus
          list="variables"
          value={text}
          onInput={(event) => setText(event.currentTarget.value)}
        />
      </label>
      <datalist id="variables">
        {known.map((variable) => (
          <option value={variable} />
        ))}
      </datalist>
      <label class="field">
        <span>Value</span>
        <input {...VERBATIM} disabled={remove} value={value} onInput={(event) => setValue(event.currentTarget.value)} />
      </label>
      <label class="check">
        <input type="checkbox" checked={remove} onChange={() => setRemove(!remove)} />
        Remove the variable
      </label>
      <StackNote service={service} />
    </PlannedDialog>
  );
}
