/**
 * Tests random commands and bytes: applying them never throws and is deterministic, and replay and restore give the
 * same hash.
 */

import assert from "node:assert/strict";
import { test } from "node:test";
import { withRun } from "../../test/kit/byte-runs.js";
import { confirm, create, facts, membership, settings, withShard } from "../../test/kit/db/db-fixtures.js";
import { fc } from "../../test/kit/fast-check.js";
import {
  applyEncodedMasterCommand,
  applyMasterCommand,
  DEFAULT_MASTER_LIMITS,
  decodeMasterCommand,
  encodeMasterCommand,
  encodeMasterSnapshot,
  hashMasterState,
  type MasterCommand,
  MasterSnapshotDecoder,
  type MasterState,
} from "./index.js";

const text = fc.string({ maxLength: 8 });
const small = fc.integer({ min: 0, max: 5 });
const hostId = fc.constantFrom("h1", "h2", "h3", "h4", "x");
const anyPlace = fc.record({ replicaId: small, hostId, dataSetId: fc.constantFrom("d1", "d2", "d3", "d4") });
const anyMembership = fc.record({
  cci: small,
  lineage: fc.integer({ min: 0, max: 1 }),
  voters: fc.array(fc.tuple(small, hostId), { maxLength: 4 }),
});
const anySpec = fc.record({
  name: fc.constantFrom("", "a"),
  app: fc.constantFrom("kv", "x"),
  voters: small,
  nonVotings: small,
  witnesses: fc.constantFrom(0, 0, 1, 9),
  placement: fc.array(fc.constantFrom("vary=zone", "x"), { maxLength: 2 }),
  region: text,
});
const anyStep = fc.record({
  kind: fc.constantFrom(
    "create" as const,
    "addNonVoting" as const,
    "join" as const,
    "catchUp" as const,
    "promote" as const,
    "remove" as const,
    "addWitness" as const,
    "goOnAlone" as const,
  ),
  targets: fc.array(anyPlace, { maxLength: 2 }),
  expectedLineage: small,
  expectedCci: small,
});
const end = fc.constantFrom("open" as const, "done" as const, "canceled" as const, "failed" as const);
const command: fc.Arbitrary<MasterCommand> = fc.oneof(
  fc.record({ kind: fc.constant("initDeployment" as const), deploymentId: fc.constantFrom(7, 8), atMs: small }),
  fc.record({
    kind: fc.constant("registerHost" as const),
    host: fc
      .tuple(fc.integer({ min: 1, max: 4 }), small, fc.constantFrom("d1", "d2", "z"))
      .map(([i, counter, dataSetId]) => facts(i, { incarnation: { counter, nonce: "n" }, dataSetId })),
    atMs: small,
  }),
  fc.record({ kind: fc.constant("setAdmitted" as const), hostId, admitted: fc.boolean(), atMs: small }),
  fc.record({ kind: fc.constant("setMaintenance" as const), hostId, untilMs: small, reason: text, atMs: small }),
  fc.record({ kind: fc.constant("setDraining" as const), hostId, draining: fc.boolean(), atMs: small }),
  fc.record({
    kind: fc.constant("removeHost" as const),
    hostId: fc.constantFrom("h4", "x"),
    reason: text,
    atMs: small,
  }),
  fc.record({
    kind: fc.constant("createShard" as const),
    clientKey: fc.constantFrom("", "k"),
    spec: anySpec.map((s) => ({ ...s, settings })),
    places: fc.array(anyPlace, { maxLength: 4 }),
    atMs: small,
  }),
  fc.constant(create()),
  fc.record({
    kind: fc.constant("updateSpec" as const),
    shardId: small,
    spec: anySpec.map((s) => ({ ...s, settings })),
    atMs: small,
  }),
  fc.record({
    kind: fc.constant("adoptShards" as const),
    entries: fc.array(
      fc.record({
        shardId: small,
        spec: anySpec.map((s) => ({ ...s, settings })),
        membership: anyMembership.map((m) => membership(m.cci, m.voters, m.lineage)),
      }),
      { maxLength: 2 },
    ),
    highestShardId: small,
    atMs: small,
  }),
  fc.record({
    kind: fc.constant("quarantine" as const),
    shardId: small,
    replicaIds: fc.array(small, { maxLength: 2 }),
    index: small,
    lineage: fc.integer({ min: 0, max: 1 }),
    cci: small,
    reason: text,
    atMs: small,
  }),
  fc.record({ kind: fc.constant("releaseQuarantine" as const), shardId: small, reason: text, atMs: small }),
  fc.record({
    kind: fc.constant("recoverShards" as const),
    entries: fc.array(
      fc.record({ shardId: small, survivor: anyPlace, lineage: fc.integer({ min: 0, max: 1 }), cci: small }),
      { maxLength: 2 },
    ),
    lostHosts: fc.array(hostId, { maxLength: 2 }),
    reason: text,
    atMs: small,
  }),
  fc.record({
    kind: fc.constant("changeSpec" as const),
    shardId: small,
    spec: anySpec.map((s) => ({ ...s, settings })),
    revision: fc.integer({ min: 1, max: 20 }),
    reason: text,
    atMs: small,
  }),
  fc.record({
    kind: fc.constant("recordBackup" as const),
    backup: fc
      .record({ id: text, masterId: small, directory: text, startedAtMs: small, endedAtMs: small, error: text })
      .map((fields) => ({ ...fields })),
  }),
  fc.record({
    kind: fc.constant("setBackupSchedule" as const),
    schedule: fc.record({ doneUntilMs: small, isBegun: fc.boolean() }).map((fields) => ({ ...fields })),
  }),
  fc.record({ kind: fc.constant("forgetShards" as const), shardIds: fc.array(small, { maxLength: 3 }) }),
  fc.record({
    kind: fc.constant("createKeyspace" as const),
    spec: anySpec.map((s) => ({ ...s, settings })),
    shardIds: fc.array(fc.constantFrom(0, 0, 1, 2), { maxLength: 3 }),
    atMs: small,
  }),
  fc.record({
    kind: fc.constant("createKeyspaceShard" as const),
    keyspace: fc.constantFrom("a", "x"),
    firstSlot: fc.constantFrom(0, 8_192),
    places: fc.array(anyPlace, { maxLength: 4 }),
    atMs: small,
  }),
  fc.record({
    kind: fc.constant("changeKeyspace" as const),
    keyspace: fc.constantFrom("a", "x"),
    members: fc.constantFrom(
      {},
      { voters: 0 },
      { voters: 5, placement: ["vary=zone"] },
      { witnesses: 2, nonVotings: 1 },
    ),
    reason: text,
    atMs: small,
  }),
  fc.record({
    kind: fc.constant("deleteKeyspace" as const),
    keyspace: fc.constantFrom("a", "x"),
    deletesShards: fc.boolean(),
    reason: text,
    atMs: small,
  }),
  fc.record({
    kind: fc.constant("createCopy" as const),
    spec: anySpec.map((s) => ({ ...s, settings })),
    places: fc.array(anyPlace, { maxLength: 3 }),
    isKeyspace: fc.boolean(),
    source: text,
    atMs: small,
  }),
  fc.record({
    kind: fc.constant("beginSplit" as const),
    ...{ shardId: small, atSlot: small, lineage: small, cci: small, afterSplitId: small, pauseMaxMs: small },
    reason: text,
    atMs: small,
  }),
  fc.record({
    kind: fc.constantFrom("publishSplit" as const, "endSplit" as const),
    shardId: small,
    splitId: small,
    atMs: small,
  }),
  fc.record({
    kind: fc.constant("adoptSplit" as const),
    shardId: small,
    splitId: small,
    children: fc.array(fc.record({ shardId: small, firstSlot: small }), { maxLength: 3 }),
    atMs: small,
  }),
  fc.record({
    kind: fc.constant("setWantedShards" as const),
    keyspace: fc.constantFrom("a", "x"),
    wanted: fc.oneof(small, fc.constant("auto" as const)),
    allowsPause: fc.boolean(),
    reason: text,
    atMs: small,
  }),
  fc.record({
    kind: fc.constant("beginReplacement" as const),
    replacement: fc.record({
      ...{ name: fc.constantFrom("a", "x"), isKeyspace: fc.boolean(), source: text },
      ...{ oldShardIds: fc.array(small, { maxLength: 2 }), newShardIds: fc.array(small, { maxLength: 2 }) },
    }),
    reason: text,
    atMs: small,
  }),
  fc.record({
    kind: fc.constant("advanceReplacement" as const),
    copyShardId: small,
    to: fc.constantFrom("sealing" as const, "activating" as const, "done" as const, "abandoned" as const),
    atMs: small,
  }),
  fc.record({ kind: fc.constant("finishCopy" as const), shardId: small, reason: text, atMs: small }),
  fc.record({
    kind: fc.constant("promoteCopy" as const),
    keyspace: fc.constantFrom("a", "x"),
    name: fc.constantFrom("a", "x"),
    reason: text,
    atMs: small,
  }),
  fc.record({ kind: fc.constant("foundDeployment" as const), foundingId: small, awaitsRestore: fc.boolean() }),
  fc.record({
    kind: fc.constant("confirmDeployment" as const),
    ancestors: fc.array(fc.record({ deploymentId: small, foundingId: small }), { maxLength: 2 }),
  }),
  fc.record({ kind: fc.constant("setSnapshotRate" as const), bytesPerSecond: small }),
  fc.record({
    kind: fc.constantFrom("setMasterReplacement" as const, "setRequestedReplacement" as const),
    replacement: fc.option(
      fc.record({ raftAddress: text, oldId: small, newId: small, lineage: small }).map((fields) => ({ ...fields })),
      { nil: undefined },
    ),
  }),
  fc.record({
    kind: fc.constant("setShardDefaults" as const),
    defaults: fc.record({ voters: small, nonVotings: small, witnesses: small, placement: fc.array(text) }),
  }),
  fc.record({ kind: fc.constant("confirmLineage" as const), lineage: small, reason: text, atMs: small }),
  fc.record({ kind: fc.constant("tombstoneShard" as const), shardId: small, reason: text, atMs: small }),
  fc.tuple(anyMembership, small).map(([m, shardId]) => confirm(membership(m.cci, m.voters, m.lineage), shardId)),
  fc.record({
    kind: fc.constant("openOperation" as const),
    operation: fc.constantFrom("create" as const, "makeUp" as const, "replace" as const, "move" as const),
    shardId: small,
    reason: text,
    steps: fc.array(anyStep, { maxLength: 3 }),
    lineage: fc.integer({ min: 0, max: 1 }),
    cci: small,
    atMs: small,
  }),
  fc.record({
    kind: fc.constant("advanceOperation" as const),
    operationId: small,
    fromStep: small,
    fromAttempt: small,
    toStep: small,
    lineage: small,
    cci: small,
    note: text,
    atMs: small,
  }),
  fc.record({
    kind: fc.constant("finishOperation" as const),
    operationId: small,
    fromStep: small,
    state: end,
    note: text,
    atMs: small,
  }),
  fc.record({
    kind: fc.constant("appendEvent" as const),
    severity: fc.constantFrom("info" as const, "alert" as const),
    event: text,
    subject: text,
    text,
    atMs: small,
  }),
  fc.record({ kind: fc.constant("observeReplicaIds" as const), highest: small }),
  fc.record({ kind: fc.constant("setLimits" as const), limits: fc.constant(DEFAULT_MASTER_LIMITS) }),
  fc.record({ kind: fc.constant("setFeatureLevel" as const), level: small }),
  fc.record({
    kind: fc.constant("drainHosts" as const),
    hostIds: fc.array(hostId, { maxLength: 3 }),
    draining: fc.boolean(),
    reason: text,
    atMs: small,
  }),
  fc.record({
    kind: fc.constant("acknowledgeLoss" as const),
    hostIds: fc.array(hostId, { maxLength: 3 }),
    acknowledged: fc.boolean(),
    reason: text,
    atMs: small,
  }),
  fc.record({ kind: fc.constant("setScheduler" as const), paused: fc.boolean(), reason: text, atMs: small }),
  fc.record({
    kind: fc.constant("cancelOperation" as const),
    operationId: small,
    holdUntilMs: small,
    reason: text,
    atMs: small,
  }),
  fc.record({ kind: fc.constant("holdShard" as const), shardId: small, untilMs: small, reason: text, atMs: small }),
);

test("commands survive encoding and decoding", async () => {
  await fc.assert(
    fc.property(command, (c) => {
      const bytes = encodeMasterCommand(c);
      assert.deepEqual(encodeMasterCommand(decodeMasterCommand(bytes)), bytes);
    }),
  );
});

test("M8: apply is total: any bytes give a typed result; cut or altered commands never throw", async () => {
  const state = withShard();
  await fc.assert(
    fc.property(fc.oneof(fc.uint8Array({ maxLength: 200 }), withRun(command.map(encodeMasterCommand))), (bytes) => {
      assert.equal(typeof applyEncodedMasterCommand(state, bytes).code, "string");
    }),
  );
  await fc.assert(
    fc.property(command, fc.nat(), fc.integer({ min: 0, max: 255 }), (c, at, byte) => {
      const bytes = encodeMasterCommand(c);
      bytes[at % bytes.length] = byte;
      assert.equal(typeof applyEncodedMasterCommand(state, bytes).code, "string");
      assert.equal(typeof applyEncodedMasterCommand(state, bytes.subarray(0, at % bytes.length)).code, "string");
    }),
    { numRuns: 500 },
  );
  assert.equal(applyEncodedMasterCommand(state, new Uint8Array([9, 0])).code, "DL_ERR_VERSION");
  assert.equal(applyEncodedMasterCommand(state, new Uint8Array([1, 200])).code, "DL_ERR_MALFORMED");
});

function restore(state: MasterState, chunkBytes: number): MasterState {
  const decoder = new MasterSnapshotDecoder();
  for (const chunk of encodeMasterSnapshot(state.view())) {
    assert.ok(chunk.length <= 64 * 1024);
    for (let at = 0; at < chunk.length; at += chunkBytes) decoder.push(chunk.subarray(at, at + chunkBytes));
  }
  return decoder.finish();
}

test("M8: replaying the log and restoring a snapshot at any point give equal hashes, then and afterwards", async () => {
  await fc.assert(
    fc.property(
      fc.array(command, { maxLength: 60 }),
      fc.nat(60),
      fc.integer({ min: 1, max: 300 }),
      (commands, at, chunk) => {
        const whole = withShard();
        let restored = withShard();
        commands.forEach((c, i) => {
          if (i === at) restored = restore(restored, chunk);
          assert.deepEqual(applyMasterCommand(whole, c), applyEncodedMasterCommand(restored, encodeMasterCommand(c)));
        });
        assert.equal(hashMasterState(restored.view()), hashMasterState(whole.view()));
        const back = restore(whole, 1_000);
        assert.equal(hashMasterState(back.view()), hashMasterState(whole.view()));
        const counts = (s: MasterState): unknown => [...s.view().placedCounts.entries()];
        assert.deepEqual(counts(back), counts(whole));
        assert.deepEqual([...back.view().clientKeys.entries()], [...whole.view().clientKeys.entries()]);
        assert.deepEqual([...back.view().names.entries()], [...whole.view().names.entries()]);
      },
    ),
    { numRuns: 150 },
  );
});
