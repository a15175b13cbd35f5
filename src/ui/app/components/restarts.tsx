import { count } from "../lib/format";
import { None } from "./basics";
import type { Column } from "./table";

/** For a table of services or tasks. */
export const RESTARTS: Column<{ Restarts?: number }> = {
  title: "Restarts",
  width: "92px",
  align: "right",
  hide: "phone",
  cell: ({ Restarts }) => (Restarts ? count(Restarts) : <None />),
  sort: ({ Restarts = 0 }) => Restarts,
};
