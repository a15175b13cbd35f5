// The JSON of the Engine API's specs and their histories. Only the fields that a view reads by name are declared.
import type { RevisionHeader } from "../../api/types";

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

export type StackRevision = RevisionHeader & {
  Services: ServiceSpec[];
  Networks: { ID?: string; Name: string; External?: boolean; Swarm?: object }[];
  Secrets: { Name: string; ContentVersion: number }[];
  Configs: { Name: string; ContentVersion: number }[];
};
