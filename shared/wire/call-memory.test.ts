/** How CallMemoryBudget distributes memory between connections, without a server. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { LIMITS } from "../limits.js";
import { CallMemoryBudget } from "./call-memory.js";

const KIB = 1024;
const MIB = 1024 * KIB;
const BUSY = { code: "DL_ERR_SYSTEM_BUSY", outcome: "rejected" };

test("clients that do not read replies are refused, and leave memory to others", async () => {
  const memory = new CallMemoryBudget(undefined, 64 * MIB);
  const takeAll = async (client: object): Promise<number> => {
    for (let answers = 0; ; answers++) {
      const error: unknown = await memory
        .begin(client)
        .lookUp(() => new Uint8Array(MIB))
        .then(
          () => undefined,
          (reason: unknown) => reason,
        );
      if (error === undefined) continue;
      assert.match(String(error), /need \d+ bytes, the limit is \d+/);
      return answers;
    }
  };
  const answers = [];
  for (let client = 0; client < 4; client++) answers.push(await takeAll({}));
  assert.deepEqual(answers, [32, 16, 8, 4]);
  await memory.begin({}).lookUp(() => new Uint8Array(4 * MIB));
});

test("a small share is guaranteed, also when nothing is free", async () => {
  const memory = new CallMemoryBudget(undefined, MIB);
  memory.begin({}).setAnswer(2 * MIB);
  const client = {};
  await memory.begin(client).lookUp(() => new Uint8Array(LIMITS.connectionCallBytesMin));
  await assert.rejects(
    memory.begin(client).lookUp(() => "a"),
    BUSY,
  );
});

test("the memory of a call is released when it ends, and a reply of any size fits into empty memory", async () => {
  const memory = new CallMemoryBudget(undefined, MIB);
  const client = {};
  for (let i = 0; i < 3; i++) {
    const call = memory.begin(client);
    call.takeRequest(100);
    await call.lookUp(() => new Uint8Array(MIB - 200));
    call.setAnswer(MIB - 190);
    assert.equal(memory.answersOf(client), MIB - 190);
    assert.throws(() => memory.begin(client).takeRequest(KIB), BUSY);
    call.end();
    call.end();
    assert.equal(memory.answersOf(client), 0);
  }
});

test("a refused reply is not computed again before there is memory for it", async () => {
  const memory = new CallMemoryBudget(undefined, 4 * MIB);
  const client = {};
  let lookups = 0;
  const find = () => {
    lookups += 1;
    return Promise.resolve(new Uint8Array(MIB));
  };
  const first = memory.begin(client);
  await first.lookUp(find);
  await memory.begin(client).lookUp(find);
  for (let i = 0; i < 10; i++) await assert.rejects(memory.begin(client).lookUp(find), BUSY);
  assert.equal(lookups, 3);
  first.end();
  await memory.begin(client).lookUp(find);
});

test("large replies are computed one at a time, and not for a canceled call", async () => {
  const turns: (() => void)[] = [];
  const memory = new CallMemoryBudget((call) => turns.push(call));
  const calls = [1, 2, 3, 4].map(() => memory.begin({}));
  const found: number[] = [];
  const ends = calls.map((call, i) =>
    call.lookUp(() => {
      found.push(i);
      return new Uint8Array(MIB);
    }),
  );
  await ends[0];
  assert.deepEqual(found, [0]);
  calls[1]?.end();
  turns.shift()?.();
  await assert.rejects(Promise.resolve(ends[1]), { code: "DL_ERR_CANCELED" });
  await ends[2];
  assert.deepEqual(found, [0, 2]);
  turns.shift()?.();
  await ends[3];
  assert.deepEqual(found, [0, 2, 3]);
});
