/** Tests which replicas count as diverged, from state hashes at one index: only an agreeing majority decides. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../../../test/kit/fast-check.js";
import { compareStateHashes, type ReplicaStateHash } from "../index.js";

/** "aab-" are the hashes of the voters, with "-" for none. Letters after "/" are those of non-voting members. */
function answers(text: string): ReplicaStateHash[] {
  const [voters = "", readers = ""] = text.split("/");
  const of = (part: string, votes: boolean, from: number): ReplicaStateHash[] =>
    [...part].map((hash, i) => {
      const has = hash !== "-";
      return { replicaId: from + i, votes, hash: has ? hash : undefined, why: has ? "" : "silent" };
    });
  return [...of(voters, true, 1), ...of(readers, false, 11)];
}

const CASES: readonly (readonly [string, string, readonly number[]])[] = [
  ["aaa", "equal", []],
  ["aa-", "equal", []],
  ["a--", "unchecked", []],
  ["---", "unchecked", []],
  ["a", "unchecked", []],
  ["aab", "diverged", [3]],
  ["baa", "diverged", [1]],
  ["aaabb", "diverged", [4, 5]],
  ["ab", "poisoned", []],
  ["ab-", "poisoned", []],
  ["abc", "poisoned", []],
  ["aabb", "poisoned", []],
  // Two of five voters agree, but a majority needs three.
  ["aab--", "poisoned", []],
  ["aaa/b", "diverged", [11]],
  ["aab/a", "diverged", [3]],
  // One voter against two non-voting members that agree: it is unknown which one is wrong.
  ["a/bb", "poisoned", []],
];

for (const [text, kind, replicaIds] of CASES) {
  test(`states ${text}: ${kind}`, () => {
    const verdict = compareStateHashes(answers(text));
    assert.deepEqual([verdict.kind, verdict.replicaIds], [kind, replicaIds], verdict.text);
  });
}

test("diverged replicas are a strict minority of the voters, and of all that replied", async () => {
  const some = fc.array(fc.constantFrom("a", "b", "c", "-"), { maxLength: 7 });
  await fc.assert(
    fc.property(some, some, (voters, readers) => {
      const all = answers(`${voters.join("")}/${readers.join("")}`);
      const { replicaIds } = compareStateHashes(all);
      const votes = replicaIds.filter((id) => all.find((a) => a.replicaId === id)?.votes).length;
      assert.ok(replicaIds.length === 0 || 2 * votes < voters.length);
      assert.ok(replicaIds.length === 0 || 2 * replicaIds.length < all.filter((a) => a.hash !== undefined).length);
    }),
  );
});
