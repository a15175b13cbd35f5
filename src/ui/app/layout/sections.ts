import {
  Activity,
  Box,
  Boxes,
  CalendarClock,
  FileCog,
  Gauge,
  Globe,
  HardDrive,
  KeyRound,
  Layers,
  LayoutGrid,
  Network,
  ScrollText,
  Server,
  ShieldCheck,
  type LucideIcon,
} from "lucide-preact";

export interface Section {
  label: string;
  /** The first segment of its URL. */
  path: string;
  icon: LucideIcon;
}

const section = (label: string, icon: LucideIcon, path = label.toLowerCase()): Section => ({ label, icon, path });

/** The sidebar's links, by heading. */
export const SECTIONS: [string, Section[]][] = [
  [
    "",
    [section("Stacks", Layers), section("Overview", Gauge, ""), section("Map", LayoutGrid), section("Nodes", Server)],
  ],
  ["Workloads", [section("Services", Boxes), section("Tasks", Box), section("Jobs", CalendarClock)]],
  [
    "Resources",
    [
      section("Routes", Globe),
      section("Networks", Network),
      section("Volumes", HardDrive),
      section("Secrets", KeyRound),
      section("Configs", FileCog),
    ],
  ],
  ["Activity", [section("Logs", ScrollText), section("Events", Activity), section("Audit", ShieldCheck)]],
];
