/** Replacements on the real state of shard 0 with simulated shards, while masters crash and calls get lost. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { pause, silentLogger } from "../../shared/env/env.js";
import { OpError } from "../../shared/errors.js";
import type { ShardId } from "../../shared/types/ids.js";
import { confirm, create, fresh, membership, place, spec, THREE } from "../../test/kit/db/db-fixtures.js";
import { VirtualWorld } from "../../test/kit/virtual-world.js";
import { seedsOf } from "../../test/kit/volume.js";
import {
  applyEncodedMasterCommand,
  encodeMasterCommand,
  encodeMasterSnapshot,
  findTenant,
  type MasterCommand,
  MasterSnapshotDecoder,
  type MasterState,
  nameWhileRestoring,
} from "../db/index.js";
import { Replacer } from "./replacer.js";

const AUDIT = { reason: "", atMs: 1 };

/** The live tenant "acme" and its complete copy. A keyspace has two shards. */
class Replacing {
  readonly world: VirtualWorld;
  readonly replacement;
  readonly sealed = new Set<ShardId>();
  readonly activated = new Set<ShardId>();
  readonly withoutQuorum = new Set<ShardId>();
  readonly problems: string[] = [];
  /** The probability that a call or its answer is lost. */
  loss = 0;
  state: MasterState = fresh();

  constructor(isKeyspace: boolean, seed = 1) {
    this.world = new VirtualWorld(seed);
    const [oldShardIds, newShardIds] = isKeyspace
      ? [
          [1, 2],
          [3, 4],
        ]
      : [[1], [2]];
    this.replacement = { name: "acme", isKeyspace, source: "monday", oldShardIds, newShardIds };
    for (const _ of oldShardIds)
      this.commit(create(isKeyspace ? {} : { spec: { ...spec, name: "acme" }, clientKey: "k" }));
    if (isKeyspace)
      this.commit({ kind: "createKeyspace", spec: { ...spec, name: "acme" }, shardIds: oldShardIds, atMs: 1 });
    const copy = { spec: { ...spec, name: "acme.restoring" }, places: newShardIds.map(() => place(1)) };
    this.commit({ kind: "createCopy", ...copy, isKeyspace, source: "monday", atMs: 1 });
    for (const shardId of newShardIds) this.commit(confirm(membership(1, [[20 + shardId, "h1"]], 1), shardId));
  }

  get named(): readonly ShardId[] | undefined {
    return findTenant(this.state, this.replacement)?.shardIds;
  }

  get stage(): string | undefined {
    return [...this.state.replacements.values()][0]?.stage;
  }

  /** Applies a command, and continues with the state from a snapshot. */
  commit(command: MasterCommand): void {
    const { code, detail } = applyEncodedMasterCommand(this.state, encodeMasterCommand(command));
    if (code !== "ok") throw new OpError(code, detail);
    const decoder = new MasterSnapshotDecoder();
    for (const chunk of encodeMasterSnapshot(this.state.view())) decoder.push(chunk);
    this.state = decoder.finish();
    const { oldShardIds, newShardIds } = this.replacement;
    if (this.named?.[0] === newShardIds[0] && !oldShardIds.every((shardId) => this.sealed.has(shardId))) {
      this.problems.push("the name has moved before all old shards were sealed");
    }
  }

  master(): { readonly replacer: Replacer; readonly kill: () => void } {
    const { env, kill } = this.world.hostEnv(silentLogger);
    const lossy = async (shardId: ShardId, effect: () => void): Promise<void> => {
      for (const step of [effect, () => {}]) {
        await pause(env.timers, 1 + env.random.int(50));
        if (this.withoutQuorum.has(shardId) || env.random.next() < this.loss) throw new OpError("DL_ERR_TIMEOUT");
        step();
      }
    };
    const calls = {
      confirmQuorum: (shardId: ShardId) => lossy(shardId, () => {}),
      seal: (shardId: ShardId) => lossy(shardId, () => this.sealed.add(shardId)),
      activate: (shardId: ShardId) => lossy(shardId, () => this.#activate(shardId)),
      close() {},
    };
    const commit = (command: MasterCommand) => lossy(0, () => this.commit(command));
    return { replacer: new Replacer({ env, db: () => this.state.view(), commit, connect: () => calls }), kill };
  }

  #activate(shardId: ShardId): void {
    if (this.named?.includes(shardId) !== true) this.problems.push(`shard ${shardId} runs tasks without the name`);
    this.activated.add(shardId);
  }
}

test("a replacement that has begun ends, in the safe order, however many masters crash", async () => {
  for (const seed of seedsOf(20, 2_000)) {
    const run = new Replacing(seed % 2 === 0, seed);
    const { world, replacement } = run;
    run.commit({ kind: "beginReplacement", replacement, ...AUDIT });
    run.withoutQuorum.add(1 + world.random.int(4));
    run.loss = 0.3;
    for (let term = 0; term < 12; term++) {
      const { replacer, kill } = run.master();
      replacer.settle();
      await world.run(world.random.int(term % 3 === 0 ? 6_000 : 200));
      // A master that is not killed stands for a former leader that continues beside the new one.
      if (world.random.next() < 0.8) kill();
      if (term === 6) run.withoutQuorum.clear();
    }
    run.loss = 0;
    run.master().replacer.settle();
    await world.when(`the replacement of seed ${seed} ends`, () => run.stage === "done");
    assert.deepEqual(run.problems, [], `seed ${seed}`);
    assert.deepEqual([run.named, [...run.activated].sort()], [replacement.newShardIds, replacement.newShardIds]);
    assert.equal(run.state.view().tombstones, 0, "both copies are kept");
  }
});

test("without the quorum of an old or a new shard, nothing is sealed, and the error names the remedy", async () => {
  for (const shardId of [2, 4]) {
    const run = new Replacing(true);
    run.withoutQuorum.add(shardId);
    const message = new RegExp(
      `keyspace acme cannot be replaced, because shard ${shardId} has no quorum.*drumline recover`,
    );
    await assert.rejects(run.world.until(run.master().replacer.begin(run.replacement, "")), { message });
    assert.deepEqual([run.stage, run.sealed.size], [undefined, 0]);
  }
});

test("a replacement whose copy is deleted is abandoned, and the name stays", async () => {
  const run = new Replacing(false);
  run.commit({ kind: "beginReplacement", replacement: run.replacement, ...AUDIT });
  run.commit({ kind: "tombstoneShard", shardId: 2, ...AUDIT });
  const advance = { kind: "advanceReplacement", copyShardId: 2, to: "activating", atMs: 1 } as const;
  assert.throws(() => run.commit(advance), { code: "DL_ERR_CHANGED_MEANWHILE" });
  run.master().replacer.settle();
  await run.world.when("it is abandoned", () => run.stage === undefined);
  assert.deepEqual([run.named, run.sealed.size, run.state.events.at(-1)?.kind], [[1], 0, "replacement.abandoned"]);
});

test("a replacement and a split of the same keyspace exclude each other", () => {
  const split = {
    kind: "beginSplit",
    shardId: 1,
    atSlot: 7,
    lineage: 0,
    cci: 3,
    afterSplitId: 0,
    pauseMaxMs: 9,
  } as const;
  for (const isSplitFirst of [true, false]) {
    const run = new Replacing(true);
    run.commit(confirm(THREE));
    run.commit({ kind: "finishOperation", operationId: 1, fromStep: 0, state: "done", note: "", atMs: 1 });
    const commands: MasterCommand[] = [
      { ...split, ...AUDIT },
      { kind: "beginReplacement", replacement: run.replacement, ...AUDIT },
    ];
    const [first, second] = isSplitFirst ? commands : commands.reverse();
    run.commit(first ?? assert.fail());
    assert.throws(() => run.commit(second ?? assert.fail()), /splits shard 1|is being replaced/);
  }
});

test("the new shard gets the spec and the key that the old one has at the switch; deleting the old one ends the record", async () => {
  const run = new Replacing(false);
  const changed = { ...spec, name: "acme", voters: 5, placement: ["vary=zone"] };
  run.commit({ kind: "updateSpec", shardId: 1, spec: changed, atMs: 1 });
  await run.world.until(run.master().replacer.begin(run.replacement, ""));
  await run.world.when("it ends", () => run.stage === "done");
  const { shards, clientKeys, names } = run.state;
  assert.deepEqual([shards.get(2)?.spec, clientKeys.get("k"), names.get("acme.replaced-1")], [changed, 2, 1]);
  run.commit({ kind: "tombstoneShard", shardId: 1, ...AUDIT });
  run.commit({ kind: "forgetShards", shardIds: [1] });
  assert.equal(run.stage, undefined);
});

test("the copies of two tenants with long, similar names get different names", () => {
  const nameOf = (end: string, shardId: ShardId) =>
    nameWhileRestoring(fresh(), { name: "a".repeat(100) + end, isKeyspace: true, oldShardIds: [shardId] });
  assert.notEqual(nameOf("x", 1), nameOf("y", 2));
});
