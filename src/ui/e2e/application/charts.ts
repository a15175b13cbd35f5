// The history of the stack "desk".
import assert from "node:assert/strict";
import { hosts, until } from "../cluster.ts";
import type { Tab } from "../tab.ts";
import { exec, request } from "./desk.ts";

export interface Sent {
  requests: number;
  slow: number;
}

const SLOW_PAGE = String.raw`printf '#!/bin/sh\nsleep 0.2\nprintf "Content-Type: text/plain\\r\\n\\r\\n"\n'`;

/** Sends one fast and one slow request to each host. */
export async function sendRequests(): Promise<Sent> {
  await exec(`${SLOW_PAGE} > /www/cgi-bin/tickets; chmod +x /www/cgi-bin/tickets`);
  for (const host of hosts) {
    assert.equal(await request(host, "/"), 200);
    assert.equal(await request(host, `/cgi-bin/tickets/${host.index}?key=secret`), 200);
  }
  return { requests: hosts.length * 2, slow: hosts.length };
}

export async function expectHistory(tab: Tab, { requests, slow }: Sent, events: string[]) {
  await tab.go("Stacks", "desk", "Charts");
  const totals = tab.get("group", "Totals");
  await until("the chart has each request", async () => (await totals.innerText()).includes(`Requests\n${requests}\n`));
  const path = tab.rows("Slowest paths", "desk.test/cgi-bin/tickets/*");
  await tab.get("cell", String(slow), path).waitFor();
  for (const event of events) await tab.rows("Events", event).first().waitFor();
  assert.doesNotMatch(await tab.page.getByRole("main").innerText(), /secret/);
  await tab.check();
}
