import { existsSync } from "node:fs";
import { delimiter, join } from "node:path";
import { chromium } from "playwright-core";

/** Starts the system's Chromium. It resolves no names, so it can only reach addresses that it is given. */
export function launch() {
  const directories = (process.env.PATH ?? "").split(delimiter);
  const executablePath = directories.map((directory) => join(directory, "chromium")).find(existsSync);
  if (!executablePath) throw new Error("chromium is not in PATH");
  return chromium.launch({ executablePath, args: ["--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"] });
}
