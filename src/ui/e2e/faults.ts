// The page follows failures of the cluster, and recovers from that of its own manager.
import assert from "node:assert/strict";
import { dev, host, hosts, type Host } from "./cluster.ts";
import type { Tab } from "./tab.ts";

export const UNAVAILABLE = /^Failed to load resource: (net::ERR_|.* status of 503)/;

/** The manager that the tab's data comes from. */
export async function managerOf(tab: Tab): Promise<Host> {
  await tab.connection("Live");
  const status = await tab.get("status", "Connection").innerText();
  return host(hosts.find(({ name }) => status.includes(name))?.name ?? status);
}

/** A problem stays listed as recovering for some seconds, which is not waited for. */
async function waitUntilHealthy(tab: Tab) {
  await tab.page.getByText("3 of 3 managers reachable").waitFor();
  await tab.count(tab.page.getByRole("listitem").filter({ hasText: "Remedy:" }), 0);
}

/** `forwarded` is behind `swarm ui`, and `direct` on the TLS listener of `manager`. */
export async function killManager(forwarded: Tab, direct: Tab, manager: Host) {
  forwarded.expected = direct.expected = UNAVAILABLE;
  await forwarded.go("Overview");
  await dev("kill", manager.index);

  await direct.connection("Offline");
  for (const { name, address } of hosts.filter((other) => other !== manager)) {
    const link = direct.get("link", name, direct.page.getByRole("alert"));
    assert.equal(await link.getAttribute("href"), `https://${address}:2376/ui/`);
  }
  await direct.check();
  await forwarded.page.getByText("2 of 3 managers reachable").waitFor();
  assert.notEqual(await managerOf(forwarded), manager);
  await forwarded.check();

  await dev("start", manager.index);
  await direct.connection("Live");
  await waitUntilHealthy(direct);
  await waitUntilHealthy(forwarded);
}

async function muteAndUnmute(tab: Tab, node: string) {
  await tab.go("Overview", "View all: Problems");
  const down = (list: string) => tab.get("list", list).getByRole("listitem").filter({ hasText: "swarm node rm" });
  await down("Open problems").getByText("critical").waitFor();
  await tab.act("Mute", `swarm status mute --for 1h node/${node}/state`, undefined, down("Open problems"));
  await tab.count(down("Open problems"), 0);
  await tab.act("Unmute", `swarm status unmute node/${node}/state`, undefined, down("Muted problems"));
  await tab.count(down("Open problems"), 1);
}

export async function partition(tab: Tab) {
  tab.expected = UNAVAILABLE;
  // The command line uses host 1.
  const { index, name } = host((await managerOf(tab)).index === 3 ? 2 : 3);
  await dev("partition", index);
  await tab.page
    .getByRole("listitem")
    .filter({ has: tab.get("link", name) })
    .first()
    .waitFor();
  await tab.check();
  await tab.go("Nodes");
  await tab.rows("Nodes", name).getByText("down").waitFor();
  await muteAndUnmute(tab, name);
  await tab.go("Nodes");
  await dev("heal");
  await tab.rows("Nodes", name).getByText("down").waitFor({ state: "detached" });
  await tab.go("Overview");
  await waitUntilHealthy(tab);
  await tab.check();
}
