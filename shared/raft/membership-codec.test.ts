/** The encodings of a joint configuration: in logs and snapshots, and in the messages of the masters. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ByteReader, ByteWriter, MalformedError } from "../codec/bytes.js";
import { emptyMembership, isSameMembership } from "../types/membership.js";
import { membershipFromWire, membershipToWire } from "../wire/index.js";
import {
  decodeConfigChange,
  encodeConfigChange,
  encodeMembership,
  readMembership,
  readSnapshotMeta,
  writeSnapshotMeta,
} from "./membership-codec.js";

const PLAIN = {
  ...emptyMembership(),
  configChangeIndex: 9,
  voters: new Map([1, 2, 3, 4].map((id) => [id, `h${id}`])),
  witnesses: new Map([[5, "h5"]]),
};
const JOINT = { ...PLAIN, joint: { outgoing: 1, incoming: 4 } };

test("a membership keeps its pair, and differs from the membership without it", () => {
  for (const m of [PLAIN, JOINT]) {
    assert.deepEqual(readMembership(new ByteReader(encodeMembership(m))), m);
    assert.deepEqual(membershipFromWire(membershipToWire(m)), m);
    const meta = { shardId: 1, replicaId: 2, index: 9, term: 3, sizeBytes: 0, directory: "", membership: m };
    const writer = new ByteWriter(256);
    writeSnapshotMeta(writer, meta);
    assert.deepEqual(readSnapshotMeta(new ByteReader(writer.finish())), meta);
  }
  assert.ok(!isSameMembership(PLAIN, JOINT));
  assert.ok(!isSameMembership({ ...JOINT, joint: { outgoing: 2, incoming: 4 } }, JOINT));
});

test("where older versions read the number of voters, a joint membership has more than they accept", () => {
  const votersOf = (bytes: Uint8Array): number => new ByteReader(bytes.subarray(16)).u32();
  assert.equal(votersOf(encodeMembership(PLAIN)), 4);
  assert.ok(votersOf(encodeMembership(JOINT)) > 100_000);
});

test("a pair that is not two voters or two witnesses is malformed", () => {
  for (const incoming of [1, 5, 6]) {
    const m = { ...PLAIN, joint: { outgoing: 1, incoming } };
    assert.throws(() => readMembership(new ByteReader(encodeMembership(m))), MalformedError);
    assert.throws(() => membershipFromWire(membershipToWire(m)), MalformedError);
  }
});

test("a change that replaces a member only appends that member's id, which older versions refuse", () => {
  const plain = {
    kind: "addVoter",
    replicaId: 4,
    target: "h4",
    expectedConfigChangeIndex: 9,
    bootstrap: false,
  } as const;
  const joint = { ...plain, replaces: 1 };
  for (const change of [plain, joint]) assert.deepEqual(decodeConfigChange(encodeConfigChange(change)), change);
  assert.deepEqual(encodeConfigChange(joint).subarray(0, -8), encodeConfigChange(plain));
  assert.throws(() => decodeConfigChange(encodeConfigChange(joint).subarray(0, -1)), MalformedError);
});
