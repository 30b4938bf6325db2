/**
 * Tests feature levels in the state machine: a master applies no commands that it does not support, and newer commands
 * are refused below their level.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ByteWriter } from "../../shared/codec/bytes.js";
import { isOpError } from "../../shared/errors.js";
import { FEATURE_LEVEL_MAX, REQUIRED_FEATURE_LEVELS, versionOfLevel } from "../../shared/types/features.js";
import { read } from "../../test/repo/scan.js";
import { encodeMasterCommand, type MasterCommand } from "./commands.js";
import { MasterDb } from "./master-db.js";
import { encodeMasterSnapshot, MASTER_SNAPSHOT_CHUNK_BYTES_MAX, MASTER_SNAPSHOT_VERSION } from "./state/snapshot.js";
import { MasterState } from "./state/state.js";
import { checkCommandFeatureLevel, isFeatureEnabled } from "./state/supports.js";

const SIGNAL = new AbortController().signal;
const ENTRIES = [
  { kind: "initDeployment", deploymentId: 7, atMs: 1 },
  { kind: "setFeatureLevel", level: FEATURE_LEVEL_MAX },
  { kind: "setFeatureLevel", level: FEATURE_LEVEL_MAX + 1 },
  { kind: "appendEvent", severity: "info", event: "later", subject: "", text: "", atMs: 2 },
] as const satisfies readonly MasterCommand[];

function newerNeeded(error: unknown): boolean {
  assert.ok(isOpError(error) && error.code === "DL_ERR_VERSION", String(error));
  const version = versionOfLevel(FEATURE_LEVEL_MAX + 1).replace(".", "\\.");
  assert.match(
    error.message,
    new RegExp(`feature level ${FEATURE_LEVEL_MAX + 1}.* install version ${version} or later`),
  );
  return true;
}

async function* only(...chunks: readonly Uint8Array[]): AsyncGenerator<Uint8Array> {
  yield* chunks;
}

test("a master stops at the entry that raises the level above its own", () => {
  const db = new MasterDb();
  const entries = ENTRIES.map((command, i) => ({ index: i + 1, cmd: encodeMasterCommand(command) }));
  db.update(entries.slice(0, 2));
  assert.deepEqual([db.featureLevel, db.refusal], [FEATURE_LEVEL_MAX, undefined]);
  assert.throws(() => db.update(entries.slice(2)), newerNeeded);
  newerNeeded(db.refusal);
  assert.ok(!db.view().events.some((event) => event.kind === "later"), "nothing behind it is applied");
});

test("a snapshot of a newer level is refused, also in a form that this version cannot read", async () => {
  const state = new MasterState();
  state.featureLevel = FEATURE_LEVEL_MAX + 1;
  const db = new MasterDb();
  await assert.rejects(db.recoverFromSnapshot(only(...encodeMasterSnapshot(state.view())), SIGNAL), newerNeeded);
  assert.equal(db.featureLevel, 1, "the state is as it was");
  const later = (level: number): Uint8Array => {
    const head = new ByteWriter(64).u64(5).u64(7).u64(level).text("what nobody knows yet");
    const [first = new Uint8Array()] = encodeMasterSnapshot(state.view());
    const begin = Uint8Array.from(first.subarray(0, 5));
    begin[4] = MASTER_SNAPSHOT_VERSION + 1;
    return new ByteWriter(MASTER_SNAPSHOT_CHUNK_BYTES_MAX).bytes(begin).u8(1).blob(head.view()).finish();
  };
  const other = new MasterDb();
  await assert.rejects(other.recoverFromSnapshot(only(later(FEATURE_LEVEL_MAX + 1)), SIGNAL), newerNeeded);
  newerNeeded(other.refusal);
  await assert.rejects(other.recoverFromSnapshot(only(later(FEATURE_LEVEL_MAX)), SIGNAL), /snapshot version 3/);
});

test("a newer command is proposed only if the current level includes it", () => {
  assert.equal(isFeatureEnabled({ featureLevel: 10 }, "commandsOf11"), false);
  assert.equal(isFeatureEnabled({ featureLevel: 11 }, "commandsOf11"), true);
  assert.throws(
    () => checkCommandFeatureLevel({ featureLevel: 10 }, "commandsOf11"),
    /feature level 11, 10 is .* version 0\.11 /,
  );
  checkCommandFeatureLevel({ featureLevel: 11 }, "commandsOf11");
  for (const kind of ["setLimits", "toString"]) checkCommandFeatureLevel({ featureLevel: 1 }, kind);
});

test("a level names the first version that supports it, and this version supports all of its features", () => {
  assert.deepEqual([1, 2, 1_003].map(versionOfLevel), ["0.1", "0.2", "1.3"]);
  const [major = 0, minor = 0] = JSON.parse(read("package.json")).version.split(".").map(Number);
  for (const [feature, level] of Object.entries(REQUIRED_FEATURE_LEVELS)) {
    assert.ok(level > 1 && level <= 1_000 * major + minor, `${feature} is of level ${level}`);
  }
});
