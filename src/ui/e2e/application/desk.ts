// The application "desk": a migration, a web server with a route, and a volume with a backup and a standby.
import assert from "node:assert/strict";
import { get } from "node:http";
import { swarm, until, type Host } from "../cluster.ts";
import { photograph } from "../screens.ts";
import type { Tab } from "../tab.ts";

const SERVE = "exec httpd -f -p 8080 -h /www";

interface Release {
  migration?: string;
  web?: string;
  colour?: string;
}

export const fileOf = ({ migration = "true", web = SERVE, colour = "red" }: Release) => `x-backup:
  target: offsite
  schedule: "@yearly"
x-common: &common
  image: app:1
  stop_grace_period: 0s
  volumes: ["data:/data"]
services:
  migrate:
    <<: *common
    command: [sh, -c, "${migration}"]
    restart: "no"
  web:
    <<: *common
    command: [sh, -c, "${web}"]
    environment: {COLOUR: ${colour}}
    depends_on: {migrate: {condition: service_completed_successfully}}
    x-routes: [{host: desk.test, port: 8080, tls: "off"}]
    deploy: {update_config: {monitor: 1s}}
volumes:
  data: {x-standby: {every: 3s}}
`;

export const exec = (script: string) => swarm("service", "exec", "desk_web", "sh", "-c", script);

/** Waits until the web server's task prints `expected`. It may be between two tasks at first. */
export async function expectOutput(script: string, expected: string) {
  await until(`${script} prints ${expected}`, async () => (await exec(script).catch(String)) === expected);
}

/** The status of a request to the route. */
export function request({ address }: Host, path: string): Promise<number | undefined> {
  return new Promise((resolve, reject) => {
    const options = { host: address, path, headers: { Host: "desk.test" }, agent: false };
    get(options, (response) => resolve(response.resume().statusCode)).on("error", reject);
  });
}

/** Pastes a file into the form that is open, and deploys it. */
export async function deploy(tab: Tab, stack: string, file: string) {
  await tab.get("button", "Plan").click({ trial: true });
  await tab.get("textbox", "Stack file").fill(file);
  await tab.get("button", "Plan").click();
  await tab.act("Deploy", `swarm deploy -p ${stack}`, undefined, tab.get("region", "Plan"));
  await tab.heading(stack);
}

interface Verdict {
  Name: string;
  Label: string;
  Reason: string;
}

/** `swarm status` exits with 1 when something needs attention. */
async function verdictOfStatus(stack: string): Promise<Verdict | undefined> {
  const output = await swarm("status", "--format", "json").catch(
    (error: unknown) => (error as { stdout: string }).stdout,
  );
  return (JSON.parse(output) as { Stacks: Verdict[] }).Stacks.find(({ Name }) => Name === stack);
}

/** Waits until the stack's page and `swarm status` both give `label`, for the same reason. */
export async function expectVerdict(tab: Tab, label: string, stack = "desk") {
  await tab.heading(stack);
  const badge = tab.page.locator(".page-heading .badge");
  let last = {};
  const agree = async () => {
    const status = await verdictOfStatus(stack);
    const page = { Label: await badge.innerText(), Reason: (await badge.getAttribute("title")) ?? "" };
    last = { page, status };
    return page.Label === label && status?.Label === label && status.Reason === page.Reason;
  };
  await until(`both say ${label}`, agree).catch((error: unknown) =>
    assert.fail(`${String(error)}: ${JSON.stringify(last)}`),
  );
  await tab.check();
}

export const item = (tab: Tab, list: string, text: string | RegExp) =>
  tab.get("list", list).getByRole("listitem").filter({ hasText: text }).first();

/** Presses a button, waits for `planned` in the dialog's dry run, and confirms. */
export async function actOnPlan(
  tab: Tab,
  action: string,
  planned: RegExp,
  { confirm = action, list = "", text = "" } = {},
) {
  await tab.get("button", action, list ? item(tab, list, text) : undefined).click();
  const dialog = tab.page.getByRole("dialog");
  await tab.get("region", "Plan", dialog).getByText(planned).first().waitFor();
  await tab.check();
  await photograph(tab, `dialog-${action.toLowerCase().replaceAll(" ", "-")}`);
  await tab.get("button", confirm, dialog).click();
  await dialog.waitFor({ state: "detached" });
}
