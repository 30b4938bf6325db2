/** The founding id and the ancestors of a deployment. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ANCESTORS_MAX } from "../../../shared/types/deployment.js";
import { applyAncestryCommand, foundingIdOf, NO_ANCESTRY } from "./ancestry.js";

const FOUND = { kind: "foundDeployment", foundingId: 9, awaitsRestore: true } as const;

test("a founding id that clients may have seen never changes", () => {
  const founded = { ancestry: applyAncestryCommand({ ancestry: NO_ANCESTRY, nextShardId: 1 }, FOUND), nextShardId: 1 };
  assert.equal(foundingIdOf(founded), 9);
  assert.equal(applyAncestryCommand(founded, { ...FOUND, foundingId: 10 }), founded.ancestry);
  const upgraded = { ancestry: NO_ANCESTRY, nextShardId: 2 };
  assert.notEqual(foundingIdOf(upgraded), 0);
  assert.equal(applyAncestryCommand(upgraded, FOUND), NO_ANCESTRY, "a deployment with shards is never closed");
});

test("each ancestor is kept once, and the oldest are forgotten", () => {
  const ancestors = Array.from({ length: ANCESTORS_MAX + 1 }, (_, i) => ({ deploymentId: i + 1, foundingId: 5 }));
  const db = { ancestry: { foundingId: 9, awaitsRestore: true, ancestors: ancestors.slice(0, 3) }, nextShardId: 1 };
  assert.deepEqual(applyAncestryCommand(db, { kind: "confirmDeployment", ancestors }), {
    foundingId: 9,
    awaitsRestore: false,
    ancestors: ancestors.slice(1),
  });
});
