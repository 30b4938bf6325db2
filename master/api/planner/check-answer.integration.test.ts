/** Tests the check of a planner module's answer. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { hostFromWire, shardFromWire } from "../../../shared/client/masters/index.js";
import { messages } from "../../../shared/wire/index.js";
import { fc } from "../../../test/kit/fast-check.js";
import { checkPlannerAnswer } from "./check-answer.js";

const INPUT = {
  hosts: ["a", "b"].map((hostId) => hostFromWire(messages.Host.fromObject({ hostId }))),
  shards: [
    shardFromWire(messages.Shard.fromObject({ shardId: 1, replicas: [{ hostId: "a", role: 1, isLeader: true }] })),
  ],
};

function check(answer: unknown) {
  const slices = checkPlannerAnswer(answer, INPUT);
  for (;;) {
    const slice = slices.next();
    if (slice.done === true) return slice.value;
  }
}

test("only placements that differ from the shard remain", () => {
  assert.deepEqual(check([{ shardId: 1, voters: ["a"], witnesses: [], leader: "a" }]), []);
  for (const other of [{ voters: ["b"] }, { leader: "b" }, { nonVoters: ["b"] }, { witnesses: ["b"] }]) {
    assert.equal(check([{ shardId: 1, ...other }]).length, 1);
  }
});

test("an invalid answer is refused with its reason", () => {
  assert.throws(() => check(undefined), /the answer is undefined, expected an array/);
  assert.throws(() => check([null]), /placement 0 is null/);
  assert.throws(() => check([{ shardId: 2 }]), /shardId is 2/);
  assert.throws(() => check([{ shardId: 1 }, { shardId: 1 }]), /each one once/);
  assert.throws(() => check([{ shardId: 1, voter: [] }]), /a field of shard 1 is "voter"/);
  assert.throws(() => check([{ shardId: 1, voters: "a" }]), /voters of shard 1 is "a"/);
  assert.throws(() => check([{ shardId: 1, leader: "c" }]), /a host of shard 1 is "c"/);
  assert.throws(() => check([{ shardId: 1, voters: ["a"], witnesses: ["a"] }]), /two members/);
  assert.throws(() => check([{ shardId: 1, reason: "a\nb" }]), /printable/);
});

test("any answer is refused with a message, or names known hosts only", async () => {
  const word = fc.constantFrom("a", "b", "c");
  const value = fc.oneof(word, fc.array(word, { maxLength: 2 }), fc.jsonValue({ maxDepth: 2 }));
  const fields = fc.dictionary(fc.constantFrom("voters", "leader", "reason", "shardId"), value, { maxKeys: 2 });
  const holds = (given: object): boolean => {
    try {
      const named = check([{ shardId: 1, ...given }]).flatMap(({ voters = [], leader = "a" }) => [...voters, leader]);
      return named.every((hostId) => hostId === "a" || hostId === "b");
    } catch (error) {
      return /^Error: .*, expected /.test(String(error));
    }
  };
  await fc.assert(fc.property(fields, holds), { seed: 1, numRuns: 1_000 });
});
