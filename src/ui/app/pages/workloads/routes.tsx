// The views of what runs in the cluster, and of what it uses.
import type { Route } from "../../state/router";
import { ConfigPage, ContentsPage } from "./contents";
import { RoutesPage } from "./http-routes";
import { JobsPage } from "./jobs";
import { LogsPage } from "./logs/sources";
import { NetworkPage, NetworksPage } from "./networks";
import { ServicePage } from "./service/page";
import { DeployPage } from "./stack/deploy";
import { StacksPage } from "./stack/list";
import { StackPage } from "./stack/page";
import { TaskPage } from "./task/page";
import { VolumesPage } from "./volume/list";
import "./workloads.css";

export const routes: Route[] = [
  { path: "stacks", render: () => <StacksPage /> },
  { path: "stacks/:name/:tab?", render: (name, tab) => <StackPage name={name} tab={tab} /> },
  { path: "deploy", render: () => <DeployPage /> },
  { path: "services/:name/:tab?", render: (name, tab) => <ServicePage name={name} tab={tab} /> },
  { path: "tasks/:id/:tab?", render: (id, tab) => <TaskPage id={id} tab={tab} /> },
  { path: "logs", render: () => <LogsPage /> },
  { path: "jobs", render: () => <JobsPage /> },
  { path: "routes", render: () => <RoutesPage /> },
  { path: "networks", render: () => <NetworksPage /> },
  { path: "networks/:name", render: (name) => <NetworkPage name={name} /> },
  { path: "volumes", render: () => <VolumesPage /> },
  { path: "secrets", render: () => <ContentsPage kind="secret" /> },
  { path: "configs", render: () => <ContentsPage kind="config" /> },
  { path: "configs/:name", render: (name) => <ConfigPage name={name} /> },
];
