/**
 * Records a deployment of a released build; test/compat/README.md says when and how.
 *
 *   node dist/test/compat/record-deployment.js <built checkout or unpacked package> <name of the release>
 *
 * The deployment runs in a temporary directory, at the addresses of places.ts. Each step produces a certain stored
 * form; stored-forms.integration.test.ts checks that all forms are there.
 */
import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, readdirSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { setTimeout } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { encodeKvCommand, encodeKvText, type KvCommand } from "../../nodehost/apps/index.js";
import type { Membership, NodeHostInfo } from "../../nodehost/index.js";
import { seededRandom } from "../../nodehost/testkit/seeded-random.js";
import type { HostClient } from "../../shared/client/index.js";
import { eventually } from "../kit/wait.js";
import { type Objects, writeBankModule } from "./bank-app.js";
import { Build, exportUrl } from "./build.js";
import { writeDiaryModule } from "./diary-app.js";
import { app as notesApp } from "./notes-app.js";
import { writeOfficeModule } from "./office-app.js";
import { blankReserves, digestsOf, packDirectory, recordingFolder, writeRecording } from "./pack.js";
import { apiOf, HOSTS, MASTERS, NATS, OBJECTS_PORT, PORT, RESTORED, raftOf, takePlaces } from "./places.js";
import { DiaryRecorder } from "./record-diary.js";
import { ObjectsRecorder } from "./record-objects.js";
import { OfficeRecorder } from "./record-office.js";
import type {
  Pair,
  RecordedAnswers,
  RecordedHost,
  RecordedMembership,
  RecordedProposal,
  RecordedShard,
  Recording,
} from "./recording.js";

const NOTES = fileURLToPath(new URL("./notes-app.js", import.meta.url));
/** Id of a shard that the masters do not manage; far above the ids that they assign. */
const NOTES_SHARD = 1000;
/** The tick is long, so that a busy machine causes few elections. */
const RTT_MS = 200;
const MAX_WAIT_MS = 120_000;
const TICKS = ["--rtt-ms", String(RTT_MS)];

interface Made {
  readonly build: Build;
  readonly top: string;
  readonly clients: readonly HostClient[];
}

async function main([folder = "", release = ""]: readonly string[]): Promise<void> {
  assert.ok(folder !== "" && release !== "", "say the folder of the built release, and its name");
  const home = resolve(folder);
  const freePlaces = await takePlaces();
  const top = mkdtempSync(join(tmpdir(), "drumline-record-"));
  const build = await Build.open(home, top);
  try {
    await startMasters(build);
    const deploymentId = (await build.command<{ deploymentId: number }>("status")).deploymentId;
    await startByHand(build, { top, deploymentId });
    const objectsUrl = exportUrl(home, "drumline/objects");
    const objects: Objects = await import(objectsUrl);
    const modules = [writeBankModule, writeOfficeModule, writeDiaryModule].map((write) => write(top, objectsUrl));
    await startHosts(build, modules);
    const clients = HOSTS.map((machine) => new build.client.HostClient(apiOf(machine)));
    const made = { build, top, clients };
    const shards = await createShards(build);
    const diary = new DiaryRecorder({ ...made, objects });
    await diary.begin();
    await build.stopAll("host");
    writeDiaryModule(top, objectsUrl, 2);
    await startHosts(build, modules);
    await allHealthy(build);
    await diary.grow();
    const { written, proposals } = await write(clients, shards);
    const recorder = await ObjectsRecorder.create({ ...made, objects });
    const office = new OfficeRecorder({ ...made, objects });
    await office.begin();
    await changeMembers(build);
    await runAdminCommands(build);
    await build.command("scheduler", "pause", "--reason", "recorded");
    const offices = await office.finish();
    const diaries = await diary.finish();
    // Late, because the answers that it leaves expire after five minutes.
    await recorder.write();
    const exports = await exportAll(made, deploymentId);
    const hosts = await readHostReports(made, written);
    const masters = await build.answers();
    await build.stopAll("master");
    const recordedObjects = await recorder.finish();
    for (const client of clients) client.close();
    await build.stopAll();
    const restored = await restoreMaster(made, exports[0]?.directory ?? "");
    blankReserves(top);
    const files = digestsOf(top);
    const recording: Recording = {
      release,
      deploymentId,
      hosts,
      shards: written,
      proposals,
      masters,
      restored,
      exports,
      objects: recordedObjects,
      offices,
      diaries,
      files,
    };
    save(top, recording);
  } finally {
    await build.stopAll();
    await freePlaces();
  }
  rmSync(top, { recursive: true });
}

function say(text: string): void {
  process.stderr.write(`record: ${text}\n`);
}

async function startMasters(build: Build): Promise<void> {
  say("masters");
  const [host = "", port = ""] = NATS.split(":");
  await build.start("broker", "broker", "--host", host, "--port", port);
  const list = MASTERS.map(raftOf).join(",");
  await build.command("init", "--masters", list, "--nats", `nats://${NATS}`, "--down-after", "10s");
  await Promise.all(MASTERS.map((machine, i) => startMaster(build, { name: `master-${i + 1}`, machine })));
}

async function startMaster(build: Build, at: { readonly name: string; readonly machine: string }): Promise<void> {
  await build.start(at.name, "master", ...placeFlags(at.name, at.machine), ...TICKS);
}

function placeFlags(directory: string, machine: string): string[] {
  return ["--data", directory, "--host", machine, "--ports", String(PORT)];
}

/**
 * Starts a shard through the library, with options that masters do not set: compressed entries and snapshots. Its first
 * two hosts are opened once without the `drumline` command.
 */
async function startByHand(
  { library }: Build,
  { top, deploymentId }: { readonly top: string; readonly deploymentId: number },
): Promise<void> {
  say("a shard started by hand");
  const opened = HOSTS.slice(0, 2).map((machine, i) =>
    library.NodeHost.open({
      raftAddress: raftOf(machine),
      dataDir: join(top, `host-${i + 1}`),
      deploymentId,
      rttMs: RTT_MS,
      apps: [notesApp],
    }),
  );
  const hosts = await Promise.all(opened);
  const members = new Map(hosts.map(({ hostId }, i) => [i + 1, hostId]));
  for (const [i, host] of hosts.entries()) {
    for (const [j, other] of hosts.entries()) if (i !== j) host.learnAddress(other.hostId, other.raftAddress, 1);
    const compression = { entryCompression: "snappy", snapshotCompression: "snappy" } as const;
    const config = { shardId: NOTES_SHARD, replicaId: i + 1, snapshotEntries: 0, ...compression };
    await host.startApp(members, false, notesApp, config);
  }
  for (const [title, text] of notes(0)) {
    await eventually("a note is written", () => {
      const session = hosts[0]?.getNoOPSession(NOTES_SHARD);
      return session && hosts[0]?.syncPropose(session, Buffer.from(`${title}=${text}`));
    });
  }
  for (const host of hosts) await host.close();
}

/** Texts long enough to be compressed. */
function notes(round: number): Pair[] {
  return Array.from({ length: 12 }, (_, i) => [`note-${round}-${i}`, `${round}.${i} of the same text. `.repeat(30)]);
}

async function startHosts(build: Build, modules: readonly string[]): Promise<void> {
  say("hosts");
  const flags = (i: number): string[] => ["--label", `zone=${"abc"[i]}`, "--label", `machine=m${i + 1}`];
  const forObjects = modules.flatMap((path) => ["--app-module", path]);
  forObjects.push("--objects-port", `${OBJECTS_PORT}`);
  await Promise.all(
    HOSTS.map((machine, i) => {
      const name = `host-${i + 1}`;
      const place = placeFlags(name, machine);
      return build.start(name, "nodehost", ...place, ...TICKS, ...flags(i), "--app-module", NOTES, ...forObjects);
    }),
  );
  await eventually(
    "all hosts are up",
    async () => {
      const { hosts } = await build.command<{ hosts: { state: string }[] }>("host", "list");
      return hosts.filter(({ state }) => state === "up").length === HOSTS.length;
    },
    MAX_WAIT_MS,
  );
}

type Shard = Omit<RecordedShard, "pairs">;

async function createShards(build: Build): Promise<Shard[]> {
  say("shards");
  const create = async (name: string, app: Shard["app"], ...flags: readonly string[]): Promise<Shard> => {
    const { shardIds } = await build.command<{ shardIds: number[] }>(
      ...["shard", "create", "--app", app, "--name", name, "--key", `${name}-1`, ...flags],
    );
    return { name, app, shardId: shardIds[0] ?? 0 };
  };
  const shards = [
    await create("accounts", "kv"),
    await create("ledger", "kv-disk"),
    await create("pair", "kv", "--voters", "2", "--witnesses", "1", "--place", "vary=zone"),
    await create("moved", "kv", "--place", "vary=machine"),
  ];
  await create("gone", "kv");
  await build.command("shard", "adopt", String(NOTES_SHARD), "--name", "notes");
  await allHealthy(build);
  return [...shards, { name: "notes", shardId: NOTES_SHARD, app: "notes" }];
}

async function allHealthy(build: Build): Promise<void> {
  await eventually(
    "all shards are healthy",
    async () => {
      const { shards } = await build.command<{ shards: { state: string; operationId: number }[] }>("shard", "list");
      const others = shards.filter(
        ({ state, operationId }) => !/^(healthy|tombstoned)$/.test(state) || operationId !== 0,
      );
      if (others.length > 0) throw new Error(JSON.stringify(others));
      return true;
    },
    MAX_WAIT_MS,
  );
}

interface Written {
  readonly written: readonly RecordedShard[];
  readonly proposals: readonly RecordedProposal[];
}

/** Writes before and after a snapshot on every host, so that snapshots and logs both contain part of the data. */
async function write(clients: readonly HostClient[], shards: readonly Shard[]): Promise<Written> {
  say("data");
  const written: RecordedShard[] = [];
  const proposals: RecordedProposal[] = [];
  for (const shard of shards) {
    const pairs = new Map<string, string>();
    const holders = await holdersOf(clients, shard.shardId);
    const hasSessions = shard.name !== "pair" && shard.name !== "moved";
    for (const round of [1, 2]) {
      await writeRound({ shard, round, pairs, client: holders[0] });
      if (hasSessions)
        proposals.push(...(await underSession({ shard, round, pairs, client: holders[1] ?? holders[0] })));
      if (round === 2) continue;
      for (const client of holders) {
        const options = { timeoutMs: MAX_WAIT_MS };
        await withRetry(() => client.requestSnapshot(shard.shardId, { compactionOverhead: 10 }, options));
      }
    }
    if (shard.app === "notes") for (const [title, text] of notes(0)) pairs.set(title, text);
    written.push({ ...shard, pairs: [...pairs].sort(([a], [b]) => (a < b ? -1 : 1)) });
  }
  return { written, proposals };
}

/** Repeats a call while it is refused for a temporary reason, such as an election. */
async function withRetry<T>(call: () => Promise<T>): Promise<T> {
  for (;;) {
    try {
      return await call();
    } catch (error) {
      // The error belongs to the recorded build, so `instanceof` would fail.
      const { retryable, outcome } = Object(error);
      if (retryable !== true || outcome !== "rejected") throw error;
      await setTimeout(RTT_MS);
    }
  }
}

/** Clients of the hosts whose replica has data. */
async function holdersOf(clients: readonly HostClient[], shardId: number): Promise<[HostClient, ...HostClient[]]> {
  const infos = await Promise.all(clients.map((client) => client.info()));
  const holds = (info: NodeHostInfo | undefined): boolean =>
    info?.clusterInfo.some((replica) => replica.shardId === shardId && replica.role !== "witness") === true;
  const [first, ...others] = clients.filter((_, i) => holds(infos[i]));
  assert.ok(first !== undefined);
  return [first, ...others];
}

interface Round {
  readonly shard: Shard;
  readonly round: number;
  /** The content of the shard, updated with each write. */
  readonly pairs: Map<string, string>;
  readonly client: HostClient;
}

async function writeRound({ shard, round, pairs, client }: Round): Promise<void> {
  const propose = async (command: Uint8Array): Promise<number> =>
    (await withRetry(() => client.propose(shard.shardId, command, { timeoutMs: MAX_WAIT_MS }))).value;
  const kv = async (command: KvCommand): Promise<void> => assert.equal(await propose(encodeKvCommand(command)), 0);
  if (shard.app === "notes") {
    for (const [title, text] of notes(round)) {
      await propose(Buffer.from(`${title}=${text}`));
      pairs.set(title, text);
    }
    return;
  }
  const random = seededRandom(shard.shardId * 10 + round);
  const text = (length: number): string => Array.from({ length }, () => String.fromCharCode(random.int(256))).join("");
  for (let i = 0; i < 40; i++) {
    const key = `${shard.name}-${round}-${i}`;
    // One value is empty, one is long, and all byte values occur.
    const value = i === 0 ? "" : text(i === 1 ? 3_000 : random.int(60));
    await kv({ op: "put", key: encodeKvText(key), value: Buffer.from(value, "latin1") });
    pairs.set(key, value);
  }
  const first = `${shard.name}-${round}-2`;
  await kv({ op: "append", key: encodeKvText(first), value: encodeKvText("+more") });
  pairs.set(first, `${pairs.get(first)}+more`);
  const gone = `${shard.name}-${round}-3`;
  await kv({ op: "delete", key: encodeKvText(gone) });
  pairs.delete(gone);
}

/**
 * Runs two sessions, each with a last proposal whose answer the client never acknowledges, so the shard keeps it. If
 * the proposal were applied again, its answer or the state would change.
 */
async function underSession({ shard, round, pairs, client }: Round): Promise<RecordedProposal[]> {
  const { shardId, app } = shard;
  const last = async (commands: readonly Uint8Array[]): Promise<RecordedProposal> => {
    let session = await withRetry(() => client.openSession(shardId, { timeoutMs: MAX_WAIT_MS }));
    let value = 0;
    for (const command of commands) {
      const current = session;
      const answer = () => client.propose(shardId, command, { session: current, timeoutMs: MAX_WAIT_MS });
      ({ value } = await withRetry(answer));
      session = { ...session, seriesId: session.seriesId + 1, respondedTo: session.seriesId };
    }
    session = { ...session, seriesId: session.seriesId - 1, respondedTo: session.respondedTo - 1 };
    return { session, command: Buffer.from(commands.at(-1) ?? []).toString("base64"), value };
  };
  const key = `session-${round}`;
  if (app === "notes") {
    // The answer is the number of notes, which keeps rising.
    const commands = ["a", "b"].map((text) => Buffer.from(`${key}${text}=${text}`));
    for (const text of ["a", "b"]) pairs.set(`${key}${text}`, text);
    return [await last(commands)];
  }
  const bytes = encodeKvText(key);
  const absent = encodeKvText(`${key}-gone`);
  const append = (text: string): Uint8Array => encodeKvCommand({ op: "append", key: bytes, value: encodeKvText(text) });
  const once = await last([append("once"), append(", and once")]);
  pairs.set(key, "once, and once");
  const create = encodeKvCommand({
    op: "compareAndSet",
    key: absent,
    expected: undefined,
    value: encodeKvText("never"),
  });
  const refused = await last([encodeKvCommand({ op: "put", key: absent, value: encodeKvText("there") }), create]);
  const remove = encodeKvCommand({ op: "delete", key: absent });
  await withRetry(() => client.propose(shardId, remove, { timeoutMs: MAX_WAIT_MS }));
  return [once, refused];
}

/** Removes members and changes specifications, with and without placement rules. */
async function changeMembers(build: Build): Promise<void> {
  say("members");
  await build.command("shard", "change", "moved", "--voters", "1", "--reason", "fewer are enough");
  await allHealthy(build);
  await build.command("shard", "change", "accounts", "--place", "leader=zone=b", "--reason", "near its users");
  await build.command("shard", "change", "moved", "--no-place");
  await allHealthy(build);
}

/** Operator commands; each one is a separate command of shard 0. */
async function runAdminCommands(build: Build): Promise<void> {
  say("orders");
  const { hosts } = await build.command<{ hosts: { hostId: string }[] }>("host", "list");
  const hostId = hosts[0]?.hostId ?? "";
  await build.command("shard", "delete", "gone", "--yes", "--reason", "not needed");
  await build.command("shard", "hold", "ledger", "--for", "1h", "--reason", "looked at");
  await build.command("host", "maintenance", hostId, "--for", "1h", "--force", "--reason", "new fans");
  await build.command("host", "undrain", hostId);
}

async function exportAll({ build, top }: Made, deploymentId: number): Promise<Recording["exports"]> {
  say("exports and a backup");
  const to = join(top, "exports");
  mkdirSync(to);
  await build.command("shard", "export", "accounts", "--to", join(to, "accounts"));
  await build.command("master", "backup", "--to", join(top, "backup"));
  const runs = join("backup", String(deploymentId));
  const [run = ""] = readdirSync(join(top, runs));
  const names = readdirSync(join(top, runs, run)).filter((name) => name.startsWith("shard-"));
  const exports = names.sort().map((name) => {
    return { directory: join(runs, run, name), shardId: Number(name.slice("shard-".length)) };
  });
  assert.equal(exports[0]?.shardId, 0);
  return [...exports, { directory: join("exports", "accounts"), shardId: 1 }];
}

/** Reports of the hosts once all replicas have the same state. */
async function readHostReports(made: Made, shards: readonly RecordedShard[]): Promise<RecordedHost[]> {
  const infos = await eventually("replicas are equal", async () => {
    const asked = await Promise.all(made.clients.map((client) => client.info()));
    const replicas = asked.flatMap(({ clusterInfo }) => clusterInfo).filter(({ role }) => role !== "witness");
    const isEqual = shards.every(({ shardId }) => {
      const ofShard = replicas.filter((replica) => replica.shardId === shardId);
      return new Set(ofShard.map(({ applied, stateHash }) => `${applied} ${stateHash}`)).size === 1;
    });
    return isEqual ? asked : undefined;
  });
  return infos.map((info, i) => ({
    directory: `host-${i + 1}`,
    machine: HOSTS[i] ?? "",
    hostId: info.hostId,
    dataSetId: info.dataSetId,
    incarnation: info.incarnation.counter,
    masterTerm: info.highestMasterTerm,
    replicas: info.clusterInfo.map(({ shardId, replicaId, app, role, applied, stateHash, membership }) => {
      assert.ok(membership !== undefined);
      return { shardId, replicaId, app, role, applied, stateHash, members: plainMembership(membership) };
    }),
  }));
}

function plainMembership(m: Membership): RecordedMembership {
  const { configChangeIndex, lineage } = m;
  const groups = { voters: [...m.voters], nonVotings: [...m.nonVotings], witnesses: [...m.witnesses] };
  return { configChangeIndex, lineage, ...groups, removed: [...m.removed] };
}

/** Starts a master from the backup. Its directory then holds a snapshot of shard 0 and later commands. */
async function restoreMaster({ build, top }: Made, from: string): Promise<RecordedAnswers> {
  say("a master made from the backup");
  const place = placeFlags("restored", RESTORED);
  await build.command("master", "recover", "--from", join(top, from), ...place, "--yes");
  await startMaster(build, { name: "restored", machine: RESTORED });
  const here = ["--master", apiOf(RESTORED)];
  // Until hosts report, a restored master refuses admin requests about shards.
  await eventually("it leads", () => build.command("scheduler", "resume", ...here));
  await build.command("scheduler", "pause", "--reason", "restored", ...here);
  const answers = await build.answers(...here);
  await build.stopAll();
  return answers;
}

function save(top: string, recording: Recording): void {
  const folder = recordingFolder(recording.release);
  mkdirSync(folder, { recursive: true });
  for (const name of readdirSync(top).filter((one) => statSync(join(top, one)).isDirectory())) {
    packDirectory(top, { name, folder });
  }
  writeRecording(recording);
  say(`written to ${folder}`);
}

await main(process.argv.slice(2));
