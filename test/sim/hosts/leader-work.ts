/**
 * One seeded run of an app with `whileLeader`, through elections, transfers, partitions and restarts, and then through
 * recoveries and restores. Its runs behave in all the ways that the contract allows: they return, throw, or ignore
 * their signal and keep proposing.
 *
 * The invariants:
 * - A run's proposals are appended only in its term. The Raft log is the witness, and not what the host has answered.
 * - A replica has at most one run that is not aborted.
 * - A run begins on the leader of its term, once that has applied all earlier entries.
 * - The terms of the runs never fall, except on a leader that has been replaced or superseded and does not know it yet.
 * - When the faults have ended, the leader has a run, and no other replica has one that is not aborted.
 */
import { encodeKvQuery, encodeKvText } from "../../../nodehost/apps/index.js";
import {
  type App,
  isOpError,
  type LeaderContext,
  LIMITS,
  type LogEntry,
  type NodeHost,
} from "../../../nodehost/index.js";
import { type Env, pause } from "../../../shared/env/env.js";
import { diskKvApp } from "./disk-kv.js";
import { JOURNAL } from "./journal.js";
import { KV, kvPut, SHARD, SimCluster, type SimMachine } from "./sim-cluster.js";

const FAULTS = ["transfer", "transfer", "isolate", "stall", "crash", "restartReplica", "drain"] as const;
const FAULTS_PER_RUN = 25;
const QUERY = encodeKvQuery({ op: "get", key: encodeKvText("k") });
const PROPOSAL = /<proposal (\d+)>/;

interface Run {
  readonly number: number;
  /** The process. The runs of a crashed one are never aborted. */
  readonly env: Env;
  readonly context: LeaderContext;
  /** Applied index of its replica at the beginning. */
  readonly applied: number;
  readonly lineage: number;
}

interface Proposal {
  readonly term: number;
  outcome: "applied" | "rejected" | "unknown";
}

export interface LeaderWorkResult {
  readonly problems: readonly string[];
  readonly runs: number;
  readonly terms: number;
  readonly applied: number;
  readonly rejected: number;
}

export async function leaderWorkRun(seed: number): Promise<LeaderWorkResult> {
  return await new LeaderWork(seed).run();
}

class LeaderWork {
  readonly #cluster: SimCluster;
  readonly #seed: number;
  readonly #runs: Run[] = [];
  readonly #proposals: Proposal[] = [];
  readonly #entries: LogEntry[] = [];
  readonly #problems: string[] = [];
  /** The current process of each machine. */
  readonly #envs = new Map<number, Env>();
  #isCalm = false;
  #isOver = false;

  constructor(seed: number) {
    this.#seed = seed;
    // A log with many segments forces compaction, which could remove entries from all hosts before `#readLog` has
    // collected them. With these sizes, the log of a whole run stays below `LIMITS.logSegmentsMax`.
    const segmentSizes = { firstBytes: 1024 * 1024, maxBytes: 8 * 1024 * 1024 };
    this.#cluster = new SimCluster({ seed, segmentSizes, knobs: { delayMinMs: 0.2, delayMaxMs: 6 } });
  }

  async run(): Promise<LeaderWorkResult> {
    const cluster = this.#cluster;
    const { world } = cluster;
    for (const machine of cluster.machines) await this.#open(machine);
    await cluster.startKv(3, { snapshotEntries: 0 });
    for (let i = 0; i < FAULTS_PER_RUN; i++) {
      await world.run(world.random.int(700));
      await this.#strike(FAULTS[world.random.int(FAULTS.length)] ?? "transfer");
      await this.#readLog();
    }
    this.#isCalm = true;
    // Outlasts an election, and the backoff of a run that has just thrown.
    await world.run(5_000);
    this.#checkLiveRuns();
    this.#isOver = true;
    await world.run(1_000);
    await this.#checkLog(cluster.host(await cluster.leader()));
    for (let i = 0; i < 3; i++) await this.#beginLineage((this.#seed + i) % 3 === 0 ? "recovery" : "restore");
    await cluster.close();
    const count = (wanted: string): number => this.#proposals.filter(({ outcome }) => outcome === wanted).length;
    const terms = new Set(this.#runs.map(({ context }) => context.term)).size;
    const runs = this.#runs.length;
    return { problems: this.#problems, runs, terms, applied: count("applied"), rejected: count("rejected") };
  }

  async #open(machine: SimMachine): Promise<void> {
    const cluster = this.#cluster;
    const base = [JOURNAL, KV, diskKvApp(machine.disk)][this.#seed % 3] ?? KV;
    const app: App = { ...base, whileLeader: (context) => this.#whileLeader(machine, context) };
    machine.app = app;
    const host = await cluster.world.until(cluster.openHost(machine.number, { apps: [app] }));
    this.#envs.set(machine.number, host.options.env ?? cluster.env);
  }

  async #strike(fault: (typeof FAULTS)[number]): Promise<void> {
    const cluster = this.#cluster;
    const { world, network } = cluster;
    const number = world.random.next() < 0.8 ? await cluster.leader() : world.random.int(3);
    const machine = cluster.machine(number);
    const host = cluster.host(number);
    const forMs = 50 + world.random.int(800);
    switch (fault) {
      case "transfer":
        await world.until(host.requestLeaderTransfer(SHARD, 1 + ((number + 1 + world.random.int(2)) % 3)).completed);
        break;
      case "isolate":
        network.partition(
          [machine.address],
          cluster.machines.filter((other) => other !== machine).map(({ address }) => address),
        );
        await world.run(forMs);
        network.heal();
        break;
      case "stall":
        machine.stall(forMs);
        await world.run(forMs);
        break;
      case "crash":
        cluster.crash(number);
        await world.run(forMs);
        await this.#open(machine);
        break;
      case "restartReplica": {
        const app = cluster.appOf(number);
        await world.until(host.stopShard(SHARD));
        await world.until(host.restartReplica(SHARD, number + 1, new Map([[app.name, app]])));
        break;
      }
      case "drain":
        await world.until(host.drain({ timeoutMs: 1_000 }));
        host.undrain();
    }
  }

  /**
   * Stops one replica, and lets the other two lead in later terms. Then the stopped replica's host continues alone, with
   * its log or with an export. Finally the shard gets new replicas on the other hosts.
   */
  async #beginLineage(way: "recovery" | "restore"): Promise<void> {
    const cluster = this.#cluster;
    const { world } = cluster;
    const number = world.random.int(3);
    const others = [(number + 1) % 3, (number + 2) % 3];
    const [host, app] = [cluster.host(number), cluster.appOf(number)];
    await world.until(host.barrier(SHARD));
    const from = `/export-${this.#runs.length}`;
    if (way === "restore") await world.until(host.syncRequestSnapshot(SHARD, { exportPath: from, stale: true }));
    const { replicaId, lineage, logEnd = { index: 0, term: 0 } } = host.getShardInfo(SHARD);
    await world.until(host.stopShard(SHARD));
    const transfer = async (): Promise<void> => {
      for (const [i, other] of others.entries()) {
        const target = cluster.host(others[1 - i] ?? other).getShardInfo(SHARD).replicaId;
        await world.until(cluster.host(other).requestLeaderTransfer(SHARD, target).completed);
        await world.run(300);
      }
    };
    for (let i = 0; i < 3; i++) await transfer();
    const newId = (on: number): number => 10 * (lineage + 1) + on;
    if (way === "recovery") await world.until(host.makeSoleMember(SHARD, replicaId, { lineage, logEnd }));
    else {
      const members = new Map([[newId(number), cluster.machine(number).address]]);
      await world.until(host.importReplica({ from, replicaId: newId(number), members, replace: true }));
    }
    const survivorId = way === "recovery" ? replicaId : newId(number);
    await world.until(host.restartReplica(SHARD, survivorId, new Map([[app.name, app]])));
    await world.when("a run in the new lineage", () => this.#runs.some((run) => run.lineage > lineage));
    await transfer();
    for (const other of others) await this.#replaceReplica(other, newId(other), host);
  }

  async #replaceReplica(number: number, replicaId: number, leader: NodeHost): Promise<void> {
    const cluster = this.#cluster;
    const { world } = cluster;
    const [host, { address }] = [cluster.host(number), cluster.machine(number)];
    const oldId = host.getShardInfo(SHARD).replicaId;
    await world.until(host.stopShard(SHARD));
    await world.until(host.syncRemoveData(SHARD, oldId));
    await world.until(leader.syncRequestAddNonVoting(SHARD, replicaId, address, 0));
    await world.until(host.startApp(new Map(), true, cluster.appOf(number), { shardId: SHARD, replicaId }));
    await world.until(host.waitReady(SHARD));
    const promote = () => world.until(leader.syncRequestAddReplica(SHARD, replicaId, address, 0));
    await promote().catch(async (error: unknown) => {
      // The member can be ready before the leader has heard that it has caught up.
      if (!isOpError(error) || error.code !== "DL_ERR_NOT_CAUGHT_UP") throw error;
      await world.run(1_000);
      await promote();
    });
  }

  #checkTermRises({ context: { term }, lineage, applied }: Run): void {
    const earlier = this.#runs.find((run) =>
      run.lineage === lineage
        ? run.context.term > term && run.applied <= applied
        : run.context.term >= term && run.lineage < lineage,
    );
    if (earlier === undefined) return;
    this.#problem(`a run of lineage ${lineage} has term ${term}, after a run of term ${earlier.context.term}`);
  }

  async #whileLeader({ number, host }: SimMachine, context: LeaderContext): Promise<void> {
    const env = this.#envs.get(number);
    if (env === undefined || host === undefined) throw this.#problem(`a run began on host ${number} before it opened`);
    const { state, term, appliedIndex, lineage } = host.stats(SHARD);
    if (state !== "leader" || term !== context.term) this.#problem(`a run of term ${context.term} began on a ${state}`);
    for (const other of this.#runs) {
      if (other.env !== env || other.context.signal.aborted) continue;
      this.#problem(
        `host ${number} began a run in term ${term}, and its run of term ${other.context.term} is not aborted`,
      );
    }
    const run = { number, env, context, applied: appliedIndex, lineage };
    this.#checkTermRises(run);
    this.#runs.push(run);
    const kind = this.#isCalm ? 1 : env.random.next();
    // This work continues after the run has ended, and for a while after its abort.
    const work = this.#keepProposing(context, env);
    if (kind < 0.2) return;
    if (kind < 0.45) {
      await pause(env.timers, env.random.int(200));
      throw new Error("a planned failure");
    }
    await context.read(QUERY);
    await work;
  }

  async #keepProposing({ term, signal, propose }: LeaderContext, env: Env): Promise<void> {
    for (let afterAbort = 0; afterAbort < 20 && !this.#isOver; afterAbort += Number(signal.aborted)) {
      const proposal: Proposal = { term, outcome: "unknown" };
      const id = this.#proposals.push(proposal) - 1;
      const wasAborted = signal.aborted;
      propose(kvPut("k", `<proposal ${id}>`)).then(
        () => {
          proposal.outcome = "applied";
          if (wasAborted) this.#problem(`proposal ${id} was accepted after the abort of its run`);
        },
        (error: unknown) => {
          if (isOpError(error)) proposal.outcome = error.outcome;
          else this.#problem(`proposal ${id} failed with ${String(error)}`);
        },
      );
      await pause(env.timers, this.#isCalm ? 200 : 1 + env.random.int(30));
    }
  }

  #checkLiveRuns(): void {
    const leader = this.#cluster.leaderNow();
    const { term } = this.#cluster.host(leader).stats(SHARD);
    const live = this.#runs
      .filter(({ number, env, context }) => this.#envs.get(number) === env && !context.signal.aborted)
      .map(({ number, context }) => `host ${number} in term ${context.term}`);
    if (live.join() !== `host ${leader} in term ${term}`) {
      this.#problem(`host ${leader} leads in term ${term}, but the runs that are not aborted are [${live.join()}]`);
    }
  }

  /** Collects the committed entries from any host that has them. A host that has restarted often compacts its log. */
  async #readLog(): Promise<void> {
    for (const { number } of this.#cluster.machines) {
      const host = this.#cluster.host(number);
      const [first, last] = [this.#entries.length + 1, host.stats(SHARD).appliedIndex];
      if (last < first) continue;
      const query = host.queryRaftLog(SHARD, first, last + 1, LIMITS.logQueryBytesMax);
      this.#entries.push(...(await this.#cluster.world.until(query)).entries);
    }
  }

  async #checkLog(host: NodeHost): Promise<void> {
    const { world } = this.#cluster;
    const last = await world.until(host.barrier(SHARD));
    await this.#readLog();
    const entries = this.#entries;
    if (entries.length !== last) this.#problem(`only ${entries.length} of ${last} entries could be read`);
    const appended = new Set<number>();
    for (const { term, cmd } of entries) {
      const id = Number(PROPOSAL.exec(Buffer.from(cmd).toString("latin1"))?.[1]);
      const proposal = this.#proposals[id];
      if (proposal === undefined) continue;
      if (proposal.term !== term) this.#problem(`proposal ${id} of term ${proposal.term} was appended in term ${term}`);
      if (appended.has(id)) this.#problem(`proposal ${id} was appended twice`);
      appended.add(id);
    }
    for (const [id, { outcome }] of this.#proposals.entries()) {
      if (outcome === "unknown" || appended.has(id) === (outcome === "applied")) continue;
      this.#problem(`proposal ${id} was reported as ${outcome}, but the log says otherwise`);
    }
    for (const { context, applied } of this.#runs) {
      const missing = entries.find(({ index, term }) => term < context.term && index > applied);
      if (missing !== undefined) this.#problem(`a run of term ${context.term} began before entry ${missing.index}`);
    }
  }

  #problem(what: string): Error {
    this.#problems.push(`at ${Math.round(this.#cluster.world.nowMs)} ms: ${what}`);
    return new Error(what);
  }
}
