/**
 * Records shards whose replicas have moved, a move that was interrupted, and a full event log, all written by the package
 * of a release:
 *
 *   node dist/test/compat/record-moves.js RELEASE
 */
import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { DrumlineProcess } from "../../deploy/cli/local/drumline-process.js";
import type { MasterEvent } from "../../shared/client/index.js";
import { LIMITS } from "../../shared/limits.js";
import { kvPut } from "../kit/hosts.js";
import { eventually, HANG_MS } from "../kit/wait.js";
import { Build } from "./build.js";
import {
  MOVE_HOSTS,
  MOVE_KEYS,
  MOVED_SHARDS,
  type MoveAnswers,
  type MovedShard,
  memberIdsOf,
  movesFolder,
  type RecordedMove,
} from "./move-recording.js";
import { oldBuild } from "./old-build.js";
import { blankReserves, packDirectory } from "./pack.js";
import { apiOf, labelsOf, MASTERS, NATS, PORT, raftOf, takePlaces } from "./places.js";

const LONG_TIMEOUT = { timeoutMs: HANG_MS };

const release = process.argv[2] ?? assert.fail("usage: record-moves.js RELEASE");
const top = mkdtempSync(join(tmpdir(), "drumline-record-"));
process.once("exit", () => rmSync(top, { recursive: true, force: true }));
const directory = join(top, "deployment");
mkdirSync(directory);
const build = await Build.open((await oldBuild(release)).home, top);
const control = new build.client.MasterClient(MASTERS.map(apiOf), {}, LONG_TIMEOUT);
const clients = MOVE_HOSTS.map((machine) => new build.client.HostClient(apiOf(machine)));
/** The second host has a voter of every shard. */
const steady = clients[1] ?? assert.fail();

function start(verb: string, name: string, machine: string, ...flags: readonly string[]): Promise<DrumlineProcess> {
  const place = ["--data", join("deployment", name), "--host", machine, "--ports", String(PORT)];
  return build.start(name, verb, ...place, "--rtt-ms", "200", ...flags);
}

async function startHost(machine: string): Promise<DrumlineProcess> {
  const labels = Object.entries(labelsOf(machine)).flatMap((label) => ["--label", label.join("=")]);
  const host = await start("nodehost", `host-${MOVE_HOSTS.indexOf(machine) + 1}`, machine, ...labels);
  await eventually("the host is up", async () =>
    (await control.hosts()).some(({ apiAddress, state }) => apiAddress === apiOf(machine) && state === "up"),
  );
  return host;
}

function createShard(name: MovedShard, voters: number): Promise<number> {
  const app = name === "inLog" ? "kv-disk" : "kv";
  return eventually("a shard", () => control.createShard({ app, name, key: name, voters, place: ["balance=off"] }));
}

/** Waits until the shard has its replica on the first host. */
async function describeShard(name: MovedShard): Promise<Omit<RecordedMove, "members">> {
  const [from] = await control.hostIds([raftOf(MOVE_HOSTS[0] ?? "")]);
  return await eventually(`the members of ${name}`, async () => {
    const { shardId, replicas, state, operationId } = await control.shard(name);
    const old = replicas.find(({ hostId }) => hostId === from);
    return state === "healthy" && operationId === 0 && old ? { name, shardId, oldId: old.replicaId } : undefined;
  });
}

async function beginMove(name: MovedShard): Promise<number> {
  const [from = "", , , to = ""] = MOVE_HOSTS.map(raftOf);
  return (await eventually("a move", () => control.moveReplica(name, { from, to }))).operationId;
}

async function move(name: MovedShard): Promise<void> {
  assert.equal((await control.waitForOperation(await beginMove(name))).state, "done");
}

async function snapshot(shardId: number, hosts = clients): Promise<void> {
  for (const host of hosts) {
    const replica = (await host.info()).clusterInfo.find((one) => one.shardId === shardId);
    if (replica?.role !== "voter" || replica.fault !== "") continue;
    await eventually("a snapshot", () => host.requestSnapshot(shardId, { compactionOverhead: 1 }, LONG_TIMEOUT));
  }
}

/** Overfills the event log with routine events, and returns all that it keeps. */
async function fillEventLog(): Promise<MasterEvent[]> {
  for (let count = 0; count < LIMITS.eventRingEntriesMax; count += 2) {
    await control.holdShard("inLog", { forMs: 60_000 });
    await control.releaseShard("inLog");
  }
  const events = [...(await control.events())];
  assert.equal(events.length, LIMITS.eventRingEntriesMax);
  return events;
}

async function record(): Promise<MoveAnswers> {
  const [host = "", port = ""] = NATS.split(":");
  const broker = await build.start("broker", "broker", "--host", host, "--port", port);
  const list = MASTERS.map(raftOf).join(",");
  await build.command("init", "--masters", list, "--nats", `nats://${NATS}`, "--down-after", "10s");
  const masters = await Promise.all(MASTERS.map((machine, i) => start("master", `master-${i + 1}`, machine)));
  const hosts = await Promise.all(MOVE_HOSTS.slice(1, -1).map(startHost));
  const { deploymentId } = await control.status();
  await eventually("feature level 9", async () => (await control.status()).featureLevel >= 9);
  // This shard gets its voters before the first host runs, so that its witness is placed there.
  await control.waitForShards([await createShard("witness", 2)]);
  hosts.push(await startHost(MOVE_HOSTS[0] ?? ""));
  await control.changeShard("witness", { witnesses: 1 });
  for (const name of MOVED_SHARDS) if (name !== "witness") await createShard(name, 3);
  const shards = await Promise.all(MOVED_SHARDS.map(describeShard));
  const write = (key: string) =>
    Promise.all(shards.map(({ shardId, name }) => eventually(key, () => steady.propose(shardId, kvPut(key, name)))));
  hosts.push(await startHost(MOVE_HOSTS.at(-1) ?? ""));

  await write(MOVE_KEYS[0]);
  await move("inSnapshot");
  for (const { shardId } of shards) await snapshot(shardId);
  await write(MOVE_KEYS[1]);
  for (const name of ["inLog", "witness"] as const) await move(name);
  const events = await fillEventLog();

  const { shardId: interrupted } = shards.at(-1) ?? assert.fail();
  await beginMove("interrupted");
  // The masters request the removal within a second, so this loop does not pause.
  for (let voters = 3; voters < 4; ) {
    const membership = await steady.membership(interrupted, LONG_TIMEOUT);
    assert.equal(membership.removed.size, 0, "the move has ended too soon: record again");
    voters = membership.voters.size;
  }
  await Promise.all([broker, ...masters].map((process) => process.kill()));
  await snapshot(interrupted, clients.slice(0, 2));
  await write(MOVE_KEYS[2]);
  const recorded: RecordedMove[] = [];
  for (const shard of shards) recorded.push({ ...shard, members: memberIdsOf(await steady.membership(shard.shardId)) });
  assert.equal(recorded.at(-1)?.members.voters.length, 4, "the move has ended too soon: record again");
  await Promise.all(hosts.map((process) => process.kill()));
  return { deploymentId, shards: recorded, events };
}

const freePlaces = await takePlaces();
try {
  writeFileSync(join(directory, "answers.json"), JSON.stringify(await record()));
} finally {
  for (const client of [control, ...clients]) client.close();
  // After a recording, all processes have been killed, which `stopAll` reports as an error.
  await build.stopAll().catch(() => {});
  await freePlaces();
}
// This fails if the folder exists, because a recording is never replaced.
mkdirSync(movesFolder(release));
blankReserves(directory);
packDirectory(top, { name: "deployment", folder: movesFolder(release) });
