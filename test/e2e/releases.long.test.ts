/**
 * Four hosts go through the versions 1, 2, 1 and 3 of the ledger (kit-ledger-app.ts) by rolling restarts, one of them by
 * SIGKILL, while clients place orders and search the indexes.
 */
import assert from "node:assert/strict";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { json } from "node:stream/consumers";
import { type TestContext, test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import type { Deadline } from "../../deploy/cli/local/deadline.js";
import { LocalCluster } from "../../deploy/cli/local/local-cluster.js";
import { connect, type ObjectClient } from "../../nodehost/objects.js";
import { isOpError } from "../../shared/errors.js";
import { FEATURE_LEVEL_MAX } from "../../shared/types/features.js";
import { exportUrl } from "../compat/build.js";
import { limitOf, MAIN, ROOT, tempDir } from "../kit/end-to-end.js";
import { HANG_MS } from "../kit/wait.js";
import { account, accountsNamed, byRegion, findAll, Orders } from "./kit-ledger.js";
import type { Charge, LedgerVersion } from "./kit-ledger-app.js";

/** Pause between two calls of a client, because starting processes needs the processors. */
const THINK_MS = 150;
/** Long enough that timers are waiting whenever a shard changes its version. */
const TIMER_MS = 3_000;
const POLL = { everyMs: 200 };
/** Almost the longest time for which a call is repeated, so that no outcome is unknown. */
const LONG_TIMEOUT = { timeoutMs: 280_000 };
/** Called all the time, and called only while version 2 does not run. */
const [BUSY, CALM] = [accountsNamed("busy", 8), accountsNamed("calm", 6)];
const KEYS = [...BUSY, ...CALM];

/** The provider refuses an order "until N" until version N asks, so that its effect outlives a release. */
async function startProvider(t: TestContext, orders: Orders): Promise<string> {
  const server = createServer((request, response) => {
    const answer = (body: unknown): void => {
      const charge = body as Charge;
      orders.charges.push(charge);
      const [, wanted = 0] = /^until (\d)/.exec(charge.order) ?? [];
      response.writeHead(charge.version < Number(wanted) ? 503 : 200).end();
    };
    // A host may be killed within its request.
    json(request).then(answer, () => response.destroy());
  });
  t.after(() => server.close().closeAllConnections());
  await once(server.listen(0, "127.0.0.1"), "listening");
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

function moduleOf(version: LedgerVersion, provider: string): string {
  return `
    import * as objects from ${JSON.stringify(exportUrl(ROOT, "drumline/objects"))};
    import { defineLedger } from ${JSON.stringify(new URL("./kit-ledger-app.js", import.meta.url))};
    export const Account = defineLedger(objects, ${version}, {
      async charge(charge, signal) {
        const { ok } = await fetch("${provider}", { method: "POST", body: JSON.stringify(charge), signal });
        if (!ok) throw new Error("the provider refuses");
      },
    });`;
}

async function startHosts(t: TestContext, limit: Deadline, provider: string) {
  let cluster: LocalCluster | undefined;
  t.after(() => {
    cluster?.kill();
    return cluster?.stop();
  });
  const directory = await tempDir();
  const module = join(directory, "ledger.mjs");
  writeFileSync(module, moduleOf(1, provider));
  const hostFlags = (): string[] => ["--app-module", module];
  const own = new LocalCluster({ directory, downAfterMs: 5_000, program: MAIN, fixedHostPorts: true, hostFlags });
  cluster = own;
  await own.startBroker();
  await own.startMasters(1);
  await own.startHosts(4);
  const { control } = own;
  const isHealthy = async () => (await control.shards()).every(({ state }) => state === "healthy");
  await limit.until(
    "the level has risen",
    async () => (await control.status()).featureLevel === FEATURE_LEVEL_MAX,
    POLL,
  );
  await limit.until("a keyspace", () => control.createKeyspace("main", { app: "ledger", shards: 4 }), POLL);
  await control.waitForKeyspace("main", LONG_TIMEOUT);
  await limit.until("all shards are healthy", isHealthy, POLL);
  // Otherwise a slow start would move replicas, and the test would cost more the busier its machine is.
  await control.pauseScheduler(LONG_TIMEOUT);
  const startsOf = async (hostId: string) =>
    (await control.hosts()).find((one) => one.hostId === hostId)?.incarnation ?? 0;
  return {
    addresses: own.hosts.map(({ apiAddress }) => apiAddress),
    /** `killed` is the position of a host that does not stop in order. */
    async roll(version: LedgerVersion, afterEach: () => Promise<unknown>, killed = -1): Promise<void> {
      writeFileSync(module, moduleOf(version, provider));
      for (const [at, host] of own.hosts.entries()) {
        const starts = await limit.until("the masters answer", () => startsOf(host.hostId), POLL);
        if (at === killed) await host.process.kill();
        else assert.ok(await host.process.stop(HANG_MS), `${host.name} stops in order`);
        await own.restartHost(host);
        await limit.until(
          `${host.name} is back`,
          async () => (await startsOf(host.hostId)) > starts && isHealthy(),
          POLL,
        );
        await afterEach();
      }
    },
  };
}

/** Repeats a step until `stop`. */
class Loop {
  readonly #running: Promise<void>;
  #rounds = 0;
  #isStopped = false;

  constructor(t: TestContext, step: (round: number) => Promise<unknown>) {
    t.after(() => {
      this.#isStopped = true;
    });
    this.#running = (async () => {
      for (; !this.#isStopped; await pause(THINK_MS)) await step(this.#rounds).then(() => this.#rounds++);
    })();
    this.#running.catch(() => {}); // `stop` and `awaitRounds` reject with it
  }

  awaitRounds(limit: Deadline, count: number): Promise<unknown> {
    const wanted = this.#rounds + count;
    return Promise.race([this.#running, limit.until("more rounds", () => this.#rounds >= wanted)]);
  }

  stop(): Promise<void> {
    this.#isStopped = true;
    return this.#running;
  }
}

/** The versions in the values of the changed index. Undefined if it has changed during the search. */
async function versionsFound(client: ObjectClient): Promise<number[] | undefined> {
  try {
    return (await findAll(client, "changed")).map(({ value }) => value[1] ?? 0);
  } catch (error) {
    if (isOpError(error) && error.code === "DL_ERR_INDEX_NOT_READY") return undefined;
    throw error;
  }
}

test("four hosts release version 2, roll back to 1 and release 3, and every amount is booked once", async (t) => {
  const limit = limitOf(t);
  const orders = new Orders();
  const hosts = await startHosts(t, limit, await startProvider(t, orders));
  const client = await connect(hosts.addresses, LONG_TIMEOUT);
  t.after(() => client.close());
  for (const key of KEYS) await account(client, key).open();
  for (const key of CALM) await orders.place(client, key, 0);
  await orders.checkAll(client, KEYS, limit);
  for (const key of BUSY) await orders.place(client, key, 0, "until 2");
  await limit.until(
    "version 1 has tried these",
    () => BUSY.length + CALM.length === new Set(orders.charges.map(({ id }) => id)).size,
  );

  let mayRefuse = false;
  const busy = new Loop(t, (round) =>
    orders.place(client, BUSY[round % BUSY.length] ?? "", TIMER_MS).catch((error) => {
      if (!mayRefuse || !/version 2 wrote account "busy/.test(String(error))) throw error;
    }),
  );
  const unchanged = new Loop(t, async () => assert.deepEqual(await findAll(client, "unchanged"), byRegion(KEYS)));
  const changed = new Loop(t, async () =>
    assert.ok(new Set(await versionsFound(client)).size <= 1, "a find mixes versions"),
  );
  const awaitProgress = () => Promise.all([busy.awaitRounds(limit, 2), unchanged.awaitRounds(limit, 2)]);
  const awaitIndex = async (version: number, count: number): Promise<void> => {
    const found = await limit.until(`the index has version ${version}`, async () => {
      const versions = await versionsFound(client);
      return versions?.[0] === version ? versions : undefined;
    });
    assert.deepEqual(found, new Array(count).fill(version));
  };

  await hosts.roll(2, awaitProgress, 1);
  await awaitIndex(2, KEYS.length);
  assert.deepEqual(await findAll(client, "added"), byRegion(KEYS));
  for (const key of BUSY) await orders.place(client, key, 0, "until 3");
  await limit.until("version 2 has tried these, and finished those of version 1", () => {
    const tried = orders.charges.filter(({ order, version }) => version === 2 && order.startsWith("until"));
    return new Set(tried.map(({ id }) => id)).size === 2 * BUSY.length;
  });

  mayRefuse = true;
  await hosts.roll(1, awaitProgress);
  await awaitIndex(1, CALM.length);
  for (const key of BUSY) await assert.rejects(orders.place(client, key, 0), /version 2 wrote account/);
  const refused = (await client.status()).reduce((sum, { newer }) => sum + (newer?.["account"] ?? 0), 0);
  assert.equal(refused, BUSY.length);
  for (const key of CALM) await orders.place(client, key, 0);
  await orders.checkBooks(client, CALM, limit);
  const calm = new Loop(t, (round) => orders.place(client, CALM[round % CALM.length] ?? "", TIMER_MS));

  await hosts.roll(3, () => Promise.all([awaitProgress(), calm.awaitRounds(limit, 2)]));
  await awaitIndex(3, KEYS.length);
  await busy.awaitRounds(limit, 1);
  mayRefuse = false;
  await busy.awaitRounds(limit, BUSY.length);
  for (const loop of [busy, calm, unchanged, changed]) await loop.stop();
  assert.deepEqual(await findAll(client, "added"), byRegion(KEYS));
  await orders.checkAll(client, KEYS, limit);
  t.diagnostic(`${orders.size} orders`);
});
