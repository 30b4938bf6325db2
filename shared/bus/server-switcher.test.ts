/** When a process that receives no messages moves to another server. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { seededRandom } from "../../nodehost/testkit/seeded-random.js";
import { silentLogger } from "../env/env.js";
import { ServerSwitcher } from "./server-switcher.js";

const TIMEOUT_MS = 1_000;
const STEP_MS = 50;

function searcher(seed: number, clock: { nowMs: number }) {
  const movedMs: number[] = [];
  const env = { now: () => clock.nowMs, random: seededRandom(seed), logger: silentLogger };
  return { movedMs, search: new ServerSwitcher({ move: () => movedMs.push(clock.nowMs) > 0 }, env, "anybody") };
}

test("a process moves after the timeout, then backs off, and resets the backoff when a message arrives", () => {
  const clock = { nowMs: 0 };
  const { movedMs, search } = searcher(1, clock);
  for (; clock.nowMs < 100_000; clock.nowMs += STEP_MS) search.poll(clock.nowMs, TIMEOUT_MS);
  const stays = movedMs.map((atMs, i) => atMs - (movedMs[i - 1] ?? 0));
  assert.equal(stays[0], TIMEOUT_MS);
  assert.ok(
    stays.slice(1, 5).every((ms) => ms >= TIMEOUT_MS && ms <= 1.5 * TIMEOUT_MS + STEP_MS),
    `${stays}`,
  );
  assert.ok(
    stays.slice(9).every((ms) => ms >= 4 * TIMEOUT_MS && ms <= 6 * TIMEOUT_MS + STEP_MS),
    `${stays}`,
  );
  const moves = movedMs.length;
  search.poll(TIMEOUT_MS - 1, TIMEOUT_MS);
  assert.equal(movedMs.length, moves);
  search.poll(TIMEOUT_MS, TIMEOUT_MS);
  assert.equal(movedMs.length, moves + 1);
});

test("two processes that begin to look for each other at the same moment meet", () => {
  for (let seed = 0; seed < 50; seed++) {
    const clock = { nowMs: 0 };
    const [a, b] = [searcher(2 * seed, clock), searcher(2 * seed + 1, clock)];
    for (; a.movedMs.length % 3 !== (b.movedMs.length + 1) % 3; clock.nowMs += STEP_MS) {
      assert.ok(clock.nowMs < 600_000, `seed ${seed}`);
      for (const { search } of [a, b]) search.poll(clock.nowMs, TIMEOUT_MS);
    }
  }
});
