// Measures the dashboard with 1,000 services and 10,000 tasks. docs/internals/benchmarks.md describes the method.
import { execFileSync, spawn } from "node:child_process";
import { request } from "node:http";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import type { Page } from "playwright-core";
import { launch } from "./browser.ts";

const [STACKS, SERVICES_PER_STACK, REPLICAS] = [20, 50, 10];
const SERVICES = STACKS * SERVICES_PER_STACK;
const TASKS = SERVICES * REPLICAS;
const ROUNDS = 5;
const USABLE_TARGET_MS = 1000;
const [SCROLL_FRAMES, SCROLL_PIXELS_PER_FRAME] = [120, 60];
const SETUP_LIMIT_MS = 300_000;

const binary = process.argv[2] ?? "";
if (!binary) throw new Error("usage: npm run bench -- BINARY");
const cluster = ["--name", `bench-ui-${process.pid}`];
const swarm = (...args: string[]) =>
  execFileSync(binary, args, { encoding: "utf8", stdio: "pipe", maxBuffer: 2 ** 28 });

function call(socketPath: string, method: string, path: string, body?: unknown): Promise<unknown> {
  return new Promise((resolve, reject) => {
    const outgoing = request({ socketPath, method, path, headers: { "content-type": "application/json" } }, (reply) => {
      let text = "";
      reply.on("data", (chunk: Buffer) => (text += chunk.toString()));
      reply.on("end", () =>
        reply.statusCode === 200 ? resolve(JSON.parse(text)) : reject(new Error(`${path}: ${text}`)),
      );
    });
    outgoing.on("error", reject).end(body === undefined ? undefined : JSON.stringify(body));
  });
}

/** No node has the label, so every task waits with a reason and none needs an image. */
async function fill(socket: string) {
  for (let index = 0; index < STACKS; index++) {
    const stack = `team${index}`;
    const Services = Array.from({ length: SERVICES_PER_STACK }, (_, service) => ({
      Name: `${stack}_app${service}`,
      Labels: { "com.docker.stack.namespace": stack },
      Mode: { Replicated: { Replicas: REPLICAS } },
      TaskTemplate: {
        ContainerSpec: { Image: `registry.invalid/${stack}/app:${service}` },
        Placement: { Constraints: ["node.labels.gpu==true"] },
      },
    }));
    await call(socket, "POST", `/stacks/${stack}/deploy`, { Services });
  }
  const deadline = Date.now() + SETUP_LIMIT_MS;
  for (;;) {
    const { Problems } = (await call(socket, "GET", "/swarm/status")) as { Problems: { Message: string }[] };
    if (Problems.filter(({ Message }) => Message.includes("no node fits")).length === SERVICES) return;
    if (Date.now() > deadline) throw new Error(`the scheduler has not rejected the tasks of all ${SERVICES} services`);
    await sleep(1000);
  }
}

/** Runs in the page. Sets `usableAt` once the complete overview has been painted and the main thread is free. */
function markUsable([services, tasks]: readonly [number, string]) {
  const check = () => {
    const table = document.querySelector(`table[aria-rowcount="${services + 1}"] td a`);
    if (!table || !document.querySelector(".stats")?.textContent.includes(`${tasks} waiting`))
      requestAnimationFrame(check);
    else setTimeout(() => Object.assign(window, { usableAt: performance.now() }));
  };
  requestAnimationFrame(check);
}

/** Runs in the page. Returns the time between frames while scrolling down. */
async function scrollDown([frames, step]: readonly [number, number]) {
  const frame = () => new Promise<number>(requestAnimationFrame);
  const times = [];
  for (let last = await frame(); times.length < frames;) {
    scrollBy(0, step);
    const now = await frame();
    times.push(now - last);
    last = now;
  }
  const row = document.elementFromPoint(innerWidth / 2, innerHeight / 2)?.closest("tr[aria-rowindex]");
  if (scrollY < frames * step || !row) throw new Error("the table did not follow the scrolling");
  return times;
}

const quantile = (values: number[], q: number) =>
  [...values].sort((a, b) => a - b)[Math.floor(q * (values.length - 1))] ?? NaN;
const results = new Map<string, number[]>();
const record = (name: string, ms: number) => results.set(name, [...(results.get(name) ?? []), ms]);
const USABLE = "Overview usable, empty cache";

async function measureScrolling(page: Page, view: string) {
  const times = await page.evaluate(scrollDown, [SCROLL_FRAMES, SCROLL_PIXELS_PER_FRAME] as const);
  record(`${view}: median frame`, quantile(times, 0.5));
  record(`${view}: 95th percentile frame`, quantile(times, 0.95));
}

async function measure(link: string) {
  const browser = await launch();
  try {
    const login = await browser.newPage();
    await login.goto(link);
    await login.getByRole("heading", { name: "Overview" }).waitFor();
    const storageState = await login.context().storageState();
    await login.close();
    for (let round = 0; round < ROUNDS; round++) {
      const page = await browser.newPage({ storageState, viewport: { width: 1440, height: 900 } });
      await page.addInitScript(markUsable, [SERVICES, TASKS.toLocaleString("en")] as const);
      await page.goto(new URL("/ui/", link).href, { waitUntil: "commit" });
      const usable = await page.waitForFunction(() => (window as { usableAt?: number }).usableAt);
      record(USABLE, (await usable.jsonValue()) ?? NaN);
      await measureScrolling(page, `Scrolling ${SERVICES} services`);
      await page.click('nav a[href="/ui/tasks"]');
      await page.waitForSelector(`table[aria-rowcount="${TASKS + 1}"]`);
      await measureScrolling(page, `Scrolling ${TASKS} tasks`);
      await page.close();
    }
  } finally {
    await browser.close();
  }
}

async function firstLink(output: NodeJS.ReadableStream): Promise<string> {
  for await (const line of createInterface(output)) {
    const link = /http:\/\/\S+/.exec(line)?.[0];
    if (link) return link;
  }
  throw new Error("`swarm ui` printed no link");
}

swarm("dev", "up", ...cluster, "--nodes", "1");
// Also after an error or Ctrl-C.
process.on("exit", () => swarm("dev", "down", ...cluster));
process.on("SIGINT", () => process.exit(130));
const { Socket } = JSON.parse(swarm("dev", "ls", ...cluster, "--format", "json")) as { Socket: string };
await fill(Socket);
const ui = spawn(binary, ["-H", `unix://${Socket}`, "ui", "--no-open"], { stdio: ["ignore", "pipe", "inherit"] });
try {
  await measure(await firstLink(ui.stdout));
} finally {
  ui.kill();
}

console.log(`| Measurement | Median of ${ROUNDS} (range) |\n|---|---|`);
for (const [name, values] of results) {
  const [median, low, high] = [0.5, 0, 1].map((q) => quantile(values, q).toFixed(name === USABLE ? 0 : 1));
  console.log(`| ${name} | ${String(median)} ms (${String(low)}–${String(high)}) |`);
}
if (!(quantile(results.get(USABLE) ?? [], 0.5) <= USABLE_TARGET_MS)) {
  console.error(`The overview was not usable within ${USABLE_TARGET_MS} ms.`);
  process.exitCode = 1;
}
