/** Rows of the checklist about arguments and configuration; see checklist.integration.test.ts. */

import { encodeKvQuery, encodeKvText } from "../../nodehost/apps/index.js";
import { type NodeHost, noOpSession, Session } from "../../nodehost/index.js";
import { type Hosts, KV, kvPut, SHARD } from "./hosts.js";

export const QUERY = encodeKvQuery({ op: "get", key: encodeKvText("a") });
export const CLIENT = "00112233445566ff";

export interface Row {
  readonly name: string;
  readonly expected: string;
  readonly run: (world: World) => unknown;
}

export interface World {
  readonly cluster: Hosts;
  readonly leader: NodeHost;
  /** The host with the witness of shard WITNESSED. */
  readonly witness: NodeHost;
  readonly closed: NodeHost;
}

/** Replica configurations that are refused. */
export const CONFIGS: readonly object[] = [
  ...[-1, 0.5, Number.NaN, "1", 2 ** 53].map((shardId) => ({ shardId })),
  ...[0, -1, 0.5, Number.NaN, "1", 2 ** 53].map((replicaId) => ({ replicaId })),
  ...[0, -1, 1.5, Number.NaN, "10"].map((electionTicks) => ({ electionTicks })),
  ...[0, -1, 1.5, Number.NaN].map((heartbeatTicks) => ({ heartbeatTicks })),
  { electionTicks: 2 },
  { electionTicks: 10, heartbeatTicks: 5 },
  ...[0, -1, 1.5, Number.NaN].map((quiesceTicks) => ({ quiesceTicks })),
  ...[-1, 0.5, Number.NaN, "1"].map((snapshotEntries) => ({ snapshotEntries })),
  ...[-1, 0.5, Number.NaN, "1"].map((compactionOverhead) => ({ compactionOverhead })),
  ...[-1, 0.5, Number.NaN, "1"].map((maxInMemLogBytes) => ({ maxInMemLogBytes })),
  ...[-1, 0.5, Number.NaN].map((promotionMaxLagEntries) => ({ promotionMaxLagEntries })),
  { isWitness: true },
  { isWitness: true, isNonVoting: true },
  { autoPromote: { maxLagEntries: -1 } },
  { autoPromote: { rounds: 0 } },
  { autoPromote: { timeoutMs: 0 } },
  { autoPromote: { maxLagEntries: 5_000 } },
];

/** Host options that are refused before anything is opened. */
export const OPTIONS: readonly (readonly [object, string])[] = [
  ...["", "host", "host:", ":1:2", "host:70000", "host:x"].map(
    (raftAddress) => [{ raftAddress }, "DL_ERR_INVALID_ADDRESS"] as const,
  ),
  ...["host", "host:70000"].map((listenAddress) => [{ listenAddress }, "DL_ERR_INVALID_ADDRESS"] as const),
  ...["", 7].map((dataDir) => [{ dataDir }, "DL_ERR_INVALID_CONFIG"] as const),
  ...["", "x", "NOT-A-UUID"].map((hostId) => [{ hostId }, "DL_ERR_INVALID_CONFIG"] as const),
  ...[0, -1, 1.5, Number.NaN, "1"].map((deploymentId) => [{ deploymentId }, "DL_ERR_INVALID_CONFIG"] as const),
  ...[0, -1, Number.NaN, 60_001].map((rttMs) => [{ rttMs }, "DL_ERR_INVALID_CONFIG"] as const),
  ...[-1, 1, Number.NaN].map(
    (rate) => [{ limits: { snapshotSendBytesPerSecond: rate } }, "DL_ERR_INVALID_CONFIG"] as const,
  ),
  ...[-1, 1, Number.NaN].map(
    (rate) => [{ limits: { snapshotReceiveBytesPerSecond: rate } }, "DL_ERR_INVALID_CONFIG"] as const,
  ),
];

export const ARGUMENTS: readonly Row[] = [
  ...[0, -1, 0.5, Number.NaN].map((id) => ({
    name: `requestAddReplica: replicaId ${id}`,
    expected: "DL_ERR_INVALID_ARGUMENT",
    run: ({ leader }: World) => leader.requestAddReplica(SHARD, id, "h:1", 0),
  })),
  ...[-1, 0.5, Number.NaN].map((index) => ({
    name: `requestAddReplica: configChangeIndex ${index}`,
    expected: "DL_ERR_INVALID_ARGUMENT",
    run: ({ leader }: World) => leader.requestAddReplica(SHARD, 9, "h:1", index),
  })),
  ...["", "host", "h:70000", "x".repeat(300)].map((target) => ({
    name: `requestAddNonVoting: target ${target.slice(0, 10)}`,
    expected: "DL_ERR_INVALID_TARGET",
    run: ({ leader }: World) => leader.requestAddNonVoting(SHARD, 9, target, 0),
  })),
  ...[-1, 0.5, Number.NaN].map((compactionOverhead) => ({
    name: `requestSnapshot: compactionOverhead ${compactionOverhead}`,
    expected: "DL_ERR_INVALID_ARGUMENT",
    run: ({ leader }: World) => leader.requestSnapshot(SHARD, { compactionOverhead }),
  })),
  ...[
    [0, 2, 1],
    [2, 2, 1],
    [3, 2, 1],
    [1, 2, 0],
    [1, 2, Number.NaN],
  ].map(([first = 0, last = 0, bytes = 0]) => ({
    name: `queryRaftLog: ${first} to ${last}, ${bytes} bytes`,
    expected: "DL_ERR_INVALID_ARGUMENT",
    run: ({ leader }: World) => leader.queryRaftLog(SHARD, first, last, bytes),
  })),
  {
    name: "requestSnapshot: a relative exportPath",
    expected: "DL_ERR_INVALID_ARGUMENT",
    run: ({ leader }) => leader.requestSnapshot(SHARD, { exportPath: "here" }),
  },
  {
    name: "importReplica: from no export",
    expected: "DL_ERR_INVALID_ARGUMENT",
    run: ({ leader }) => leader.importReplica({ from: "/nowhere", replicaId: 9, members: new Map([[9, "h:1"]]) }),
  },
  {
    name: "proposeBatch: no commands",
    expected: "DL_ERR_INVALID_ARGUMENT",
    run: ({ leader }) => leader.proposeBatch(noOpSession(SHARD), []),
  },
  {
    name: "proposeBatch: with a session",
    expected: "DL_ERR_INVALID_SESSION",
    run: ({ leader }) => leader.proposeBatch(leader.newSession(SHARD), [kvPut("a", "1")]),
  },
  {
    name: "propose: a session that is not open",
    expected: "DL_ERR_INVALID_SESSION",
    run: ({ leader }) => leader.propose(leader.newSession(SHARD), kvPut("a", "1")),
  },
  {
    name: "propose: a session that the shard does not know",
    expected: "DL_ERR_SESSION_NOT_FOUND",
    run: ({ leader }) => {
      const state = { shardId: SHARD, clientId: CLIENT, seriesId: 1, respondedTo: 0 };
      return leader.propose(Session.resume(state), kvPut("a", "1"));
    },
  },
  {
    name: "propose: too much at once",
    expected: "DL_ERR_PAYLOAD_TOO_BIG",
    run: ({ leader }) => leader.propose(noOpSession(SHARD), new Uint8Array(5 * 1024 * 1024)),
  },
  {
    name: "proposeSession: a no-op session",
    expected: "DL_ERR_INVALID_SESSION",
    run: ({ leader }) => leader.proposeSession(noOpSession(SHARD)),
  },
  {
    name: "readLocalNode: before the read point is there",
    expected: "DL_ERR_INVALID_OPERATION",
    run: ({ leader }) => leader.readLocalNode(leader.readIndex(SHARD), QUERY),
  },
  {
    name: "verifyLeader: of a follower",
    expected: "DL_ERR_NOT_LEADER",
    run: ({ cluster, leader }) => cluster.hosts.find((host) => host !== leader)?.verifyLeader(SHARD),
  },
  {
    name: "startApp: a shard that runs",
    expected: "DL_ERR_SHARD_ALREADY_EXISTS",
    run: ({ leader }) => leader.startApp(new Map(), false, KV, { shardId: SHARD, replicaId: 1 }),
  },
  {
    name: "startApp: neither members nor data",
    expected: "DL_ERR_SHARD_NOT_BOOTSTRAPPED",
    run: ({ leader }) => leader.startApp(new Map(), false, KV, { shardId: 40, replicaId: 1 }),
  },
  {
    name: "startApp: join with members",
    expected: "DL_ERR_INVALID_ARGUMENT",
    run: ({ leader }) => leader.startApp(new Map([[1, "h:1"]]), true, KV, { shardId: 41, replicaId: 1 }),
  },
  {
    name: "startApp: not among the members",
    expected: "DL_ERR_INVALID_ARGUMENT",
    run: ({ leader }) => leader.startApp(new Map([[2, "h:1"]]), false, KV, { shardId: 42, replicaId: 1 }),
  },
  {
    name: "startApp: two members at one target",
    expected: "DL_ERR_INVALID_TARGET",
    run: ({ leader }) => {
      const members = new Map([
        [1, "h:1"],
        [2, "H:1 "],
      ]);
      return leader.startApp(members, false, KV, { shardId: 43, replicaId: 1 });
    },
  },
  {
    name: "restartReplica: never started here",
    expected: "DL_ERR_SHARD_NOT_BOOTSTRAPPED",
    run: ({ leader }) => leader.restartReplica(44, 1, new Map()),
  },
  {
    name: "removeData: of a replica that runs",
    expected: "DL_ERR_SHARD_NOT_STOPPED",
    run: ({ leader }) => leader.removeData(SHARD, leader.stats(SHARD).replicaId),
  },
  {
    name: "syncRemoveData: of a replica that runs",
    expected: "DL_ERR_SHARD_NOT_STOPPED",
    run: ({ leader }) => leader.syncRemoveData(SHARD, leader.stats(SHARD).replicaId),
  },
  {
    name: "stopReplica: another replica id",
    expected: "DL_ERR_SHARD_NOT_FOUND",
    run: ({ leader }) => leader.stopReplica(SHARD, 77),
  },
  {
    name: "reloadConfig: what cannot change",
    expected: "DL_ERR_INVALID_CONFIG",
    run: ({ leader }) => leader.reloadConfig(SHARD, Object.assign({ snapshotEntries: 1 }, { leaseRead: true })),
  },
  {
    name: "observe: a capacity out of range",
    expected: "DL_ERR_INVALID_ARGUMENT",
    run: ({ leader }) => leader.observe({ capacity: 0 }),
  },
];
