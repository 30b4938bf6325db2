/**
 * A keyspace that release 0.3 has filled with indexes, rows and waiting work survives an application release and a
 * rollback. `ledger/` has a tarball for each storage, with `data/` (the directory of `open`) and `orders.json`. Each
 * account has an order that is booked, one whose effect keeps failing, and two that wait for their timers.
 */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { type OpenDeployment, open } from "../../deploy/server/index.js";
import * as objects from "../../nodehost/objects.js";
import { silentLogger } from "../../shared/env/env.js";
import { accountsNamed, byRegion, findAll, Orders } from "../e2e/kit-ledger.js";
import { defineLedger, type LedgerVersion, type Outside } from "../e2e/kit-ledger-app.js";
import { limitOf } from "../kit/end-to-end.js";
import { tempDir } from "../kit/temp.js";
import { HANG_MS } from "../kit/wait.js";
import { unpackPart } from "./pack.js";

/** The work of these accounts runs under version 2, after the rollback, and under version 3. */
const [EARLY, BACK, LATE] = [accountsNamed("early", 2), accountsNamed("back", 2), accountsNamed("late", 2)];
const KEYS = [...EARLY, ...BACK, ...LATE];

for (const storage of ["memory", "disk"] as const) {
  test(`ef507d80, ${storage}: rows, indexes and pending work survive versions 2, 1 and 3 after the upgrade`, async (t) => {
    const limit = limitOf(t);
    let running: OpenDeployment | undefined;
    t.after(() => running?.close());
    const top = await tempDir();
    unpackPart("ef507d80", `ledger/${storage}`, top);
    const settings = {
      data: join(top, "data"),
      shards: 2,
      storage,
      timeoutMs: HANG_MS,
      logger: silentLogger,
      commandLimitMs: 0,
    };
    const orders = new Orders(JSON.parse(readFileSync(join(top, "orders.json"), "utf8")));
    /** Timers of the accounts that begin with one of these throw, and so do the effects of such orders. */
    const held = { timers: [] as string[], effects: [] as string[] };
    const outside: Outside = {
      holdsTimers: (key) => held.timers.some((name) => key.startsWith(name)),
      async charge(charge) {
        orders.charges.push(charge);
        if (held.effects.some((name) => charge.order.startsWith(name))) throw new Error("not yet");
      },
    };
    const deploy = async (version: LedgerVersion, names: string[], isFor03 = false) => {
      await running?.close();
      Object.assign(held, { timers: names, effects: names });
      const Account = defineLedger(objects, version, { ...outside, isFor03 });
      running = await open({ ...settings, objects: [Account] });
      await running.retry();
      assert.deepEqual(await findAll(running, "unchanged"), byRegion(KEYS));
      return running;
    };

    const upgraded = await deploy(1, ["early", "back", "late"], true);
    await limit.until("the shards have the new level", async () => {
      // Only a shard at level 4 reports each index.
      return (await upgraded.status()).every(({ indexes = [] }) => indexes[0]?.each !== undefined);
    });

    const second = await deploy(2, ["back", "late"]);
    await orders.checkBooks(second, EARLY, limit);
    assert.deepEqual(await findAll(second, "added"), byRegion(KEYS));
    // The work of 0.3 keeps its version although its object gets a newer one.
    for (const key of LATE) await orders.place(second, key, 0);

    const back = await deploy(1, ["late"]);
    for (const key of [...EARLY, ...LATE]) await assert.rejects(orders.place(back, key, 0), /version 2 wrote account/);
    for (const key of BACK) await orders.place(back, key, 0);
    await orders.checkBooks(back, BACK, limit);
    assert.deepEqual((await findAll(back, "changed")).map(({ key }) => key).sort(), BACK);

    const third = await deploy(3, []);
    await orders.checkAll(third, KEYS, limit);
    assert.deepEqual(await findAll(third, "added"), byRegion(KEYS));
  });
}
