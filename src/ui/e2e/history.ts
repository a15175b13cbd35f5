// The charts of the stack "desk", for tests/cluster/history.rs.
import { launch } from "../bench/browser.ts";
import { expectHistory } from "./application/charts.ts";
import { host, setup, startUi } from "./cluster.ts";
import { photograph } from "./screens.ts";
import { step, Tab } from "./tab.ts";

const browser = await launch();
const ui = startUi(["-H", host(3).socket]);
try {
  const tab = await Tab.open(browser, "light");
  await tab.page.goto(await ui.nextLink());
  await step("the charts of a new host", tab, async () => {
    await expectHistory(tab, setup.own as { requests: number; slow: number }, ["release of revision 2"]);
    await photograph(tab, "ten-slow-minutes");
  });
} finally {
  ui.stop();
  await browser.close();
}
