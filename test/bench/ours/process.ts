/**
 * A NodeHost of the benchmark in a separate process, controlled like every measured system. Arguments: its directory,
 * and its previous address if it is restarted.
 */
import { createHash } from "node:crypto";
import { startUp } from "../../../deploy/cli/process/start-up.js";
import {
  NodeHost,
  noOpSession,
  type ReplicaConfig,
  type RequestResult,
  type Session,
  workerMachine,
} from "../../../nodehost/index.js";
import type { FileHandle, Files, OpenOptions } from "../../../shared/files/port.js";
import { createRealFiles } from "../../../shared/files/real-files.js";
import { pause } from "../load/load.js";
import type { Counts } from "../load/meter.js";
import { serve } from "../load/serve.js";
import type { Ended, System } from "../load/system.js";
import {
  type Counters,
  DEFAULT_PLAN,
  leaderOf,
  type Plan,
  type StateReport,
  snapshotEntriesOf,
  type Times,
  type Window,
} from "../plan.js";
import { HAS_V8_FLAGS } from "../v8-flags.js";
import { runClients } from "./client-thread.js";
import { CallClients, GatewayClients, type RemoteClients } from "./grpc-clients.js";
import { ConcurrentSlots, MemorySlots, OnDiskSlots } from "./machine.js";
import { Trace } from "./trace.js";

if (HAS_V8_FLAGS) startUp("host");

const COMPACTION_OVERHEAD = 10_000;
const LEADERS_LIMIT_MS = 120_000;
const START_BATCH_SIZE = 64;

/** Results of the library's calls and of gRPC calls. */
type Outcome = RequestResult | Ended;

class OurSystem implements System<Outcome> {
  readonly #host: NodeHost;
  readonly #plan: Plan;
  readonly #replicaId: number;
  readonly #sessions: Session[];
  /** Set if the clients use gRPC; there is only one group then. */
  readonly #remote: RemoteClients | undefined;

  readonly #trace: Trace | undefined;
  snapshots = 0;

  constructor(host: NodeHost, plan: Plan, replicaId: number, trace: Trace | undefined) {
    this.#trace = trace;
    this.#host = host;
    this.#plan = plan;
    this.#replicaId = replicaId;
    this.#sessions = Array.from({ length: plan.groups }, (_, i) => noOpSession(i + 1));
    const Clients = process.env["BENCH_GRPC"] === "calls" ? CallClients : GatewayClients;
    this.#remote = host.apiAddress === "" ? undefined : new Clients(host.apiAddress, 1);
  }

  led(): number[] {
    const led: number[] = [];
    for (let id = 1; id <= this.#plan.groups; id++) if (this.#leader(id) === this.#replicaId) led.push(id);
    return led;
  }

  put(groupId: number, payload: Uint8Array): Promise<Outcome> {
    if (this.#remote !== undefined) return this.#remote.put(payload);
    return this.#host.propose(this.#session(groupId), payload).completed;
  }

  putBatch(groupId: number, payloads: readonly Uint8Array[]): Promise<Outcome> {
    return this.#host.proposeBatch(this.#session(groupId), payloads).completed;
  }

  ended(outcome: Outcome): Ended {
    if (typeof outcome === "string") return outcome;
    const { code, error } = outcome;
    if (code === "completed") return "done";
    return error?.code === "DL_ERR_SYSTEM_BUSY" && error.outcome === "rejected" ? "busy" : "failed";
  }

  read(groupId: number): Promise<Ended> {
    return this.#remote?.read() ?? this.#readHere(groupId);
  }

  async #readHere(groupId: number): Promise<Ended> {
    const state = this.#host.readIndex(groupId);
    const ended = this.ended(await state.completed);
    if (ended === "done") await this.#host.readLocalNode(state, undefined);
    return ended;
  }

  /** Transfers each group to the process that should lead it. */
  async spreadLeaders(index: number, processes: number): Promise<void> {
    const limitMs = performance.now() + LEADERS_LIMIT_MS;
    for (;;) {
      let missing = 0;
      for (let id = 1; id <= this.#plan.groups; id++) {
        const wanted = leaderOf(id, processes);
        const leader = this.#leader(id);
        if (leader === this.#replicaId && wanted !== index) this.#host.requestLeaderTransfer(id, wanted + 1);
        if (leader !== wanted + 1) missing += 1;
      }
      if (missing === 0) return;
      if (performance.now() > limitMs) throw new Error(`${missing} groups are not led where they should be`);
      await pause(100);
    }
  }

  runApart(window: Window, seed: number, edge: (begins: boolean) => void): Promise<Counts> | undefined {
    if (process.env["BENCH_GRPC"] !== "apart") return undefined;
    const { apiAddress } = this.#host;
    return runClients({ apiAddress, groups: this.led(), plan: this.#plan, seed, window }, edge);
  }

  leader(groupId: number): number | undefined {
    const leaderId = this.#leader(groupId);
    return leaderId === undefined || leaderId === 0 ? undefined : leaderId - 1;
  }

  async trace(commands: number): Promise<Times> {
    const { inFlight } = this.#plan;
    return (await this.#trace?.run(this.led(), { commands, inFlight }, (id, bytes) => this.put(id, bytes))) ?? [];
  }

  flushed(): Times {
    return this.#trace?.flushed() ?? [];
  }

  terms(): readonly number[] {
    const { clusterInfo } = this.#host.getNodeHostInfo({ skipLogInfo: true, skipStateHash: true });
    return clusterInfo.map(({ term }) => term);
  }

  counters(): Counters {
    const { log } = this.#host.getNodeHostInfo({ skipLogInfo: true, skipStateHash: true });
    return { fsyncs: log.appends, walBytes: log.bytesWritten, snapshots: this.snapshots };
  }

  async state(): Promise<StateReport> {
    const hash = createHash("sha256");
    let applied = 0;
    for (let id = 1; id <= this.#plan.groups; id++) {
      applied += Number(await this.#host.staleRead(id, undefined));
      hash.update(await this.#hash(id));
    }
    return { applied, hash: hash.digest("hex") };
  }

  /** A machine in a worker thread returns its hash a little later. */
  async #hash(groupId: number): Promise<string> {
    for (;;) {
      const { stateHash } = this.#host.getShardInfo(groupId);
      if (stateHash !== "") return stateHash;
      await pause(1);
    }
  }

  close(): Promise<void> {
    this.#remote?.close();
    return this.#host.close();
  }

  #leader(groupId: number): number | undefined {
    return this.#host.getLeaderId(groupId)?.leaderId;
  }

  #session(groupId: number): Session {
    const session = this.#sessions[groupId - 1];
    if (session === undefined) throw new Error(`no group ${groupId}`);
    return session;
  }
}

/** The real disk, with an optional delay and trace for each durable write. */
class SlowFiles implements Files {
  readonly #files = createRealFiles();
  readonly #trace: Trace | undefined;
  /** Set before the first replica starts. */
  delayMs = 0;

  constructor(trace: Trace | undefined) {
    this.#trace = trace;
  }

  readonly makeDirectory = (path: string): Promise<void> => this.#files.makeDirectory(path);
  readonly list = (path: string): Promise<string[]> => this.#files.list(path);
  readonly exists = (path: string): Promise<boolean> => this.#files.exists(path);
  readonly rename = (from: string, to: string): Promise<void> => this.#files.rename(from, to);
  readonly remove = (path: string): Promise<void> => this.#files.remove(path);
  readonly syncDirectory = (path: string): Promise<void> => this.#files.syncDirectory(path);
  readonly freeBytes = (path: string): Promise<number> => this.#files.freeBytes(path);

  async open(path: string, options: OpenOptions): Promise<FileHandle> {
    const handle = await this.#files.open(path, options);
    if (options.durable !== true) return handle;
    return {
      read: (target, position) => handle.read(target, position),
      write: async (bytes, position) => {
        await handle.write(bytes, position);
        this.#trace?.wrote(bytes);
        if (this.delayMs > 0) await pause(this.delayMs);
      },
      sync: () => handle.sync(),
      truncate: (sizeBytes) => handle.truncate(sizeBytes),
      size: () => handle.size(),
      close: () => handle.close(),
    };
  }
}

async function startGroups(host: NodeHost, members: ReadonlyMap<number, string>, plan: Plan): Promise<void> {
  const replicaId = [...members].find(([, address]) => address === host.raftAddress)?.[0] ?? 0;
  const { payloadBytes } = plan;
  const inWorkers = workerMachine(new URL(`./worker-slots.js?payloadBytes=${payloadBytes}`, import.meta.url));
  const start = async (shardId: number): Promise<void> => {
    const config: ReplicaConfig = {
      shardId,
      replicaId,
      electionTicks: plan.electionRtt,
      quiesce: plan.quiesce,
      snapshotEntries: snapshotEntriesOf(plan, shardId),
      compactionOverhead: COMPACTION_OVERHEAD,
    };
    if (plan.kind === "worker") await host.startReplica(members, false, inWorkers, config);
    else if (plan.kind === "memory")
      await host.startReplica(members, false, () => new MemorySlots(payloadBytes), config);
    else if (plan.kind === "concurrent") {
      await host.startConcurrentReplica(members, false, () => new ConcurrentSlots(payloadBytes), config);
    } else {
      const create = (_shard: number, _replica: number, { dataDir }: { readonly dataDir: string }) =>
        new OnDiskSlots(payloadBytes, dataDir);
      await host.startOnDiskReplica(members, false, create, config);
    }
  };
  for (let from = 1; from <= plan.groups; from += START_BATCH_SIZE) {
    const to = Math.min(plan.groups + 1, from + START_BATCH_SIZE);
    await Promise.all(Array.from({ length: to - from }, (_, i) => start(from + i)));
  }
}

async function main(): Promise<void> {
  const [dataDir = "", raftAddress = "127.0.0.1:0"] = process.argv.slice(2);
  const trace = process.env["BENCH_TRACE"] === "1" ? new Trace() : undefined;
  const files = new SlowFiles(trace);
  const rttMs = Number(process.env["BENCH_RTT_MS"] ?? DEFAULT_PLAN.rttMs);
  const api = process.env["BENCH_GRPC"] !== undefined ? { apiAddress: "127.0.0.1:0" } : {};
  let system: OurSystem | undefined;
  const snapshotCreated = (): void => {
    if (system !== undefined) system.snapshots += 1;
  };
  const listeners = { snapshotCreated };
  const host = await NodeHost.open({ raftAddress, dataDir, rttMs, files, listeners, ...api });
  await serve({
    address: host.raftAddress,
    start: async (index: number, addresses: readonly string[], plan: Plan, again: boolean) => {
      files.delayMs = plan.fsyncDelayMs;
      await startGroups(host, new Map(addresses.map((address, i) => [i + 1, address] as const)), plan);
      system = new OurSystem(host, plan, index + 1, trace);
      if (!again) await system.spreadLeaders(index, addresses.length);
      return system;
    },
  });
}

await main();
