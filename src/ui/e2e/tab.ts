// A browser tab that fails the test on a console error, an exception, a CSP violation or a serious axe-core finding.
import axe from "axe-core";
import assert from "node:assert/strict";
import type { Browser, Locator, Page } from "playwright-core";
import { TIMEOUT_MS } from "./cluster.ts";

type Role = Parameters<Page["getByRole"]>[0];

export class Tab {
  private readonly errors: string[] = [];
  /** The errors that a fault explains. Chromium logs every failed request as one. */
  expected: RegExp | undefined;

  readonly page: Page;

  private constructor(page: Page) {
    this.page = page;
    page.setDefaultTimeout(TIMEOUT_MS);
    page.on("pageerror", (error) => this.errors.push(error.stack ?? error.message));
    page.on("dialog", (dialog) => {
      this.errors.push(`a script opened a dialog: ${dialog.message()}`);
      void dialog.dismiss();
    });
    page.on("console", (message) => {
      if (message.type() !== "error" || this.expected?.test(message.text())) return;
      // That is how the API says that a stack has no backup, or no history.
      if (message.text().includes("404") && /\/(snapshots$|report\?)/.test(message.location().url)) return;
      this.errors.push(`${message.text()} (${message.location().url})`);
    });
  }

  /** Each tab has its own cookies and storage. */
  static async open(browser: Browser, colorScheme: "light" | "dark") {
    // The browser does not know the cluster's CA. Without animations, axe-core sees the final colours.
    const page = await browser.newPage({ colorScheme, ignoreHTTPSErrors: true, reducedMotion: "reduce" });
    await page.addInitScript(() => {
      addEventListener("securitypolicyviolation", (event) => {
        console.error(`CSP violation: ${event.violatedDirective} ${event.blockedURI} ${event.sample}`);
      });
    });
    await page.addInitScript(axe.source);
    return new Tab(page);
  }

  get(role: Role, name: string | RegExp, within: Page | Locator = this.page): Locator {
    return within.getByRole(role, { name, exact: true });
  }

  rows(table: string, text: string | RegExp): Locator {
    return this.get("table", table).getByRole("row").filter({ hasText: text });
  }

  /** Waits until there are exactly `count` matches. */
  async count(matches: Locator, count: number) {
    if (count > 0) await matches.nth(count - 1).waitFor();
    await matches.nth(count).waitFor({ state: "detached" });
  }

  /** Follows a link of the sidebar, and then links of the views. */
  async go(section: string, ...links: string[]) {
    await this.get("link", section, this.get("navigation", "Main")).click();
    await this.heading(section);
    for (const link of links) await this.get("link", link, this.page.getByRole("main")).first().click();
  }

  /** Opens the first hit of the search, which must be the page `title`. */
  async search(query: string, title: string) {
    await this.page.keyboard.press("Control+k");
    await this.get("combobox", "Search").fill(query);
    await this.page.keyboard.press("Enter");
    await this.heading(title);
  }

  async heading(name: string) {
    await this.page.getByRole("heading", { name, exact: true, level: 1 }).waitFor();
  }

  async connection(state: string) {
    await this.get("status", "Connection").getByText(state, { exact: true }).waitFor();
  }

  /** Presses an action's button, checks that its dialog shows `command`, and confirms. */
  async act(action: string, command: string, fill?: (dialog: Locator) => Promise<void>, within?: Locator) {
    await this.get("button", action, within).click();
    const dialog = this.page.getByRole("dialog");
    await fill?.(dialog);
    await dialog.getByText(command).waitFor();
    await this.check();
    await this.get("button", action, dialog).click();
    await dialog.waitFor({ state: "detached" });
  }

  /** Fails if the page has had an error, or if axe-core finds something serious in what it shows now. */
  async check() {
    await this.count(this.get("status", "Loading"), 0);
    const findings = await this.page.evaluate(async () => {
      const { violations } = await (window as unknown as { axe: typeof axe }).axe.run({
        resultTypes: ["violations"],
        preload: false,
      });
      return violations
        .filter(({ impact }) => impact === "serious" || impact === "critical")
        .flatMap(({ id, nodes }) => nodes.map((node) => `${id}: ${node.html}: ${node.failureSummary ?? ""}`));
    });
    assert.deepEqual([...this.errors, ...findings], [], `at ${this.page.url()}`);
  }

  async describe(): Promise<string> {
    return [this.page.url(), ...this.errors, await this.page.locator("body").ariaSnapshot()].join("\n");
  }
}

/** Runs one step of a test, and prints the page if it fails. */
export async function step(name: string, tab: Tab, run: (tab: Tab) => Promise<void>) {
  const started = Date.now();
  try {
    await run(tab);
  } catch (error) {
    console.error(`FAILED: ${name}\n${await tab.describe()}`);
    throw error;
  }
  console.log(`ok: ${name} (${Date.now() - started} ms)`);
}
