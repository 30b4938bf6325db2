/**
 * Checks that the objects that a release stored keep working in the current build: states, alarms, messages, stored
 * answers, the backup and the export. The clock of the hosts continues at the end of the recording.
 */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import type { NodeHost } from "../../nodehost/index.js";
import {
  connect,
  decodeValue,
  encodeValue,
  type ObjectAnswer,
  type ObjectCall,
  type ObjectClient,
  type ObjectRecord,
  serveObjects,
} from "../../nodehost/objects.js";
import { hashKeyToSlot, KEYSPACE_SLOT_COUNT } from "../../shared/codec/slots.js";
import { FEATURE_LEVEL_MAX } from "../../shared/types/features.js";
import { all } from "../kit/data-model.js";
import { volume } from "../kit/volume.js";
import { eventually, HANG_MS } from "../kit/wait.js";
import { ROOT } from "../repo/scan.js";
import { type Bank, everyValue, FUNDS } from "./bank-app.js";
import { Build } from "./build.js";
import { oldBuild } from "./old-build.js";
import { GATE_RECORDING, readRecording, recordings } from "./pack.js";
import { apiOf, HOSTS, MASTERS, NEEDS_PLACES, raftOf } from "./places.js";
import type { RecordedObjects, RecordedPayment } from "./recording.js";
import { asExportedBy, DIRECTORIES, importAll, open, type Reopened } from "./reopened.js";

const TWO_HOURS_MS = 2 * 3_600_000;
const LONG_TIMEOUT = { timeoutMs: HANG_MS };

function recordsOf({ records }: RecordedObjects): ObjectRecord[] {
  return decodeValue(Buffer.from(records, "base64")) as ObjectRecord[];
}

function byName(records: Iterable<ObjectRecord>): Map<string, ObjectRecord> {
  return new Map([...records].map((record) => [`${record.type} ${record.key}`, record]));
}

async function exportOf(drumline: ObjectClient, release: string): Promise<Map<string, ObjectRecord>> {
  return byName((await all(drumline.export(undefined, { force: true }))).map(asExportedBy(release)));
}

/** Changes the expected states as these payments do. */
function book(expected: Map<string, ObjectRecord>, payments: readonly RecordedPayment[], payer?: string): void {
  for (const { till, amount } of payments) {
    const state = Object(expected.get(`till ${till}`)?.state);
    state.total += amount;
    state.credits += 1;
    if (payer !== undefined) Object(expected.get(`wallet ${payer}`)?.state).balance -= amount;
  }
}

/** Asks the hosts in turn, because only one of them runs the commands of a shard. */
function callAny(hosts: readonly NodeHost[], call: ObjectCall): Promise<ObjectAnswer> {
  const ask = async ({ objects }: NodeHost) => (await objects?.call(call)) ?? assert.fail("no objects");
  return eventually(`${call.name} is answered`, () => Promise.any(hosts.map(ask)));
}

async function checkStoredAnswers(hosts: readonly NodeHost[], { calls }: RecordedObjects): Promise<void> {
  assert.ok(calls.some(({ refusal }) => refusal !== ""));
  for (const { args, value, refusal, ...call } of calls) {
    const answer = await callAny(hosts, { ...call, args: Buffer.from(args, "base64") });
    assert.deepEqual([Buffer.from(answer.value).toString("base64"), answer.refusal ?? ""], [value, refusal]);
  }
}

async function checkStoredResponses(host: NodeHost, { requests }: RecordedObjects): Promise<void> {
  const server = await serveObjects(host, { address: "127.0.0.1:0", ...LONG_TIMEOUT });
  try {
    for (const { path, headers, body, answer } of requests) {
      const response = await fetch(`http://${server.address}${path}`, { method: "POST", headers, body });
      assert.deepEqual([response.status, await response.text()], [200, answer]);
    }
  } finally {
    await server.close();
  }
}

async function awaitOpenWork(drumline: ObjectClient, expected: { messages: number; alarms: number }): Promise<void> {
  await eventually("messages and alarms have run", async () => {
    const shards = await drumline.status();
    const sum = (name: keyof typeof expected): number => shards.reduce((total, shard) => total + shard[name], 0);
    assert.deepEqual({ messages: sum("messages"), alarms: sum("alarms") }, expected);
    return true;
  });
}

async function start(reopened: Reopened, top: string, keyspace: string) {
  const hosts = await reopened.all(top);
  return { hosts, drumline: await reopened.keep(connect(HOSTS.map(apiOf), { keyspace, ...LONG_TIMEOUT })) };
}

for (const release of volume([GATE_RECORDING], recordings())) {
  const recorded = readRecording(release).objects;
  if (recorded === undefined) continue;
  const { keyspace, shardIds, payer, waiting, failing } = recorded;
  const reminded = recordsOf(recorded).filter(({ wakeAt }) => wakeAt !== undefined);

  test(`${release}: objects, messages, alarms and answers continue, also at a new level`, NEEDS_PLACES, async (t) => {
    const { top, reopened } = await open(t, release, [...DIRECTORIES, "objects"]);
    const { hosts, drumline } = await start(reopened, top, keyspace);
    const build = await Build.open(ROOT, top);
    const command = (...words: string[]) => build.command(...words, "--master", MASTERS.map(apiOf).join(","));
    const expected = byName(recordsOf(recorded));
    book(expected, waiting, payer);
    const checkAll = async (): Promise<void> => {
      await checkStoredAnswers(hosts, recorded);
      await checkStoredResponses(hosts[1] ?? assert.fail(), recorded);
      assert.deepEqual(await exportOf(drumline, release), expected);
    };
    await awaitOpenWork(drumline, { messages: failing.length, alarms: reminded.length });
    await checkAll();
    const boxes = [...expected.values()].filter(({ key }) => key.startsWith("values"));
    assert.equal(boxes.length, 4);
    for (const { key } of boxes) assert.deepEqual(await drumline.object<Bank["Box"]>("box", key).kept(), everyValue());

    // The recording ends with a paused scheduler.
    await command("scheduler", "resume");
    const isRaised = (host: NodeHost): boolean => host.featureLevelOf(shardIds[0] ?? 0) === FEATURE_LEVEL_MAX;
    await eventually("the feature level rises", () => hosts.every(isRaised));
    // A command makes the shard take the new level.
    await drumline.object<Bank["Wallet"]>("wallet", payer).pay(waiting[0]?.till ?? "", 5);
    book(expected, [{ till: waiting[0]?.till ?? "", amount: 5 }], payer);
    await awaitOpenWork(drumline, { messages: failing.length, alarms: reminded.length });
    await checkAll();

    await command("keyspace", "create", "copy", "--app", "bank", "--shards", "3");
    await command("object", "import", "copy", join(top, recorded.exported), "--timeout", "10m");
    const copy = await reopened.keep(connect(HOSTS.map(apiOf), { keyspace: "copy", ...LONG_TIMEOUT }));
    assert.deepEqual(await exportOf(copy, release), byName(recordsOf(recorded)));

    const closed = failing[0]?.till ?? "";
    await drumline.object<Bank["Till"]>("till", closed).setClosed(false);
    await reopened.close();
    reopened.skip(TWO_HOURS_MS);
    const { drumline: later } = await start(reopened, top, keyspace);
    await awaitOpenWork(later, { messages: 0, alarms: 0 });
    Object(expected.get(`till ${closed}`)?.state).isClosed = false;
    book(expected, failing);
    for (const { wakeAt: _, wakeVersion: _version, wakeSeed: _seed, ...record } of reminded) {
      expected.set(`wallet ${record.key}`, { ...record, state: { balance: FUNDS, rings: 1 } });
    }
    assert.deepEqual(await exportOf(later, release), expected);

    await reopened.close();
    const { NodeHost: OldHost } = await (await oldBuild()).library();
    const opening = OldHost.open({ raftAddress: raftOf(HOSTS[0] ?? ""), dataDir: join(top, "host-1") });
    // The level has risen, so the previous release must not open the directory.
    await assert.rejects(
      opening.then((host) => host.close()),
      { code: "DL_ERR_VERSION" },
    );
  });

  test(`${release}: the object shards of the backup continue on another host`, NEEDS_PLACES, async (t) => {
    const { recording, top, reopened } = await open(t, release, ["backup"]);
    const machine = HOSTS[0] ?? "";
    const exports = recording.exports.filter(({ shardId }) => shardIds.includes(shardId));
    await importAll(top, exports, { directory: "imported", machine });
    const host = await reopened.host(join(top, "imported"), machine);
    for (const shardId of shardIds) await host.waitReady(shardId, LONG_TIMEOUT);
    const query = async (type: string, key: string, name: string): Promise<unknown> => {
      const shardId = shardIds[Math.floor((hashKeyToSlot(key) * shardIds.length) / KEYSPACE_SLOT_COUNT)] ?? 0;
      const call = { shardId, type, key, name, args: encodeValue([], "args") };
      return decodeValue((await callAny([host], call)).value);
    };
    await checkStoredAnswers([host], recorded);
    const records = recordsOf(recorded);
    for (const { type, key, state } of records) {
      const { kept, balance, total, credits } = Object(state);
      if (type === "box") assert.deepEqual(await query(type, key, "kept"), kept);
      if (type === "wallet") assert.equal(await query(type, key, "balance"), balance);
      if (type === "till") assert.deepEqual(await query(type, key, "takings"), { total, credits });
    }
  });
}
