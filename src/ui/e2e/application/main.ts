// Follows one application on its page through releases, restores and outages. Each step compares the page's verdict with
// that of `swarm status`. Run it with: cargo nextest run --profile cluster dashboard::
import { launch } from "../../bench/browser.ts";
import { host, hosts, startUiOverSsh } from "../cluster.ts";
import { photographEveryPage } from "../screens.ts";
import { step, Tab } from "../tab.ts";
import { expectHistory, sendRequests } from "./charts.ts";
import { move, promote, restore, undelete, undo } from "./data.ts";
import { expectVerdict } from "./desk.ts";
import { loseHost, loseQuorum, receiveAlerts } from "./outages.ts";
import {
  deployNew,
  failRelease,
  pasteAnotherProject,
  releaseFromPrivateRegistry,
  rollBack,
  stopAndStart,
} from "./releases.ts";

const browser = await launch(hosts.map(({ address }) => address));
const doomed = host(3);
const ui = await startUiOverSsh(doomed);
try {
  const alertLink = await receiveAlerts();
  const tab = await Tab.open(browser, "light");
  await tab.page.goto(await ui.nextLink());
  await step("deploy", tab, deployNew);
  const sent = await sendRequests();
  await step("a release fails", tab, failRelease);
  await step("roll back", tab, rollBack);
  await step("another project under the same name", tab, pasteAnotherProject);
  await step("stop and start", tab, stopAndStart);
  await step("undo", tab, undo);
  await step("back up and restore", tab, restore);
  await step("a private registry", tab, releaseFromPrivateRegistry);
  await step("every page at three widths", tab, async () => {
    await photographEveryPage(tab, "desk", "desk_web");
    await tab.go("Stacks", "desk");
  });
  await step("undelete", tab, undelete);
  await step("move", tab, () => move(tab, doomed));
  await step("a host is lost", tab, () => loseHost(tab, doomed));
  await step("promote", tab, async () => {
    await promote(tab, doomed);
    await expectVerdict(tab, "healthy");
  });

  const woken = await Tab.open(browser, "dark");
  await step("the quorum is lost", woken, async () => loseQuorum(woken, await alertLink()));
  await step("the history needs no quorum", woken, () =>
    expectHistory(woken, sent, ["revision 2", "backup of data", "failover of data"]),
  );
} finally {
  ui.stop();
  await browser.close();
}
