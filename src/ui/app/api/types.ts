// The JSON of the API. Most of it is generated from the Rust types.
import type { EngineEvent, RouteSpec } from "./engine";
import type {
  Cluster,
  Content,
  ManagerSession,
  MissingNode,
  Network,
  Node,
  Problem,
  RouteRow,
  Service,
  Stack,
  Task,
  Volume,
} from "./generated";

export type * from "./engine";
export type * from "./generated";

export type HttpRoute = RouteRow & RouteSpec;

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

export type StateLine = { Type: "snapshot" | "delta"; Now: number; Removed?: { [Name in keyof Rows]?: string[] } } & {
  [Name in keyof Rows]?: Rows[Name][];
};

export type WatchLine =
  | StateLine
  | { Type: "events"; Events: EngineEvent[]; Missed?: true }
  | { Type: "audit" }
  | { Type: "ping"; Now: number };

/** One value of each column for each time. A null is a gap. */
export type History<Column extends string> = { Step: number; Time: number[]; Missing: MissingNode[] } & Record<
  Column,
  (number | null)[]
>;

/** A browser that is not logged in gets only the first two fields. */
export type Session = Pick<ManagerSession, "Authenticated" | "Login"> & Partial<ManagerSession> & { Context?: string };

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
