// The JSON of the routes that several views share. docs/openapi.yaml describes the fields.

/** `GET /watch` sends rows without specs. Their times are Unix milliseconds, and empty fields are left out. */
interface Row {
  ID: string;
}

export interface Cluster extends Row {
  /** The manager that serves the stream. */
  NodeID: string;
  Quorum: boolean;
  LeaderID?: string;
  Managers: number;
  Reachable: number;
  Needed: number;
  MayFail: number;
}

export interface Problem extends Row {
  /** Such as "node" or "service". The name of a "route" problem is that of its service. */
  Kind: string;
  Name: string;
  /** Tells the problems of one object apart. */
  Code: string;
  Severity: "unknown" | "warning" | "critical";
  /** Absent until the leader has recorded it. */
  Since?: number;
  Message: string;
  Remedy: string;
  /** Present if a command of the remedy can give up data. */
  Caution?: string;
  /** Its section of the runbook. */
  Runbook?: string;
  /** The cause is gone, but not for long enough. */
  Recovering?: true;
  MutedUntil?: number;
}

/** Not sent: the store adds this to the rows of nodes and services. */
export interface Assessed {
  /** The most urgent of the object's problems, muted or not. */
  Problem?: Problem;
  /** There is no quorum, so the row may be out of date. */
  Stale?: true;
}

export interface Node extends Row, Assessed {
  Version: number;
  Name: string;
  Role: "manager" | "worker";
  Availability: "active" | "pause" | "drain";
  State: "ready" | "down" | "unknown" | "disconnected";
  Message?: string;
  Since: number;
  /** Gossip does not reach it, although it may not be marked down yet. */
  Suspected?: true;
  Leader?: true;
  Addr?: string;
  Platform?: string;
  EngineVersion?: string;
  NanoCPUs?: number;
  MemoryBytes?: number;
  Labels?: Record<string, string>;
  Conditions?: { Type: string; Message: string }[];
}

export interface Stack extends Row {
  Name: string;
  Version?: number;
  /** Absent if Docker's CLI deployed it. */
  Revision?: number;
  UpdatedAt?: number;
  Author?: string;
}

export interface Port {
  Protocol: string;
  TargetPort: number;
  PublishedPort?: number;
  PublishMode: string;
}

export interface UpdateStatus {
  State: "updating" | "paused" | "completed" | "rollback_started" | "rollback_paused" | "rollback_completed";
  StartedAt: string;
  CompletedAt?: string;
  Message: string;
  /** Present while the update can be promoted. */
  Canary?: { Tasks: number; Since?: string };
}

export interface Run {
  Iteration: number;
  State: "running" | "succeeded" | "failed" | "replaced";
  DueAt?: string;
  StartedAt: string;
  EndedAt?: string;
  Error?: string;
}

export type ServiceState =
  | "working"
  | "blocked"
  | "failing"
  | "watching"
  | "ready"
  | "completed"
  | "scheduled"
  | "idle"
  | "canary"
  | "paused"
  | "stopped"
  | "failed"
  | "rolled-back";

export interface Service extends Row, Assessed {
  Version: number;
  Name: string;
  Stack?: string;
  Image: string;
  Mode: "replicated" | "global" | "replicated-job" | "global-job";
  Revision: number;
  SpecVersion: number;
  CreatedAt: number;
  UpdatedAt: number;
  /** The manager's verdict on its present version. */
  State: ServiceState;
  StateReason?: string;
  /** Replicas have been missing for longer than a start takes. */
  Late?: true;
  /** Why one of its routes cannot be reached. */
  RouteFault?: string;
  Up: number;
  Desired: number;
  Completed?: number;
  /** Of its current tasks, since their last update. */
  Restarts?: number;
  /** Why it has too few tasks. */
  Reason?: string;
  /** Scaled to zero until a request arrives. */
  Asleep?: true;
  Autoscale?: { Min: number; Max: number; Reason?: string };
  Ports?: Port[];
  Networks?: string[];
  Secrets?: string[];
  Configs?: string[];
  UpdateStatus?: UpdateStatus;
  Schedule?: { Cron: string; Timezone?: string; Overlap: string };
  ScheduleStatus?: {
    NextRun?: string;
    Active: Run[];
    Ended: Run[];
    Skipped: number;
    LastSkipped?: { DueAt: string; Reason: string };
  };
}

export interface Task extends Row {
  ServiceID: string;
  /** Absent for a global service. */
  Slot?: number;
  NodeID?: string;
  State: string;
  /** Absent means "running". */
  Desired?: string;
  Since: number;
  CreatedAt: number;
  Up?: true;
  /** Still wanted, but created from an earlier spec. */
  Outdated?: true;
  /** It has ended, and it matches the service's current spec. */
  UpToDate?: true;
  SpecVersion: number;
  /** Why it waits, or why it failed. */
  Reason?: string;
  Health?: "starting" | "healthy" | "unhealthy";
  Ready?: boolean;
  ExitCode?: number;
  OOMKilled?: true;
  Restarts?: number;
  Iteration?: number;
}

export interface Network extends Row {
  Version: number;
  Name: string;
  Stack?: string;
  Driver: string;
  Subnets?: string[];
  Internal?: true;
  Attachable?: true;
  Ingress?: true;
  Policy?: { Allow?: { From?: string[]; To?: string[]; Ports?: string[] }[] };
  Reason?: string;
}

export interface Volume extends Row {
  Name: string;
  NodeID: string;
  Node: string;
  Tasks: string[];
  Move: { NodeID: string; Node: string; Phase: "copy" | "cutover" } | null;
  Error: string;
  Removed?: boolean;
}

export interface HttpRoute extends Row {
  Host: string;
  Path: string;
  Port: number;
  Protocol: string;
  TLS: string;
  ServiceID: string;
  Service: string;
  Stack?: string;
  ScalesToZero?: true;
  /** In nanoseconds. */
  Timeout?: number;
  MaxBody?: number;
  Sticky?: string;
  BasicAuthSecret?: string;
  ForwardAuth?: string;
  ForwardAuthHeaders?: string[];
  Allow?: string[];
  RateLimit?: string;
  RequestHeaders?: Record<string, string>;
  ResponseHeaders?: Record<string, string>;
  Redirect?: string;
  StripPrefix?: true;
  Check?: string;
  Compress?: true;
  Maintenance?: string;
  Backends: number;
  Certificate?: {
    Source: string;
    State: string;
    Issuer?: string;
    ExpiresAt?: string;
    Error?: string;
    NextAttemptAt?: string;
  };
}

export interface ProxySettings {
  TrustedProxies?: string[];
  HealthPath?: string;
  ReadyPath?: string;
  HTTPPort?: number;
  HTTPSPort?: number;
  Nodes?: string[];
}

/** A secret or config, without its data. */
export interface Content extends Row {
  Version: number;
  Name: string;
  Stack?: string;
  ContentVersion: number;
  CreatedAt: number;
  UpdatedAt: number;
}

export interface Rows {
  Cluster: Cluster;
  Problems: Problem;
  Nodes: Node;
  Stacks: Stack;
  Services: Service;
  Tasks: Task;
  Networks: Network;
  Volumes: Volume;
  Routes: HttpRoute;
  Secrets: Content;
  Configs: Content;
}

export interface EngineEvent {
  Type: string;
  Action: string;
  Actor: { ID: string; Attributes?: Record<string, string> };
  timeNano: number;
}

export type StateLine = { Type: "snapshot" | "delta"; Now: number; Removed?: { [Name in keyof Rows]?: string[] } } & {
  [Name in keyof Rows]?: Rows[Name][];
};

export type WatchLine =
  | StateLine
  | { Type: "events"; Events: EngineEvent[]; Missed?: true }
  | { Type: "audit" }
  | { Type: "ping"; Now: number };

/** CPU in cores, memory in bytes, the rest in bytes per second. */
export interface Usage {
  CPU: number;
  Memory: number;
  NetworkRx: number;
  NetworkTx: number;
  DiskRead: number;
  DiskWrite: number;
}

export interface MissingNode {
  ID: string;
  Name: string;
  /** Completes "node NAME ...". */
  Reason: string;
}

export interface NodeUsage {
  ID: string;
  CPUs: number;
  MemoryTotal: number;
  DiskUsed: number;
  DiskTotal: number;
  Usage: Usage;
}

/** `GET /usage` */
export interface ClusterUsage {
  Nodes: NodeUsage[];
  Services: { ID: string; Tasks: number; MemoryLimit: number; Usage: Usage }[];
  Containers: { ID: string; TaskID: string; ServiceID: string; NodeID: string; MemoryLimit: number; Usage: Usage }[];
  Missing: MissingNode[];
}

/** One value of each column for each time. A null is a gap. */
export type History<Column extends string> = { Step: number; Time: number[]; Missing: MissingNode[] } & Record<
  Column,
  (number | null)[]
>;

export interface AuditRecord {
  ID: number;
  Time: string;
  User: { Kind: string; Name: string; Login: string };
  Address: string;
  Dashboard: boolean;
  Node: string;
  Action: string;
  Object: string;
  Stack: string;
  Fields: string[];
  Detail: string;
  Result: string;
  Status: number;
  Count: number;
}

export interface Session {
  Authenticated: boolean;
  /** "link" behind `swarm ui`, and "none" if the connection needs no login. */
  Login: "token" | "link" | "none";
  Name?: string;
  ReadOnly?: boolean;
  Stacks?: string[] | null;
  Node?: string;
  Version?: string;
  Context?: string;
  Managers?: { Name: string; Address: string; Self: boolean }[];
}

/** A node as another's data path reaches it. */
export interface Peer {
  NodeID: string;
  Name: string;
  Relay?: string;
  RoundTrip?: number;
  PathMTU?: number;
  Routed?: boolean;
  Silent?: boolean;
}
