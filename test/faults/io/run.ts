/**
 * Runs one call on a host whose disk fails at the n-th operation after the call began. For every n: the call ends in
 * time, with success or a typed error; the host either keeps serving or stops and reports the reason once; and after
 * reopening with the content of its disk it has every acknowledged write and no refused one.
 */
import { decodeKvAnswer, encodeKvQuery, encodeKvText } from "../../../nodehost/apps/index.js";
import { type App, type DataOptions, type NodeHost, noOpSession } from "../../../nodehost/index.js";
import type { SimFault } from "../../../nodehost/testkit/files/sim-disk.js";
import { errorText, FatalStorageError, isOpError } from "../../../shared/errors.js";
import { LIMITS } from "../../../shared/limits.js";
import { diskKvApp } from "../../sim/hosts/disk-kv.js";
import { kvPut, type MachineImage, SHARD, SimCluster } from "../../sim/hosts/sim-cluster.js";

/** `dead`: the n-th operation and all later ones fail. The other faults happen once. */
export const IO_FAULTS = ["EIO", "EIOAfter", "ENOSPC", "dead", "stuck"] as const;
export type IoFault = (typeof IO_FAULTS)[number];

/** One call, or a few that belong together. */
export interface IoCase {
  readonly name: string;
  /** Number of hosts; the disk of the first one fails. Default 1. */
  readonly hosts?: number;
  /** The shard runs on this many of the first hosts. Default: all. */
  readonly voters?: number;
  /** Uses on-disk state machines. */
  readonly onDisk?: boolean;
  /** The call has no deadline, so it is not tested with a disk that never answers. */
  readonly noDeadline?: boolean;
  /** Runs before the call, with a working disk. */
  readonly prepare?: (run: IoRun) => Promise<unknown>;
  /** For calls that end with the host closed: runs once more with a working disk before the host is reopened. */
  readonly again?: (run: IoRun) => Promise<unknown>;
  /** The call. Its result is ignored; an error must be typed. */
  readonly call: (run: IoRun) => Promise<unknown>;
}

/** Maximum duration of a call: its own deadline, that of the log, and a reserve. */
const CALL_MS = 60_000;
const AFTER_MS = 300;
/** Options of the calls, with their deadline. */
export const STEP = { timeoutMs: 5_000 };
export const OTHER_SHARD = 2;

export class IoRun {
  readonly cluster: SimCluster;
  readonly test: IoCase;
  /** Acknowledged keys with their values. */
  readonly acknowledged = new Map<string, string>();
  /** Keys whose write was refused. */
  readonly refused = new Set<string>();
  readonly problems: string[] = [];
  /** Number of disk operations since `arm`. */
  operations = 0;
  hit = "";
  /** Result of the call: "ok" or an error code. */
  ended = "";
  /** Set by cases that remove the replica or its data from this host. */
  gone = false;
  /** Id of the replica on the first host. */
  replicaId = 1;
  /** Time at which an operation began that never ends. */
  #stuckAtMs = Number.NEGATIVE_INFINITY;

  constructor(test: IoCase) {
    this.test = test;
    this.cluster = new SimCluster({ seed: 7, hosts: test.hosts ?? 1 });
    for (const machine of this.cluster.machines) {
      if (test.onDisk === true) machine.app = diskKvApp(machine.disk);
    }
  }

  get host(): NodeHost {
    return this.cluster.host(0);
  }

  get app(): App {
    return this.cluster.appOf(0);
  }

  /** Opens the hosts (with the content of `images`, if given), starts the shard and writes the base keys. */
  async begin(images: readonly MachineImage[] | undefined): Promise<void> {
    const { cluster, test } = this;
    const voters = test.voters ?? cluster.machines.length;
    for (const [i, image] of (images ?? []).entries()) cluster.machine(i).restore(image);
    for (const { number } of cluster.machines) await cluster.world.until(cluster.openHost(number));
    if (images === undefined) await cluster.startKv(voters, { snapshotEntries: 0 });
    else for (let i = 0; i < voters; i++) await cluster.world.until(this.restart(i));
    await this.barrier();
    if (images === undefined) for (let i = 0; i < 5; i++) await cluster.world.until(this.put(`base${i}`));
    else for (let i = 0; i < 5; i++) this.acknowledged.set(`base${i}`, "v");
  }

  restart(number: number): Promise<void> {
    const app = this.cluster.appOf(number);
    const replicaId = number === 0 ? this.replicaId : number + 1;
    return this.cluster.host(number).restartReplica(SHARD, replicaId, new Map([[app.name, app]]), STEP);
  }

  /** Waits until everything proposed so far is applied and the leader has committed an entry in its term. */
  async barrier(): Promise<void> {
    const { world } = this.cluster;
    for (;;) {
      await this.cluster.leader();
      const { error } = await world.until(this.host.readIndex(SHARD, STEP).completed);
      if (error === undefined) return;
      if (!error.retryable) throw error;
      await world.run(20);
    }
  }

  /** Transfers the leadership of the shard to the first host. */
  async lead(): Promise<void> {
    for (;;) {
      const at = await this.cluster.leader();
      if (at === 0) return this.barrier();
      await this.cluster.world.until(this.cluster.host(at).requestLeaderTransfer(SHARD, 1, STEP).completed);
    }
  }

  /** Closes the first host; it is not reopened. */
  async close(): Promise<void> {
    const { host } = this;
    this.cluster.machine(0).host = undefined;
    await host.close();
  }

  /** Options with which the tools open the data directory of the closed first host. */
  data(): DataOptions {
    const machine = this.cluster.machine(0);
    const { env, files, dataDir, factories } = this.cluster.newProcess(machine);
    const lock = factories?.lock;
    if (env === undefined || files === undefined || lock === undefined) throw new TypeError("a process has its parts");
    return { env, files, lock, dataDir, walDir: "/wal", checkpointStore: machine.checkpoints.factory };
  }

  /** Opens the first host and its replica. */
  async open(): Promise<void> {
    await this.cluster.openHost(0, {}, STEP);
    await this.restart(0);
  }

  /** Writes once through the first host, and records whether it was acknowledged or refused. */
  async put(key: string): Promise<void> {
    const { code, error } = await this.host.propose(noOpSession(SHARD), kvPut(key, "v"), STEP).completed;
    if (code === "completed") this.acknowledged.set(key, "v");
    else if (error?.outcome === "rejected") this.refused.add(key);
    if (error !== undefined) throw error;
  }

  /** Makes the n-th operation of the first host's disk from this call on fail. */
  arm(n: number, fault: IoFault): void {
    const { disk, checkpoints } = this.cluster.machine(0);
    const due = (what: string): boolean => {
      this.operations += 1;
      const now = fault === "dead" ? this.operations >= n : this.operations === n;
      if (now && this.hit === "") this.hit = what;
      if (now && fault === "stuck") this.#stuckAtMs = this.cluster.world.nowMs;
      return now;
    };
    const kind: SimFault = fault === "dead" ? "EIO" : fault;
    disk.fault = ({ kind: operation, path }) => (due(`${operation} ${path}`) ? kind : undefined);
    checkpoints.fault = () => (due("checkpoint") ? (fault === "stuck" ? "stuck" : "reject") : undefined);
  }

  disarm(): void {
    const { disk, checkpoints } = this.cluster.machine(0);
    disk.fault = undefined;
    checkpoints.fault = undefined;
  }

  /** Runs the call to its end. */
  async act(): Promise<void> {
    const { world } = this.cluster;
    try {
      await world.until(this.test.call(this), 2 * CALL_MS);
      this.ended = "ok";
    } catch (error) {
      this.ended = isOpError(error) || error instanceof FatalStorageError ? error.code : "?";
      if (this.ended === "?") this.problems.push(`not typed: ${error instanceof Error ? error.stack : String(error)}`);
      else if (errorText(error).length < 10) this.problems.push(`no reason: ${errorText(error)}`);
    }
    await world.run(AFTER_MS);
    // The log fails a hanging write only after `walWriteDeadlineMs`, so the run waits until then.
    const givenUpMs = this.#stuckAtMs + LIMITS.walWriteDeadlineMs + AFTER_MS;
    if (givenUpMs > world.nowMs) await world.run(givenUpMs - world.nowMs);
    this.disarm();
  }

  /** Checks the state that the host reports after the call, and that the host can be closed. */
  async judge(): Promise<void> {
    const { cluster, problems } = this;
    const { fatal, host } = cluster.machine(0);
    if (fatal.length > 1) problems.push(`told ${fatal.length} times that it failed`);
    for (const error of fatal) {
      const typed = isOpError(error) || error instanceof FatalStorageError;
      if (!typed) problems.push(`stopped without a typed reason: ${String(error)}`);
    }
    if (host === undefined) return;
    const info = host.getNodeHostInfo({ skipLogInfo: true }).clusterInfo.find(({ shardId }) => shardId === SHARD);
    const serves = fatal.length === 0 && info?.fault === "" && info.shardId === SHARD;
    if (serves && !this.gone && (await this.#mustServe("after"))) await this.#compare("after");
    await this.#bounded("close", host.close());
  }

  /** The host reported no failure, so it must accept writes. */
  async #mustServe(when: string): Promise<boolean> {
    for (let i = 0; ; i++) {
      try {
        await this.cluster.world.until(this.put(`${when}${i}`));
        return true;
      } catch (error) {
        // While an operation hangs, requests only have to end in time with a typed error.
        if (isOpError(error) && when === "after" && this.#stuckAtMs > 0) return false;
        if (i < 20 && isOpError(error)) await this.cluster.world.run(100);
        else {
          this.problems.push(`${when}: does not serve: ${errorText(error)}`);
          return false;
        }
      }
    }
  }

  /** Power loss; then reopens the host with the content of its disk, which works again. */
  async reopen(): Promise<void> {
    const { cluster, problems } = this;
    cluster.crash(0);
    cluster.machine(0).fatal.length = 0;
    try {
      if (this.test.again !== undefined) await cluster.world.until(this.test.again(this));
      await cluster.world.until(cluster.openHost(0));
      if (this.gone) return;
      if (!this.host.hasNodeInfo(SHARD, this.replicaId))
        return void problems.push("reopened: nothing of the replica is there");
      await cluster.world.until(this.restart(0));
      if (await this.#mustServe("reopened")) await this.#compare("reopened");
    } catch (error) {
      problems.push(`reopened: ${error instanceof Error ? error.stack : String(error)}`);
    }
    await cluster.close();
  }

  async #compare(when: string): Promise<void> {
    try {
      for (const [key, value] of this.acknowledged) {
        const found = await this.#get(key);
        if (found !== value) this.problems.push(`${when}: ${key} is ${String(found)}, ${value} was acknowledged`);
      }
      for (const key of this.refused) {
        const found = await this.#get(key);
        if (found !== undefined) this.problems.push(`${when}: ${key} is there, it was refused`);
      }
    } catch (error) {
      this.problems.push(`${when}: cannot be read: ${errorText(error)}`);
    }
  }

  async #get(key: string): Promise<string | undefined> {
    const query = encodeKvQuery({ op: "get", key: encodeKvText(key) });
    const answer = await this.cluster.world.until(this.host.syncRead(SHARD, query, STEP));
    if (!(answer instanceof Uint8Array)) throw new TypeError("kv answers bytes");
    const { found, bytes } = decodeKvAnswer(answer);
    return found ? Buffer.from(bytes).toString("utf8") : undefined;
  }

  async #bounded(what: string, work: Promise<unknown>): Promise<void> {
    try {
      await this.cluster.world.until(work, 2 * CALL_MS);
    } catch (error) {
      const typed = isOpError(error) || error instanceof FatalStorageError;
      if (!typed) this.problems.push(`${what}: ${errorText(error)}`);
    }
  }
}
