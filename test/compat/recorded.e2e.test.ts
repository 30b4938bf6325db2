/**
 * Checks that everything a release stored can be opened by the current build with unchanged values. Covers each release
 * with a recording in a folder beside this file.
 */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import {
  applyEncodedMasterCommand,
  encodeMasterSnapshot,
  MasterSnapshotDecoder,
  MasterState,
  type MasterStateView,
} from "../../master/db/index.js";
import type { Master } from "../../master/loop/index.js";
import {
  decodeKvAnswer,
  decodeKvNumber,
  encodeKvCommand,
  encodeKvQuery,
  encodeKvText,
} from "../../nodehost/apps/index.js";
import type { NodeHost, SessionState } from "../../nodehost/index.js";
import { SnapshotParser } from "../../nodehost/rsm/snapshot-parser.js";
import { crc32 } from "../../shared/codec/crc32.js";
import { isOpError } from "../../shared/errors.js";
import { withPortOffset } from "../../shared/input/host-port.js";
import { EntryType, entriesOf } from "../../shared/raft/block.js";
import { tempDir } from "../kit/temp.js";
import { volume } from "../kit/volume.js";
import { eventually, insist } from "../kit/wait.js";
import { ROOT } from "../repo/scan.js";
import { BANK } from "./bank-app.js";
import { Build } from "./build.js";
import { DIARY } from "./diary-app.js";
import { blocksOf } from "./forms.js";
import { OFFICE } from "./office-app.js";
import { GATE_RECORDING, readRecording, recordings, unpack } from "./pack.js";
import { HOSTS, MASTERS, NEEDS_PLACES, RESTORED } from "./places.js";
import type { RecordedAnswers, RecordedHost, RecordedShard, Recording } from "./recording.js";
import { DIRECTORIES, importAll, open } from "./reopened.js";

/** Checks that the shard has all recorded pairs and no others. */
async function checkPairs(host: NodeHost, { name, shardId, app, pairs }: RecordedShard): Promise<void> {
  if (app === "notes") {
    const all = await host.staleRead(shardId, Buffer.from(""));
    assert.ok(all instanceof Uint8Array);
    const found: [string, string][] = JSON.parse(Buffer.from(all).toString("utf8"));
    assert.deepEqual(new Map(found), new Map(pairs));
    return;
  }
  const read = async (query: Parameters<typeof encodeKvQuery>[0]) => {
    const answer = await host.staleRead(shardId, encodeKvQuery(query));
    assert.ok(answer instanceof Uint8Array);
    return answer;
  };
  for (const [key, value] of pairs) {
    const { found, bytes } = decodeKvAnswer(await read({ op: "get", key: Buffer.from(key, "latin1") }));
    assert.ok(found, `${name}: ${key} is gone`);
    assert.equal(Buffer.from(bytes).toString("latin1"), value, `${name}: ${key}`);
  }
  assert.equal(
    decodeKvNumber(decodeKvAnswer(await read({ op: "count", prefix: Buffer.alloc(0) })).bytes),
    pairs.length,
    name,
  );
}

/** Strips the log index from a state hash, because every new leader appends an entry and so raises it. */
function hashOf(stateHash: string): string {
  return stateHash.replace(/^\d+:/, "");
}

async function checkHost(host: NodeHost, recorded: RecordedHost, recording: Recording): Promise<void> {
  const { shards, deploymentId, masters } = recording;
  const { hostId, dataSetId, incarnation, replicas } = recorded;
  const { identity } = host;
  assert.deepEqual(
    { ...identity, incarnation: identity.incarnation.counter },
    { hostId, deploymentId, dataSetId, incarnation: incarnation + 1 },
  );
  // A removed replica, or one of a deleted shard, runs again if it was stopped and its data not yet removed.
  const isHere = (members: unknown): boolean => Array.isArray(members) && members.some((one) => one.hostId === hostId);
  const gone = masters.shards
    .filter((shard) => shard["state"] === "tombstoned" || !isHere(shard["replicas"]))
    .map(({ shardId }) => shardId);
  const idsOf = (all: readonly { readonly shardId: number }[]): number[] =>
    all.map(({ shardId }) => shardId).filter((shardId) => !gone.includes(shardId));
  assert.deepEqual(idsOf(host.getNodeHostInfo().clusterInfo).sort(), idsOf(replicas).sort());
  for (const { shardId, replicaId, app, role, applied, stateHash, members } of replicas) {
    const what = `${recorded.directory}, shard ${shardId}`;
    const info = await eventually(`${what} has applied ${applied}`, () => {
      const asked = host.getShardInfo(shardId);
      return asked.applied >= applied ? asked : undefined;
    });
    assert.deepEqual([info.replicaId, info.app, info.role, info.fault], [replicaId, app, role, ""], what);
    // Object shards continue by themselves; the other recorded-*.test.ts check them.
    if (![BANK, OFFICE, DIARY].some((name) => app.startsWith(name)))
      assert.equal(hashOf(info.stateHash), hashOf(stateHash), what);
    const { membership } = info;
    assert.ok(membership !== undefined, what);
    const { configChangeIndex, lineage, voters, nonVotings, witnesses, removed } = membership;
    const found = { configChangeIndex, lineage, voters: [...voters], nonVotings: [...nonVotings] };
    // A snapshot sorts the removed ids, which the recorded host listed in the order of their removal.
    const expected = { ...members, removed: new Set(members.removed) };
    assert.deepEqual({ ...found, witnesses: [...witnesses], removed: new Set(removed) }, expected, what);
    const shard = shards.find((one) => one.shardId === shardId);
    if (role !== "witness" && shard !== undefined) await checkPairs(host, shard);
  }
}

/** The parts of a master's answers that do not change with time; a hold, for example, expires. */
function lasting({ hosts, shards, operations, events }: RecordedAnswers): RecordedAnswers {
  const pick = (row: Readonly<Record<string, unknown>>, names: readonly string[]) =>
    Object.fromEntries(names.map((name) => [name, row[name]]));
  const ofHost = ["hostId", "region", "labels", "dataSetId", "members", "wanted", "acknowledged"];
  // A host of the present build offers each app of objects on disk, too, as soon as it reports.
  const appsOf = ({ apps }: Readonly<Record<string, unknown>>) =>
    Array.isArray(apps) ? apps.filter((app) => app !== `${BANK}:disk`) : apps;
  const ofShard = ["shardId", "name", "app", "voters", "nonVotings", "witnesses", "placement"];
  const ofMembers = ["configChangeIndex", "lineage", "revision"];
  return {
    hosts: hosts.map((row) => ({ ...pick(row, ofHost), apps: appsOf(row) })),
    shards: shards.map((row) => {
      const replicas = Array.isArray(row["replicas"]) ? row["replicas"] : [];
      const places = replicas.map((replica) => pick(replica, ["replicaId", "hostId", "role"]));
      return { ...pick(row, [...ofShard, ...ofMembers]), places };
    }),
    operations: operations.map(({ ageMs: _, ...row }) => row),
    // The name is looked up for each answer, and the shards above have it too.
    events: events.map(({ shardName: _, ...row }) => row),
  };
}

/** Compares the answers of masters with the recording. While their scheduler is paused, masters only add events. */
async function checkAnswers(top: string, masters: readonly Master[], recorded: RecordedAnswers): Promise<void> {
  await eventually("a master leads", () => masters.some(({ loop }) => loop.view() !== undefined));
  const build = await Build.open(ROOT, top);
  const addresses = masters.map(({ options }) => withPortOffset(options.raftAddress, 1));
  const answers = await build.answers("--master", addresses.join(","));
  const events = answers.events.slice(0, recorded.events.length);
  assert.deepEqual(lasting({ ...answers, events }), lasting(recorded));
}

for (const release of volume([GATE_RECORDING], recordings())) {
  test(`${release}: the deployment opens completely, and continues`, NEEDS_PLACES, async (t) => {
    const { recording, top, reopened } = await open(t, release, DIRECTORIES);
    const opened = recording.hosts.map(async (recorded) => {
      const { directory, machine, masterTerm } = recorded;
      const host = await reopened.host(join(top, directory), machine);
      const client = reopened.client(machine);
      // Checked before the masters start, because they raise it.
      assert.equal((await client.info()).highestMasterTerm, masterTerm);
      return { recorded, host, client };
    });
    const hosts = await Promise.all(opened);
    const masters = await Promise.all(
      MASTERS.map((machine, i) => reopened.master(join(top, `master-${i + 1}`), machine)),
    );
    for (const { host, recorded } of hosts) await checkHost(host, recorded, recording);
    await checkAnswers(top, masters, recording.masters);
    const propose = async (shardId: number, command: Uint8Array, session?: SessionState) => {
      const holders = hosts.filter(({ recorded }) =>
        recorded.replicas.some((replica) => replica.shardId === shardId && replica.role !== "witness"),
      );
      const options = { timeoutMs: 60_000, ...(session && { session }) };
      for (const { client } of holders) {
        try {
          return await insist(() => client.propose(shardId, command, options));
        } catch (error) {
          // After a start, a replica on disk has only the results in its newest snapshot. The exporting one has all.
          if (!isOpError(error) || error.code !== "DL_ERR_SESSION_RESULT_LOST") throw error;
        }
      }
      return undefined;
    };
    for (const { session, command, value } of recording.proposals) {
      const answer = await propose(session.shardId, Buffer.from(command, "base64"), session);
      assert.equal(answer?.value, value, `shard ${session.shardId}, series ${session.seriesId}`);
    }
    // The repeated proposals must not have been applied again.
    for (const { host, recorded } of hosts) await checkHost(host, recorded, recording);
    const command = encodeKvCommand({ op: "put", key: encodeKvText("new"), value: encodeKvText("pair") });
    for (const { shardId } of recording.shards.filter(({ app }) => app !== "notes")) {
      assert.equal((await propose(shardId, command))?.value, 0);
    }
  });
}

/** The state of shard 0 in the backup. */
function backedUp(top: string, { exports }: Recording): { readonly index: number; readonly state: MasterStateView } {
  const from = join(top, exports.find(({ shardId }) => shardId === 0)?.directory ?? "");
  const { index } = JSON.parse(readFileSync(join(from, "export.json"), "utf8"));
  const parser = new SnapshotParser({ crc32, file: from, code: "DL_ERR_LOGDB_CORRUPT" });
  const decoder = new MasterSnapshotDecoder();
  for (const payload of parser.feed(readFileSync(join(from, "snapshot.dls")))) decoder.push(payload);
  return { index, state: decoder.finish().view() };
}

function stateBytes(view: MasterStateView): Uint8Array {
  return Buffer.concat([...encodeMasterSnapshot(view)]);
}

for (const release of volume([GATE_RECORDING], recordings())) {
  test(`${release}: exports and the backup are imported with all their data`, NEEDS_PLACES, async (t) => {
    const { recording, top, reopened } = await open(t, release, ["backup", "exports"]);
    const ofShards = recording.exports.filter(({ shardId }) => shardId !== 0);
    const places = { backup: HOSTS[0] ?? "", exports: HOSTS[1] ?? "" };
    for (const [folder, machine] of Object.entries(places)) {
      const exports = ofShards.filter(({ directory }) => directory.startsWith(folder));
      assert.ok(exports.length > 0);
      await importAll(top, exports, { directory: `from-${folder}`, machine });
      const host = await reopened.host(join(top, `from-${folder}`), machine);
      for (const { shardId } of exports) {
        await host.waitReady(shardId, { timeoutMs: 60_000 });
        const shard = recording.shards.find((one) => one.shardId === shardId);
        if (shard !== undefined) await checkPairs(host, shard);
      }
    }
    const masters = recording.exports.filter(({ shardId }) => shardId === 0);
    await importAll(top, masters, { directory: "master", machine: RESTORED });
    const { store } = await reopened.master(join(top, "master"), RESTORED);
    await store.host.waitReady(0, { timeoutMs: 60_000 });
    const { state } = backedUp(top, recording);
    const view = store.view();
    assert.deepEqual(view.events.slice(0, state.events.length), state.events);
    // A leading master may have changed these fields.
    const { events, nextEventSequence, revision, featureLevel } = state;
    assert.deepEqual(stateBytes({ ...view, events, nextEventSequence, revision, featureLevel }), stateBytes(state));
  });

  test(`${release}: a master created from a backup opens completely`, NEEDS_PLACES, async (t) => {
    const { recording, top, reopened } = await open(t, release, ["restored"]);
    await checkAnswers(top, [await reopened.master(join(top, "restored"), RESTORED)], recording.restored);
  });

  test(`${release}: the commands in the log of shard 0 have the same effect`, async () => {
    const masters = MASTERS.map((_, i) => `master-${i + 1}`);
    const top = await tempDir();
    unpack(release, top, ["backup", ...masters]);
    const { index, state } = backedUp(top, readRecording(release));
    for (const name of masters) {
      const replayed = new MasterState();
      for await (const { block } of blocksOf(join(top, name))) {
        for (const entry of entriesOf(block)) {
          if (entry.type === EntryType.Application && entry.index <= index)
            applyEncodedMasterCommand(replayed, entry.cmd);
        }
      }
      assert.deepEqual(stateBytes(replayed.view()), stateBytes(state), name);
    }
  });
}
