/**
 * Takes a deployment of real processes through its states, from empty to dead. In each state, the dashboard must give the
 * verdict of `drumline status` on a phone, a tablet and a desktop. Each step begins where the previous one has ended.
 */
import assert from "node:assert/strict";
import { statfs } from "node:fs/promises";
import { after, before, describe, it } from "node:test";
import type { Page } from "playwright-core";
import { showStatus } from "../../deploy/cli/admin/show.js";
import { Output } from "../../deploy/cli/common/output.js";
import { CREATE_SHARDS_TIMEOUT_MS, LocalCluster, type LocalClusterNode } from "../../deploy/cli/local/local-cluster.js";
import type { StateLevel } from "../../shared/text/state-levels.js";
import { skipWithoutChromium } from "../kit/browser.js";
import { MAIN, tempDir } from "../kit/end-to-end.js";
import { Screens } from "../kit/screens.js";
import { eventually, insist } from "../kit/wait.js";
import { closedBalanceWindow } from "./kit-cluster.js";

const SHARDS = 8;
const STATE_LIMIT_MS = 60_000;

class Printed extends Output {
  text = "";

  override line(text: string): void {
    this.text += `${text}\n`;
  }
}

describe("the dashboard and status in every state", { skip: skipWithoutChromium() }, () => {
  let cluster: LocalCluster;
  let screens: Screens;

  before(async () => {
    const directory = await tempDir();
    cluster = new LocalCluster({ directory, downAfterMs: 4_000, program: MAIN, masterFlags: closedBalanceWindow() });
    await cluster.startBroker();
    await cluster.startMasters(3);
    await cluster.startHosts(4);
    screens = await Screens.open();
    await screens.each((page) => page.goto(cluster.dashboard));
  });

  after(async () => {
    await screens?.close();
    cluster?.kill();
    await cluster?.stop();
  });

  let hasFailed = false;

  function step(name: string, run: () => Promise<void>): void {
    it(name, async (t) => {
      if (hasFailed) return t.skip("an earlier step has failed");
      hasFailed = true;
      await run();
      hasFailed = false;
    });
  }

  /** Waits until `status` gives the expected verdict, and the headline and the tab of each screen give exactly the same. */
  async function agree(level: StateLevel, expected: RegExp): Promise<void> {
    const compare = async (): Promise<string> => {
      const output = new Printed(false);
      await showStatus(output, cluster.control);
      const [, text = ""] = /^health +(.*)$/m.exec(output.text) ?? [];
      assert.match(text, expected);
      assert.deepEqual((await cluster.control.status()).verdict, { level, text });
      await screens.each(async (page) => {
        assert.deepEqual(await page.locator(`.verdict.${level} h1`).allInnerTexts(), [text]);
        assert.equal(await page.title(), `${text} – Drumline`);
      });
      return text;
    };
    await screens.assertReadable(await eventually(`the verdict ${expected}`, compare, STATE_LIMIT_MS));
  }

  function host(at: number): LocalClusterNode {
    const node = cluster.hosts[at];
    assert.ok(node !== undefined);
    return node;
  }

  async function leadingMaster(): Promise<LocalClusterNode> {
    return await eventually("a master leads", async () => {
      const leader = (await cluster.control.status()).masters.find(({ isLeader }) => isLeader);
      return cluster.masters.find(({ apiAddress }) => apiAddress === leader?.apiAddress);
    });
  }

  const assertNothingGreen = (): Promise<void> =>
    screens.each(async (page) => assert.equal(await page.locator(":is(.host, .shard, .dot, .replica).ok").count(), 0));

  async function assertInView(page: Page, text: string): Promise<void> {
    await page.evaluate("scrollTo(0, document.body.scrollHeight)");
    const box = await page.locator(".banner", { hasText: text }).boundingBox();
    assert.ok(box !== null && box.y >= 0 && box.y < 200, `the banner is at ${box?.y}`);
  }

  step("no shards, then healthy shards", async () => {
    await agree("idle", /^There are no shards yet$/);
    const request = { key: "test", app: "kv", voters: 3, timeoutMs: CREATE_SHARDS_TIMEOUT_MS };
    await insist(() => cluster.control.createShards(SHARDS, request));
    await agree("ok", /^All 8 shards healthy$/);
  });

  step("limits, sizes and disks are shown", async () => {
    const { control, dashboard } = cluster;
    await cluster.run(["kv", "put", "1", "key", "x".repeat(50_000), "--config", cluster.configPath]);
    await control.changeShard(1, { maxBytes: "2MB", access: "read-only" });
    await screens.show(`${dashboard}#/shards`, "Shards");
    await screens.each((page) => page.locator("tr", { hasText: /read-only.*50\skB of\s2.0\sMB/ }).waitFor());
    await screens.assertReadable("limited shards");
    await screens.show(`${dashboard}#/shard/1`, "read-only");
    await screens.each((page) => page.getByText(/^Limits: maxBytes 2.*MB, access read-only$/).waitFor());
    await screens.assertReadable("limited shard");
    await screens.show(`${dashboard}#/host/${host(0).hostId}`, host(0).process.name);
    // As in `df`, the blocks that are reserved for root count neither as used nor as free.
    const { bavail, bfree, blocks } = await statfs(host(0).dataDir);
    const percent = (100 * (blocks - bfree)) / (blocks - bfree + bavail);
    await screens.each(async (page) => {
      const [disk = 0, heap] = (await page.locator("dd:has(.bar)").allInnerTexts()).map((text) =>
        Number.parseInt(text, 10),
      );
      assert.ok(Math.abs(disk - percent) < 5 && heap !== undefined, `disk ${disk}, heap ${heap}`);
    });
    await screens.assertReadable("host");
    await screens.show(dashboard, "healthy");
    await agree("ok", /^All 8 shards healthy; 1 blocked$/);
  });

  step("full, blocked and limited shards are marked, counted and found", async () => {
    const { control, dashboard } = cluster;
    await control.changeShard(1, { maxBytes: "10kB", access: "read-write" });
    await control.changeShard(3, { access: "none" });
    await control.changeShard(4, { maxCallsPerSecond: 100 });
    await agree("warn", /^All 8 shards healthy, but 1 is full and rejects writes$/);
    const output = new Printed(false);
    await showStatus(output, control);
    assert.match(output.text, /^limits +1 blocked, 1 full, 1 limited/m);
    for (const [mark, row] of Object.entries({
      full: /1\s+healthy\s+full/,
      blocked: /3.*no access/s,
      limited: /4.*limited/s,
    })) {
      await screens.show(dashboard, "healthy");
      await screens.each(async (page) => {
        assert.equal(await page.locator(".shard.restricted").count(), 3);
        await page.getByRole("link", { name: `1 ${mark}` }).click();
        await page.getByText("1 in total").waitFor();
        assert.match(
          await page
            .locator("tbody")
            .innerText()
            .then((text) => text.replace("State", "")),
          row,
        );
      });
    }
    await screens.show(`${dashboard}#/shard/1`, "full");
    await screens.each(async (page) => assert.match(await page.locator(".why").innerText(), /^The shard has reached/));
    for (const shardId of [1, 3, 4])
      await control.changeShard(shardId, {
        maxBytes: "unlimited",
        maxCallsPerSecond: "unlimited",
        access: "read-write",
      });
    await screens.show(dashboard, "healthy");
    await agree("ok", /^All 8 shards healthy$/);
  });

  step("a shard that was replaced from a backup is sealed", async () => {
    const { control, dashboard } = cluster;
    const timeoutMs = STATE_LIMIT_MS;
    await control.changeShard(2, { name: "acme" });
    const { directory } = await control.backup({ to: await tempDir(), shards: ["acme"], timeoutMs });
    await control.backups.restore({ from: directory, shard: "acme", replace: true, timeoutMs });
    await screens.show(`${dashboard}#/shard/2`, "sealed");
    await screens.each(async (page) => assert.match(await page.locator(".why").innerText(), /^sealed: .*old data/));
    await screens.assertReadable("sealed shard");
    await control.deleteShard(2);
    await screens.show(dashboard, "healthy");
    await agree("ok", /^All 8 shards healthy$/);
  });

  step("a drain: shards are moving and never degraded, and then the host is drained", async () => {
    const { control } = cluster;
    await control.pauseScheduler();
    await agree("warn", /^All 8 shards healthy, but the scheduler is paused$/);
    await control.drainHosts([host(0).hostId]);
    await agree("warn", /^\d of 8 shards moving, but the scheduler is paused$/);
    await screens.each((page) => page.getByText(/draining, \d of \d members left/).waitFor());
    await control.resumeScheduler();
    const seen = new Set<string>();
    const isDrained = async (): Promise<boolean> => {
      const shards = (await control.shards()).filter(({ state }) => state !== "tombstoned");
      for (const { state, reason } of shards) seen.add(state === "degraded" ? reason : state);
      return shards.every(({ state }) => state === "healthy");
    };
    await eventually("the drain ends", isDrained, STATE_LIMIT_MS);
    assert.deepEqual(seen, new Set(["healthy", "moving"]));
    await agree("ok", /^All 8 shards healthy; 1 host drained$/);
    await screens.each((page) => page.getByText("drained, may be removed").waitFor());
    await screens.each((page) => page.locator(".events li", { hasText: "operation.done" }).first().waitFor());
    await screens.show(`${cluster.dashboard}#/operations`, "Operations");
    await screens.each((page) => page.locator(".operation h3", { hasText: "acme" }).first().waitFor());
    await screens.show(`${cluster.dashboard}#/hosts`, "Hosts");
    await screens.each(async (page) => {
      await page.getByLabel("State").selectOption("drained");
      await page.getByText("1 in total").waitFor();
    });
    await control.useHosts([host(0).hostId]);
  });

  step("the page's master dies: the page continues at another master, and says so", async () => {
    const leader = await leadingMaster();
    await screens.show(`http://${leader.httpAddress}/#/shards?search=3`, "Shards");
    await leader.process.kill();
    await screens.each(async (page) => {
      await page.getByText(`Switched to this master, because ${leader.raftAddress} did not answer.`).waitFor();
      const { host: address, hash, search } = new URL(page.url());
      assert.notEqual(address, leader.httpAddress);
      assert.deepEqual([search, hash], ["", "#/shards?search=3"]);
      await page.getByRole("link", { name: "2 of 3 reachable" }).click();
      await page.getByRole("row").filter({ hasText: leader.raftAddress }).getByText("not reachable").waitFor();
    });
    await screens.assertReadable("masters");
    await screens.each((page) => page.getByRole("link", { name: "Overview" }).click());
    await agree("warn", /^All 8 shards healthy, but 1 master is not reachable$/);
    await cluster.restartMaster(leader);
    await agree("ok", /^All 8 shards healthy$/);
  });

  step("a host that keeps crashing is amber, although all shards are healthy", async () => {
    const victim = host(1);
    for (let round = 0; round < 3; round++) {
      await victim.process.kill();
      const killedAtMs = Date.now();
      await cluster.restartHost(victim);
      await eventually("the masters see the new process", async () => {
        const hosts = await cluster.control.hosts();
        return hosts.some(({ hostId, startedAtMs }) => hostId === victim.hostId && startedAtMs > killedAtMs);
      });
    }
    await screens.each((page) => page.locator(".host.warn", { hasText: "failing" }).waitFor());
    await agree("warn", /^All 8 shards healthy, but (1 host is unhealthy|hosts have failed recently)$/);
  });

  step("hosts die: shards are degraded, then unavailable", async () => {
    await cluster.control.pauseScheduler();
    await host(2).process.kill();
    await agree("warn", /^\d of 8 shards degraded$/);
    await Promise.all([host(0), host(3)].map(({ process }) => process.kill()));
    await agree("bad", /^8 of 8 shards unavailable$/);
    await screens.each((page) => page.locator(".events li", { hasText: "shard.unavailable" }).first().waitFor());
  });

  step("NATS stops during the outage: hosts and shards are unknown on every page", async () => {
    await cluster.killBroker();
    await agree("bad", /^State unknown: the leading master is cut off from NATS$/);
    await assertNothingGreen();
    await screens.each(async (page) => assert.equal(await page.locator(".shard.idle").count(), SHARDS));
    for (const [path, heading] of Object.entries({ shards: "Shards", "shard/1": "Shard 1", hosts: "Hosts" })) {
      await screens.show(`${cluster.dashboard}#/${path}`, heading);
      await screens.assertReadable(`${path} without NATS`);
      await assertNothingGreen();
      await screens.each(async (page) => {
        assert.deepEqual(
          new Set(await page.locator("main :is(h1, td) .pill:first-of-type").allInnerTexts()),
          new Set(["unknown"]),
        );
        await assertInView(page, "cut off from NATS");
      });
    }
    await screens.each((page) => page.getByRole("link", { name: "Overview" }).click());
    await cluster.startBroker();
    await agree("bad", /^8 of 8 shards unavailable$/);
  });

  step("the masters die during the outage: the page is stale everywhere, and claims nothing", async () => {
    const assertStale = (why: string): Promise<void> =>
      screens.each(async (page) => {
        await page.getByText(why).waitFor();
        await assertInView(page, "Outdated");
        assert.match(await page.title(), /^State unknown/);
        assert.doesNotMatch(await page.locator("header").innerText(), /reachable|leads|running|paused/);
        assert.doesNotMatch(await page.locator("body").innerText(), /keep serving/i);
        assert.equal(await page.evaluate("getComputedStyle(document.querySelector('main')).filter"), "grayscale(1)");
      });
    await Promise.all(cluster.masters.slice(1).map(({ process }) => process.kill()));
    await agree("bad", /^State unknown: no leading master answers$/);
    await assertStale("This master has no contact with a leading master");
    await cluster.killMasters();
    await assertStale("No master can be reached from this browser");
    await screens.assertReadable("no master");
  });
});
