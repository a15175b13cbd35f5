// Who gets in, and what they may do.
import assert from "node:assert/strict";
import { request } from "node:http";
import { swarm, type Host } from "./cluster.ts";
import type { Tab } from "./tab.ts";

const REJECTED = /^Failed to load resource: .* status of 40[13]/;

function status(url: URL, method: string, headers: Record<string, string>) {
  return new Promise<number | undefined>((resolve, reject) => {
    const sent = request(url, { method, headers, agent: false }, (response) => resolve(response.resume().statusCode));
    sent.on("error", reject).end();
  });
}

/** The tab's session cookie and key, as request headers. */
async function credentials(tab: Tab) {
  const [cookie] = await tab.page.context().cookies();
  assert(cookie?.httpOnly && cookie.sameSite === "Strict");
  assert.equal(cookie.secure, tab.page.url().startsWith("https:"));
  const key = await tab.page.evaluate(() => localStorage.getItem("swarm.session") ?? "");
  return { Cookie: `${cookie.name}=${cookie.value}`, "X-Swarm-Session": key };
}

export async function openLink(tab: Tab, link: string) {
  await tab.page.goto(link);
  await tab.connection("Live");
  assert(!tab.page.url().includes("#"), "the code has left the address bar");
  await tab.check();

  const code = link.split("=")[1] ?? "";
  assert.equal(await status(new URL("/ui/session", link), "POST", { Authorization: `Bearer ${code}` }), 401);
  const session = await credentials(tab);
  const nodes = new URL("/nodes", link);
  assert.equal(await status(nodes, "GET", session), 200);
  assert.equal(await status(nodes, "GET", {}), 401);
  assert.equal(await status(nodes, "GET", { Cookie: session.Cookie }), 401, "other ports get the cookie too");
  assert.equal(await status(nodes, "GET", { ...session, Origin: "http://127.0.0.1:1" }), 403);
  assert.equal(await status(nodes, "GET", { ...session, Host: `rebound.example:${nodes.port}` }), 403);
}

export async function logOut(tab: Tab) {
  const session = await credentials(tab);
  tab.expected = /^Failed to load resource/;
  await tab.get("button", "Log out").click();
  await tab.heading("Log in");
  assert.equal(await status(new URL("/nodes", tab.page.url()), "GET", session), 401);
}

export async function logInReadOnly(tab: Tab, manager: Host) {
  const token = await swarm("token", "create", "--read-only", "viewer");
  await tab.page.goto(`https://${manager.address}:2376/`);
  await tab.heading("Log in");
  await tab.check();
  const logIn = async (secret: string) => {
    await tab.page.getByLabel("Access token").fill(secret);
    await tab.get("button", "Log in").click();
  };
  tab.expected = REJECTED;
  await logIn("SWMAPI-1-wrong");
  await tab.page.getByRole("alert").getByText("the access token is not valid").waitFor();
  await logIn(token);
  await tab.connection("Live");

  const headers = { "X-Swarm-Session": (await credentials(tab))["X-Swarm-Session"] };
  const removal = async (headers: Record<string, string>) =>
    (await fetch("/services/shop_web", { method: "DELETE", headers })).status;
  assert.equal(await tab.page.evaluate(removal, headers), 403, "the server enforces the token's scope");
  await tab.check();
  tab.expected = undefined;

  await tab.go("Services", "shop_web");
  await tab.count(tab.rows("Tasks", "running"), 3);
  assert(await tab.get("button", "Scale").isDisabled());
  assert.equal(await tab.get("link", /^Shell in/).count(), 0);
  await tab.check();
  await tab.get("link", "Logs", tab.get("navigation", "Sections")).click();
  await tab.get("log", "Log lines").getByText("started").first().waitFor();
  await tab.check();
  await tab.go("Overview");
}

/** The tab is behind `swarm ui`, whose token is "admin". */
export async function revokeBehindLink(tab: Tab) {
  tab.expected = /^Failed to load resource/;
  await swarm("token", "rm", "admin");
  await tab.heading("Log in");
  await tab.page.getByText("The manager has refused swarm ui").waitFor();
  await assert.rejects(tab.page.waitForRequest(/./, { timeout: 1000 }), "the page asks no more");
}

export async function revoke(tab: Tab) {
  tab.expected = /^Failed to load resource/;
  await swarm("token", "rm", "viewer");
  await tab.heading("Log in");
  await tab.check();
}
