// A stack's Backups tab. The cluster has the target "offsite".
import assert from "node:assert/strict";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { swarm } from "./cluster.ts";
import type { Tab } from "./tab.ts";

const STACK = `x-backup: {target: offsite, schedule: "@yearly", except: [cache]}
services:
  db:
    image: app:1
    command: [sleep, "9999"]
    stop_grace_period: 0s
    volumes: ["data:/data", "cache:/cache"]
    deploy: {update_config: {monitor: 100ms}}
volumes: {data: {}, cache: {}}
`;

export async function backUpAndRestore(tab: Tab) {
  const directory = await mkdtemp(join(tmpdir(), "wiki"));
  await writeFile(join(directory, "stack.yml"), STACK);
  await swarm("stack", "deploy", "--detach=false", "--resolve-image=never", "-c", join(directory, "stack.yml"), "wiki");
  await rm(directory, { recursive: true });
  const exec = (script: string) => swarm("service", "exec", "wiki_db", "sh", "-c", script);
  await exec("echo old > /data/page");

  await tab.go("Stacks", "wiki");
  await tab.get("link", "Backups", tab.get("navigation", "Sections")).click();
  await tab.page.getByText("wiki_cache").waitFor();
  const dialog = tab.page.getByRole("dialog");
  await tab.get("button", "Back up now").click();
  await tab.get("button", "Back up", dialog).click();
  const backup = tab.rows("Complete backups", "offsite").last();
  await backup.waitFor();
  await exec("echo new > /data/page");

  await tab.get("button", "Restore", backup).click();
  await dialog.getByText(/wiki_data goes back to/).waitFor();
  await tab.check();
  const copy = tab.get("textbox", "Restore as a new stack instead", dialog);
  await copy.press("Enter");
  await copy.fill("spare");
  await dialog.getByText(/spare_data gets the data of/).waitFor();
  assert.equal(await swarm("backup", "restores", "--quiet"), "", "Enter in the empty field replaces nothing");
  await copy.clear();
  await tab.get("button", "Replace the data", dialog).click();
  await tab.page.getByText("The data is back and the services run.").waitFor();
  await tab.check();
  assert.equal(await exec("cat /data/page"), "old");
  await swarm("stack", "rm", "wiki");
}
