/**
 * The checklist of the library's calls: the result of each call when everything works, and each documented refusal. All
 * rows share three real hosts in one process. For refusals that depend on timing see requests.test.ts and
 * host-calls.integration.test.ts, which use virtual time.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { isOpError } from "../../shared/errors.js";
import { ARGUMENTS, CLIENT, CONFIGS, OPTIONS, QUERY, type Row, type World } from "../../test/kit/checklist-rows.js";
import { Hosts, KV, kvPut, SHARD } from "../../test/kit/hosts.js";
import { eventually, HANG_MS } from "../../test/kit/wait.js";
import {
  type App,
  type CallOptions,
  NodeHost,
  noOpSession,
  RequestState,
  Session,
  type StateMachine,
} from "../index.js";

const POISONED = 2;
/** A shard with two voters and a witness. */
const WITNESSED = 3;
const UNKNOWN = 99;

/** A state machine that fails at its first command. */
const POISON: App = {
  name: "poison",
  kind: "memory",
  create: (): StateMachine => ({
    update: () => {
      throw new Error("poisoned");
    },
    lookup: () => 0,
    saveSnapshot: () => Promise.resolve(),
    recoverFromSnapshot: () => Promise.resolve(),
    close: () => {},
  }),
};

interface Call {
  readonly name: string;
  readonly run: (host: NodeHost, shardId: number, options?: CallOptions) => unknown;
  /** false: the call takes no shard id. */
  readonly ofShard?: false;
  /** false: the call takes no `timeoutMs` and `signal`. */
  readonly options?: false;
  /** Expected result on a fenced replica; default DL_ERR_REPLICA_FENCED. */
  readonly fenced?: string;
  /** Expected result when the signal is already aborted; default DL_ERR_ABORTED. */
  readonly aborted?: string;
  /** Expected result on a working replica; default "ok". */
  readonly well?: string;
  /** The call would damage the shared cluster, so another test covers its success. */
  readonly noSuccess?: true;
}

const none = { ofShard: false, options: false } as const;

/**
 * Results on a witness other than DL_ERR_WITNESS: calls that need no data, and calls that only a leader can execute.
 */
const OF_WITNESS: Readonly<Record<string, string>> = {
  waitReady: "ok",
  getNodeUser: "ok",
  getLogReader: "ok",
  getLeaderId: "ok",
  stats: "ok",
  getShardInfo: "ok",
  reloadConfig: "ok",
  requestAddReplica: "DL_ERR_REJECTED",
  requestAddNonVoting: "DL_ERR_REJECTED",
  requestAddWitness: "DL_ERR_REJECTED",
  requestDeleteReplica: "DL_ERR_REJECTED",
  syncRequestAddReplica: "DL_ERR_REJECTED",
  syncRequestAddNonVoting: "DL_ERR_REJECTED",
  syncRequestAddWitness: "DL_ERR_REJECTED",
  syncRequestDeleteReplica: "DL_ERR_REJECTED",
  requestPromotion: "DL_ERR_NOT_LEADER",
  requestLeaderTransfer: "DL_ERR_NOT_LEADER",
  syncRequestLeaderTransfer: "DL_ERR_NOT_LEADER",
  verifyLeader: "DL_ERR_NOT_LEADER",
};

function closing(shardId: number): Session {
  const session = Session.resume({ shardId, clientId: CLIENT, seriesId: 1, respondedTo: 0 });
  session.prepareForUnregister();
  return session;
}

const CALLS: readonly Call[] = [
  { name: "propose", run: (h, s, o) => h.propose(noOpSession(s), kvPut("a", "1"), o) },
  { name: "proposeBatch", run: (h, s, o) => h.proposeBatch(noOpSession(s), [kvPut("a", "1"), kvPut("b", "2")], o) },
  { name: "syncPropose", run: (h, s, o) => h.syncPropose(noOpSession(s), kvPut("a", "1"), o) },
  { name: "proposeSession", run: (h, s, o) => h.proposeSession(h.newSession(s), o) },
  { name: "syncGetSession", run: (h, s, o) => h.syncGetSession(s, o) },
  {
    name: "syncCloseSession",
    run: (h, s, o) => h.syncCloseSession(closing(s), o),
    well: "DL_ERR_SESSION_NOT_FOUND",
  },
  { name: "readIndex", run: (h, s, o) => h.readIndex(s, o) },
  { name: "syncRead", run: (h, s, o) => h.syncRead(s, QUERY, o) },
  { name: "staleRead", run: (h, s) => h.staleRead(s, QUERY), options: false },
  { name: "barrier", run: (h, s, o) => h.barrier(s, o) },
  { name: "markState", run: (h, s, o) => h.markState(s, o) },
  { name: "stateAt", run: (h, s) => h.stateAt(s, 1), options: false },
  { name: "waitReady", run: (h, s, o) => h.waitReady(s, o) },
  { name: "getNodeUser", run: (h, s) => h.getNodeUser(s), options: false },
  { name: "getLogReader", run: (h, s) => h.getLogReader(s), options: false },
  { name: "requestSnapshot", run: (h, s, o) => h.requestSnapshot(s, {}, o), noSuccess: true },
  { name: "syncRequestSnapshot", run: (h, s, o) => h.syncRequestSnapshot(s, {}, o), noSuccess: true },
  { name: "queryRaftLog", run: (h, s, o) => h.queryRaftLog(s, 1, 2, 1_000, o) },
  { name: "syncGetShardMembership", run: (h, s, o) => h.syncGetShardMembership(s, o) },
  { name: "getLeaderId", run: (h, s) => h.getLeaderId(s), options: false },
  { name: "stats", run: (h, s) => h.stats(s), options: false, fenced: "ok" },
  { name: "getShardInfo", run: (h, s) => h.getShardInfo(s), options: false, fenced: "ok" },
  { name: "reloadConfig", run: (h, s) => h.reloadConfig(s, {}), options: false },
  { name: "requestAddReplica", run: (h, s, o) => h.requestAddReplica(s, 1, "h:1", 0, o), well: "DL_ERR_REJECTED" },
  { name: "requestAddNonVoting", run: (h, s, o) => h.requestAddNonVoting(s, 1, "h:1", 0, o), well: "DL_ERR_REJECTED" },
  { name: "requestAddWitness", run: (h, s, o) => h.requestAddWitness(s, 1, "h:1", 0, o), well: "DL_ERR_REJECTED" },
  { name: "requestDeleteReplica", run: (h, s, o) => h.requestDeleteReplica(s, 77, 0, o), well: "DL_ERR_REJECTED" },
  {
    name: "syncRequestAddReplica",
    run: (h, s, o) => h.syncRequestAddReplica(s, 1, "h:1", 0, o),
    well: "DL_ERR_REJECTED",
  },
  {
    name: "syncRequestAddNonVoting",
    run: (h, s, o) => h.syncRequestAddNonVoting(s, 1, "h:1", 0, o),
    well: "DL_ERR_REJECTED",
  },
  {
    name: "syncRequestAddWitness",
    run: (h, s, o) => h.syncRequestAddWitness(s, 1, "h:1", 0, o),
    well: "DL_ERR_REJECTED",
  },
  {
    name: "syncRequestDeleteReplica",
    run: (h, s, o) => h.syncRequestDeleteReplica(s, 77, 0, o),
    well: "DL_ERR_REJECTED",
  },
  { name: "requestPromotion", run: (h, s, o) => h.requestPromotion(s, 1, {}, o), well: "DL_ERR_INVALID_TARGET" },
  {
    name: "requestLeaderTransfer",
    run: (h, s, o) => h.requestLeaderTransfer(s, 77, o),
    well: "DL_ERR_INVALID_TARGET",
  },
  {
    name: "syncRequestLeaderTransfer",
    run: (h, s, o) => h.syncRequestLeaderTransfer(s, 77, o),
    well: "DL_ERR_INVALID_TARGET",
  },
  { name: "verifyLeader", run: (h, s, o) => h.verifyLeader(s, o) },
  { name: "requestCompaction", run: (h, s, o) => h.requestCompaction(s, 1, o), noSuccess: true },
  { name: "syncRequestCompaction", run: (h, s, o) => h.syncRequestCompaction(s, 1, o), noSuccess: true },
  { name: "stopShard", run: (h, s, o) => h.stopShard(s, o), aborted: "DL_ERR_CANCELED", fenced: "-", noSuccess: true },
  {
    name: "stopReplica",
    run: (h, s, o) => h.stopReplica(s, 1, o),
    aborted: "DL_ERR_CANCELED",
    fenced: "-",
    noSuccess: true,
  },
  { name: "drain", run: (h, _s, o) => h.drain(o).finally(() => h.undrain()), ofShard: false, aborted: "ok" },
  { name: "undrain", run: (h) => h.undrain(), ...none },
  { name: "getNodeHostInfo", run: (h) => h.getNodeHostInfo(), ...none },
  { name: "engineStats", run: (h) => h.engineStats(), ...none },
  { name: "eventStats", run: (h) => h.eventStats(), ...none },
  { name: "writeHealthMetrics", run: (h) => h.writeHealthMetrics(), ...none },
  { name: "hasNodeInfo", run: (h) => h.hasNodeInfo(SHARD, 1), ...none },
  { name: "silentPeers", run: (h) => h.silentPeers(1_000), ...none },
];

/** "ok", or the code of the error, for all ways in which calls return results. */
async function outcomeOf(run: () => unknown): Promise<string> {
  try {
    const answer = await run();
    if (!(answer instanceof RequestState)) return "ok";
    const { code, error } = await answer.completed;
    return code === "completed" ? "ok" : (error?.code ?? code);
  } catch (error) {
    if (isOpError(error)) return error.code;
    throw error;
  }
}

const TIMEOUTS = [0, -1, Number.NaN, Number.POSITIVE_INFINITY];

function rowsOf(call: Call): Row[] {
  const { name, run } = call;
  const rows: Row[] = [];
  const add = (what: string, expected: string, row: Row["run"]): void => {
    rows.push({ name: `${name}: ${what}`, expected, run: row });
  };
  if (call.noSuccess !== true) add("on a healthy shard", call.well ?? "ok", ({ leader }) => run(leader, SHARD));
  if (call.ofShard !== false) {
    add("of a shard that is not here", "DL_ERR_SHARD_NOT_FOUND", ({ leader }) => run(leader, UNKNOWN));
    add("of a host that is closed", "DL_ERR_CLOSED", ({ closed }) => run(closed, SHARD));
    const fenced = call.fenced ?? "DL_ERR_REPLICA_FENCED";
    if (fenced !== "-") add("of a fenced replica", fenced, ({ leader }) => run(leader, POISONED));
    const ofWitness = OF_WITNESS[name] ?? "DL_ERR_WITNESS";
    if (call.noSuccess !== true) add("of a witness", ofWitness, ({ witness }) => run(witness, WITNESSED));
  }
  if (call.options === false) return rows;
  const signal = AbortSignal.abort();
  add("aborted before it began", call.aborted ?? "DL_ERR_ABORTED", ({ leader }) => run(leader, SHARD, { signal }));
  for (const timeoutMs of TIMEOUTS) {
    add(`timeoutMs ${timeoutMs}`, "DL_ERR_INVALID_CONFIG", ({ leader }) => run(leader, SHARD, { timeoutMs }));
  }
  return rows;
}

const ROWS: readonly Row[] = [
  ...CALLS.flatMap(rowsOf),
  ...ARGUMENTS,
  ...CONFIGS.map((config) => ({
    name: `startApp: ${Object.entries(config).map(([key, value]) => `${key} ${JSON.stringify(value)}`)}`,
    expected: "DL_ERR_INVALID_CONFIG",
    run: ({ leader }: World) =>
      leader.startApp(new Map(), false, KV, Object.assign({ shardId: 50, replicaId: 1 }, config)),
  })),
  ...OPTIONS.map(([options, expected]) => ({
    name: `open: ${Object.entries(options).map(([key, value]) => `${key} ${JSON.stringify(value)}`)}`,
    expected,
    run: () => NodeHost.open(Object.assign({ raftAddress: "127.0.0.1:0", dataDir: "/nowhere" }, options)),
  })),
];

test("the checklist has all rows, each once", () => {
  assert.ok(ROWS.length >= 250, `${ROWS.length} rows`);
  const names = ROWS.map(({ name }) => name);
  const twice = names.filter((name, i) => names.indexOf(name) !== i);
  assert.deepEqual(twice, []);
});

test("every row of the checklist behaves as written", async (t) => {
  const cluster = await Hosts.open(t, 4, { apps: [] });
  await cluster.startKv(3, { electionTicks: 100 });
  const closed = cluster.host(3);
  await closed.close();
  await cluster.put(0, "a", "1");
  const leader = cluster.host(await cluster.leader());
  await startFenced(leader);
  const world: World = { cluster, leader, witness: await startWitness(cluster), closed };
  const wrong: string[] = [];
  for (const { name, expected, run } of ROWS) {
    // `drain` gives up leadership, and a busy machine may lose it.
    if (leader.stats(SHARD).state !== "leader") await lead(cluster, leader);
    const found = await outcomeOf(() => run(world));
    if (found !== expected) wrong.push(`${name}: ${found}, expected ${expected}`);
  }
  assert.deepEqual(wrong, []);
  await cluster.put(0, "b", "still here");
});

/**
 * Starts a replica and makes its state machine fail. It is the only member: of three, two may commit the command and
 * stop before the third has received it.
 */
async function startFenced(host: NodeHost): Promise<void> {
  await host.startApp(new Map([[1, host.raftAddress]]), false, POISON, { shardId: POISONED, replicaId: 1 });
  await host.waitReady(POISONED, { timeoutMs: HANG_MS });
  const proposed = host.syncPropose(noOpSession(POISONED), kvPut("a", "1"), { timeoutMs: HANG_MS });
  await assert.rejects(proposed, { code: "DL_ERR_REPLICA_FENCED" });
}

/** Transfers the leadership of the shard to `host`. */
async function lead(cluster: Hosts, host: NodeHost): Promise<void> {
  const { replicaId } = host.stats(SHARD);
  await eventually("leadership back", async () => {
    const from = cluster.host(await cluster.leader());
    if (from === host) return true;
    await from.requestLeaderTransfer(SHARD, replicaId, { timeoutMs: 5_000 }).completed;
    return undefined;
  });
}

/** Starts a shard with voters on two hosts and a witness on the third; returns that host. */
async function startWitness(cluster: Hosts): Promise<NodeHost> {
  const shardId = WITNESSED;
  const first = cluster.host(0);
  const witness = cluster.host(2);
  const members = cluster.members(2);
  await first.startApp(members, false, KV, { shardId, replicaId: 1, electionTicks: 100 });
  await cluster.host(1).startApp(members, false, KV, { shardId, replicaId: 2, electionTicks: 100 });
  await first.waitReady(shardId, { timeoutMs: 60_000 });
  await eventually("a witness is added", async () => {
    const { code } = await first.requestAddWitness(shardId, 3, witness.raftAddress, 0).completed;
    return code === "completed" || undefined;
  });
  await witness.startReplica(new Map(), true, undefined, {
    shardId,
    replicaId: 3,
    isWitness: true,
    electionTicks: 100,
  });
  await witness.waitReady(shardId, { timeoutMs: 60_000 });
  return witness;
}
