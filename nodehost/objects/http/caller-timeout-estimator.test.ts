/** Callers that hang up, on a clock that the test moves. The test also decides how each call ends. */
import assert from "node:assert/strict";
import { PassThrough } from "node:stream";
import { test } from "node:test";
import { BacklogError } from "../../../shared/client/hosts/call-stream.js";
import { OpError } from "../../../shared/errors.js";
import { CallerTimeoutEstimator } from "./caller-timeout-estimator.js";

const TIMEOUT_MS = 10_000;

function open() {
  const clock = { nowMs: 0 };
  const meter = { droppedHttpCalls: 0 };
  const hangUps = new CallerTimeoutEstimator(() => clock.nowMs, meter, TIMEOUT_MS);
  const begin = (shardId = 1) => {
    const connection = new PassThrough();
    const sent = { timeoutMs: 0, settle: (_error?: OpError): void => {} };
    const ended = hangUps
      .call(shardId, connection, ({ timeoutMs, signal }) => {
        return new Promise<void>((resolve, reject) => {
          Object.assign(sent, { timeoutMs, settle: (error?: OpError) => (error ? reject(error) : resolve()) });
          signal?.addEventListener("abort", () => reject(new OpError("DL_ERR_ABORTED")));
        });
      })
      .then(
        () => "answered",
        ({ code }: OpError) => code,
      );
    return {
      timeoutMs: sent.timeoutMs,
      // A stream would emit the event only later, when the test has moved the clock.
      hangUp: () => connection.destroy().emit("close"),
      end(error?: OpError): Promise<string> {
        sent.settle(error);
        return ended;
      },
    };
  };
  /** Makes calls in turn that each end after 4 s. A caller hangs up after `waitMs`, or stays if that is undefined. */
  const serve = async (waitsMs: readonly (number | undefined)[], error?: OpError): Promise<void> => {
    for (const waitMs of waitsMs) {
      const call = begin();
      clock.nowMs += waitMs ?? 0;
      if (waitMs !== undefined) call.hangUp();
      clock.nowMs += 4_000 - (waitMs ?? 0);
      await call.end(error);
    }
  };
  const reject = (shardId = 1) => begin(shardId).end(new BacklogError());
  /** The timeout that the next call gets if its shard has just rejected a call. */
  const timeoutUnderOverload = async (shardId = 1): Promise<number> => {
    await reject(shardId);
    return begin(shardId).timeoutMs;
  };
  return { clock, meter, begin, serve, reject, timeoutUnderOverload };
}

const times = <T>(count: number, ...items: T[]): T[] => Array.from({ length: count }, () => items).flat();

test("sustained hang-ups set the timeout of their overloaded shard, for a limited time", async () => {
  const { serve, timeoutUnderOverload } = open();
  await serve(times(5, 3_000));
  assert.equal(await timeoutUnderOverload(), TIMEOUT_MS);
  await serve([3_000]);
  assert.deepEqual([await timeoutUnderOverload(), await timeoutUnderOverload(2)], [2_700, TIMEOUT_MS]);
  await serve(times(15, undefined));
  assert.equal(await timeoutUnderOverload(), TIMEOUT_MS);
});

test("hang-ups shorten no timeout before their shard rejects calls, or after the rejections have ended", async () => {
  const { begin, serve, reject } = open();
  await serve(times(10, 300));
  assert.equal(begin().timeoutMs, TIMEOUT_MS);
  await reject();
  await serve(times(3, 300));
  assert.equal(begin().timeoutMs, 750);
  // This call had the short timeout, so its rejection hardly prolongs the overload.
  await reject();
  await serve([300]);
  assert.equal(begin().timeoutMs, TIMEOUT_MS);
});

test("a shard that has become fast again forgets the timeout", async () => {
  const { clock, serve, timeoutUnderOverload } = open();
  await serve(times(6, 3_000));
  clock.nowMs += 5_000;
  assert.equal(await timeoutUnderOverload(), TIMEOUT_MS);
});

for (const [who, waitsMs, error] of [
  ["callers that send and close", times(20, 5), undefined],
  ["a minority of callers with short timeouts", times(10, 3_000, undefined, undefined), undefined],
  ["hang-ups during an outage", times(20, 3_000), new OpError("DL_ERR_NOT_LEADER")],
] as const) {
  test(`${who} do not shorten the timeout`, async () => {
    const { serve, meter, timeoutUnderOverload } = open();
    await serve([undefined]);
    await serve(waitsMs, error);
    assert.deepEqual([await timeoutUnderOverload(), meter.droppedHttpCalls], [TIMEOUT_MS, 0]);
  });
}

test("a call is dropped and counted only if its caller gave up and its shard rejects calls", async () => {
  const { clock, meter, begin, serve } = open();
  await serve([undefined]);
  const [closed, early, late, waiting, rejected] = [begin(), begin(), begin(), begin(), begin()];
  closed.hangUp();
  clock.nowMs += 1_000;
  early.hangUp();
  late.hangUp();
  await begin(2).end(new BacklogError());
  assert.equal(await early.end(), "answered");
  await rejected.end(new BacklogError());
  assert.deepEqual(
    [await late.end(), await closed.end(), await waiting.end()],
    ["DL_ERR_ABORTED", "answered", "answered"],
  );
  assert.equal(meter.droppedHttpCalls, 1);
});
