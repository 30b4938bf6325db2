/** Layout and navigation of the dashboard on a phone, a tablet and a desktop. The deployments are simulated. */
import assert from "node:assert/strict";
import { after, before, describe, it, type TestContext } from "node:test";
import type { Page } from "playwright-core";
import { startHttpServer } from "../../deploy/server/http-server.js";
import { answerDashboardQuery } from "../../master/api/dashboard/dashboard-queries.js";
import { createDashboardHandler } from "../../master/dashboard/index.js";
import { createRealEnv } from "../../shared/env/real-env.js";
import { TimeSlicer } from "../../shared/scheduling/time-slicer.js";
import { STATE_LEVELS } from "../../shared/text/state-levels.js";
import { type BigOptions, bigDeployment, hostIdOf } from "../kit/big-deployment.js";
import { skipWithoutChromium } from "../kit/browser.js";
import { Screens } from "../kit/screens.js";

const MASTERS = [{ replicaId: 1, raftAddress: "m:1", apiAddress: "m:2", isLeader: true, reachable: true }];
const ABOUT = { deploymentId: 7, masterId: 1, masters: MASTERS, downAfterMs: 10_000 };
const SIZE = { hosts: 9, shards: 160, silent: 1, zones: 3 };

/** Adds a pill for each level to the page, and returns their contrast ratios as WCAG defines them. */
const PILL_CONTRASTS = `(async () => {
  const { pill } = await import("/parts.js");
  const canvas = new OffscreenCanvas(1, 1).getContext("2d", { willReadFrequently: true });
  const luminance = (colour) => {
    canvas.fillStyle = colour;
    canvas.fillRect(0, 0, 1, 1);
    const linear = (value) => (value <= 0.04045 ? value / 12.92 : ((value + 0.055) / 1.055) ** 2.4);
    const [red, green, blue] = [...canvas.getImageData(0, 0, 1, 1).data].map((byte) => linear(byte / 255));
    return 0.2126 * red + 0.7152 * green + 0.0722 * blue + 0.05;
  };
  return ${JSON.stringify([...new Set(Object.values(STATE_LEVELS))])}.map((level) => {
    const { color, backgroundColor } = getComputedStyle(document.body.appendChild(pill(level, level)));
    const [text, ground] = [luminance(color), luminance(backgroundColor)];
    return Math.max(text, ground) / Math.min(text, ground);
  });
})()`;

describe("the dashboard on three screens", { skip: skipWithoutChromium() }, () => {
  let screens: Screens;

  before(async () => {
    screens = await Screens.open();
  });
  after(() => screens?.close());

  /** Serves a deployment, and returns the beginning of its pages' URLs. `edit` changes the JSON of each answer. */
  async function serve(t: TestContext, size: BigOptions, edit = (json: string): string => json): Promise<string> {
    const env = createRealEnv();
    const context = { ...bigDeployment(size), slicer: new TimeSlicer(env, 500), about: ABOUT };
    const ask = async (question: string): Promise<string> => edit(await answerDashboardQuery(context, question));
    const probes = { registry: { scrape: async () => "" }, notReady: () => "", onScrape: () => {} };
    const pages = createDashboardHandler({ env, ask });
    const server = await startHttpServer({ address: "127.0.0.1:0", pages, ...probes });
    t.after(() => server.close());
    return `http://${server.address}/#/`;
  }

  const heading = (page: Page, name: string): Promise<void> => page.getByRole("heading", { level: 1, name }).waitFor();

  for (const length of [0, 43, 128]) {
    it(`every page fits with ${length === 0 ? "short names" : `names and labels of ${length} characters`}`, async (t) => {
      const lengthen = (json: string): string =>
        json.replace(/(?<=")(name-[17]|zone-1|machine-1|host-[01]:7500|kv)(?=")/g, (name) => name.padEnd(length, "W"));
      const url = await serve(t, { ...SIZE, shards: 12 }, lengthen);
      for (const [path, title] of Object.entries({
        "": "unavailable",
        hosts: "Hosts",
        [`host/${hostIdOf(1)}`]: "host-1:7500",
        shards: "Shards",
        "shard/1": "Shard 1",
        keyspaces: "Objects",
        load: "Load",
        operations: "Operations",
        events: "Events",
        masters: "Masters",
      })) {
        await screens.show(url + path, title);
        await screens.assertReadable(`${length} ${path}`);
      }
    });
  }

  it("a large outage names the hosts, and marks the reasons that it shortens", async (t) => {
    const url = await serve(t, { hosts: 60, shards: 60, silent: 40, zones: 3 });
    await screens.show(url, "unavailable");
    await screens.assertReadable("large outage");
    await screens.show(`${url}shards?state=unavailable`, "Shards");
    await screens.assertReadable("shards in a large outage");
    await screens.each((page) => page.locator("[data-label=Details]", { hasText: /…$/ }).first().waitFor());
  });

  it("a reserved host says for what", async (t) => {
    const label = "pool=big".padEnd(128, "W");
    await screens.show(
      await serve(t, SIZE, (json) => json.replace('"reserved":""', `"reserved":"${label}"`)),
      "shards",
    );
    await screens.each((page) => page.locator(".host", { hasText: `reserved for ${label}` }).waitFor());
    await screens.assertReadable("reserved");
  });

  it("the header says how the masters are, and links to their page", async (t) => {
    await screens.show(await serve(t, SIZE), "unavailable");
    await screens.each(async (page) => {
      await page.getByRole("link", { name: "master 1 leads, 1 of 1 reachable" }).click();
      await heading(page, "Masters");
      assert.ok(await page.getByRole("navigation").getByRole("link", { name: "Masters" }).isVisible());
    });
  });

  it("a new page begins at its top, and the browser's Back returns to the old position", async (t) => {
    await screens.show(`${await serve(t, SIZE)}shards`, "Shards");
    await screens.each(async (page) => {
      // The page of a host is long, so the browser does not have to scroll up.
      const link = page.locator("tbody tr").nth(48).getByRole("link", { name: "host-3:7500" }).first();
      await link.scrollIntoViewIfNeeded();
      const position = Number(await page.evaluate("scrollY"));
      assert.ok(position > 0);
      await link.click();
      await heading(page, "host-3:7500");
      assert.equal(await page.evaluate("scrollY"), 0);
      await page.goBack();
      await heading(page, "Shards");
      assert.equal(await page.evaluate("scrollY"), position);
      await page.getByRole("link", { name: "shard 46" }).click();
      await heading(page, "Shard 46");
      assert.equal(await page.evaluate("scrollY"), 0);
    });
  });

  it("Skip to content stays on the page", async (t) => {
    const url = `${await serve(t, SIZE)}hosts`;
    await screens.show(url, "Hosts");
    await screens.each(async (page) => {
      await page.getByRole("link", { name: "Skip to content" }).press("Enter");
      assert.deepEqual([page.url(), await page.evaluate("document.activeElement.id")], [url, "main"]);
    });
  });

  it("a search ignores spaces, understands 'shard 19', and does not outlive its page", async (t) => {
    await screens.show(`${await serve(t, SIZE)}shards`, "Shards");
    await screens.each(async (page) => {
      for (const [search, found] of Object.entries({ "name-27 ": "shard 27", "shard 19": "shard 19" })) {
        await page.getByRole("searchbox").fill(search);
        await page.locator("tbody tr:only-child", { hasText: found }).waitFor();
      }
      await page.getByRole("navigation").getByRole("link", { name: "Shards" }).click();
      await page.getByText("1 to 50 of 160").waitFor();
      assert.equal(await page.getByRole("searchbox").inputValue(), "");
    });
  });

  it("Back goes back by one page", async (t) => {
    await screens.show(`${await serve(t, SIZE)}shards`, "Shards");
    await screens.each(async (page) => {
      for (const [name, first] of [
        ["Next", 51],
        ["Next", 101],
        ["Back", 51],
        ["Back", 1],
      ] as const) {
        await page.getByRole("link", { name, exact: true }).click();
        await page.getByText(`${first} to ${first + 49} of 160`, { exact: true }).waitFor();
      }
    });
  });

  it("a malformed address is not found", async (t) => {
    const url = await serve(t, SIZE);
    for (const path of ["shard/%", "host/%E0%A4%A", "constructor"]) {
      await screens.show(`${url}events`, "Events");
      await screens.show(url + path, "Not found");
      await screens.assertReadable("not found");
    }
  });

  it("pills have a contrast of at least 4.5, in light and in dark", async (t) => {
    await screens.show(await serve(t, SIZE), "unavailable");
    await screens.each(async (page) => {
      for (const colorScheme of ["dark", "light"] as const) {
        await page.emulateMedia({ colorScheme });
        const ratios: number[] = await page.evaluate(PILL_CONTRASTS);
        assert.ok(Math.min(...ratios) >= 4.5, `${colorScheme}: ${ratios}`);
      }
    });
  });
});
