/**
 * The steps of the demo: start everything, write, kill a NodeHost, kill the leading master while operations are open,
 * wait for the repair, restart the killed processes, let the state machines of a host hang, wait for that repair, and
 * check every write. Each step is one method. Some steps may time out without failing the demo. After a timeout, such a
 * step is shown as failed, and its duration is -1.
 */

import { ShardClient, ShardRegistry } from "../../../shared/client/index.js";
import { errorText } from "../../../shared/errors.js";
import { ClusterFailure, type Deadline } from "../local/deadline.js";
import type { LocalCluster, LocalClusterNode } from "../local/local-cluster.js";
import { CREATE_SHARDS_TIMEOUT_MS, fetchDeploymentStatus } from "../local/local-cluster.js";
import { DemoLoad } from "./demo-load.js";
import type { DemoReport } from "./demo-report.js";
import { DemoStatusPoller } from "./demo-status-poller.js";
import { checkWrites, HostInfoFetcher, votersIfFullyReplicated, waitAndCompareReplicaHashes } from "./demo-verify.js";
import type { DemoView } from "./demo-view.js";

/** The size and the timing of the deployment that the demo runs. */
export interface DemoScenarioOptions {
  /** Number of NodeHosts. Must be larger than `voters`, or the shards could not be repaired. */
  readonly hosts: number;
  readonly shards: number;
  readonly voters: number;
  /** How long a host may be silent before its replicas are replaced, in milliseconds. Passed to hosts and masters. */
  readonly downAfterMs: number;
}

/** What `DemoScenario` needs to run the steps of the demo. */
export interface DemoScenarioContext {
  readonly cluster: LocalCluster;
  readonly options: DemoScenarioOptions;
  readonly view: DemoView;
  readonly limit: Deadline;
}

const MASTERS = 3;
/** rttMs 50 × electionTicks 10, the defaults of hosts. */
const ELECTION_TIMEOUT_MS = 500;
const START_LIMIT_MS = 60_000;
const WARM_WRITES_PER_SHARD = 25;
/**
 * The target number of acknowledged writes. If the total is still lower after the last repair, the clients keep writing
 * for up to 30 s to reach it, so that even a slow machine has enough writes to check.
 */
const WRITES_MIN = 2_000;
const NOT_MEASURED = -1;

interface HostKill {
  readonly victim: LocalClusterNode;
  readonly atMs: number;
  readonly detectedMs: number;
}

interface Failover {
  readonly killed: LocalClusterNode;
  readonly masterFailoverMs: number;
  readonly operations: readonly number[];
}

/** Runs the demo's scenario of failures and repairs, step by step. */
export class DemoScenario {
  readonly #cluster: LocalCluster;
  readonly #options: DemoScenarioOptions;
  readonly #view: DemoView;
  readonly #limit: Deadline;
  readonly #load = new DemoLoad();
  readonly #views = new HostInfoFetcher();
  readonly #feed: DemoStatusPoller;
  #registry: ShardRegistry | undefined;
  #shards: ShardClient | undefined;
  #shardIds: readonly number[] = [];
  /** Start times of the demo's phases. They tell in which phase the longest gap between acknowledged writes ended. */
  readonly #marks: { readonly name: string; readonly atMs: number }[] = [];

  constructor({ cluster, options, view, limit }: DemoScenarioContext) {
    this.#cluster = cluster;
    this.#options = options;
    this.#view = view;
    this.#limit = limit;
    this.#feed = new DemoStatusPoller(cluster, this.#load, (status) => view.status(status));
  }

  async run(): Promise<DemoReport> {
    await this.#start();
    await this.#createShards();
    await this.#startWriters();
    const kill = await this.#killHost();
    const failover = await this.#killMaster(kill);
    const repairedMs = await this.#awaitRepair(kill);
    const operationsContinued = await this.#awaitOperations(failover);
    const cleanedMs = await this.#bringBack(kill, failover);
    const { maxGapMs, maxGapEndedMs } = this.#load;
    const hangRepairedMs = await this.#hangHost();
    const proof = await this.#verify();
    const { acked, unknown } = this.#load.totals;
    const { hosts, shards, voters, downAfterMs } = this.#options;
    return {
      hosts,
      shards,
      voters,
      killed: ["host", "master"],
      detectedMs: kill.detectedMs,
      repairedMs,
      masterFailoverMs: failover.masterFailoverMs,
      operationsAtFailover: failover.operations.length,
      operationsContinued,
      cleanedMs,
      hangRepairedMs,
      hangWriteGapMs: this.#load.maxGapMs,
      maxWriteGapMs: maxGapMs,
      maxWriteGapDuring: this.#marks.findLast((mark) => mark.atMs <= maxGapEndedMs)?.name ?? "",
      electionTimeoutMs: ELECTION_TIMEOUT_MS,
      ackedWrites: acked,
      unknownWrites: unknown,
      ...proof,
      downAfterMs,
      totalMs: Math.round(this.#limit.elapsedMs),
    };
  }

  /** Lets clients write again after the check, so that a user can see what killing a process does to them. */
  resumeWrites(): void {
    if (this.#shards !== undefined) this.#load.start(this.#shards, this.#shardIds, { isChecked: false });
  }

  close(): void {
    this.#feed.stop();
    void this.#load.stop();
    this.#shards?.close();
    this.#registry?.close();
    this.#views.close();
  }

  async #start(): Promise<void> {
    const { hosts } = this.#options;
    this.#view.phase(`starting a broker, ${MASTERS} masters and ${hosts} NodeHosts`);
    await this.#cluster.startBroker();
    await this.#cluster.startMasters(MASTERS);
    await this.#chooseDashboard();
    this.#view.note(`watch it in a browser: ${this.#cluster.dashboard}`);
    await this.#cluster.startHosts(hosts);
    this.#view.done(`a broker, ${MASTERS} masters and ${hosts} NodeHosts run, each its own process`);
    this.#feed.start();
  }

  /**
   * Chooses which master's dashboard to show to the user. Picks a follower, because the leading master will be killed.
   */
  async #chooseDashboard(): Promise<void> {
    const leader = await this.#limit.until("a master leads", () => this.#leadingMaster(() => true), {
      limitMs: START_LIMIT_MS,
    });
    this.#cluster.watched = this.#cluster.masters.find((master) => master !== leader);
  }

  async #createShards(): Promise<void> {
    const { shards: count, voters, hosts } = this.#options;
    this.#view.phase(`creating ${count} shards of ${voters} voters`);
    const { control } = this.#cluster;
    const seesHosts = async (): Promise<boolean> =>
      (await control.hosts()).filter((h) => h.state === "up").length === hosts;
    await this.#limit.until("the masters see all hosts up", seesHosts, { limitMs: START_LIMIT_MS, everyMs: 100 });
    const request = { key: "demo", app: "kv", voters, timeoutMs: CREATE_SHARDS_TIMEOUT_MS };
    const create = async (): Promise<readonly number[]> => await control.createShards(count, request);
    this.#shardIds = await this.#limit.until("the shards are created", create, {
      limitMs: START_LIMIT_MS,
      everyMs: 200,
    });
    await this.#limit.until("all shards fully replicated", () => this.#isFullyReplicated(), {
      limitMs: START_LIMIT_MS,
      everyMs: 100,
    });
    this.#view.done(`${count} kv shards of ${voters} voters are fully replicated`);
  }

  async #startWriters(): Promise<void> {
    this.#view.phase("clients begin to write to every shard");
    this.#registry = await ShardRegistry.open(this.#hostAddresses());
    this.#shards = new ShardClient(this.#registry);
    this.#mark("start");
    this.#load.start(this.#shards, this.#shardIds);
    const warm = (): boolean => this.#load.ledgers.every((ledger) => ledger.acked >= WARM_WRITES_PER_SHARD);
    await this.#limit.until("every shard acknowledges writes", warm, { limitMs: START_LIMIT_MS });
    this.#view.done("clients write to every shard, with the KvClient that applications use");
  }

  async #busiestHost(): Promise<{ readonly victim: LocalClusterNode; readonly leaders: number }> {
    const infos = await this.#views.infos(this.#hostAddresses());
    const [most] = infos.sort((a, b) => b.load.leaders - a.load.leaders);
    const victim = this.#cluster.host(most?.hostId ?? "");
    if (most === undefined || victim === undefined) throw new ClusterFailure("no host leads a shard");
    return { victim, leaders: most.load.leaders };
  }

  async #killHost(): Promise<HostKill> {
    const { victim, leaders } = await this.#busiestHost();
    this.#view.phase(`SIGKILL ${victim.name}, which leads ${leaders} shards`);
    const atMs = this.#mark("host kill");
    await victim.process.kill();
    this.#view.phase(`waiting until the master sees ${victim.name} Down`);
    const isDown = async (): Promise<boolean> =>
      (await this.#cluster.control.hosts()).some((row) => row.hostId === victim.hostId && row.state === "down");
    await this.#limit.until(`${victim.name} is Down`, isDown, { limitMs: START_LIMIT_MS });
    const detectedMs = Math.round(performance.now() - atMs);
    this.#view.done(`the master sees ${victim.name} Down`);
    return { victim, atMs, detectedMs };
  }

  async #killMaster(kill: HostKill): Promise<Failover> {
    const cluster = this.#cluster;
    this.#view.phase("waiting for open operations");
    const leader = await this.#limit.until("a master leads", () => this.#leadingMaster(), { limitMs: START_LIMIT_MS });
    const openOnes = async (): Promise<number[] | undefined> => {
      const rows = await cluster.control.operations();
      const ids = rows.filter((row) => row.state === "open").map((row) => row.operationId);
      return ids.length > 0 ? ids : undefined;
    };
    const what = `operations for the shards of ${kill.victim.name} are open`;
    const operations = await this.#limit.until(what, openOnes, { limitMs: START_LIMIT_MS, everyMs: 10 });
    const atMs = this.#mark("master kill");
    await leader.process.kill();
    this.#view.done(`SIGKILL ${leader.name}, the master leader, while ${operations.length} operations are open`);
    this.#view.phase("waiting until another master plans");
    const isNew = async (): Promise<boolean> => {
      const now = await this.#leadingMaster();
      return now !== undefined && now !== leader;
    };
    const took = await this.#soft("another master plans", isNew, { sinceMs: atMs, limitMs: 60_000 });
    return { killed: leader, masterFailoverMs: took, operations };
  }

  async #awaitRepair(kill: HostKill): Promise<number> {
    this.#view.phase("repairing: every shard gets a new third voter");
    this.#mark("repair");
    const repaired = (): Promise<boolean> => this.#isFullyReplicated();
    const took = await this.#soft("all shards fully replicated again", repaired, {
      sinceMs: kill.atMs,
      limitMs: 90_000,
    });
    if (took !== NOT_MEASURED) this.#view.done(`all shards fully replicated again, none on ${kill.victim.name}`);
    return took;
  }

  /**
   * Waits for the operations that were open when the leading master was killed. Resolves to how many of them the next
   * leading master has finished. They are matched by id, so an operation that was started again under a new id does not
   * count.
   */
  async #awaitOperations({ operations }: Failover): Promise<number> {
    this.#view.phase("waiting for the operations that were open when the master was killed");
    let finished = 0;
    const all = async (): Promise<boolean> => {
      const rows = await this.#cluster.control.operations({ finished: true });
      const isDone = new Set(rows.filter((row) => row.state === "done").map((row) => row.operationId));
      finished = operations.filter((id) => isDone.has(id)).length;
      return finished === operations.length;
    };
    const took = await this.#soft("the same operations are done", all, { sinceMs: 0, limitMs: 20_000 });
    if (took !== NOT_MEASURED) this.#view.done(`all ${finished} finished under the new leader, by the same ids`);
    return finished;
  }

  /** Restarts the killed processes with their data. Resolves to the time until the host's old replicas were removed. */
  async #bringBack({ victim }: HostKill, { killed }: Failover): Promise<number> {
    this.#view.phase(`restarting ${victim.name} and ${killed.name} on their old data`);
    const sinceMs = this.#mark("return");
    await Promise.all([this.#cluster.restartHost(victim), this.#cluster.restartMaster(killed)]);
    this.#view.phase(`waiting until the old replicas of ${victim.name} are stopped and their data removed`);
    let left: readonly number[] = [];
    const isClean = async (): Promise<boolean> => {
      left = await this.#nonMembersOn(victim);
      return left.length === 0;
    };
    const took = await this.#soft("old replicas are gone", isClean, { sinceMs, limitMs: 40_000 });
    if (took === NOT_MEASURED) this.#view.note(`still there: shards ${left.join(", ")}`);
    else this.#view.done(`the old replicas of ${victim.name} are stopped and their data removed`);
    return took;
  }

  /**
   * Makes the state machines of the busiest host hang. The host continues reporting and voting, but applies nothing
   * (demo-app.ts). Resolves to the time until the host's replicas were replaced. A restart then clears the hang.
   */
  async #hangHost(): Promise<number> {
    const { victim, leaders } = await this.#busiestHost();
    this.#view.phase(
      `the state machines of ${victim.name} hang; it leads ${leaders} shards, and its process is still running`,
    );
    this.#load.maxGapMs = 0;
    const sinceMs = performance.now();
    victim.process.signal("SIGUSR2");
    const isNamed = async (): Promise<boolean> =>
      (await this.#cluster.control.shards()).some(({ replicas }) => replicas.some((r) => r.running && r.fault !== ""));
    await this.#limit.until("the masters name a stalled replica", isNamed, { limitMs: START_LIMIT_MS, everyMs: 100 });
    this.#view.done(`the state machines of ${victim.name} hang: its leaders hand over, and the masters see it stalled`);
    this.#view.phase(`repairing: the stalled replicas of ${victim.name} are replaced`);
    const isReplaced = async (): Promise<boolean> => {
      for (const state of await this.#replication()) {
        if (typeof state === "string") throw new Error(state);
        if (state.some(({ hostId }) => hostId === victim.hostId)) return false;
      }
      return true;
    };
    const took = await this.#soft("the stalled replicas are replaced", isReplaced, { sinceMs, limitMs: 90_000 });
    if (took !== NOT_MEASURED) this.#view.done(`all shards fully replicated again, none on ${victim.name}`);
    this.#view.phase(`restarting ${victim.name}, which clears the hang`);
    await victim.process.stop();
    await this.#cluster.restartHost(victim);
    return took;
  }

  async #verify(): Promise<Proof> {
    const { voters } = this.#options;
    this.#view.phase("clients keep writing to the repaired shards");
    const enough = async (): Promise<boolean> => this.#load.totals.acked >= WRITES_MIN;
    await this.#soft(`${WRITES_MIN} writes are acknowledged`, enough, { sinceMs: 0, limitMs: 30_000 });
    this.#view.phase("stopping the clients");
    await this.#load.stop();
    this.#view.phase("reading every value through every replica, linearizably");
    const where = { limit: this.#limit, addressesOf: (shardId: number) => this.#replicaAddresses(shardId) };
    const check = await checkWrites(this.#load.ledgers, this.#views, where);
    for (const finding of check.findings) this.#view.problem(finding);
    this.#view.phase("comparing state hashes of all replicas at one index");
    const equal = await waitAndCompareReplicaHashes(this.#shardIds, this.#views, {
      voters,
      limit: this.#limit,
      limitMs: 20_000,
      addresses: () => this.#hostAddresses(),
      problem: (text) => this.#view.problem(text),
    });
    this.#view.done();
    const shardsAtStrength = await this.#countFullyReplicated();
    const { lost: lostWrites, double: doubleWrites, unknownApplied } = check;
    return { lostWrites, doubleWrites, unknownApplied, shardsAtStrength, replicasEqual: equal };
  }

  /**
   * Polls the shards, and counts those that were fully replicated in at least one poll. A single poll could miss a
   * healthy shard: balancing is moving replicas to the restarted host, and during a move a shard has an extra member,
   * so it does not count as fully replicated.
   */
  async #countFullyReplicated(): Promise<number> {
    const seen = new Set<number>();
    const hasSeenAll = async (): Promise<boolean> => {
      for (const [at, state] of (await this.#replication()).entries()) if (typeof state !== "string") seen.add(at);
      return seen.size === this.#shardIds.length;
    };
    await this.#soft("every shard is fully replicated", hasSeenAll, { sinceMs: 0, limitMs: 20_000 });
    return seen.size;
  }

  #mark(name: string): number {
    const atMs = performance.now();
    this.#marks.push({ name, atMs });
    return atMs;
  }

  #hostAddresses(): string[] {
    return this.#cluster.liveHosts.map((host) => host.apiAddress);
  }

  async #replication(): Promise<ReturnType<typeof votersIfFullyReplicated>[]> {
    const infos = await this.#views.infos(this.#hostAddresses());
    return this.#shardIds.map((shardId) => votersIfFullyReplicated(shardId, this.#options.voters, infos));
  }

  /**
   * Returns true if all shards have all their voters. Otherwise throws an error that says why the first failing shard
   * is not fully replicated, so that a timeout can report the reason.
   */
  async #isFullyReplicated(): Promise<boolean> {
    const why = (await this.#replication()).find((state) => typeof state === "string");
    if (typeof why === "string") throw new Error(why);
    return true;
  }

  async #replicaAddresses(shardId: number): Promise<string[]> {
    const placed = votersIfFullyReplicated(
      shardId,
      this.#options.voters,
      await this.#views.infos(this.#hostAddresses()),
    );
    if (typeof placed === "string") throw new Error(placed);
    return placed.map((one) => one.address);
  }

  /** Returns the ids of the shards for which the host runs or stores a replica that is not a member. */
  async #nonMembersOn(host: LocalClusterNode): Promise<number[]> {
    const infos = await this.#views.infos(this.#hostAddresses());
    const info = infos.find((one) => one.hostId === host.hostId);
    if (info === undefined) throw new Error(`${host.name} does not answer`);
    const isMember = (shardId: number, replicaId: number): boolean =>
      infos.some((one) =>
        one.clusterInfo.some(
          (r) => r.shardId === shardId && r.isLeader && r.membership?.voters.has(replicaId) === true,
        ),
      );
    const here = [...info.clusterInfo, ...info.logInfo];
    return [...new Set(here.filter((r) => !isMember(r.shardId, r.replicaId)).map((r) => r.shardId))];
  }

  /**
   * Returns the leading master, if its mode satisfies `isMode`. By default the mode must be "running", in which the
   * master plans changes.
   */
  async #leadingMaster(isMode = (mode: string): boolean => mode === "running"): Promise<LocalClusterNode | undefined> {
    const live = this.#cluster.masters.filter((master) => master.process.running);
    const answers = await Promise.allSettled(live.map((master) => fetchDeploymentStatus(master.apiAddress, 1_000)));
    for (const answer of answers) {
      if (answer.status === "rejected" || !isMode(answer.value.mode)) continue;
      const { leaderId, masters: rows } = answer.value;
      const address = rows.find((row) => row.replicaId === leaderId)?.raftAddress;
      const leader = live.find((master) => master.raftAddress === address);
      if (leader !== undefined) return leader;
    }
    return undefined;
  }

  /**
   * Polls `probe`, and returns the time from `sinceMs` until it succeeded. After a timeout it shows the problem and
   * returns NOT_MEASURED.
   */
  async #soft(what: string, probe: () => Promise<boolean>, options: SoftOptions): Promise<number> {
    try {
      await this.#limit.until(what, probe, { limitMs: options.limitMs });
      return Math.round(performance.now() - options.sinceMs);
    } catch (error) {
      if (this.#limit.signal.aborted) throw error;
      this.#view.problem(errorText(error));
      return NOT_MEASURED;
    }
  }
}

interface SoftOptions {
  readonly sinceMs: number;
  readonly limitMs: number;
}

type Proof = Pick<DemoReport, "lostWrites" | "doubleWrites" | "unknownApplied" | "shardsAtStrength" | "replicasEqual">;
