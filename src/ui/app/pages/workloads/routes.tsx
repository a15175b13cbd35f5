import type { Route } from "../../state/router";

export const routes: Route[] = [];
