// The JSON of specs, histories and dry runs. Only the fields that a view reads by name are declared.

export interface Platform {
  Architecture: string;
  OS: string;
}

export interface TaskSpec {
  ContainerSpec: { Image: string; Env?: string[]; Mounts?: { Type: string; Source?: string; Target: string }[] };
  Placement?: { Platforms?: Platform[] };
  LogDriver?: { Name?: string };
  ForceUpdate?: number;
}

export interface ServiceSpec {
  Name: string;
  TaskTemplate: TaskSpec;
  Mode: { Replicated?: { Replicas: number }; ReplicatedJob?: { TotalCompletions: number } };
  Swarm?: { Canary?: unknown };
}

export interface ContentUse {
  Secret?: string;
  Config?: string;
  Version: number;
}

/** `GET /services/{id}` */
export interface ServiceDetails {
  ID: string;
  Version: { Index: number };
  Spec: ServiceSpec;
  PreviousSpec?: ServiceSpec;
  Endpoint: { VirtualIPs?: { NetworkID: string; Addr: string }[] };
}

export interface ServiceRevision {
  Revision: number;
  WrittenAt: string;
  Spec: ServiceSpec;
  Contents?: ContentUse[];
}

/** `GET /tasks/{id}` */
export interface TaskDetails {
  Spec: TaskSpec;
  Status: { ContainerStatus?: { ContainerID: string } };
  NetworksAttachments?: { Network?: { Spec: { Name: string } }; Addresses?: string[] }[];
}

export interface StackRevision {
  Revision: number;
  WrittenAt: string;
  Author?: string;
  /** The state that a deploy found after other commands had changed the stack. */
  Found?: boolean;
  Restores?: number;
  /** Absent if it was deployed before all nodes were upgraded. */
  Outcome?: "in-progress" | "good" | "failed" | "superseded";
  /** It is the cluster's own rollback. */
  IsAutomatic?: boolean;
  Failure?: { Service: string; Text: string };
  Services: ServiceSpec[];
  Networks: { ID?: string; Name: string; External?: boolean; Swarm?: object }[];
  Secrets: { Name: string; ContentVersion: number }[];
  Configs: { Name: string; ContentVersion: number }[];
}

export interface DryRun {
  Objects: {
    Action: "create" | "update" | "remove";
    Kind: string;
    ID: string;
    Name: string;
    Before?: object;
    After?: object;
    ContentChanged?: boolean;
  }[];
  Tasks: TaskStep[];
  Services: { ID: string; Name: string; Up: number; Wanted: number; Job: boolean; Message: string }[];
  /** The simulation ran to its end. */
  Whole: boolean;
  Warnings?: string[];
}

export interface TaskStep {
  Step: number;
  /** Nanoseconds. */
  After: number;
  Service: string;
  Slot?: number;
  PlaceHostname?: string;
  Action: "start" | "stop" | "replace" | "move" | "wait";
  Order?: string;
  FromHostname?: string;
  ToHostname?: string;
  Reason?: string;
}
