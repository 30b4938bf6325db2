/** The object state machines of recent releases and of this build apply the same entries, with any cache size. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { ObjectMachine } from "../../nodehost/objects/state/machine.js";
import { SnapshotFrameParser } from "../../nodehost/objects/state/snapshot.js";
import { TableCache } from "../../nodehost/objects/table/slot-cache.js";
import { findAcrossShards } from "../../shared/objects/find.js";
import { all, boxOf, DataModel, type Subject } from "../kit/data-model.js";
import { ObjectShards, snapshotOf } from "../kit/object-shards.js";
import { seedsOf } from "../kit/volume.js";
import { oldBuild, PEERS } from "./old-build.js";

/** The machines of older releases need `giveWay`. */
const OLD_OPTIONS: object = { giveWay: async (): Promise<void> => {} };
/** The newest release of each feature level from 5 on. */
const COMPARED = PEERS.filter(
  ({ featureLevel }, at) => featureLevel >= 5 && featureLevel !== PEERS[at + 1]?.featureLevel,
);

async function loadMachines(release: string): Promise<(() => ObjectMachine)[]> {
  const file = join((await oldBuild(release)).home, "dist/nodehost/objects/state/machine.js");
  const { ObjectMachine: OldMachine }: { ObjectMachine: typeof ObjectMachine } = await import(pathToFileURL(file).href);
  return [
    () => new OldMachine(2, new Map(), OLD_OPTIONS),
    () => new ObjectMachine(2, new Map(), { cache: new TableCache(0) }),
    () => new ObjectMachine(2, new Map(), { cache: new TableCache(4_000) }),
  ];
}

async function* streamOf(chunks: readonly Uint8Array[]): AsyncGenerator<Uint8Array> {
  yield* chunks;
}

/** The order of the objects depends on how they rest, so they are sorted. All other frames must keep their order. */
function framesOf(chunks: readonly Uint8Array[]): unknown {
  const objects: string[] = [];
  const others: string[] = [];
  const frames = new SnapshotFrameParser({
    onHead() {},
    onFrame: (section, bytes, start, end) =>
      void (section === "objects" ? objects : others).push(bytes.toString("hex", start, end)),
  });
  const all = Buffer.concat(chunks);
  frames.add(all);
  frames.end();
  return { head: all.toString("hex", 0, 4 + all.readUInt32LE(0)), objects: objects.sort(), others };
}

const CASES = COMPARED.flatMap((peer) => [...seedsOf(3, 40)].map((seed) => ({ ...peer, seed })));

for (const { release, featureLevel, seed } of CASES) {
  test(`${release} and this build give the same results, hashes and frames, and restore each other's snapshots: seed ${seed}`, async (t) => {
    const shards = new ObjectShards([boxOf(1)]);
    shards.level = featureLevel;
    const machines = await loadMachines(release);
    const leader = shards.machine();
    let followers = machines.map((make) => make());
    const update = leader.update.bind(leader);
    t.mock.method(leader, "update", (entries: Parameters<typeof update>[0]) => {
      const results = update(entries);
      for (const follower of followers) assert.deepEqual(follower.update(entries), results);
      return results;
    });
    const subject: Subject = {
      call: (key, name, ...args) => shards.call(key, name, args),
      find: (index, options) =>
        all(findAcrossShards([(request) => shards.operate(1, "find", request)], { type: "box", index }, options)),
      keys: async () => leader.keys("box", undefined, 100),
    };
    const model = new DataModel(seed);
    for (let round = 0; round < 12; round++) {
      await model.runPrograms(subject, 20, false);
      const snapshots = await Promise.all(followers.map(snapshotOf));
      const expected = [await leader.getHash(), framesOf(await snapshotOf(leader))];
      for (const [at, follower] of followers.entries())
        assert.deepEqual([await follower.getHash(), framesOf(snapshots[at] ?? [])], expected);
      followers = machines.map((make) => make());
      for (const [at, follower] of followers.entries())
        await follower.recoverFromSnapshot(streamOf(snapshots.at(at - 1) ?? []), new AbortController().signal);
    }
    await model.checkAll(subject);
  });
}
