/**
 * The dashboard as users see it: served by the HTTP server of a process and shown in a real browser. The deployment is
 * simulated; it has hosts that are down, and names that contain markup.
 */
import assert from "node:assert/strict";
import { after, afterEach, before, describe, it } from "node:test";
import type { Browser, Page } from "playwright-core";
import { startHttpServer } from "../../deploy/server/http-server.js";
import { answerDashboardQuery } from "../../master/api/dashboard/dashboard-queries.js";
import { createDashboardHandler, type MasterDashboardAddress } from "../../master/dashboard/index.js";
import type { ReportStore } from "../../master/detect/index.js";
import type { HttpServer } from "../../shared/access/index.js";
import { createRealEnv } from "../../shared/env/real-env.js";
import { TimeSlicer } from "../../shared/scheduling/time-slicer.js";
import { bigDeployment, hostIdOf } from "../kit/big-deployment.js";
import { openBrowser, skipWithoutChromium } from "../kit/browser.js";
import { HANG_MS } from "../kit/wait.js";

const MASTERS = [{ replicaId: 1, raftAddress: "m:1", apiAddress: "m:2", isLeader: true, reachable: true }];
const ABOUT = { deploymentId: 7, masterId: 1, masters: MASTERS, downAfterMs: 10_000 };
const MARKUP = `<img src=x onerror="document.title='broken into'">`;
const LIMIT = { timeout: HANG_MS };

describe("dashboard in a browser", { skip: skipWithoutChromium() }, () => {
  const env = createRealEnv();
  const small = bigDeployment({ hosts: 9, shards: 30, silent: 1, zones: 3 });
  const { history } = small.view.reports as ReportStore;
  for (let step = 0; step < 120; step++) {
    for (const { hostId, load } of small.view.reports.all()) {
      const isAway = hostId === hostIdOf(3) && step > 50 && step < 60;
      if (!isAway) history.note(hostId, { ...load, writesPerSecond: step, writeMicros: 2_500 }, step * 30_000);
    }
  }
  let server: HttpServer;
  let browser: Browser;
  let page: Page;
  /** Script errors and violations of the security policy that the browser reports. */
  const complaints: string[] = [];
  let down = false;
  let head = {};
  let shown = small;

  before(async () => {
    const ask = async (question: string): Promise<string> => {
      if (down) throw new Error("no master");
      const answer = JSON.parse(
        await answerDashboardQuery({ ...shown, slicer: new TimeSlicer(env, 500), about: ABOUT }, question),
      );
      const json = JSON.stringify({ ...answer, head: { ...answer.head, ...head } });
      return json.replaceAll("name-7", JSON.stringify(MARKUP).slice(1, -1));
    };
    const pages = createDashboardHandler({ env, ask });
    const probes = { registry: { scrape: async () => "" }, notReady: () => "", onScrape: () => {} };
    server = await startHttpServer({ address: "127.0.0.1:0", pages, ...probes });
    browser = await openBrowser();
    page = await browser.newPage({ viewport: { width: 390, height: 800 } });
    page.setDefaultTimeout(LIMIT.timeout);
    page.on("console", (message) => message.type() === "error" && complaints.push(message.text()));
    page.on("pageerror", (error) => complaints.push(String(error)));
  });

  after(async () => {
    await browser?.close();
    await server?.close();
  });

  afterEach(() => {
    shown = small;
  });

  const show = async (hash: string, words: string): Promise<void> => {
    await page.goto(`http://${server.address}/#/${hash}`);
    await page.getByRole("heading", { level: 1, name: words }).waitFor();
  };

  it("shows problems first, and each host and shard", async () => {
    await show("", "unavailable");
    assert.equal(await page.locator("a.host").count(), 9);
    assert.equal(await page.locator("a.host.bad").count(), 1);
    assert.equal(await page.locator("a.shard").count(), 30);
    assert.match(await page.locator(".verdict").innerText(), /320 writes per second/);
    assert.match(await page.locator("a.host.bad").innerText(), /host-0:7500\s[\s\S]*down/);
  });

  it("shows the masters' reason separately from the other text", async (t) => {
    head = { mode: "warming", reason: "new leader, waiting for reports" };
    t.after(() => {
      head = {};
    });
    await show("", "unavailable");
    // The server caches each answer for half a second, so the reason may appear only with the page's next refresh.
    await page.locator(".verdict", { hasText: "Masters" }).waitFor();
    assert.match(await page.locator(".verdict").innerText(), /per second\. Masters: new leader, waiting for reports$/);
  });

  it("every page fits a phone and has no errors", async () => {
    const pages = {
      hosts: "Hosts",
      shards: "Shards",
      load: "Load",
      operations: "Operations",
      events: "Events",
      masters: "Masters",
      "shard/1": "Shard 1",
    };
    for (const [hash, words] of Object.entries({
      ...pages,
      [`host/${hostIdOf(0)}`]: "host-0:7500",
      "": "unavailable",
    })) {
      await show(hash, words);
      const tooWide = await page.evaluate("document.documentElement.scrollWidth - innerWidth");
      assert.ok(Number(tooWide) <= 0, `${hash}: ${tooWide} pixels too wide`);
    }
    assert.deepEqual(complaints, []);
  });

  it("draws the last hour, shows the value under the pointer, and leaves a gap where a host was silent", async () => {
    await show("load", "Load");
    const writes = page.locator("figure", { hasText: "Writes per second" });
    assert.equal(await writes.locator(".reading").innerText(), "1,071");
    const box = await writes.locator("svg").boundingBox();
    assert.ok(box !== null);
    await page.mouse.move(box.x + box.width / 2, box.y + 10);
    assert.match(await writes.locator(".reading").innerText(), /^30 min ago: (472|540)$/);
    const parts = async (address: string): Promise<number> => {
      const row = page.getByRole("row").filter({ hasText: address });
      const drawn = await row.locator("path.line").first().getAttribute("d");
      return (drawn?.split("M").length ?? 0) - 1;
    };
    assert.deepEqual([await parts("host-2:7500"), await parts("host-3:7500")], [1, 2]);
  });

  it("lists hot and large shards first on demand", async () => {
    for (const [order, first] of [
      ["most writes", "shard 23"],
      ["largest", "shard 6"],
    ] as const) {
      await show("shards", "Shards");
      await page.getByLabel("Sort by").selectOption({ label: order });
      await page.locator("tbody tr").first().filter({ hasText: first }).waitFor();
    }
  });

  it("keeps a choice that is made while the page refreshes", async () => {
    await show("shards?sort=writes", "Shards");
    // A refresh cancels its timer, and resets fields that do not have the focus.
    await page.evaluate(`{
      const field = document.querySelector("[data-param=sort]");
      field.value = "reads";
      field.dispatchEvent(new Event("input", { bubbles: true }));
      field.value = "writes";
      dispatchEvent(new Event("hashchange"));
    }`);
    await page.waitForURL(/#\/shards\?sort=reads$/);
  });

  it("names are shown as text, whatever they contain", async () => {
    await show("shard/7", "Shard 7");
    assert.ok((await page.locator("h1").innerText()).includes(MARKUP));
    assert.equal(await page.locator("main img").count(), 0);
    assert.match(await page.title(), /^Shard 7/);
  });

  it("works with the keyboard, and keeps typed text during updates", async () => {
    await show("shards", "Shards");
    await page.getByRole("searchbox").focus();
    await page.keyboard.type("name-12");
    await page.locator("tbody tr").nth(1).waitFor({ state: "detached" });
    assert.equal(await page.getByRole("searchbox").inputValue(), "name-12");
    assert.equal(await page.evaluate("document.activeElement.type"), "search");
    await page.getByRole("link", { name: "shard 12" }).focus();
    await page.keyboard.press("Enter");
    await page.getByRole("heading", { level: 1, name: "Shard 12" }).waitFor();
  });

  it("finds a shard by its name, and nothing for a long search or after the last page", async () => {
    await show("shard/name-12", "Shard 12");
    await show(`shards?search=${"あ".repeat(150)}`, "Shards");
    await page.getByText("No matches.").waitFor();
    await show("shards?after=500", "Shards");
    await page.getByText("30 in total").waitFor();
    await page.getByRole("link", { name: "Back" }).click();
    await page.getByRole("link", { name: "shard 1 name-1", exact: true }).waitFor();
  });

  it("reaches all events, and links each shard of an outage", async () => {
    const shards = Array.from({ length: 9 }, (_, i) => ({
      shardId: i + 1,
      beganAtMs: 1,
      endedAtMs: 2,
      isUpperBound: false,
    }));
    const events = Array.from({ length: 400 }, (_, i) => ({
      ...{
        sequence: i + 1,
        atMs: small.view.wallClockMs,
        severity: "info",
        kind: "note",
        subject: "",
        text: `note ${i}.`,
      },
      ...(i === 399 && { outages: { shards, hostIds: [] } }),
    }));
    shown = { ...small, view: { ...small.view, db: { ...small.view.db, events: events as never } } };
    await show("events", "Events");
    await page.getByText("9 shards", { exact: true }).click();
    assert.equal(await page.locator(".events details a:visible").count(), 9);
    await page.getByRole("link", { name: "Older" }).click();
    await page.getByText("note 0.").waitFor();
    assert.equal(await page.locator(".events li").count(), 100);
    await page.getByText("The masters keep no older events.").waitFor();
  });

  it("warns of a disk and a heap that are nearly full, and compares the hosts' heaps", async () => {
    const disk = { diskUsedBytes: 97e9, diskFreeBytes: 3e9, diskSizeBytes: 100e9 };
    const lastLoad = { ...disk, heapLiveBytes: 19e8, heapDataBytes: 18e8, heapLimitBytes: 2e9 };
    shown = bigDeployment({ hosts: 3, shards: 3, silent: 0, zones: 1, lastLoad });
    await show("", "but disk space is short");
    for (const title of ["Disks", "Memory"])
      await page.locator(".notes", { hasText: title }).getByRole("link", { name: "host-2:7500" }).first().waitFor();
    await show("hosts", "Hosts");
    await page.locator("[data-label=Heap]", { hasText: /95\s% of\s2.0\sGB/ }).waitFor();
  });

  it("keeps the list when the user searches while no master replies", async (t) => {
    await show("shards", "Shards");
    await page.getByText("30 in total").waitFor();
    down = true;
    t.after(() => {
      down = false;
    });
    await page.getByRole("searchbox").fill("name-21");
    await page.getByText("The masters do not answer").waitFor();
    await page.waitForURL(/search=name-21/);
    await page.waitForResponse(/search=name-21/);
    assert.equal(await page.locator("tbody tr").count(), 30);
    assert.equal(await page.getByRole("searchbox").inputValue(), "name-21");
  });

  it("counts down to the replacement of a silent host", async () => {
    const silent = bigDeployment({ hosts: 5, shards: 4, silent: 1, zones: 1, silentForMs: 3_500 });
    const ask = (question: string): Promise<string> =>
      answerDashboardQuery({ ...silent, slicer: new TimeSlicer(env, 500), about: ABOUT }, question);
    const probes = { registry: { scrape: async () => "" }, notReady: () => "", onScrape: () => {} };
    const other = await startHttpServer({
      address: "127.0.0.1:0",
      pages: createDashboardHandler({ env, ask }),
      ...probes,
    });
    try {
      await page.goto(`http://${other.address}/`);
      const words =
        "host-0:7500 (00000000) is not reporting: replacing its 2 replicas is due in 6 s, unless it returns.";
      await page.getByText(words).waitFor();
    } finally {
      await other.close();
    }
  });

  it("continues with another master when its own is unreachable", async () => {
    const others: HttpServer[] = [];
    const masters = (): MasterDashboardAddress[] =>
      others.map(({ address }, i) => ({ raftAddress: `m:${i + 1}`, origin: `http://${address}` }));
    const ask = (question: string): Promise<string> =>
      answerDashboardQuery({ ...small, slicer: new TimeSlicer(env, 500), about: ABOUT }, question);
    const probes = { registry: { scrape: async () => "" }, notReady: () => "", onScrape: () => {} };
    for (const _ of [1, 2, 3]) {
      const pages = createDashboardHandler({ env, ask, masters });
      others.push(await startHttpServer({ address: "127.0.0.1:0", pages, ...probes }));
    }
    try {
      const [own, gone, alive] = others;
      await page.goto(`http://${own?.address}/#/masters`);
      const link = page.getByRole("cell").getByRole("link", { name: "m:1" });
      assert.equal(await link.getAttribute("href"), `http://${own?.address}/`);
      await page.goto(`http://${own?.address}/#/shards?search=name-12`);
      await page.getByRole("link", { name: "shard 12" }).waitFor();
      await gone?.close();
      await own?.close();
      await page.waitForURL(`http://${alive?.address}/#/shards?search=name-12`);
      await page.getByRole("link", { name: "shard 12" }).waitFor();
      await alive?.close();
      await page.getByText("No master can be reached from this browser").waitFor();
      const links = await page.locator(".banner a").allInnerTexts();
      assert.deepEqual(links, ["m:1", "m:2"]);
    } finally {
      for (const other of others) await other.close();
    }
  });

  it("reports that no master replies, and continues automatically", async () => {
    await show("", "unavailable");
    down = true;
    await page.getByText("The masters do not answer").waitFor();
    assert.equal(await page.locator("a.host").count(), 9, "what was known stays");
    down = false;
    await page.getByText("The masters do not answer").waitFor({ state: "detached" });
  });
});
