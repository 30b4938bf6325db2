/** Tests the queue for outgoing snapshots on virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { pause, silentLogger } from "../../../shared/env/env.js";
import { OpError } from "../../../shared/errors.js";
import { VirtualWorld } from "../../../test/kit/virtual-world.js";
import { SendSlots } from "./send-slots.js";

function rig() {
  const world = new VirtualWorld(1);
  const { timers } = world.hostEnv(silentLogger).env;
  const slots = new SendSlots(timers);
  const zeroMs = world.nowMs;
  /** In tenths of a second. */
  const starts: number[] = [];
  const send = (count: number, transfer: () => Promise<void>, signal = new AbortController().signal): void => {
    const start = (): Promise<void> => {
      starts.push(Math.round((world.nowMs - zeroMs) / 100));
      return transfer();
    };
    for (let n = 0; n < count; n++) slots.run(start, signal).catch(() => {});
  };
  return { world, starts, send, taking: (ms: number) => () => pause(timers, ms) };
}

test("four transfers run at a time, and an aborted one leaves the queue", async () => {
  const { world, starts, send, taking } = rig();
  const closing = new AbortController();
  send(4, taking(1_000));
  send(3, taking(1_000), closing.signal);
  send(5, taking(1_000));
  closing.abort();
  await world.run(5_000);
  assert.deepEqual(starts, [0, 0, 0, 0, 10, 10, 10, 10, 20]);
});

test("transfers that hang delay the others by ten seconds", async () => {
  const { world, starts, send, taking } = rig();
  send(5, taking(60_000));
  await world.run(20_000);
  assert.deepEqual(starts, [0, 0, 0, 0, 100]);
});

test("a busy receiver is not tried by the whole queue at the same time", async () => {
  const { world, starts, send } = rig();
  send(9, () => Promise.reject(new OpError("DL_ERR_SYSTEM_BUSY", "the receiver is busy")));
  await world.run(1_000);
  assert.deepEqual(starts, [0, 0, 0, 0, 1, 1, 1, 1, 2]);
});
