/**
 * The object state machines of the releases and of this build apply the same entries alike, with any cache size. The
 * previous release runs beside this build, and `<release>/machine.json.gz` has the answers of each release from 0.3 on.
 */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { gunzipSync } from "node:zlib";
import { ObjectMachine } from "../../nodehost/objects/state/machine.js";
import { SnapshotFrameParser } from "../../nodehost/objects/state/snapshot.js";
import { TableCache } from "../../nodehost/objects/table/table-cache.js";
import { defineObject, encodeValue } from "../../nodehost/objects.js";
import { findAcrossShards } from "../../shared/objects/find.js";
import { all, boxOf, DataModel, type Subject } from "../kit/data-model.js";
import { ObjectShards, snapshotOf } from "../kit/object-shards.js";
import { seedsOf } from "../kit/volume.js";
import { oldBuild, PREVIOUS_LEVEL } from "./old-build.js";
import { recordingFolder, releasesWith } from "./pack.js";

const RECORDING = "machine.json.gz";

/** Entries at the release's highest feature level, with what its machine answered. Bytes are in Base64. */
interface RecordedRound {
  readonly entries: readonly { index: number; cmd: string; value: number; data: string }[];
  readonly hash: string;
  /** Every fourth round has one. */
  readonly snapshot?: string;
}

const CURRENT_MACHINES = [0, 4_000].map(
  (bytes) => () => new ObjectMachine(2, new Map(), { cache: new TableCache(bytes) }),
);

async function loadMachines(): Promise<(() => ObjectMachine)[]> {
  const file = join((await oldBuild()).home, "dist/nodehost/objects/state/machine.js");
  const { ObjectMachine: OldMachine }: { ObjectMachine: typeof ObjectMachine } = await import(pathToFileURL(file).href);
  return [() => new OldMachine(2, new Map()), ...CURRENT_MACHINES];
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

for (const release of releasesWith(RECORDING)) {
  test(`${release}: its entries give its results, hashes and frames, also after each of its snapshots`, async () => {
    const text = gunzipSync(readFileSync(join(recordingFolder(release), RECORDING))).toString();
    const { rounds }: { rounds: readonly RecordedRound[] } = JSON.parse(text);
    const machines = CURRENT_MACHINES.map((make) => make());
    for (const { entries, hash, snapshot } of rounds) {
      const chunks = snapshot === undefined ? undefined : [Buffer.from(snapshot, "base64")];
      for (const machine of machines) {
        for (const { index, cmd, value, data } of entries) {
          const [result] = machine.update([{ index, cmd: Buffer.from(cmd, "base64") }]);
          assert.deepEqual([result?.value, Buffer.from(result?.data ?? []).toString("base64")], [value, data]);
        }
        assert.equal(await machine.getHash(), hash);
        if (chunks !== undefined) assert.deepEqual(framesOf(await snapshotOf(machine)), framesOf(chunks));
      }
      if (chunks === undefined) continue;
      for (const restored of CURRENT_MACHINES.map((make) => make())) {
        await restored.recoverFromSnapshot(streamOf(chunks), new AbortController().signal);
        assert.equal(await restored.getHash(), hash);
        machines.push(restored);
      }
    }
  });
}

test("the previous release reads a Buffer as a Uint8Array, and its replicas agree with this build about it", async (t) => {
  const bytes = Buffer.from("cafe", "hex");
  const commands = { keep: ({ state }: { state: object }, value: unknown) => Object.assign(state, { value }) };
  const shards = new ObjectShards([defineObject("box", { initial: () => ({ value: null }), commands })]);
  shards.level = PREVIOUS_LEVEL;
  const update = t.mock.method(shards.machine(), "update");
  for (const value of [bytes, [bytes], new Map([[1, bytes]])]) await shards.call("a", "keep", [value]);
  await shards.call("b", "keep", [bytes]);
  for (const follower of (await loadMachines()).map((make) => make())) {
    follower.update(update.mock.calls.flatMap((call) => call.arguments[0]));
    assert.equal(await follower.getHash(), await shards.machine().getHash());
  }
  const old = await import(pathToFileURL(join((await oldBuild()).home, "dist/shared/objects/value.js")).href);
  assert.deepEqual(old.decodeValue(encodeValue({ bytes }, "an answer")), { bytes: Uint8Array.of(0xca, 0xfe) });
});

for (const seed of seedsOf(3, 40)) {
  test(`the previous release and this build give the same results, hashes and frames, and restore each other's snapshots: seed ${seed}`, async (t) => {
    const shards = new ObjectShards([boxOf(1)]);
    shards.level = PREVIOUS_LEVEL;
    const machines = await loadMachines();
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
