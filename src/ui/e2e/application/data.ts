// What a stack's page does with data. Each step continues from the one before.
import assert from "node:assert/strict";
import { hosts, swarm, until, type Host } from "../cluster.ts";
import type { Tab } from "../tab.ts";
import { actOnPlan, deploy, exec, expectOutput, expectVerdict, fileOf, item } from "./desk.ts";
import { release } from "./releases.ts";

const ROWS = "cat /data/rows";
const DATA = { list: "Data", text: "desk_data" };

const dataNode = () => swarm("service", "ps", "-f", "desired-state=running", "--format", "{{.Node}}", "desk_web");

export async function undo(tab: Tab) {
  await exec("echo first > /data/rows");
  await release(tab, fileOf({ migration: "echo lost > /data/rows", colour: "green" }));
  await expectOutput(`echo $COLOUR $(${ROWS})`, "green lost");
  await expectVerdict(tab, "healthy");
  await actOnPlan(tab, "Undo", /desk_data goes back to/);
  await tab.page.getByText("The data is back and the services run.").waitFor();
  await expectVerdict(tab, "healthy");
  assert.equal(await exec(`echo $COLOUR $(${ROWS})`), "red first");
}

export async function restore(tab: Tab) {
  await exec("echo backed up > /data/rows");
  const written = Date.now();
  await actOnPlan(tab, "Back up now", /desk_data goes to offsite/, { confirm: "Back up" });
  const taken = item(tab, "Go back", "Backup on offsite").locator("time");
  await until("the backup is listed", async () => Date.parse((await taken.getAttribute("datetime")) ?? "") > written);
  await item(tab, "Data", "desk_data")
    .getByText(/last good/)
    .waitFor();
  await exec("echo later > /data/rows");

  const options = { confirm: "Replace the data", list: "Go back", text: "Backup on offsite" };
  await actOnPlan(tab, "Restore", /desk_data goes back to/, options);
  await tab.page.getByText("Restore 2 of desk: The data is back and the services run.").waitFor();
  await expectVerdict(tab, "healthy");
  assert.equal(await exec(ROWS), "backed up");
}

export async function undelete(tab: Tab) {
  await exec("echo deleted > /data/rows");
  const node = await dataNode();
  await actOnPlan(tab, "Remove", /desk_data/);
  await tab.go("Volumes");
  const row = tab.page.getByRole("row").filter({ hasText: "desk_data" }).filter({ hasText: node });
  await tab.act("Remove", `swarm volume rm --node ${node} desk_data`, undefined, row.first());
  await tab.get("button", "Undelete").first().waitFor();

  await tab.go("Stacks");
  await tab
    .get("link", /^Deploy/)
    .first()
    .click();
  await tab.get("combobox", "Stack name").fill("desk");
  await deploy(tab, "desk", fileOf({}));
  await expectOutput("ls /data", "");
  await actOnPlan(tab, "Undelete", /desk_data gets the data of/, { list: "Go back", text: "Removed" });
  await expectOutput(ROWS, "deleted");
  await expectVerdict(tab, "healthy");
}

export async function move(tab: Tab, target: Host) {
  // The scheduler may have chosen the target for the first deploy.
  if ((await dataNode()) === target.name) {
    const other = hosts.find(({ name }) => name !== target.name);
    assert.ok(other);
    await moveTo(tab, other);
  }
  await moveTo(tab, target);
}

async function moveTo(tab: Tab, { name }: Host) {
  const data = item(tab, "Data", "desk_data");
  await tab.get("button", "Move", data).click();
  const dialog = tab.page.getByRole("dialog");
  await tab.get("combobox", "Target node", dialog).selectOption({ label: name });
  await dialog.getByText(`To ${name}:`).waitFor();
  await tab.check();
  await tab.get("button", "Move", dialog).click();
  await tab.get("link", name, data).waitFor();
  await expectVerdict(tab, "healthy");
  await expectOutput(ROWS, "deleted");
}

/** The host of the data is lost. */
export async function promote(tab: Tab, lost: Host) {
  await actOnPlan(tab, "Promote", /desk_data/, DATA);
  await tab.get("link", lost.name, item(tab, "Data", "desk_data")).waitFor({ state: "detached" });
  await expectOutput(ROWS, "deleted");
}
