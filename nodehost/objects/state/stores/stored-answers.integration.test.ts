/** Stored answers: whom they belong to, and who is refused when there are too many. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { crc32 } from "node:zlib";
import { LIMITS } from "../../../../shared/limits.js";
import { defineObject } from "../../../../shared/objects/define.js";
import { ImportRecordResult } from "../../../../shared/objects/imports.js";
import { encodeValue } from "../../../../shared/objects/value.js";
import { fc } from "../../../../test/kit/fast-check.js";
import { mode } from "../../../../test/kit/import-target.js";
import { ObjectShards } from "../../../../test/kit/object-shards.js";
import { callFingerprintOf } from "./stored-answers.js";

const Account = defineObject("account", {
  initial: () => ({ balance: 0 }),
  args: { deposit: [Number] },
  commands: {
    deposit({ state, key }, amount) {
      state.balance += amount;
      return `${key} has ${state.balance}`;
    },
    report: () => new Uint8Array(65_000),
  },
});

function open() {
  const shards = new ObjectShards([Account]);
  /** The id of a request with an Idempotency-Key. */
  const keyed = (client: string, caller?: string) => {
    return { caller, id: { client, number: 1, latestMs: shards.now + 310_000, confirmed: 0 } };
  };
  const deposit = (key: string, amount: unknown, fields = {}) => shards.call(key, "deposit", [amount], fields);
  /** Asks for large answers until that is refused. */
  const flood = async (next: (n: number) => [string, object]): Promise<void> => {
    const refused = async (): Promise<void> => {
      for (let n = 1; n < 3000; n++) await shards.call(next(n)[0], "report", [], next(n)[1]);
    };
    await assert.rejects(refused, { code: "DL_ERR_SYSTEM_BUSY" });
  };
  return { shards, keyed, deposit, flood };
}

test("a caller neither gets nor blocks the answer of another caller, also after a snapshot", async () => {
  const { shards, keyed, deposit } = open();
  assert.equal(await deposit("alice", 5, keyed("k", "alice")), "alice has 5");
  await shards.restart();
  assert.equal(await deposit("bob", 1, keyed("k", "bob")), "bob has 1");
  assert.equal(await deposit("bob", 1, keyed("k")), "bob has 2");
  assert.equal(await deposit("alice", 5, keyed("k", "alice")), "alice has 5");
});

test("an id stands for one call, unless its arguments were refused", async () => {
  const { shards, keyed, deposit } = open();
  await assert.rejects(deposit("a", "5", keyed("k")), { code: "DL_ERR_INVALID_ARGUMENT" });
  assert.equal(await deposit("a", 5, keyed("k")), "a has 5");
  await shards.restart();
  const code = "DL_ERR_CALL_ID_REUSED";
  await assert.rejects(deposit("a", 6, keyed("k")), { code });
  await assert.rejects(deposit("b", 5, keyed("k")), { code });
  await assert.rejects(shards.call("a", "report", [5], keyed("k")), { code });
  assert.equal(await deposit("a", 0), "a has 5");
});

test("a call that is repeated after the feature level has risen gets its first answer", async () => {
  const { shards, keyed, deposit } = open();
  const fields = keyed("k", "alice");
  await shards.replay("deposit, level 2");
  assert.equal((await shards.snapshot())[0]?.[4], 1, "the snapshot has the format of its level");
  await shards.world.run(1_500);
  assert.equal(shards.machine().level, shards.level, "the level rises without a call");
  await shards.restart();
  assert.equal(await deposit("a", 5, fields), "a has 5");
});

test("idempotency keys of one object block neither repeats nor other objects, and their space is reclaimed", async () => {
  const { shards, keyed, deposit, flood } = open();
  await deposit("hot", 1, keyed("first"));
  await flood((n) => ["hot", keyed(`k${n}`)]);
  assert.ok(Math.abs(shards.machine().answers.bytes - LIMITS.objectAnswersBytesMax) < 66_000);
  assert.equal(await deposit("hot", 1, keyed("first")), "hot has 1");
  assert.equal(await deposit("hot", 1), "hot has 2");
  assert.equal(await deposit("other", 1, keyed("new")), "other has 1");
  await shards.world.run(330_000);
  await deposit("hot", 1, keyed("later")).catch(() => shards.world.run(10));
  assert.equal(await deposit("hot", 1, keyed("later")), "hot has 3");
});

test("a caller that spreads idempotency keys over many objects stops only its own keyed requests", async () => {
  const { shards, keyed, deposit, flood } = open();
  await flood((n) => [`o${n}`, keyed(`k${n}`, "eve")]);
  await shards.restart();
  await assert.rejects(deposit("a", 1, keyed("new", "eve")), /idempotency keys/);
  assert.equal(await deposit("a", 1, { caller: "eve" }), "a has 1");
  assert.equal(await deposit("a", 1, keyed("new", "alice")), "a has 2");
});

test("a client that confirms nothing stops no other client", async () => {
  const { shards, deposit, flood } = open();
  await flood((number) => ["a", { id: { client: "lazy", number, latestMs: shards.now + 200_000, confirmed: 0 } }]);
  assert.equal(await deposit("a", 1), "a has 1");
});

test("a page of an import that is repeated overwrites no newer command", async () => {
  const { shards, keyed, deposit } = open();
  const records = [{ type: "account", key: "a", state: encodeValue({ balance: 7 }, "state") }];
  const [fields, written] = [keyed("import"), Uint8Array.of(ImportRecordResult.Written)];
  const page = () => shards.operate(1, "import", { records, replace: true, mode }, fields);
  assert.deepEqual([await page(), await deposit("a", 1), await page()], [written, "a has 8", written]);
  assert.equal(await deposit("a", 0), "a has 8");
});

test("the fingerprint of a call is the checksum that stored answers have, for any names and arguments", async () => {
  const text = fc.oneof(fc.string(), fc.string({ unit: "binary" }));
  const calls = fc.record({ type: text, name: text, key: text, args: fc.uint8Array({ maxLength: 200, size: "max" }) });
  const property = fc.property(calls, (call) => {
    assert.equal(callFingerprintOf(call), crc32(call.args, crc32(`${call.type} ${call.name} ${call.key}`)) % 2 ** 30);
  });
  await fc.assert(property, { seed: 1, numRuns: 500 });
});
