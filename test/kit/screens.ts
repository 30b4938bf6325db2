/**
 * Shows the same web page on a phone, a tablet and a desktop. If `DRUMLINE_TEST_SCREENSHOTS` names a directory,
 * `assertReadable` saves a picture of each screen there.
 */
import assert from "node:assert/strict";
import { join } from "node:path";
import type { Browser, Page } from "playwright-core";
import { openBrowser } from "./browser.js";

const WIDTHS = [390, 768, 1_440];
const HEIGHT = 700;
/** Only ends a wait that hangs. */
const LIMIT_MS = 120_000;
const HOST_ID = /[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}/;
/** The text and the tooltips of the page. The page of a host shows its id on purpose, as code. */
const SHOWN_TEXT = `[
  document.body.innerText.replace(document.querySelector("dd code")?.innerText, ""),
  ...[...document.querySelectorAll("[title]")].map((element) => element.title),
].join("\\n")`;

export class Screens {
  readonly #browser: Browser;
  readonly #pages: Page[] = [];
  readonly #errors: string[] = [];

  private constructor(browser: Browser) {
    this.#browser = browser;
  }

  static async open(): Promise<Screens> {
    const screens = new Screens(await openBrowser());
    for (const width of WIDTHS) {
      const page = await screens.#browser.newPage({ viewport: { width, height: HEIGHT } });
      page.setDefaultTimeout(LIMIT_MS);
      page.on("pageerror", (error) => screens.#errors.push(String(error)));
      screens.#pages.push(page);
    }
    return screens;
  }

  /** Runs the steps on all screens at the same time. */
  async each(steps: (page: Page, width: number) => Promise<unknown>): Promise<void> {
    await Promise.all(this.#pages.map((page, at) => steps(page, WIDTHS[at] ?? 0)));
  }

  /** Opens the URL, and waits for its heading. */
  async show(url: string, heading: string): Promise<void> {
    await this.each(async (page) => {
      await page.goto(url);
      await page.getByRole("heading", { level: 1, name: heading }).waitFor();
    });
  }

  /** Fails if a page is wider than its screen, shows a raw host id or a missing value, or has had a script error. */
  async assertReadable(name: string): Promise<void> {
    const directory = process.env["DRUMLINE_TEST_SCREENSHOTS"];
    await this.each(async (page, width) => {
      const file = `${name.replace(/\W+/g, "-").slice(0, 40)}-${width}.png`;
      if (directory !== undefined) await page.screenshot({ path: join(directory, file), fullPage: true });
      assert.equal(await page.evaluate("document.documentElement.scrollWidth"), width, `the width of "${name}"`);
      const text = String(await page.evaluate(SHOWN_TEXT));
      assert.doesNotMatch(text, HOST_ID);
      assert.doesNotMatch(text, /\bundefined\b|\bNaN\b|\[object/);
    });
    assert.deepEqual(this.#errors, []);
  }

  async close(): Promise<void> {
    await this.#browser.close();
  }
}
