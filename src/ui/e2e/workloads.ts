// What an administrator does with a stack. Each step continues from the one before.
import assert from "node:assert/strict";
import { host, hosts, swarm, until } from "./cluster.ts";
import type { Tab } from "./tab.ts";

const HTML = "<img src=x onerror=alert(1)><script>alert(2)</script><b>bold</b> &amp;";

const STACK = `services:
  web:
    image: app:1
    command: [sh, -c, "echo started; echo '${HTML}'; exec httpd -f -p 8080 -h /www"]
    stop_grace_period: 1s
    deploy:
      replicas: 2
      labels: {note: "${HTML}"}
      update_config: {parallelism: 0, monitor: 100ms}
`;

const running = (tab: Tab) => tab.rows("Tasks", "running");
const tasks = (format: string) =>
  swarm("service", "ps", "--filter", "desired-state=running", "--format", format, "shop_web");

export async function deploy(tab: Tab) {
  await tab.go("Stacks");
  await tab
    .get("link", /^Deploy/)
    .first()
    .click();
  await tab.get("combobox", "Stack name").fill("shop");
  await tab.page.getByText("Variables and options").click();
  await tab.get("combobox", "Look up image digests").selectOption("never");
  const plan = async (file: string) => {
    await tab.get("textbox", "Stack file").fill(file);
    await tab.get("button", "Plan").click();
    return tab.get("region", "Plan");
  };
  await (
    await plan(STACK.replace("replicas:", "replics:"))
  )
    .getByRole("alert")
    .getByText(/replics/)
    .first()
    .waitFor();
  await tab.go("Secrets");
  await tab.page.goBack();
  assert.match(await tab.get("textbox", "Stack file").inputValue(), /replics/, "the edits outlive another page");
  await (await plan(STACK)).getByText("shop_web", { exact: true }).first().waitFor();
  assert.equal(await swarm("service", "ls", "--quiet"), "", "a plan changes nothing");
  await tab.act("Deploy", "swarm deploy -p shop");
  await tab.heading("shop");
  await tab.check();
  await tab
    .get("link", /^Deploy/)
    .first()
    .click();
  await tab.get("button", "Plan").click({ trial: true });
  assert.equal(await tab.get("textbox", "Stack file").inputValue(), STACK, "the file opens again");
  await tab.get("combobox", "Stack name").fill("other");
  assert.equal(await tab.get("textbox", "Stack file").inputValue(), STACK, "it stays under another name");
  await tab.get("textbox", "Stack file").clear();
  await tab.go("Services", "shop_web");
  await tab.count(running(tab), 2);
}

export async function scale(tab: Tab) {
  await tab.act("Scale", "swarm service scale shop_web=3", (dialog) =>
    tab.get("spinbutton", "Replicas", dialog).fill("3"),
  );
  await tab.count(running(tab), 3);
  assert.equal(await swarm("service", "ls", "--format", "{{.Replicas}}"), "3/3");
  const names = await tab.get("table", "Tasks").getByRole("columnheader").first().boundingBox();
  assert(names && names.width >= 150, `the tasks' names have ${names?.width} px`);
}

export async function logs(tab: Tab) {
  await tab.get("link", "Logs", tab.get("navigation", "Sections")).click();
  const log = tab.get("log", "Log lines");
  await tab.count(log.getByText("started"), 3);
  await tab.count(log.getByText(HTML), 3);
  assert.equal(await log.locator("img, script").count(), 0);
  await tab.check();

  await tab.get("searchbox", "Search logs").fill("later");
  await tab.count(log.getByText("started"), 0);
  const [id = ""] = (await tasks("{{.ID}}")).split("\n");
  await swarm("task", "exec", id, "sh", "-c", "echo a later line > /proc/1/fd/1");
  await log.getByText("a later line").waitFor();
  // The search is in the URL, and the session survives a reload.
  await tab.page.reload();
  await log.getByText("a later line").waitFor();
  assert.equal(await log.getByText("started").count(), 0);
}

export async function promote(tab: Tab) {
  await tab.go("Services", "shop_web");
  await swarm("service", "update", "--detach", "--no-resolve-image", "--canary=1", "--image=app:2", "shop_web");
  const rollout = tab.get("region", "Rollout");
  await tab.get("heading", "Canary awaits promotion", rollout).waitFor();
  await rollout.getByText("1 of 3 tasks updated").waitFor();
  await tab.check();
  await tab.act("Promote", "swarm service promote shop_web");
  await rollout.waitFor({ state: "detached" });
  await tab.count(running(tab), 3);
  assert.equal(await tasks("{{.Image}}"), "app:2\napp:2\napp:2");
}

/** Opens a shell in a task that does not run on `manager`, so that the WebSocket is forwarded. */
export async function shell(tab: Tab, manager: string) {
  const placed = (await tasks("{{.Name}} {{.ID}} {{.Node}}")).split("\n").map((line) => line.split(" "));
  const [task, id] = placed.find(([, , node]) => node !== manager) ?? [];
  assert(task && id, "a task runs on another node");
  await tab.go("Services", "shop_web", `Shell in ${task}`);
  const terminal = tab.get("region", "Shell");
  const connect = async () => {
    await tab.get("button", "Connect").dblclick({ delay: 100 });
    await terminal.getByText("Connected", { exact: true }).waitFor();
    await terminal.getByText("/ #").first().waitFor();
  };
  const type = async (line: string) => {
    await tab.get("textbox", "Terminal input").focus();
    await tab.page.keyboard.insertText(line);
    await tab.page.keyboard.press("Enter");
  };
  await connect();
  await type("printf '\\033[38;2;200;200;0m%s\\033[0m\\n' \"$(cat /www/index.html)\"");
  await terminal.getByText("app 2").waitFor();
  await tab.get("link", "Logs", tab.get("navigation", "Sections")).click();
  await terminal.waitFor({ state: "hidden" });
  await tab.get("link", "Shell", tab.get("navigation", "Sections")).click();
  await tab.check();
  await type('a=$(stty size); echo wait$((1 + 1)); while [ "$(stty size)" = "$a" ]; do sleep 0.1; done; exit 7');
  await terminal.getByText("wait2").waitFor();
  const size = tab.page.viewportSize();
  assert(size);
  await tab.page.setViewportSize({ ...size, width: size.width - 100 });
  await terminal.getByText("Exited with code 7").waitFor();

  await tab.page.reload();
  await tab.get("textbox", "Command").fill('sh -c "exec sh"');
  await connect();
  await type("exec sleep 12345");
  const isLeft = async () => (await swarm("task", "exec", id, "ps")).includes("sleep 12345");
  await until("the command runs", isLeft);
  await tab.go("Overview");
  await until("leaving the page has ended the command", async () => !(await isLeft()));
}

export async function drain(tab: Tab) {
  const { name } = host((await tasks("{{.Node}}")).split("\n")[0] ?? "");
  await tab.go("Nodes", name);
  await tab.page.getByText(/service shop_web: on /).waitFor();
  await tab.act("Drain", `swarm node update --availability drain ${name}`);
  await tab.page.getByText("Drained.").waitFor();
  await tab.count(tab.page.getByText(/service shop_web: on /), 0);
  await tab.go("Services", "shop_web");
  await tab.count(tab.rows("Tasks", name), 0);
  await tab.count(running(tab), 3);
  await tab.go("Nodes", name);
  await tab.act("Activate", `swarm node update --availability active ${name}`);
  await tab.go("Nodes");
  await tab.count(tab.rows("Nodes", "active"), hosts.length);
}

export async function changeVariable(tab: Tab) {
  await tab.go("Services", "shop_web");
  await tab.get("button", "Change variable").click();
  const dialog = tab.page.getByRole("dialog");
  const env = () => swarm("service", "inspect", "--format", "{{json .Spec.TaskTemplate.ContainerSpec}}", "shop_web");
  await tab.get("combobox", "Name", dialog).fill("MODE");
  await tab.get("textbox", "Value", dialog).fill("fast");
  assert(await tab.get("button", "Apply").isDisabled());
  await tab.get("button", "Plan").click();
  await tab.get("region", "Plan").getByText("Env.MODE").waitFor();
  assert.doesNotMatch(await env(), /MODE/, "a plan changes nothing");
  await tab.check();
  await tab.get("button", "Apply").click();
  await dialog.waitFor({ state: "detached" });
  assert.match(await env(), /"MODE=fast"/);
}

export async function visitEverySection(tab: Tab) {
  const sections = await tab.get("navigation", "Main").getByRole("link").all();
  assert(sections.length > 0);
  for (const section of sections) {
    await section.click();
    await section.and(tab.page.locator("[aria-current=page]")).waitFor();
    await tab.check();
  }
  await tab.go("Audit");
  await tab.rows("Audit records", "node.update").filter({ hasText: "drain" }).waitFor();
  await tab.rows("Audit records", "exec").filter({ hasText: "admin" }).first().waitFor();
}
