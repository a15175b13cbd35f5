import { existsSync } from "node:fs";
import { delimiter, join } from "node:path";
import { chromium } from "playwright-core";

/** Starts the system's Chromium. It resolves no names, so it can only reach addresses that it is given. */
export function launch(addresses: string[] = []) {
  const directories = (process.env.PATH ?? "").split(delimiter);
  const executablePath = directories.map((directory) => join(directory, "chromium")).find(existsSync);
  if (!executablePath) throw new Error("chromium is not in PATH");
  const allowed = ["127.0.0.1", ...addresses].map((address) => `EXCLUDE ${address}`).join(", ");
  const args = [
    `--host-resolver-rules=MAP * ~NOTFOUND, ${allowed}`,
    "--no-proxy-server",
    "--disable-background-networking",
  ];
  return chromium.launch({ executablePath, args });
}
