// A spec as a flat list of named values. It knows few fields by name, so a new one is shown without a change here.
import { bytes } from "../../../lib/format";
import { commandLine } from "../../../lib/quote";

export interface Field {
  /** For display. It may be rounded or shortened. */
  text: string;
  /** For comparison. */
  exact: string;
  /** It may hold a password, so it is masked until the user asks for it. */
  sensitive: boolean;
}

export type Fields = Map<string, Field>;
export type NetworkName = (id: string) => string | undefined;
type Json = Record<string, unknown>;

const IMPLIED = new Set(["TaskTemplate", "ContainerSpec", "EndpointSpec", "Swarm"]);
/** Fields that would clash with others once their implied parent is left out. */
const RENAMED = new Map([
  ["ContainerSpec.Labels", "ContainerLabels"],
  ["EndpointSpec.Mode", "EndpointMode"],
]);
/** Repeats of other fields, and the canary, which belongs to one update and not to the service. */
const OMITTED = new Set([
  ...["Name", "Runtime", "Canary", "Id", "Created", "SecretID", "ConfigID", "HealthCheck"],
  ...[
    "Labels.com.docker.stack.namespace",
    "Labels.com.docker.stack.image",
    "ContainerLabels.com.docker.stack.namespace",
  ],
]);
/** Maps whose keys are the user's. Options of log and volume drivers often carry credentials. */
const USER_MAPS = new Set(["Labels", "ContainerLabels", "Options", "DriverOpts", "Sysctls"]);
const COMMANDS = new Set(["Command", "Args", "Test"]);
const DURATIONS = new Set(
  `AtMostOne AutoPromoteWithin CatchUp Deadline Delay Every FailoverAfter Idle Interval LostAfter MaxFreeze MaxLatency
   Monitor PromoteAfter ReplaceAfter RestartBackoffMax RestartGrace ScaleDownDelay StableAfter StartInterval StartPeriod
   StopGracePeriod Timeout Window`.split(/\s+/),
);
/** The fields that identify an item of a list, so that inserting one item does not change all that follow. */
const IDENTITIES = new Map([
  ["Ports", ["TargetPort", "Protocol"]],
  ["Mounts", ["Target"]],
  ["Networks", ["Target"]],
  ["Secrets", ["SecretName"]],
  ["Configs", ["ConfigName"]],
  ["Routes", ["Host", "Path"]],
  ["DependsOn", ["Service"]],
  ["Ulimits", ["Name"]],
]);

const isObject = (value: unknown): value is Json => typeof value === "object" && value !== null;

/** Nanoseconds as the command line writes them: "1m30s". */
export function goDuration(nanoseconds: number): string {
  if (nanoseconds < 0) return "never";
  if (nanoseconds > 0 && nanoseconds < 1e9) return `${nanoseconds / 1e6}ms`;
  const [hours, minutes] = [Math.floor(nanoseconds / 3600e9), Math.floor(nanoseconds / 60e9) % 60];
  const seconds = (nanoseconds % 60e9) / 1e9;
  return `${hours ? `${hours}h` : ""}${minutes ? `${minutes}m` : ""}${seconds ? `${seconds}s` : ""}` || "0s";
}

function scalar(key: string, value: unknown): string {
  if (typeof value === "string") return key === "Image" ? value.replace(/(@sha256:\w{12})\w+$/, "$1") : value;
  if (typeof value !== "number") return String(value);
  if (DURATIONS.has(key)) return goDuration(value);
  if (key === "NanoCPUs") return String(value / 1e9);
  if (key === "Mode") return `0${value.toString(8)}`;
  return value > 0 && (key.endsWith("Bytes") || key === "ShmSize") ? bytes(value) : String(value);
}

class Walker {
  readonly fields: Fields = new Map();

  constructor(private readonly networkName: NetworkName) {}

  walk(path: string[], value: unknown) {
    const key = path.at(-1) ?? "";
    if (value === undefined || value === null || OMITTED.has(path.join("."))) return;
    if (Array.isArray(value)) this.list(path, value);
    else if (!isObject(value)) this.add(path, scalar(key, value), value);
    else if (USER_MAPS.has(key)) {
      for (const [name, text] of Object.entries(value))
        this.add([...path, name], String(text), text, key === "Options");
    } else if (key === "Mode") {
      for (const [mode, counts] of Object.entries(value)) {
        this.add(path, mode.replace("Job", "-job").toLowerCase(), mode);
        this.walk([], counts);
      }
    } else {
      this.object(path, value);
    }
  }

  private object(path: string[], object: Json, parent = "") {
    for (const [name, inner] of Object.entries(object)) {
      if (IMPLIED.has(name) && isObject(inner)) this.object(path, inner, name);
      else this.walk([...path, RENAMED.get(`${parent}.${name}`) ?? name], inner);
    }
  }

  private list(path: string[], items: unknown[]) {
    const key = path.at(-1) ?? "";
    if (key === "Env") {
      for (const item of items) {
        const [name = "", ...value] = String(item).split("=");
        this.add([...path, name], value.join("="), item, true);
      }
    } else if (items.length === 0) {
      // A policy without rules denies everything, unlike no policy.
      if (key === "Allow") this.add(path, "nothing", items);
    } else if (items.every(isObject)) {
      items.forEach((item, index) => this.item(path, item, index));
    } else {
      const words = items.map(String);
      this.add(path, COMMANDS.has(key) ? commandLine(words) : words.join(", "), items);
    }
  }

  /** One field for each item of a list of objects. */
  private item(path: string[], item: Json, index: number) {
    const key = path.at(-1) ?? "";
    const identity = IDENTITIES.get(key) ?? [];
    const id = identity.map((name) => scalar(name, item[name] ?? "")).join(key === "Ports" ? "/" : "");
    const name = (key === "Networks" ? this.networkName(id) : undefined) ?? (id || String(index + 1));
    const inner = new Walker(this.networkName);
    inner.walk([], Object.fromEntries(Object.entries(item).filter(([field]) => !identity.includes(field))));
    const parts = [...inner.fields];
    this.add(
      [...path.slice(0, -1), `${key}[${name}]`],
      parts.map(([field, { text }]) => `${field}=${text}`).join("  ") || "present",
      parts.map(([field, { exact }]) => [field, exact]),
      parts.some(([, { sensitive }]) => sensitive),
    );
  }

  private add(path: string[], text: string, exact: unknown, sensitive = false) {
    let name = path.join(".");
    if (OMITTED.has(name)) return;
    // One port can be published twice, and one secret mounted twice.
    for (let copy = 2; this.fields.has(name); copy++) name = `${path.join(".")} (${copy})`;
    this.fields.set(name, { text, exact: JSON.stringify(exact), sensitive });
  }
}

export function fieldsOf(spec: object | undefined, networkName: NetworkName = () => undefined): Fields {
  const walker = new Walker(networkName);
  walker.walk([], spec);
  return walker.fields;
}
