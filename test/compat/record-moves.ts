/**
 * Records shards whose replicas have moved, and moves that were interrupted, all written by the package of a release:
 *
 *   node dist/test/compat/record-moves.js RELEASE
 */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { DrumlineProcess } from "../../deploy/cli/local/drumline-process.js";
import { kvPut } from "../kit/hosts.js";
import { eventually, HANG_MS } from "../kit/wait.js";
import { Build, exportUrl } from "./build.js";
import {
  MOVE_HOSTS,
  MOVE_KEYS,
  MOVED_SHARDS,
  type MoveAnswers,
  type MovedShard,
  memberIdsOf,
  type RecordedMove,
} from "./move-recording.js";
import { oldBuild, PREVIOUS_LEVEL } from "./old-build.js";
import { recordPart } from "./pack.js";
import { apiOf, labelsOf, MASTERS, NATS, PORT, raftOf, takePlaces } from "./places.js";

const LONG_TIMEOUT = { timeoutMs: HANG_MS };

const release = process.argv[2] ?? assert.fail("usage: record-moves.js RELEASE");
const top = mkdtempSync(join(tmpdir(), "drumline-record-"));
process.once("exit", () => rmSync(top, { recursive: true, force: true }));
const { home } = await oldBuild(release);
const build = await Build.open(home, top);
const control = new build.client.MasterClient(MASTERS.map(apiOf), {}, LONG_TIMEOUT);
const clients = MOVE_HOSTS.map((machine) => new build.client.HostClient(apiOf(machine)));
/** The second host has a voter of every shard. */
const steady = clients[1] ?? assert.fail();

/** While this file exists, the hosts remove no member, so that a move stops before its last step. */
const NO_REMOVALS = join(top, "no-removals");
const HOST_MODULE = join(top, "no-removals.mjs");
writeFileSync(
  HOST_MODULE,
  `import { existsSync } from "node:fs";
import { NodeHost } from ${JSON.stringify(exportUrl(home, "drumline"))};
export { app } from ${JSON.stringify(new URL("./notes-app.js", import.meta.url).href)};
const remove = NodeHost.prototype.syncRequestDeleteReplica;
NodeHost.prototype.syncRequestDeleteReplica = function (...args) {
  return existsSync(${JSON.stringify(NO_REMOVALS)}) ? new Promise(() => {}) : remove.apply(this, args);
};`,
);
/** Where the processes keep their directories. */
let directory = "";

function start(verb: string, name: string, machine: string, ...flags: readonly string[]): Promise<DrumlineProcess> {
  const place = ["--data", join(directory, name), "--host", machine, "--ports", String(PORT)];
  return build.start(name, verb, ...place, "--rtt-ms", "200", ...flags);
}

async function startHost(machine: string): Promise<DrumlineProcess> {
  const labels = Object.entries(labelsOf(machine)).flatMap((label) => ["--label", label.join("=")]);
  const name = `host-${MOVE_HOSTS.indexOf(machine) + 1}`;
  const host = await start("nodehost", name, machine, ...labels, "--app-module", HOST_MODULE);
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

async function record(): Promise<MoveAnswers> {
  const [host = "", port = ""] = NATS.split(":");
  const broker = await build.start("broker", "broker", "--host", host, "--port", port);
  const list = MASTERS.map(raftOf).join(",");
  await build.command("init", "--masters", list, "--nats", `nats://${NATS}`, "--down-after", "10s");
  const masters = await Promise.all(MASTERS.map((machine, i) => start("master", `master-${i + 1}`, machine)));
  const hosts = await Promise.all(MOVE_HOSTS.slice(1, -1).map(startHost));
  const { deploymentId } = await control.status();
  await eventually("the last feature level", async () => (await control.status()).featureLevel >= PREVIOUS_LEVEL);
  // These shards get their voters before the first host runs, so that their witnesses are placed there.
  const withWitness = MOVED_SHARDS.filter((name) => /witness/i.test(name));
  for (const name of withWitness) await control.waitForShards([await createShard(name, 2)]);
  hosts.push(await startHost(MOVE_HOSTS[0] ?? ""));
  for (const name of MOVED_SHARDS) {
    if (withWitness.includes(name)) await control.changeShard(name, { witnesses: 1 });
    else await createShard(name, 3);
  }
  const shards = await Promise.all(MOVED_SHARDS.map(describeShard));
  const write = (key: string) =>
    Promise.all(shards.map(({ shardId, name }) => eventually(key, () => steady.propose(shardId, kvPut(key, name)))));
  hosts.push(await startHost(MOVE_HOSTS.at(-1) ?? ""));

  await write(MOVE_KEYS[0]);
  await move("inSnapshot");
  for (const { shardId } of shards) await snapshot(shardId);
  await write(MOVE_KEYS[1]);
  for (const name of ["inLog", "witness"] as const) await move(name);

  writeFileSync(NO_REMOVALS, "");
  const interrupted = shards.filter(({ name }) => name.startsWith("interrupted"));
  for (const { name, shardId } of interrupted) {
    await beginMove(name);
    await eventually("the new member votes", async () => {
      const { voters, witnesses } = await steady.membership(shardId, LONG_TIMEOUT);
      return voters.size + witnesses.size === 4;
    });
  }
  await control.pauseScheduler();
  await Promise.all([broker, ...masters].map((process) => process.kill()));
  for (const { shardId } of interrupted) await snapshot(shardId, clients.slice(0, 2));
  await write(MOVE_KEYS[2]);
  const recorded: RecordedMove[] = [];
  for (const shard of shards) {
    const membership = await steady.membership(shard.shardId);
    recorded.push({ ...shard, members: memberIdsOf(membership), joint: membership.joint });
  }
  await Promise.all(hosts.map((process) => process.kill()));
  return { deploymentId, shards: recorded };
}

await recordPart({ release, part: "moves", names: ["deployment"] }, async (into) => {
  directory = into;
  const freePlaces = await takePlaces();
  try {
    const answers = await record();
    writeFileSync(join(directory, "answers.json"), JSON.stringify(answers));
  } finally {
    for (const client of [control, ...clients]) client.close();
    // After a recording, all processes have been killed, which `stopAll` reports as an error.
    await build.stopAll().catch(() => {});
    await freePlaces();
  }
});
