/** The simulated LMDB answers as the real one does, and a crash keeps only whole transactions. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type CheckedLmdb, openCheckedLmdb } from "../../../nodehost/lmdb/index.js";
import { seededRandom } from "../../../nodehost/testkit/seeded-random.js";
import { silentLogger } from "../../../shared/env/env.js";
import { tempDir } from "../../kit/temp.js";
import { VirtualWorld } from "../../kit/virtual-world.js";
import { SimLmdb } from "./sim-lmdb.js";

const opened = async (lmdb: CheckedLmdb): Promise<CheckedLmdb> => lmdb;

test("random batches and ranges give the same answers as LMDB", async () => {
  const world = new VirtualWorld(1);
  const real = await openCheckedLmdb(await tempDir(), opened);
  const simulated = await new SimLmdb().openerOf(world.hostEnv(silentLogger).env)("/objects", opened);
  const play = async ({ db }: CheckedLmdb, seed: number, wait: (commit: Promise<unknown>) => Promise<unknown>) => {
    const random = seededRandom(seed);
    const anyKey = () => Buffer.from(Array.from({ length: 1 + random.int(2) }, () => 1 + 50 * random.int(6)));
    const transaction = db.useReadTransaction();
    const commit = db.batch(() => {
      if (seed % 10 === 0) void db.clearAsync();
      for (let i = 0; i < 12; i++) void (i % 3 === 0 ? db.remove(anyKey()) : db.put(anyKey(), Buffer.of(seed, i)));
    });
    await wait(commit);
    const answers = [
      db.get(anyKey()),
      [...db.getKeys({ limit: 1 })],
      [...db.getKeys({ start: anyKey(), reverse: seed % 2 === 0 })],
      [...db.getRange({ start: anyKey(), end: anyKey() })],
      [...db.getRange({ start: Buffer.of(1), end: Buffer.of(255), transaction })],
    ];
    transaction.done();
    return JSON.stringify(answers);
  };
  try {
    for (let seed = 1; seed <= 30; seed++) {
      assert.equal(await play(simulated, seed, (one) => world.until(one)), await play(real, seed, (one) => one));
    }
  } finally {
    await real.close();
  }
});

test("a crash keeps an acknowledged transaction, and keeps or loses another one as a whole", async (t) => {
  const outcomes = new Set<string>();
  for (let seed = 1; seed <= 20; seed++) {
    const [world, disk] = [new VirtualWorld(seed), new SimLmdb()];
    const { env, kill } = world.hostEnv(silentLogger);
    const { db } = await disk.openerOf(env)("/objects", opened);
    let answer = "open";
    const commit = db.batch(() => {
      for (const key of [1, 2]) void db.put(Buffer.of(key), Buffer.of(0));
    });
    void commit.then(() => {
      answer = "acknowledged";
    });
    await world.run(seed);
    kill();
    await world.run(100);
    const checker = { add() {}, compareTotals: t.mock.fn() };
    const next = await disk.openerOf(world.hostEnv(silentLogger).env, () => checker)("/objects", opened);
    assert.equal(checker.compareTotals.mock.callCount(), 1);
    outcomes.add(`${answer} ${[...next.db.getKeys({})].length}`);
  }
  assert.deepEqual([...outcomes].sort(), ["acknowledged 2", "open 0", "open 2"]);
});
