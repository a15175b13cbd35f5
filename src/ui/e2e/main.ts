// Uses the dashboard in Chromium against a real cluster. Run it with: cargo nextest run --profile cluster dashboard::
import { launch } from "../bench/browser.ts";
import { logInReadOnly, logOut, openLink, revoke, revokeBehindLink } from "./access.ts";
import { backUpAndRestore } from "./backups.ts";
import { host, hosts, startUiOverTls } from "./cluster.ts";
import { killManager, managerOf, partition } from "./faults.ts";
import { step, Tab } from "./tab.ts";
import { changeVariable, deploy, drain, logs, promote, scale, shell, visitEverySection } from "./workloads.ts";

const browser = await launch(hosts.map(({ address }) => address));
const ui = await startUiOverTls(host(2));
try {
  const admin = await Tab.open(browser, "light");
  await step("the link of swarm ui works once", admin, async () => openLink(admin, await ui.nextLink()));
  await step("deploy a pasted file after its plan", admin, deploy);
  await step("scale", admin, scale);
  await step("logs, with a line of HTML", admin, logs);
  await step("canary and promote", admin, promote);
  await step("shell", admin, async () => shell(admin, (await managerOf(admin)).name));
  await step("drain", admin, drain);
  await step("change a variable after its plan", admin, changeVariable);
  await step("back up and restore a stack", admin, backUpAndRestore);
  await step("every section", admin, visitEverySection);

  const [viewer, manager] = [await Tab.open(browser, "dark"), await managerOf(admin)];
  await step("a read-only token on the TLS listener", viewer, () => logInReadOnly(viewer, manager));
  await step("a manager dies", admin, () => killManager(admin, viewer, manager));
  await step("removing a token ends its session", viewer, revoke);
  await step("a partition appears, is muted, and heals", admin, partition);
  await step("log out, and in with the next link", admin, async () => {
    await logOut(admin);
    await openLink(admin, await ui.nextLink());
  });
  await step("removing the token of swarm ui ends its session", admin, revokeBehindLink);
} finally {
  ui.stop();
  await browser.close();
}
