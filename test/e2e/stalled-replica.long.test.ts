/** A leader whose state machine hangs, as an operator sees it: in `drumline status`, and in a real browser. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { showStatus } from "../../deploy/cli/admin/show.js";
import { Output } from "../../deploy/cli/common/output.js";
import { startHttpServer } from "../../deploy/server/http-server.js";
import { createDashboardHandler } from "../../master/dashboard/index.js";
import { kvApp } from "../../nodehost/apps/index.js";
import type { App, ConcurrentStateMachine } from "../../nodehost/index.js";
import { MasterClient } from "../../shared/client/index.js";
import { createRealEnv } from "../../shared/env/real-env.js";
import { openBrowser, skipWithoutChromium } from "../kit/browser.js";
import { Deployment } from "../kit/deployment.js";
import { eventually, HANG_MS } from "../kit/wait.js";

class Printed extends Output {
  readonly lines: string[] = [];

  override line(text: string): void {
    this.lines.push(text);
  }
}

function kvThatHangs(hangs: () => boolean): App {
  const create = async (shardId: number, replicaId: number): Promise<ConcurrentStateMachine> => {
    const kv = kvApp();
    assert.ok(kv.kind === "concurrent");
    const machine = await kv.create(shardId, replicaId);
    const update = machine.update.bind(machine);
    machine.update = (entries) => (hangs() ? new Promise(() => {}) : update(entries));
    return machine;
  };
  return { name: "kv", kind: "concurrent", create };
}

test("a hanging leader is named, its clients are served, and it is replaced", {
  skip: skipWithoutChromium(),
}, async (t) => {
  let stalledHost: number | undefined;
  const d = await Deployment.open(t, 4, (i) => kvThatHangs(() => i === stalledHost));
  const admin = new MasterClient(d.members.map(({ apiAddress }) => apiAddress));
  t.after(() => admin.close());
  await admin.createShard({ app: "kv", voters: 3 });
  await d.allHealthy();
  // The replica stays until it has been inspected.
  await admin.pauseScheduler();
  const hostId = await eventually(
    "a leader",
    async () => (await admin.shard(1)).replicas.find((r) => r.isLeader)?.hostId,
  );
  stalledHost = [...d.hosts].find(([, host]) => host.hostId === hostId)?.[0];
  await assert.rejects(d.put(1, "first", "1"), { outcome: "unknown" });
  await d.put(1, "second", "2");
  assert.deepEqual([await d.get(1, "first"), await d.get(1, "second")], ["1", "2"]);

  await eventually("the masters know", async () => (await admin.detailed.status()).stalledReplicas?.length === 1);
  const named = new RegExp(`shard\\s1: replica \\d+ on host-${stalledHost} is stalled at entr`);
  const output = new Printed(false);
  await showStatus(output, admin);
  assert.match(output.lines.join("\n"), new RegExp(`shard 1: replica \\d+ on ${hostId} is stalled at entr`));

  const ask = async (question: string) => await d.masters.get(1)?.api.look(question);
  const probes = { registry: { scrape: async () => "" }, notReady: () => "", onScrape: () => {} };
  const pages = createDashboardHandler({ env: createRealEnv(), ask });
  const server = await startHttpServer({ address: "127.0.0.1:0", pages, ...probes });
  t.after(() => server.close());
  const browser = await openBrowser();
  t.after(() => browser.close());
  const page = await browser.newPage();
  await page.goto(`http://${server.address}/`);
  const section = page.locator("section", { hasText: "Stalled, slow or damaged replicas" });
  assert.match(await section.innerText({ timeout: HANG_MS }), named);

  await admin.resumeScheduler();
  await eventually("it is replaced", async () => (await d.membersOn([hostId])) === 0);
  await d.allHealthy();
  assert.equal(await d.get(1, "first"), "1");
});
