// A stack's page while hosts are lost.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { json } from "node:stream/consumers";
import { dev, host, setup, swarm, until, type Host } from "../cluster.ts";
import { managerOf, UNAVAILABLE } from "../faults.ts";
import { photograph } from "../screens.ts";
import type { Tab } from "../tab.ts";
import { expectVerdict, item } from "./desk.ts";

/** Adds a channel, and returns a function that waits for the link in an alert. */
export async function receiveAlerts(): Promise<() => Promise<string>> {
  const { address } = setup;
  let link = "";
  const server = createServer((request, response) => {
    void json(request).then((message) => {
      link = (message as { Link: string }).Link;
      response.end();
    });
  });
  await once(server.listen(0, address).unref(), "listening");
  await swarm("notify", "settings", "--link", `https://${host(1).address}:2376/ui/`);
  await swarm("notify", "add", "ops", `http://${address}:${(server.address() as AddressInfo).port}/`);
  return async () => {
    await until("an alert arrives", () => Promise.resolve(link !== ""));
    return link;
  };
}

/** `lost` has the data, and serves the page through `swarm ui`. */
export async function loseHost(tab: Tab, lost: Host) {
  const written = Date.now();
  const copied = item(tab, "Data", "desk_data")
    .getByText(/copied/)
    .locator("time");
  await until(
    "the standby has all rows",
    async () => Date.parse((await copied.getAttribute("datetime")) ?? "") > written,
  );
  tab.expected = UNAVAILABLE;
  assert.equal(await managerOf(tab), lost);
  await dev("partition", lost.index);
  await tab.get("status", "Connection").getByText(lost.name).waitFor({ state: "detached" });
  await tab.connection("Live");
  await expectVerdict(tab, "down");
  await tab.page.getByText("0 of 1 task up").waitFor();
  await photograph(tab, "lost-host");

  await tab.get("link", "Logs", tab.get("navigation", "Sections")).click();
  await tab.get("searchbox", "Search logs").fill("order 17");
  await tab.get("button", "Search all lines").first().click();
  await tab.page.getByText(`logs of node ${lost.name} are not available`).first().waitFor();
  await tab.go("Stacks", "desk");
}

/** Only host 1 is left. `woken` has no session yet. */
export async function loseQuorum(woken: Tab, link: string) {
  const token = await swarm("token", "create", "--stack", "desk", "on-call");
  await dev("partition", 2);
  await until("the quorum is lost", async () =>
    (await swarm("status").then(String, JSON.stringify)).includes("NO QUORUM"),
  );
  woken.expected = UNAVAILABLE;
  await woken.page.goto(link);
  await woken.page.getByLabel("Access token").fill(token);
  await woken.get("button", "Log in").click();
  await woken.connection("No quorum");
  await woken.go("Stacks", "desk");
  await expectVerdict(woken, "unknown");
  await photograph(woken, "lost-quorum");
}
