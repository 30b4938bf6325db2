/** Tests the ids of commands against a shard whose time differs from the client's. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../../../test/kit/fast-check.js";
import type { OpError } from "../../errors.js";
import { checkDeadlineNotTooFar, deadlinePassedError, shardTimeMsFromDeadlineError } from "../../objects/deadline.js";
import type { CallId } from "../../objects/port.js";
import { errorFromWire } from "../../wire/grpc-status.js";
import { errorWithOutcome, messages, type Sent } from "../../wire/index.js";
import { CallIds } from "./call-ids.js";

const NOON = 1_800_000_000_000;
const MINUTE = 60_000;
const DAY = 1_440 * MINUTE;

/** A shard that keeps each answer until its latest time, and a client whose hosts are `aheadMs` behind that shard. */
function rig(aheadMs: number) {
  const state = { nowMs: 0, aheadMs, runs: 0, attempts: 0 };
  const kept = new Map<string, number>();
  const shard = async (id: CallId): Promise<number> => {
    const now = NOON + state.nowMs + state.aheadMs;
    const name = `${id.client} ${id.number}`;
    state.attempts += 1;
    checkDeadlineNotTooFar(id, now);
    if (id.latestMs < now) throw deadlinePassedError("counter.add", id, now);
    if ((kept.get(name) ?? 0) >= now) return state.runs;
    kept.set(name, id.latestMs);
    return ++state.runs;
  };
  const client = (): CallIds =>
    new CallIds(
      () => NOON + state.nowMs,
      () => state.nowMs,
    );
  return { state, shard, client };
}

test("a client learns each shard's time from one rejection, whether the shard is ahead or behind", async () => {
  for (const aheadMs of [DAY, 100_000, -DAY]) {
    const { state, shard, client } = rig(aheadMs);
    const ids = client();
    assert.deepEqual([await ids.send(1, 10_000, shard), await ids.send(1, 10_000, shard), state.attempts], [1, 2, 3]);
    state.aheadMs = 0;
    assert.deepEqual([await ids.send(2, 10_000, shard), state.attempts], [3, 4], "another shard has its own time");
    assert.equal(await ids.send(1, 10_000, shard), 4);
  }
});

test("a client confirms exactly the numbers below its oldest open command, in whatever order they end", async () => {
  const property = fc.property(fc.array(fc.option(fc.nat()), { size: "medium" }), async (steps) => {
    const ids = rig(0).client();
    const open: { readonly number: number; end(): void }[] = [];
    for (const ended of steps) {
      if (ended !== null && ended % 2 === 0) open.splice((ended / 2) % open.length, 1)[0]?.end();
      else {
        const sent = ids.send(1, 10_000, ({ number, confirmed }, _, settler): undefined => {
          open.push({ number, end: () => (number % 3 === 0 ? settler.reject(new Error()) : settler.resolve(0)) });
          seen.push([confirmed, (open[0]?.number ?? 0) - 1]);
        });
        sent.catch(() => {});
      }
    }
  });
  const seen: number[][] = [];
  await fc.assert(property, { seed: 1, numRuns: 100 });
  assert.deepEqual(
    seen.filter(([confirmed, expected]) => confirmed !== expected),
    [],
  );
  assert.ok(seen.some(([confirmed = 0]) => confirmed > 3));
});

test("a command that may have run gets no second id, but the next one works", async () => {
  const { state, shard, client } = rig(0);
  const ids = client();
  const answerIsLost = async (id: CallId): Promise<number> => {
    await shard(id);
    state.aheadMs = DAY;
    return await shard(id).catch((error: OpError) => Promise.reject(errorWithOutcome(error, "unknown")));
  };
  await assert.rejects(ids.send(1, 10_000, answerIsLost), { code: "DL_ERR_CALL_EXPIRED", outcome: "unknown" });
  assert.deepEqual([await ids.send(1, 10_000, shard), state.attempts], [2, 3]);
});

test("a client gives up on a shard that rejects every deadline", async () => {
  const { state, shard, client } = rig(0);
  const running = (id: CallId): Promise<number> => {
    state.aheadMs += DAY;
    return shard(id);
  };
  await assert.rejects(client().send(1, 10_000, running), { code: "DL_ERR_CALL_EXPIRED", outcome: "rejected" });
  assert.equal(state.runs, 0);
});

test("a named command is recognized for five minutes, however far its shard is ahead", async () => {
  for (const aheadMs of [0, 4 * MINUTE, DAY, -DAY]) {
    const { state, shard, client } = rig(aheadMs);
    const ids = client();
    assert.equal(await ids.sendNamed(1, "order", 10_000, shard), 1);
    assert.deepEqual([await ids.sendNamed(1, "order", 10_000, shard), state.attempts], [1, 3]);
    state.nowMs += 5 * MINUTE;
    assert.equal(await client().sendNamed(1, "order", 10_000, shard), 1, `${aheadMs} ms ahead`);
  }
});

test("a named command whose time runs out while it asks for the shard's time fails as a timeout", async () => {
  const { state, shard, client } = rig(0);
  const paused = (id: CallId): Promise<number> => {
    state.nowMs += 10_000;
    return shard(id);
  };
  await assert.rejects(client().sendNamed(1, "order", 10_000, paused), { code: "DL_ERR_TIMEOUT", outcome: "rejected" });
  assert.equal(state.runs, 0);
});

test("a rejection for the deadline reports the shard's time, and other errors do not", () => {
  const id = { client: "c", number: 3, latestMs: NOON, confirmed: 0 };
  const timeOf = (sent: Sent.ErrorDetail) =>
    shardTimeMsFromDeadlineError(errorFromWire(messages.ErrorDetail.fromObject(sent)), id);
  assert.equal(timeOf({ code: "DL_ERR_CALL_EXPIRED", reason: "deadline", lateMs: 25 }), NOON + 25);
  assert.equal(timeOf({ code: "DL_ERR_INVALID_ARGUMENT", reason: "deadline", lateMs: -700_000 }), NOON - 700_000);
  assert.equal(timeOf({ code: "DL_ERR_CALL_EXPIRED", reason: "other", detail: "a.b: 25 ms late" }), undefined);
});
