// Every page fits a phone, a small laptop and a large screen. With SCREENSHOTS=DIRECTORY, pictures of them are kept.
import assert from "node:assert/strict";
import { join } from "node:path";
import { host } from "./cluster.ts";
import type { Tab } from "./tab.ts";

const WIDTHS = [375, 1152, 1600];
const HEIGHT = 900;

/** The text of elements that reach beyond the right edge of the window, unless they are in a box that scrolls sideways. */
function findOverflow(): string[] {
  const scrolls = (element: Element | null): boolean =>
    element !== null &&
    element.tagName !== "MAIN" &&
    (["auto", "scroll"].includes(getComputedStyle(element).overflowX) || scrolls(element.parentElement));
  return [...document.querySelectorAll("main :is(a, button, h1, h2, input, select, .badge), dialog[open] button")]
    .filter((element) => element.getBoundingClientRect().left > innerWidth || isCut(element))
    .filter((element) => !scrolls(element))
    .map((element) => element.textContent);

  function isCut(element: Element): boolean {
    const isInline = getComputedStyle(element).display === "inline";
    return !isInline && element.getBoundingClientRect().right > innerWidth + 1;
  }
}

/** Checks what the tab shows now at each width. */
export async function photograph(tab: Tab, name: string) {
  const { page } = tab;
  const size = page.viewportSize();
  assert(size);
  const directory = process.env.SCREENSHOTS;
  for (const width of WIDTHS) {
    await page.setViewportSize({ width, height: HEIGHT });
    await page.evaluate(() => new Promise((drawn) => requestAnimationFrame(() => requestAnimationFrame(drawn))));
    if (directory) await save(tab, join(directory, `${name}-${width}`));
    assert.deepEqual(await page.evaluate(findOverflow), [], `cut off on ${name} at ${width} px`);
  }
  await page.setViewportSize(size);
}

async function save({ page }: Tab, stem: string) {
  await page.evaluate(() => scrollTo(0, 0));
  for (const colorScheme of ["dark", "light"] as const) {
    await page.emulateMedia({ colorScheme });
    await page.screenshot({ path: `${stem}-${colorScheme}.png`, fullPage: true });
  }
}

/** Photographs each tab of the page that is open. */
export async function photographSections(tab: Tab, name: string) {
  for (const section of await tab.get("navigation", "Sections").getByRole("link").all()) {
    await section.click();
    await section.and(tab.page.locator("[aria-current=page]")).waitFor();
    await tab.count(tab.get("status", "Loading"), 0);
    await photograph(tab, `${name}-${(await section.innerText()).toLowerCase()}`);
  }
}

export async function photographEveryPage(tab: Tab, stack: string, service: string) {
  const visit = async (name: string, section: string, ...links: string[]) => {
    await tab.go(section, ...links);
    await tab.count(tab.get("status", "Loading"), 0);
    await photograph(tab, name);
  };
  for (const link of await tab.get("navigation", "Main").getByRole("link").all()) {
    // A count may follow the label.
    const label = (await link.innerText()).replace(/\s*\d+$/, "");
    await visit(label.toLowerCase(), label);
  }
  await tab.search("Problems", "Problems");
  await photograph(tab, "problems");
  await visit("deploy", "Stacks", stack, "Deploy");
  await visit("network", "Networks", `${stack}_default`);
  await tab.search(host(1).address, host(1).name);
  await tab.count(tab.get("status", "Loading"), 0);
  await photograph(tab, "node");
  await tab.go("Stacks", stack);
  await photographSections(tab, "stack");
  await tab.go("Services", service);
  await photographSections(tab, "service");
  await tab.search(`${service}.1`, `${service}.1`);
  await photographSections(tab, "task");
}
