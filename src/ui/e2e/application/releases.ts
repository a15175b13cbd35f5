// Releases from a stack's page. Each step continues from the one before.
import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setup, swarm } from "../cluster.ts";
import { photograph } from "../screens.ts";
import type { Tab } from "../tab.ts";
import { actOnPlan, deploy, exec, expectOutput, expectVerdict, fileOf, item } from "./desk.ts";

export async function deployNew(tab: Tab) {
  await tab.go("Stacks");
  await tab
    .get("link", /^Deploy/)
    .first()
    .click();
  await tab.get("combobox", "Stack name").fill("desk");
  await deploy(tab, "desk", fileOf({}));
  await expectVerdict(tab, "healthy");
  await tab.rows("Services", "desk_migrate").getByText("completed").waitFor();
  await item(tab, "Addresses", "desk.test").waitFor();
  await item(tab, "Releases", "Revision 1").getByText("good").waitFor();
  await item(tab, "Data", "desk_data")
    .getByText(/copied/)
    .waitFor();
}

export async function release(tab: Tab, file: string) {
  await tab.get("link", "Deploy").click();
  await deploy(tab, "desk", file);
}

async function storedFile(tab: Tab): Promise<string> {
  await tab.get("link", "Deploy").click();
  await tab.get("button", "Plan").click({ trial: true });
  const file = await tab.get("textbox", "Stack file").inputValue();
  await tab.page.goBack();
  return file;
}

export async function failRelease(tab: Tab) {
  await release(tab, fileOf({ web: "echo FATAL: no such column; exit 3" }));
  await item(tab, "Releases", "Revision 2").getByText("failed", { exact: true }).waitFor();
  await item(tab, "Releases", "Rolled back to revision 1 by the cluster").getByText("good").waitFor();
  await expectVerdict(tab, "healthy");
  await photograph(tab, "failed-release");
  assert.equal(await storedFile(tab), fileOf({}), "the working file is back");
}

export async function rollBack(tab: Tab) {
  await release(tab, fileOf({ colour: "blue" }));
  await item(tab, "Releases", "Revision 4").getByText("good").waitFor();
  await expectOutput("echo $COLOUR", "blue");
  await actOnPlan(tab, "Roll back", /Env\.COLOUR/);
  await item(tab, "Releases", "Revision 5").getByText("good").waitFor();
  await expectVerdict(tab, "healthy");
  assert.equal(await exec("echo $COLOUR"), "red");
  assert.equal(await storedFile(tab), fileOf({}));
}

export async function pasteAnotherProject(tab: Tab) {
  await tab.go("Stacks");
  await tab
    .get("link", /^Deploy/)
    .first()
    .click();
  await tab.get("combobox", "Stack name").fill("desk");
  await tab.get("button", "Plan").click({ trial: true });
  await tab.get("textbox", "Stack file").fill("services: {other: {image: 'app:1'}}");
  await tab.get("button", "Plan").click();
  await tab.get("button", "Deploy", tab.get("region", "Plan")).click();
  const dialog = tab.page.getByRole("dialog");
  await tab.get("checkbox", "Replace the stored file of desk", dialog).waitFor();
  assert(await tab.get("button", "Deploy", dialog).isDisabled());
  await tab.get("button", "Cancel", dialog).click();
  await tab.get("button", "Discard the edits").click();
  await tab.go("Stacks", "desk");
}

export async function stopAndStart(tab: Tab) {
  await actOnPlan(tab, "Stop", /desk_web/);
  await expectVerdict(tab, "stopped");
  await actOnPlan(tab, "Start", /desk_web/);
  await expectVerdict(tab, "healthy");
  // The dialogs name these commands.
  await swarm("compose", "-p", "desk", "stop");
  await expectVerdict(tab, "stopped");
  await swarm("compose", "-p", "desk", "start");
  await expectVerdict(tab, "healthy");
}

/** The browser has no login, so the cluster uses the one that the service was deployed with. */
export async function releaseFromPrivateRegistry(tab: Tab) {
  const { registry, user, password } = setup.own as Record<"registry" | "user" | "password", string>;
  await swarm("login", "-u", user, "-p", password, registry);
  for (const version of [1, 2]) {
    const image = `${registry}/app:${version}`;
    await swarm("image", "tag", `app:${version}`, image);
    await swarm("image", "push", image);
    await swarm("image", "rm", image);
  }
  const file = (version: number) =>
    `services: {app: {image: "${registry}/app:${version}", stop_grace_period: 0s, deploy: {update_config: {monitor: 1ms}}}}`;
  await writeFile(join(setup.directory, "private.yml"), file(1));
  await swarm("deploy", "-p", "private", "-f", "private.yml", "--with-registry-auth");

  await tab.go("Stacks", "private", "Deploy");
  await deploy(tab, "private", file(2));
  await item(tab, "Releases", "Revision 2").getByText("good").waitFor();
  await expectVerdict(tab, "healthy", "private");
  assert.equal(await swarm("service", "exec", "private_app", "cat", "/www/index.html"), "app 2");
  await actOnPlan(tab, "Remove", /private_app/);
  await tab.go("Stacks", "desk");
}
