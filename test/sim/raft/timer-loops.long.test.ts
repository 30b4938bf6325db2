/** A timer that repeats without delay fails a simulation instead of hanging it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Raft } from "../../../nodehost/raft/raft.js";
import { silentLogger } from "../../../shared/env/env.js";
import { EVENTS_AT_ONCE_MAX, Instant } from "../../kit/instant.js";
import { VirtualWorld } from "../../kit/virtual-world.js";
import type { World } from "./model.js";
import { EventKind } from "./queue.js";
import { runSeed } from "./simulate.js";

test("the event limit applies to each instant, not to the whole run", () => {
  const instant = new Instant();
  for (const nowMs of [0, 0.5]) for (let i = 0; i < EVENTS_AT_ONCE_MAX; i++) instant.count(nowMs);
  assert.throws(() => instant.count(0.5), /time stands still at 0\.5 ms/);
});

test("a seed of the core's simulator fails if its virtual time stops advancing", async () => {
  const observe = (world: World) => {
    const spin = (): void => world.after(0, EventKind.Timer, undefined, spin);
    world.after(7, EventKind.Timer, undefined, spin);
    return () => undefined;
  };
  const result = await runSeed({ seed: 1, steps: 5000, createCore: (deps) => new Raft(deps), observe });
  assert.match(result.why, /time stands still at 7 ms/);
});

test("a world of hosts fails if its virtual time stops advancing", async () => {
  const world = new VirtualWorld(1);
  const { timers } = world.hostEnv(silentLogger).env;
  const spin = (): void => void timers.after(0, spin);
  timers.after(7, spin);
  await assert.rejects(world.run(10), /time stands still at 7 ms/);
});
