/** The rows of a batch of commands agree with a model, and a scan pays only for the rows that it returns. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type KeyRange, SortedKeys, takeFirstKeys } from "../../../shared/collections/sorted-keys.js";
import { encodeRowKey } from "../../../shared/objects/order.js";
import { seededRandom } from "../../testkit/seeded-random.js";
import { StoredObject } from "../state/formats/stored-object.js";
import { RowsDraft } from "./rows-draft.js";

const keyOf = (n: number): string => encodeRowKey(n, "key");

/** A draft over the stored rows 1 to `size`. `work.keys` counts the keys that it has looked at. */
function draftOf(size: number) {
  const order = new SortedKeys();
  const rows = new Map<string, string>();
  for (let n = 1; n <= size; n++) {
    order.add(keyOf(n));
    rows.set(keyOf(n), "stored");
  }
  const work = { keys: 0 };
  const data = {
    row: (_: number, key: string) => rows.get(key),
    rowKeys(_: number, range: KeyRange, limit: number): string[] {
      const keys = takeFirstKeys(order.within(range), limit);
      work.keys += 1 + keys.length;
      return keys;
    },
  };
  const refs = {
    collections: [{ name: "c", id: 1, born: 1, size, last: size }],
    entries: [],
    incarnation: 0,
    baseVersion: 0,
  };
  const stored = new StoredObject({ type: "t", key: "k", revision: 1, version: 1, size: 0 }, {}, refs);
  return { draft: new RowsDraft(data, stored), rows, work };
}

function take(draft: RowsDraft, range: KeyRange): string {
  const [key = assert.fail("no row is left")] = draft.keys("c", range, 1);
  draft.set("c", key, "");
  return key;
}

const LOOPS: Record<string, (draft: RowsDraft, step: number) => unknown> = {
  "the first row": (draft) => take(draft, {}),
  "the last row": (draft) => take(draft, { reverse: true }),
  "rows from both ends": (draft, step) => take(draft, { reverse: step % 2 === 0 }),
  "the first rows of two ranges": (draft, step) => take(draft, { from: keyOf(step % 2 === 0 ? 1 : 2_001) }),
  "the first row between commands that fail": (draft) => {
    take(draft, {});
    take(draft, {});
    draft.rollBack();
    take(draft, {});
    draft.commit();
  },
};

for (const [name, step] of Object.entries(LOOPS)) {
  test(`taking ${name} costs the same at every step`, () => {
    const { draft, work } = draftOf(4_000);
    for (let n = 0; n < 2_000; n++) step(draft, n);
    assert.equal(draft.head("c").size, 2_000);
    assert.ok(work.keys <= 30 * 2_000, `${work.keys} keys were read`);
  });
}

test("a queue does not pass the rows that the same batch has added and deleted", (t) => {
  const { draft } = draftOf(0);
  const { within } = SortedKeys.prototype;
  let keys = 0;
  t.mock.method(SortedKeys.prototype, "within", function* (this: SortedKeys, range: KeyRange) {
    for (const key of within.call(this, range)) {
      keys += 1;
      yield key;
    }
  });
  for (let n = 1; n <= 500; n++) {
    draft.set("c", keyOf(n), "job");
    assert.equal(take(draft, {}), keyOf(n));
  }
  assert.ok(keys <= 2 * 500, `${keys} keys were read`);
});

test("scans agree with a sorted Map through deletions, new rows, clears and failed commands", () => {
  for (let seed = 1; seed <= 20; seed++) {
    const random = seededRandom(seed);
    const { draft, rows } = draftOf(120);
    let [committed, model] = [new Map(rows), new Map(rows)];
    const bound = (): string | undefined => (random.int(2) === 0 ? undefined : keyOf(random.int(140)));
    for (let step = 0; step < 500; step++) {
      const range = { from: bound(), to: bound(), reverse: random.int(2) === 0 };
      const within = [...model.keys()]
        .sort()
        .filter((key) => key >= (range.from ?? "") && key < (range.to ?? "\uffff"));
      const limit = random.int(4) === 0 ? 200 : random.int(4);
      const keys = draft.keys("c", range, limit);
      assert.deepEqual(keys, (range.reverse ? within.reverse() : within).slice(0, limit), `seed ${seed}, step ${step}`);
      const choice = random.int(100);
      if (choice < 35) for (const key of keys.slice(0, 3)) assert.equal(draft.set("c", key, ""), model.delete(key));
      else if (choice < 75) {
        const key = keyOf(random.int(140));
        assert.equal(draft.set("c", key, `${step}`), model.size === model.set(key, `${step}`).size);
      } else if (choice < 85) {
        draft.commit();
        committed = new Map(model);
      } else {
        if (choice === 99) draft.clear("c");
        draft.rollBack();
        model = new Map(committed);
      }
      assert.equal(draft.head("c").size, model.size);
    }
  }
});
