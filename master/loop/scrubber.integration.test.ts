/** Tests the scrub with the planner's small world: its calls, its verdicts, and its commands to shard 0. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Env } from "../../shared/env/env.js";
import { createRealEnv } from "../../shared/env/real-env.js";
import { isOpError, OpError } from "../../shared/errors.js";
import { World } from "../../test/sim/planner/planner-world.js";
import type { MasterCommand } from "../db/index.js";
import { Scrubber, type ScrubHostCalls } from "./scrubber.js";

interface Rig {
  readonly world: World;
  readonly scrubber: Scrubber;
  readonly commands: MasterCommand[];
  leads: boolean;
  /** Number of marks by shard. */
  readonly marks: Map<number, number>;
  busiest: number;
}

/** An environment in which timers expire immediately, and advance the time by their delay. */
function quickEnv(): Env {
  const real = createRealEnv();
  let nowMs = 0;
  const after = (delayMs: number, call: () => void): { cancel(): void } => {
    nowMs += delayMs;
    const handle = setImmediate(call);
    return { cancel: () => clearImmediate(handle) };
  };
  return { ...real, now: () => nowMs, timers: { ...real.timers, after } };
}

type StateOf = (replicaId: number, mark: number) => string;

/** `stateOf` returns a hash, "" for pending, or "-" for a state machine without a hash. */
function rig(shards: number, stateOf: StateOf, dataOf = (_replicaId: number): string => "sound"): Rig {
  const world = World.ready(
    5,
    Array.from({ length: shards }, () => ({})),
  );
  world.run(10_000);
  /** Number of outstanding answers by shard. */
  const open = new Map<number, number>();
  const replicaAt = (apiAddress: string, shardId: number): number => {
    const host = world.hosts.get(apiAddress.split(":")[0] ?? "");
    return [...(host?.replicas.get(shardId)?.keys() ?? [])][0] ?? 0;
  };
  const source: ScrubHostCalls = {
    async mark(_api, shardId) {
      open.set(shardId, 3);
      made.busiest = Math.max(made.busiest, open.size);
      const count = (made.marks.get(shardId) ?? 0) + 1;
      made.marks.set(shardId, count);
      await new Promise((resolve) => setImmediate(resolve));
      return 100 + count;
    },
    async stateAt(apiAddress, shardId, index) {
      const replicaId = replicaAt(apiAddress, shardId);
      const hash = stateOf(replicaId, index - 100);
      if (hash === "lost") throw new OpError("DL_ERR_SHARD_NOT_FOUND", "it is gone");
      const left = (open.get(shardId) ?? 0) - (hash === "" ? 0 : 1);
      if (left > 0) open.set(shardId, left);
      else open.delete(shardId);
      const state = hash === "" ? "pending" : hash === "-" ? "unhashed" : "hashed";
      if (hash === "throws") return { replicaId, state: "unhashed", hash: "", error: "Error: row 7" };
      return { replicaId, state, hash: state === "hashed" ? hash : "" };
    },
    async readDataAt(apiAddress, shardId) {
      const replicaId = replicaAt(apiAddress, shardId);
      return { replicaId, kind: dataOf(replicaId), problem: "the reason" };
    },
  };
  const commands: MasterCommand[] = [];
  const scrubber = new Scrubber({
    env: quickEnv(),
    view: () => (made.leads ? world.view() : undefined),
    async commit(command) {
      commands.push(command);
      const { code, detail } = world.commit(command);
      if (code !== "ok") throw new OpError(code, detail);
    },
    source,
  });
  const made: Rig = { world, scrubber, commands, leads: true, marks: new Map(), busiest: 0 };
  return made;
}

function votersOf(world: World, shardId = 1): number[] {
  return [...(world.shards.get(shardId)?.membership.voters.keys() ?? [])].sort((a, b) => a - b);
}

test("equal states: only the end is reported; a slow replica is waited for", async () => {
  let late = 3;
  const r = rig(6, () => (late-- > 0 ? "" : "same"));
  r.scrubber.begin([], "test");
  assert.throws(
    () => r.scrubber.begin([], "test"),
    (e) => isOpError(e) && e.code === "DL_ERR_SYSTEM_BUSY",
  );
  await r.scrubber.ended();
  const { running, total, checked, equal, findings } = r.scrubber.progress;
  assert.deepEqual([running, total, checked, equal, findings], [false, 6, 6, 6, []]);
  assert.ok(r.busiest <= 2, `${r.busiest} shards at once`);
  assert.deepEqual(
    r.commands.map((c) => (c.kind === "appendEvent" ? `${c.event}: ${c.text}` : c.kind)),
    ["scrub.ended: 6 of 6 shards compared (test): 6 equal, 0 not, 0 unchecked"],
  );
});

test("a minority that differs twice is quarantined", async () => {
  const r = rig(1, (replicaId) => (replicaId === votersOf(r.world)[1] ? "bad" : "good"));
  r.scrubber.begin([1], "test");
  await r.scrubber.ended();
  assert.equal(r.marks.get(1), 2);
  assert.deepEqual(r.world.state.quarantines.get(1)?.replicaIds, [votersOf(r.world)[1]]);
  const [finding] = r.scrubber.progress.findings;
  assert.deepEqual([finding?.verdict, finding?.index], ["diverged", 102]);
});

test("damage is named although the hashes are equal, however long the reading takes", async () => {
  let polls = 600;
  const kindOf = (replicaId: number) => ["", "damaged", "unread"][votersOf(r.world).indexOf(replicaId)] ?? "";
  const r: Rig = rig(
    1,
    () => "same",
    (replicaId) => (polls-- > 0 ? "reading" : kindOf(replicaId)),
  );
  r.scrubber.begin([1], "test");
  await r.scrubber.ended();
  const { equal, findings } = r.scrubber.progress;
  assert.ok(r.scrubber.progress.steps > 0, "reading counts as progress");
  const [, second, third] = votersOf(r.world);
  assert.deepEqual(
    findings.map((f) => [f.verdict, ...f.replicaIds]),
    [
      ["damaged", second],
      ["unchecked", third],
    ],
  );
  assert.match(findings[0]?.text ?? "", new RegExp(`^replica ${second} on \\S+ is damaged: the reason$`));
  assert.deepEqual([equal, r.world.state.quarantines.size], [0, 0]);
});

test("the error of a getHash is shown, even if the other replicas agree", async () => {
  const r: Rig = rig(1, (replicaId) => (replicaId === votersOf(r.world)[1] ? "throws" : "same"));
  r.scrubber.begin([1], "test");
  await r.scrubber.ended();
  const [finding] = r.scrubber.progress.findings;
  assert.equal(finding?.verdict, "unchecked");
  assert.match(finding.text, /its getHash failed: Error: row 7/);
});

test("a difference that does not repeat is ignored", async () => {
  const r = rig(1, (replicaId, mark) => (mark === 1 && replicaId === votersOf(r.world)[1] ? "bad" : "good"));
  r.scrubber.begin([1], "test");
  await r.scrubber.ended();
  assert.equal(r.world.state.quarantines.size, 0);
  assert.deepEqual(
    r.scrubber.progress.findings.map((f) => f.verdict),
    ["unchecked"],
  );
});

test("no majority: an alarm, and no replacement", async () => {
  const r = rig(1, (replicaId) => `state ${replicaId}`);
  r.scrubber.begin([1], "test");
  await r.scrubber.ended();
  assert.equal(r.world.state.quarantines.size, 0);
  const alarm = r.commands.find((c) => c.kind === "appendEvent" && c.severity === "alert");
  assert.ok(alarm?.kind === "appendEvent" && alarm.event === "shard.poisoned" && /no majority agrees/.test(alarm.text));
});

test("a machine without a hash is reported as unchecked, and so is an unreachable shard", async () => {
  const r = rig(2, () => "-");
  r.scrubber.begin([], "test");
  await r.scrubber.ended();
  for (const { verdict, text } of r.scrubber.progress.findings) {
    assert.equal(verdict, "unchecked");
    assert.match(text, /its state machine provides no hash/);
  }
  const gone = rig(1, () => "lost");
  gone.scrubber.begin([], "test");
  await gone.scrubber.ended();
  assert.match(gone.scrubber.progress.findings[0]?.text ?? "", /DL_ERR_SHARD_NOT_FOUND|it is gone/);
});

test("a run ends with the leadership in which it began", async () => {
  const r = rig(6, () => {
    r.leads = false;
    return "same";
  });
  r.scrubber.begin([], "test");
  await r.scrubber.ended();
  assert.ok(r.scrubber.progress.checked < 6);
  assert.throws(
    () => r.scrubber.begin([], "test"),
    (e) => isOpError(e) && e.code === "DL_ERR_NOT_LEADER",
  );
  r.leads = true;
  assert.throws(
    () => r.scrubber.begin([99], "test"),
    (e) => isOpError(e) && e.code === "DL_ERR_SHARD_NOT_FOUND",
  );
});

test("damage is reported after any number of unchecked shards", async () => {
  const r = rig(
    1,
    () => "same",
    () => "damaged",
  );
  // The world does not run any more, so these shards get no replicas.
  for (let i = 0; i < 1_010; i++) r.world.createShard();
  r.scrubber.begin([...r.world.state.shards.values()].map(({ shardId }) => shardId).reverse(), "test");
  await r.scrubber.ended();
  const verdicts = r.scrubber.progress.findings.map(({ verdict }) => verdict);
  assert.equal(verdicts.indexOf("damaged"), 1_000);
});
