/** Opens as many watches at once as a host allows, as a web server does after a restart. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { open } from "../../../deploy/server/index.js";
import { Account, BackedUp } from "../../../test/kit/backups.js";
import { tempDir } from "../../../test/kit/temp.js";
import { silentLogger } from "../../env/env.js";
import { LIMITS } from "../../limits.js";
import { DEFAULT_TIMEOUT_MS } from "../hosts/timing.js";
import type { ObjectClient } from "./object-client.js";

async function openAll(client: ObjectClient): Promise<void> {
  const account = (i: number) => client.object(Account, `${i}`);
  await account(0).credit(1);
  const watches = Array.from({ length: LIMITS.watchesMax }, (_, i) => account(i).watch("state"));
  let opened = 0;
  const first = Promise.all(watches.map((watch) => watch.next().finally(() => opened++)));
  const write = async (): Promise<number> => {
    let count = 0;
    for (; opened < watches.length; count++) await client.object(Account, "unwatched").credit(1);
    return count;
  };
  const [values, writes] = await Promise.all([first, write()]);
  assert.ok(values.every(({ value }, i) => value?.balance === Number(i === 0)));
  assert.ok(writes >= 10, `${writes} writes did not wait for the watches`);
  await account(watches.length - 1).credit(5);
  assert.equal((await watches.at(-1)?.next())?.value?.balance, 5);
  await Promise.all(watches.map((watch) => watch.return()));
  await account(0).credit(1);
}

test("10,000 watches that are opened at once in one process all deliver, while writes continue", async (t) => {
  const drumline = await open({ objects: [Account], data: await tempDir(), logger: silentLogger });
  t.after(() => drumline.close());
  await openAll(drumline);
});

test("10,000 watches that a client opens at once in a cluster all deliver, while writes continue", async (t) => {
  const cluster = await BackedUp.open(t, { hosts: 3, shards: 4 });
  await openAll(await cluster.connect("main", DEFAULT_TIMEOUT_MS));
});
