// What differs between two specs, two revisions, or before and after a dry run.
import { sortBy } from "../../../lib/list";
import type { DryRun } from "../../../api/types";
import type { ContentUse, ServiceRevision, StackRevision } from "../types";
import { fieldsOf, type Field, type Fields, type NetworkName } from "./fields";

export interface FieldChange {
  name: string;
  before?: Field;
  after?: Field;
}

export interface ObjectChange {
  action: "create" | "update" | "remove";
  kind: string;
  name: string;
  fields: FieldChange[];
  /** For a secret or config whose content changed: its versions before and after, if they are known. */
  content?: [number, number] | true;
}

export function diffFields(before: Fields, after: Fields): FieldChange[] {
  const names = new Set([...after.keys(), ...before.keys()]);
  const changes = Array.from(names, (name) => ({ name, before: before.get(name), after: after.get(name) }));
  const changed = changes.filter((change) => change.before?.exact !== change.after?.exact);
  return sortBy(changed, ({ name }) => (name === "Image" ? "" : name));
}

export function diffSpecs(before: object | undefined, after: object | undefined, networkName?: NetworkName) {
  return diffFields(fieldsOf(before, networkName), fieldsOf(after, networkName));
}

const isChange = ({ action, fields, content }: ObjectChange) => action !== "update" || fields.length > 0 || !!content;

export function planChanges({ Objects }: DryRun, knownName: NetworkName): ObjectChange[] {
  const networkName = (id: string) => Objects.find((object) => object.ID === id)?.Name ?? knownName(id);
  const changes = Objects.flatMap((object): ObjectChange[] => {
    if (object.Kind === "stack" || object.Action === "keep") return [];
    const fields = object.Action === "remove" ? [] : diffSpecs(object.Before, object.After, networkName);
    const content = object.ContentChanged ? true : undefined;
    return [{ action: object.Action, kind: object.Kind, name: object.Name, fields, content }];
  });
  return changes.filter(isChange);
}

interface Part {
  kind: string;
  name: string;
  fields: Fields;
  version?: number;
}

function diffParts(before: Part[], after: Part[]): ObjectChange[] {
  const id = ({ kind, name }: Part) => `${kind} ${name}`;
  const old = new Map(before.map((part) => [id(part), part]));
  const kept = new Set(after.map(id));
  const present = after.map((part): ObjectChange => {
    const { kind, name, version } = part;
    const was = old.get(id(part));
    const fields = diffFields(was?.fields ?? new Map<string, Field>(), part.fields);
    const content: ObjectChange["content"] =
      was?.version && version && was.version !== version ? [was.version, version] : undefined;
    return { action: was ? "update" : "create", kind, name, fields, content };
  });
  const removed = before.filter((part) => !kept.has(id(part)));
  const gone = removed.map(({ kind, name }): ObjectChange => ({ action: "remove", kind, name, fields: [] }));
  return [...present, ...gone].filter(isChange);
}

const content = (kind: string, name: string, version: number): Part => ({ kind, name, fields: new Map(), version });

export function stackChanges(before: StackRevision | undefined, after: StackRevision, knownName: NetworkName) {
  const parts = ({ Services, Networks, Secrets, Configs }: StackRevision): Part[] => {
    const networkName = (id: string) => Networks.find((network) => network.ID === id)?.Name ?? knownName(id);
    const own = Networks.filter((network) => !network.External);
    return [
      ...Services.map((spec) => ({ kind: "service", name: spec.Name, fields: fieldsOf(spec, networkName) })),
      ...own.map(({ Name, Swarm }) => ({ kind: "network", name: Name, fields: fieldsOf(Swarm) })),
      ...Secrets.map(({ Name, ContentVersion }) => content("secret", Name, ContentVersion)),
      ...Configs.map(({ Name, ContentVersion }) => content("config", Name, ContentVersion)),
    ];
  };
  return diffParts(before ? parts(before) : [], parts(after));
}

export function serviceChanges(before: ServiceRevision | undefined, after: ServiceRevision, networkName: NetworkName) {
  const used = ({ Secret, Config = "", Version }: ContentUse) =>
    content(Secret === undefined ? "config" : "secret", Secret ?? Config, Version);
  const parts = ({ Spec, Contents = [] }: ServiceRevision): Part[] => [
    { kind: "service", name: Spec.Name, fields: fieldsOf(Spec, networkName) },
    ...Contents.map(used),
  ];
  // That a secret was mounted or unmounted is a field of the service; the secret was not created or removed.
  const changes = diffParts(before ? parts(before) : [], parts(after));
  return changes.filter((change) => change.kind === "service" || change.content);
}

/** One line for a list of revisions. It has names only, so no value can leak through it. */
export function summary(changes: readonly ObjectChange[]): string {
  const signs = { create: "+", update: "", remove: "−" };
  const [only] = changes;
  if (!only) return "No changes";
  if (changes.length === 1 && only.action === "update" && !only.content) {
    return `${only.name}: ${only.fields.map(({ name }) => name).join(", ")}`;
  }
  return changes.map(({ action, name }) => signs[action] + name).join(", ");
}
