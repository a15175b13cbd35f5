import type { Route } from "../state/router";
import { AuditPage } from "./audit";
import { EventsPage } from "./events";
import { MapPage } from "./map";
import { NodePage } from "./node";
import { NodesPage } from "./nodes";
import { OverviewPage } from "./overview";
import { ProblemsPage } from "./problems";
import { ServicesPage } from "./services";
import { TasksPage } from "./tasks";
import { routes as workloads } from "./workloads/routes";

/** The first match wins. */
export const routes: Route[] = [
  { path: "", render: () => <OverviewPage /> },
  { path: "problems", render: () => <ProblemsPage /> },
  { path: "services", render: () => <ServicesPage /> },
  { path: "tasks", render: () => <TasksPage /> },
  { path: "map", render: () => <MapPage /> },
  { path: "nodes", render: () => <NodesPage /> },
  { path: "nodes/:id", render: (id) => <NodePage id={id} /> },
  { path: "events", render: () => <EventsPage /> },
  { path: "audit", render: () => <AuditPage /> },
  ...workloads,
];
