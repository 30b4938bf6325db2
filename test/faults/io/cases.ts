/** All calls of a NodeHost that access storage, for the sweep with disks that fail at their n-th operation. */
import {
  importSnapshot,
  inspectData,
  isOpError,
  noOpSession,
  type RequestState,
  shrinkToSurvivors,
} from "../../../nodehost/index.js";
import { kvPut, SHARD } from "../../sim/hosts/sim-cluster.js";
import { type IoCase, type IoRun, OTHER_SHARD, STEP } from "./run.js";

/** Waits for a request; throws its error. */
async function done(request: RequestState): Promise<void> {
  const { error } = await request.completed;
  if (error !== undefined) throw error;
}

const START = { shardId: OTHER_SHARD, replicaId: 1 };

function startOther({ host, app, cluster }: IoRun): Promise<void> {
  return host.startApp(new Map([[1, cluster.machine(0).address]]), false, app, START, STEP);
}

/** Accepts a refusal, because there may be nothing to compact or to shrink. */
function nothingToDo(error: unknown): void {
  if (!isOpError(error) || error.code !== "DL_ERR_REJECTED") throw error;
}

async function stop({ host }: IoRun): Promise<void> {
  await host.stopShard(SHARD);
}

/** Writes some keys, so that a snapshot has content. */
async function putSome(run: IoRun): Promise<void> {
  for (let i = 0; i < 5; i++) await run.put(`some${i}`);
}

async function snapshot(run: IoRun): Promise<void> {
  await putSome(run);
  await run.host.syncRequestSnapshot(SHARD, { compactionOverhead: 1 }, STEP);
}

const exportTo = { exportPath: "/exported" };

/** Calls on a single host, with the state machine in memory. */
const ONE: readonly IoCase[] = [
  { name: "propose", call: (run) => run.put("a") },
  {
    name: "proposeBatch",
    call: ({ host }) => done(host.proposeBatch(noOpSession(SHARD), [kvPut("a", "v"), kvPut("b", "v")], STEP)),
  },
  { name: "syncGetSession", call: ({ host }) => host.syncGetSession(SHARD, STEP) },
  {
    name: "a session's life",
    call: async ({ host }) => {
      const session = await host.syncGetSession(SHARD, STEP);
      await host.syncPropose(session, kvPut("a", "v"), STEP);
      session.proposalCompleted();
      await host.syncCloseSession(session, STEP);
    },
  },
  { name: "barrier", call: ({ host }) => host.barrier(SHARD, STEP) },
  { name: "syncRead after a put", call: async (run) => run.put("a").then(() => run.host.barrier(SHARD, STEP)) },
  {
    name: "queryRaftLog",
    call: ({ host }) => host.queryRaftLog(SHARD, 1, 5, 10_000, STEP),
  },
  { name: "requestAddNonVoting", call: ({ host }) => host.syncRequestAddNonVoting(SHARD, 9, "h:1", 0, STEP) },
  { name: "syncRequestSnapshot", prepare: putSome, call: ({ host }) => host.syncRequestSnapshot(SHARD, {}, STEP) },
  {
    name: "syncRequestSnapshot, exported",
    prepare: putSome,
    call: ({ host }) => host.syncRequestSnapshot(SHARD, exportTo, STEP),
  },
  {
    name: "syncRequestCompaction",
    prepare: snapshot,
    call: ({ host }) => host.syncRequestCompaction(SHARD, 1, STEP).catch(nothingToDo),
  },
  {
    name: "startApp, first",
    call: startOther,
  },
  {
    name: "startApp, joining",
    call: ({ host, app }) => host.startApp(new Map(), true, app, START, STEP),
  },
  { name: "restartReplica", prepare: stop, call: (run) => run.restart(0) },
  {
    name: "restartReplica, with a snapshot",
    prepare: async (run) => {
      await snapshot(run);
      await stop(run);
    },
    call: (run) => run.restart(0),
  },
  { name: "stopShard", call: ({ host }) => host.stopShard(SHARD, STEP) },
  { name: "a put and stopShard", call: async (run) => run.put("a").then(() => run.host.stopShard(SHARD, STEP)) },
  {
    name: "removeData",
    prepare: async (run) => {
      await startOther(run);
      await run.host.syncRequestSnapshot(OTHER_SHARD, {}, STEP).catch(() => {});
      await run.host.stopShard(OTHER_SHARD);
    },
    call: ({ host }) => host.syncRemoveData(OTHER_SHARD, 1, STEP),
  },
  {
    name: "learnAddress",
    call: async ({ host }) => host.learnAddress("00000000-0000-4000-8000-000000000001", "h:1", 1),
  },
  { name: "close", call: (run) => run.close() },
  { name: "a put and close", call: async (run) => run.put("a").then(() => run.close()) },
  {
    name: "open",
    prepare: (run) => run.close(),
    call: (run) => run.open(),
  },
];

/** Calls on a single host, with an on-disk state machine. */
const ON_DISK: readonly IoCase[] = [
  { name: "on disk: propose", onDisk: true, call: (run) => run.put("a") },
  {
    name: "on disk: syncRequestSnapshot",
    onDisk: true,
    prepare: putSome,
    call: ({ host }) => host.syncRequestSnapshot(SHARD, {}, STEP),
  },
  {
    name: "on disk: syncRequestSnapshot, exported",
    onDisk: true,
    prepare: putSome,
    call: ({ host }) => host.syncRequestSnapshot(SHARD, exportTo, STEP),
  },
  { name: "on disk: startApp, first", onDisk: true, call: startOther },
  {
    name: "on disk: restartReplica, with a snapshot",
    onDisk: true,
    prepare: async (run) => {
      await snapshot(run);
      await run.put("after");
      await stop(run);
    },
    call: (run) => run.restart(0),
  },
  {
    name: "on disk: removeData",
    onDisk: true,
    prepare: async (run) => {
      await startOther(run);
      await run.host.stopShard(OTHER_SHARD);
    },
    call: ({ host }) => host.removeData(OTHER_SHARD, 1, STEP),
  },
  { name: "on disk: a put and close", onDisk: true, call: async (run) => run.put("a").then(() => run.close()) },
];

/** Stops the member on the host with the failing disk until the log is compacted, so that it needs a snapshot. */
async function behind(run: IoRun): Promise<void> {
  const { cluster, host } = run;
  if (cluster.leaderNow() === 0) {
    for (const id of [2, 3]) {
      const { code } = await host.requestLeaderTransfer(SHARD, id, STEP).completed;
      if (code === "completed") break;
    }
  }
  await run.host.stopShard(SHARD);
  for (let i = 0; i < 5; i++) {
    await cluster
      .host(1)
      .syncPropose(noOpSession(SHARD), kvPut(`behind${i}`, "v"), STEP)
      .then(
        () => run.acknowledged.set(`behind${i}`, "v"),
        () => {},
      );
  }
  for (const i of [1, 2]) await cluster.host(i).syncRequestSnapshot(SHARD, { compactionOverhead: 0 }, STEP);
}

async function catchUp(run: IoRun): Promise<void> {
  await run.restart(0);
  await run.host.waitReady(SHARD, STEP);
}

/** Calls that involve several hosts; the disk of the first host fails. */
const THREE: readonly IoCase[] = [
  { name: "three hosts: propose on the leader", hosts: 3, prepare: (run) => run.lead(), call: (run) => run.put("a") },
  { name: "three hosts: propose", hosts: 3, call: (run) => run.put("a") },
  {
    name: "three hosts: syncRequestAddReplica and syncRequestDeleteReplica",
    hosts: 3,
    voters: 2,
    prepare: (run) => run.lead(),
    call: async ({ host, cluster }) => {
      await host.syncRequestAddNonVoting(SHARD, 3, cluster.machine(2).address, 0, STEP);
      await cluster.host(2).startApp(new Map(), true, cluster.appOf(2), { shardId: SHARD, replicaId: 3 });
      await done(host.requestPromotion(SHARD, 3, { maxLagEntries: 100, rounds: 1, timeoutMs: 4_000 }, STEP));
      await host.syncRequestDeleteReplica(SHARD, 3, 0, STEP);
    },
  },
  {
    name: "three hosts: syncRequestLeaderTransfer",
    hosts: 3,
    prepare: (run) => run.lead(),
    call: ({ host }) => host.syncRequestLeaderTransfer(SHARD, 2, STEP),
  },
  {
    name: "three hosts: leadership comes here",
    hosts: 3,
    call: async (run) => {
      const at = run.cluster.leaderNow();
      if (at !== 0) await run.cluster.host(at).syncRequestLeaderTransfer(SHARD, 1, STEP);
      await run.put("a");
    },
  },
  { name: "three hosts: drain", hosts: 3, prepare: (run) => run.lead(), call: ({ host }) => host.drain(STEP) },
  { name: "three hosts: a snapshot is received", hosts: 3, prepare: behind, call: catchUp },
  { name: "three hosts, on disk: a snapshot is received", hosts: 3, onDisk: true, prepare: behind, call: catchUp },
];

/** Id of the imported replica. */
const IMPORTED = 9;

async function shrink(run: IoRun): Promise<void> {
  await shrinkToSurvivors({ ...run.data(), shardId: SHARD }).catch(nothingToDo);
}

async function importIt(run: IoRun): Promise<void> {
  run.replicaId = IMPORTED;
  const members = new Map([[IMPORTED, run.cluster.machine(0).address]]);
  await importSnapshot({ ...run.data(), from: exportTo.exportPath, replicaId: IMPORTED, members, replace: true });
}

/** Imports on a running host. */
async function importHere(run: IoRun): Promise<void> {
  const members = new Map([[IMPORTED, run.cluster.machine(0).address]]);
  const replica = { from: exportTo.exportPath, replicaId: IMPORTED, members, replace: true };
  await run.host.importReplica(replica, STEP);
}

/** Tools for the data directory of a stopped host. */
const TOOLS: readonly IoCase[] = [
  { name: "inspectData", noDeadline: true, prepare: (run) => run.close(), call: (run) => inspectData(run.data()) },
  {
    name: "shrinkToSurvivors",
    hosts: 3,
    noDeadline: true,
    prepare: async (run) => {
      await run.close();
      for (const i of [1, 2]) run.cluster.crash(i);
    },
    call: shrink,
    again: shrink,
  },
  {
    name: "importSnapshot",
    noDeadline: true,
    prepare: async (run) => {
      await run.put("exported");
      await run.host.syncRequestSnapshot(SHARD, exportTo, STEP);
      await run.close();
    },
    call: importIt,
    again: importIt,
  },
  {
    name: "importReplica",
    prepare: async (run) => {
      await run.put("exported");
      await run.host.syncRequestSnapshot(SHARD, exportTo, STEP);
      await stop(run);
    },
    call: importHere,
    again: importIt,
  },
];

export const CASES: readonly IoCase[] = [...ONE, ...ON_DISK, ...THREE, ...TOOLS];
