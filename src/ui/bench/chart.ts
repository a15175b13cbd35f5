// Prints the milliseconds that the charts of the stack "bench" take in each round, for tests/bench/history.py.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { launch } from "./browser.ts";

const ROUNDS = 5;

/** Runs in the page. The time from choosing the period until its charts have been painted. */
async function choose(period: string): Promise<number> {
  const select = document.querySelector<HTMLSelectElement>("select[aria-label=Period]");
  if (!select) throw new Error("the page has no period to choose");
  const totals = () => document.querySelector("[aria-label=Totals]")?.textContent;
  const frame = () => new Promise(requestAnimationFrame);
  const before = totals();
  const start = performance.now();
  select.value = period;
  select.dispatchEvent(new Event("change", { bubbles: true }));
  while ([before, undefined].includes(totals()) || !document.querySelector(".plot canvas")) await frame();
  await frame();
  return performance.now() - start;
}

const [binary, socket, period] = process.argv.slice(2);
if (!binary || !socket || !period) throw new Error("usage: node bench/chart.ts BINARY SOCKET PERIOD");
const ui = spawn(binary, ["-H", socket, "ui", "--no-open"], { stdio: ["ignore", "pipe", "ignore"] });
const browser = await launch();
try {
  const [link] = (await once(createInterface(ui.stdout), "line")) as [string];
  const page = await browser.newPage({ viewport: { width: 1440, height: 900 } });
  await page.goto(link);
  await page.getByText("Live", { exact: true }).waitFor();
  const times = [];
  for (let round = 0; round < ROUNDS; round++) {
    await page.goto(new URL("/ui/stacks/bench/charts", link).href);
    await page.locator(".plot canvas").first().waitFor();
    times.push(await page.evaluate(choose, period));
  }
  console.log(JSON.stringify(times));
} finally {
  ui.kill();
  await browser.close();
}
