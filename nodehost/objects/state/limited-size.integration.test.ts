/** The size that `maxBytes` limits leaves out what a tenant cannot delete. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ESTIMATE_STATE_BYTES } from "../../../shared/types/storage.js";
import { ObjectShards } from "../../../test/kit/object-shards.js";
import { tempDir } from "../../../test/kit/temp.js";
import { limitedSizeOf } from "../../engine/snapshots/shard-size.js";
import { defineObject } from "../../objects.js";
import { TableCache } from "../table/table-cache.js";
import { DiskObjectMachine } from "./disk-machine.js";
import { encodeChangeLogSizeEntry } from "./stores/change-log.js";

const Counter = defineObject("counter", {
  initial: () => ({ count: 0, text: "" }),
  commands: {
    add: ({ state }, answerChars: number) => `${++state.count}`.padEnd(answerChars),
    write: ({ state }, chars: number) => void Object.assign(state, { text: "x".repeat(chars) }),
  },
});
const KEY = "visits".padEnd(100);

for (const answerChars of [0, 1_000]) {
  test(`idempotency keys, stored answers and the change log do not count, with answers of ${answerChars} bytes`, async (t) => {
    const shards = new ObjectShards([Counter]);
    const memory = shards.machine();
    const update = t.mock.method(memory, "update");
    const directory = await tempDir();
    const open = async () => {
      const machine = new DiskObjectMachine(1, new Map(), { directory, cache: new TableCache(1e6) });
      t.after(() => machine.close());
      await machine.open(new AbortController().signal);
      return machine;
    };
    let disk = await open();
    const sizes = async () => {
      for (const {
        arguments: [entries],
      } of update.mock.calls)
        await disk.update(entries);
      update.mock.resetCalls();
      await disk.sync();
      return [memory, disk].map((machine) => limitedSizeOf(machine) ?? Number.NaN);
    };
    await shards.call(KEY, "write", [0]);
    memory.update([{ index: memory.index + 1, cmd: encodeChangeLogSizeEntry(1e6, shards.now, "nonce") }]);
    for (let round = 0; round < 100; round++) {
      const calls = Array.from({ length: 20 }, (_, at) => {
        const id = { client: `key ${round} ${at}`, number: 1, latestMs: shards.now + 300_000, confirmed: 0 };
        return shards.send(KEY, "add", [answerChars], { id });
      });
      await shards.world.until(Promise.all(calls));
    }
    const [inMemory = 0, onDisk = 0] = await sizes();
    assert.ok(
      memory[ESTIMATE_STATE_BYTES]() > 100_000 && inMemory < 1_000 && onDisk < 20_000,
      `${inMemory}, ${onDisk}`,
    );

    // The stored answers expire, and the keys remain.
    shards.aheadMs += 3_600_000;
    await shards.call(KEY, "write", [0]);
    assert.ok((await sizes()).every((bytes) => bytes < 20_000));
    await disk.close();
    disk = await open();
    assert.ok((await sizes()).every((bytes) => bytes < 20_000));

    for (let n = 0; n < 10; n++) await shards.call(`text ${n}`, "write", [500_000]);
    const [exact = 0, estimated = 0] = await sizes();
    assert.ok(exact > 5_000_000 && estimated > 5_000_000 - 1.5 * memory.data.keys.bytes, `${exact}, ${estimated}`);
  });
}
