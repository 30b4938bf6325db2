/** Patching an encoded state gives the bytes that this release and the previous one get by decoding, changing and encoding it. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import * as valueModule from "../../../../shared/objects/value.js";
import { oldBuild } from "../../../../test/compat/old-build.js";
import { Differential } from "../../../../test/kit/drafts/differential.js";
import { Command } from "../../../../test/kit/drafts/program.js";
import { fc } from "../../../../test/kit/fast-check.js";
import { FIRST_SEED, volume } from "../../../../test/kit/volume.js";
import { seededRandom } from "../../../testkit/seeded-random.js";
import { Draft } from "../../drafts/draft.js";
import { patchState } from "./patch-state.js";
import * as changesModule from "./state-changes.js";
import { createObjectCodec, latin1Of, StoredObject } from "./stored-object.js";

const { copyValue, isPlain, ValueReader, ValueWriter } = valueModule;
const CURRENT = { ...changesModule, ...valueModule };

async function previousCodec(): Promise<typeof CURRENT> {
  const { home } = await oldBuild();
  const load = (path: string) => import(pathToFileURL(join(home, "dist", path)).href);
  return {
    ...(await load("nodehost/objects/state/formats/state-changes.js")),
    ...(await load("shared/objects/value.js")),
  };
}

const PREVIOUS = await previousCodec();
const codecs = [CURRENT, PREVIOUS];

function changesOf(
  state: valueModule.PlainObjectOrArray,
  command: (state: Record<string, unknown>) => void,
): Uint8Array {
  const draft = new Draft(state, true);
  command(Object(draft.state));
  return draft.changes(new ValueWriter()) ?? Uint8Array.of(0);
}

/** Returns true if the changes could be patched. */
function compare(
  codec: typeof CURRENT,
  state: valueModule.PlainObjectOrArray,
  commands: readonly Uint8Array[],
): boolean {
  const encode = (tree: unknown) => latin1Of(codec.encodeWith(tree, "state", codec.EXACT_ENCODING));
  const bytes = Buffer.concat(commands);
  const reader = new ValueReader(bytes);
  const patched = patchState(encode(state), reader, bytes.length);
  assert.equal(reader.offset, patched === undefined ? 0 : bytes.length);
  if (patched === undefined) return false;
  assert.equal(patched, encode(commands.reduce((tree, changes) => codec.applyChanges(tree, changes), state)));
  return true;
}

test("random changes give identical bytes on both paths, with the encoders of both releases", () => {
  const runs = volume(3_000, 100_000);
  let patched = 0;
  for (let seed = FIRST_SEED; seed < FIRST_SEED + runs; seed++) {
    const random = seededRandom(seed);
    const pick = <T>(list: readonly T[]): T => list[random.int(list.length)] as T;
    const randomTree = () =>
      copyValue(new Command(random.int(2 ** 32), true).initial()) as valueModule.PlainObjectOrArray;
    const change = (part: Record<string, unknown>): void => {
      const key = pick<string | number>(Array.isArray(part) ? [...part.keys()] : Object.keys(part)) ?? 0;
      const child = part[key];
      if ((isPlain(child) || Array.isArray(child)) && random.int(3) > 0) change(Object(child));
      else if (child instanceof Map && random.int(3) > 0) child.set(pick([...child.keys(), 1]), randomTree());
      else if (child instanceof Set && random.int(3) > 0) child.add(random.int(3)).delete(pick([...child]));
      else if (random.int(20) === 0) delete part[key];
      else part[key] = pick([...Object.values(randomTree()), -0, 2 ** random.int(60), "é\ud800", undefined]);
    };
    const state = randomTree();
    const codec = pick(codecs);
    let next = state;
    const commands = Array.from({ length: 1 + random.int(3) }, () => {
      const changes = changesOf(next, (root) => {
        for (let left = 1 + random.int(3); left > 0; left--) change(root);
      });
      next = CURRENT.applyChanges(next, changes);
      return changes;
    });
    if (compare(codec, state, commands)) patched += 1;
  }
  assert.ok(patched > runs / 4 && patched < runs, `${patched} of ${runs} were patched`);
});

test("the previous release applies all changes that are written at its feature level", () => {
  const differential = new Differential(PREVIOUS.applyChanges);
  for (let seed = FIRST_SEED; seed < FIRST_SEED + volume(600, 30_000); seed++) differential.check(seed);
});

test("holes, dictionaries, and keys in an order that no plain object has", () => {
  const state = { list: Object.assign([], { 2: 1 }), names: Object.assign(Object.create(null), { a: 1 }), last: 0 };
  const { Op } = changesModule;
  const writer = new ValueWriter();
  writer.u8(Op.Into).varint(0).u8(Op.Set).varint(1).value(300).u8(Op.End);
  writer.u8(Op.Into).varint(1).u8(Op.Set).varint(0).value("longer").u8(Op.End);
  const unordered = new Proxy({ 1: 0, b: 0 }, { ownKeys: () => ["b", "1"] });
  const changes = writer.u8(Op.Set).varint(2).value(unordered).u8(Op.End).finish();
  assert.ok(compare(CURRENT, state, [changes]));
});

test("changes of the entries of a Map and a Set are patched", () => {
  const state = { map: new Map([["a", { n: 1 }]]), set: new Set([1]) };
  const change = ({ map, set }: Record<string, unknown>) => [Object(map).get("a").n++, Object(set).add(2).delete(1)];
  assert.ok(compare(CURRENT, state, [changesOf(state, change)]));
});

test("arbitrary bytes are patched only if decoding accepts them too", async () => {
  const state = { a: [1, { b: 2 }], c: "text", d: new Map([[1, 2]]) };
  const encode = (tree: unknown) => latin1Of(CURRENT.encodeWith(tree, "state", CURRENT.EXACT_ENCODING));
  const outcomeOf = (run: () => unknown): unknown => {
    try {
      return run();
    } catch (error) {
      return String(error);
    }
  };
  const property = fc.property(fc.uint8Array({ max: 8, minLength: 1, maxLength: 12 }), (bytes) => {
    const patched = outcomeOf(() => patchState(encode(state), new ValueReader(bytes), 1));
    const decoded = outcomeOf(() => encode(CURRENT.readChanges(state, new ValueReader(bytes))));
    assert.equal(patched ?? decoded, decoded);
  });
  await fc.assert(property, { numRuns: volume(3_000, 100_000) });
});

test("a stored state stays encoded until it is read or weighed, with the same hash and weight", () => {
  const kind = createObjectCodec();
  const stored = new StoredObject({ type: "t", key: "k", revision: 1, version: 1, size: 20 }, { list: [{}, {}] });
  const cold = kind.decode("t", "k", Buffer.from(kind.encode(stored)));
  assert.equal(kind.hash("t", "k", cold), kind.hash("t", "k", stored));
  assert.equal(typeof cold.content, "string");
  assert.deepEqual(createObjectCodec().memoryOf(cold), createObjectCodec().memoryOf(stored));
  assert.deepEqual(cold.content, stored.state);
});
