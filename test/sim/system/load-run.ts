/**
 * A simulated system under load from the real clients. Application code costs virtual CPU time (load-apps.ts).
 *
 * The invariants of the masters hold throughout, and `verify` adds two for every call:
 * - C1: an acknowledged write is applied once, a `rejected` write never, any other write at most once, and no read is stale.
 * - C2: a call ends at its timeout.
 */
import assert from "node:assert/strict";
import { PassThrough } from "node:stream";
import {
  decodeKvAnswer,
  decodeKvNumber,
  encodeKvCommand,
  encodeKvQuery,
  encodeKvText,
} from "../../../nodehost/apps/index.js";
import { type App, type NodeHost, noOpSession } from "../../../nodehost/index.js";
import { CallerTimeoutEstimator } from "../../../nodehost/objects/http/caller-timeout-estimator.js";
import { DiskObjectMachine } from "../../../nodehost/objects/state/disk-machine.js";
import { TableCache } from "../../../nodehost/objects/table/table-cache.js";
import { objectApp, objectCalls } from "../../../nodehost/objects.js";
import type { OnDiskStateMachineEnv } from "../../../nodehost/rsm/state-machine.js";
import { defined } from "../../../shared/assert.js";
import { ShardClient, ShardRegistry, type ShardSession } from "../../../shared/client/index.js";
import { connectWithAccess } from "../../../shared/client/objects/connect.js";
import type { ObjectClient } from "../../../shared/client/objects/object-client.js";
import type { Env } from "../../../shared/env/env.js";
import { isOpError, type OpError } from "../../../shared/errors.js";
import { ADMITS_ALL } from "../../../shared/retries/overload-thresholds.js";
import type { ShardId } from "../../../shared/types/ids.js";
import type { ObjectStorage } from "../../../shared/types/storage.js";
import { History, type Operation } from "../hosts/history.js";
import { SimLmdb } from "../hosts/sim-lmdb.js";
import { records, whyNotWhole } from "./calm.js";
import { OBJECTS_APP } from "./keyspace.js";
import { type Charge, costlyKv, defineJournal, tagOf } from "./load-apps.js";
import { drawOptions, type SystemOptions } from "./options.js";
import { SystemRun } from "./seeded-run.js";

const FINAL_READ_MS = 600_000;

/** `command` and `query` call objects. The others call a custom state machine; `session` proposes within a session. */
export type CallKind = "command" | "query" | "propose" | "session" | "read";

export interface CallSpec {
  readonly kind: CallKind;
  readonly costMs: number;
  readonly timeoutMs: number;
  /** Default: one of `KEYS`, at random. */
  readonly key?: string;
  /** The cost of a proposal is a wait in `update`, and leaves the event loop free. */
  readonly isAsync?: boolean;
  /** The size of the padding of a write. Default: 0. */
  readonly bytes?: number;
  /** The number of a client, 0 by default. An embedded `propose` or `read` is made on the leader's host. */
  readonly caller?: number | "embedded";
  /**
   * If set, a call of an object passes through an HTTP gateway, whose timeout is `timeoutMs`. The caller hangs up after
   * this time. The call's result is still recorded, although nobody would receive it.
   */
  readonly patienceMs?: number | undefined;
}

type Limit = Pick<CallSpec, "timeoutMs" | "caller" | "patienceMs">;

export interface LoadSetup {
  /** The shards and the storage of the keyspace. */
  readonly shards: number;
  readonly storage: ObjectStorage;
  /** The admission control of hosts and clients always says yes. */
  readonly admitsAll?: boolean;
}

interface Client {
  readonly objects: ObjectClient;
  readonly shards: ShardClient;
}

export interface LoadCall extends CallSpec {
  readonly tag: string;
  readonly startedMs: number;
  /** Infinite while the call is open. */
  latencyMs: number;
  error: OpError | undefined;
  /** The hosts whose application code has run the call. */
  readonly hosts: Set<number>;
}

const KEYS = 64;
/** Calls arrive in groups at random times, this far apart on average. */
const ARRIVAL_MS = 20;
/** How long after its timeout a call may end. */
const LATE_MS = 400;
/** The log holds only a few segments, and workloads write tens of megabytes. */
const SEGMENTS = { firstBytes: 256 * 1024, maxBytes: 16 * 1024 * 1024 };
const CACHE_BYTES = 64 * 1024 * 1024;

/** Behaves as on a host with many shards on disk, whose transactions are small. Large ones would make a run slow. */
class CrowdedMachine extends DiskObjectMachine {
  override useHostEnv(env: OnDiskStateMachineEnv): void {
    for (let others = 0; others < 256; others++) env.changes?.open();
    super.useHostEnv(env);
  }
}

export class LoadRun extends SystemRun {
  /** By tag. */
  readonly calls = new Map<string, LoadCall>();
  /** By host. Empty unless the objects are on disk. */
  readonly lmdbs = new Map<number, SimLmdb>();
  /** See `Resources.batchMs`. */
  batchMs = 0;
  /** By timeout. */
  readonly #gateways = new Map<number, CallerTimeoutEstimator>();
  readonly #history = new History();
  readonly #finalContent = new Map<string, string>();
  readonly #idleSessions: ShardSession[] = [];
  #clients: readonly Client[] = [];
  #kvShards: readonly ShardId[] = [];
  #openCalls = 0;
  /** The time for which application code has blocked the hosts so far. */
  #blockedMs = 0;
  #freeze = { fromMs: 0, toMs: 0 };

  /** Starts four hosts and a master, with one kv shard and a keyspace, and connects the clients. */
  static async open(
    seed: number,
    given: Partial<SystemOptions> = {},
    { shards, storage, admitsAll = false }: LoadSetup = { shards: 1, storage: "memory" },
  ): Promise<LoadRun> {
    const size = { hosts: 4, masters: 1, zones: 0, shards: 1, voters: 3, snapshotEntries: 0, catchUpEntries: 1_000 };
    const calm = { rttMs: 100, downAfterMs: 5_000, faults: [], balance: false, goneForever: false };
    const run = new LoadRun(drawOptions(seed, { ...size, ...calm, ...given }));
    run.system.cluster.segmentSizes = SEGMENTS;
    if (admitsAll) run.system.envMarks = { [ADMITS_ALL]: true };
    run.system.kvOf = (number) => costlyKv(run.#chargeOn(number), run.system.cluster.env.timers, () => run.batchMs);
    run.system.objects = {
      appOf: (number, env) => run.#objectAppOn(number, env, storage),
      serve: (host) => void objectCalls(host, { commandLimitMs: 0 }),
    };
    run.clients.stop();
    await run.begin();
    await run.#createKeyspace(shards);
    run.#kvShards = (records(run) ?? []).flatMap(({ spec, shardId }) => (spec.app === "kv" ? shardId : []));
    await run.connect();
    return run;
  }

  get openCalls(): number {
    return this.#openCalls;
  }

  /** Later calls use new clients, which know nothing of earlier calls. */
  async connect(count = 1): Promise<void> {
    const { world, apiAddresses } = this.system;
    const open = async (): Promise<Client> => {
      const access = this.system.clientAccess();
      const objects = await connectWithAccess(access, apiAddresses, {});
      return { objects, shards: new ShardClient(await ShardRegistry.open(apiAddresses, access)) };
    };
    this.#clients = await world.until(Promise.all(Array.from({ length: Math.max(1, count) }, open)));
  }

  /** The first shard that serves this kind of call. */
  shardOf(kind: CallKind): ShardId {
    const app = isOfObjects(kind) ? OBJECTS_APP : "kv";
    return defined(
      records(this)?.find(({ spec }) => spec.app === app),
      `a shard of ${app}`,
    ).shardId;
  }

  /** Stops the process of the leader that serves this kind of call, and with it the callers that it embeds. */
  freezeLeader(kind: CallKind, forMs: number): void {
    const { nowMs } = this.system.world;
    this.#freeze = { fromMs: nowMs, toMs: nowMs + forMs };
    this.system.freeze(this.ledger.leaderOf(this.shardOf(kind)) ?? 0, forMs);
  }

  /** Starts one call. */
  call(spec: CallSpec, onEnd?: () => void): LoadCall {
    const { world } = this.system;
    const tag = tagOf(this.calls.size, spec.costMs, spec.isAsync);
    const open = { latencyMs: Number.POSITIVE_INFINITY, error: undefined, hosts: new Set<number>() };
    const call: LoadCall = { ...spec, ...open, tag, startedMs: world.nowMs };
    this.calls.set(tag, call);
    this.#record(call).then(onEnd, (error: unknown) => this.fail(`C1: ${call.kind} ${tag} threw ${String(error)}`));
    return call;
  }

  /** Starts calls at a fixed mean rate while `forMs` pass. Some of them may still be open afterwards. */
  async offer(perSecond: number, forMs: number, specOf: () => CallSpec): Promise<LoadCall[]> {
    const { world } = this.system;
    const calls: LoadCall[] = [];
    for (const beganMs = world.nowMs; world.nowMs - beganMs < forMs;) {
      await world.run(2 * ARRIVAL_MS * world.random.next());
      while (calls.length < ((world.nowMs - beganMs) * perSecond) / 1_000) calls.push(this.call(specOf()));
    }
    return calls;
  }

  /** Waits for all open calls. */
  async settle(): Promise<void> {
    await this.system.world.when("C2: all calls end", () => this.#openCalls === 0);
  }

  /** Checks the invariants. Call it after the faults have ended. */
  async verify(): Promise<void> {
    await this.settle();
    await this.#waitUntilHealthy();
    const readFinal = async (key: string): Promise<void> => {
      // The hosts may still be applying a backlog of minutes.
      this.#finalContent.set(key, await this.#read(key, "", { timeoutMs: FINAL_READ_MS }));
    };
    await this.system.world.until(
      Promise.all([...new Set(this.#history.operations.map(({ key }) => key))].map(readFinal)),
      FINAL_READ_MS,
    );
    for (const problem of this.#history.problems(this.#finalContent)) this.fail(`C1: ${problem}`);
    const { problem } = this.result();
    assert.ok(problem === "", problem);
  }

  /** Known only after `verify`. */
  wasApplied({ tag }: LoadCall): boolean {
    return [...this.#finalContent.values()].some((content) => content.includes(tag));
  }

  #chargeOn(number: number): Charge {
    return (tag, costMs) => {
      this.calls.get(tag)?.hosts.add(number);
      this.#blockedMs += costMs;
      this.system.block(number, costMs);
    };
  }

  #objectAppOn(number: number, env: Env, storage: ObjectStorage): App {
    const journal = defineJournal(this.#chargeOn(number));
    if (storage === "memory") return objectApp(OBJECTS_APP, [journal]);
    const lmdb = this.lmdbs.get(number) ?? new SimLmdb();
    this.lmdbs.set(number, lmdb);
    const options = { cache: new TableCache(CACHE_BYTES), openLmdb: lmdb.openerOf(env) };
    const types = new Map([[journal.name, journal]]);
    return {
      name: OBJECTS_APP,
      kind: "onDisk",
      create: (_, id, { dataDir }) => new CrowdedMachine(id, types, { ...options, directory: dataDir }),
    };
  }

  async #createKeyspace(shards: number): Promise<void> {
    const { world } = this.system;
    const { store } = defined(this.system.leader(), "a leading master").master;
    await world.when("the feature level allows keyspaces", () => store.view().featureLevel >= 4);
    const settings = { electionTicks: 6, heartbeatTicks: 2, snapshotEntries: 0, compactionOverhead: 5 };
    const members = { voters: 3, nonVotings: 0, witnesses: 0 };
    const spec = { name: "main", app: OBJECTS_APP, ...members, placement: [], region: "", settings };
    await world.until(store.propose({ kind: "createKeyspace", spec, shardIds: new Array(shards).fill(0), atMs: 0 }));
    await world.when("the keyspace has its shards", () => store.view().shards.size >= this.options.shards + shards);
    await this.#waitUntilHealthy();
  }

  async #waitUntilHealthy(): Promise<void> {
    const { world, timing } = this.system;
    for (const endMs = world.nowMs + 30 * timing.downMs; whyNotWhole(this) !== "";) {
      assert.ok(world.nowMs < endMs, whyNotWhole(this));
      await world.run(timing.reportIntervalMs);
    }
  }

  async #record(call: LoadCall): Promise<void> {
    const { world } = this.system;
    const { kind, tag, timeoutMs } = call;
    const isRead = kind === "query" || kind === "read";
    const key = `${isOfObjects(kind) ? "object" : "kv"}-${call.key ?? world.random.int(KEYS)}`;
    const operation = this.#history.begin(isRead ? "read" : "append", key, isRead ? "" : tag);
    const blockedBeforeMs = this.#blockedMs;
    this.#openCalls += 1;
    try {
      if (isRead) operation.seen = await this.#read(key, tag, call);
      else operation.lengthAfter = await this.#append(operation, call);
      this.#history.end(operation, "ok", "");
    } catch (error) {
      if (!isOpError(error)) throw error;
      call.error = error;
      this.#history.end(operation, isRead || error.outcome === "rejected" ? "no" : "maybe", error.message);
    } finally {
      this.#openCalls -= 1;
    }
    call.latencyMs = world.nowMs - call.startedMs;
    world.note(`${tag} ${operation.outcome}`);
    // Opening a session has its own timeout, and so has connecting for a proposal without a session.
    const limitMs = (kind === "session" || kind === "propose" ? 2 : 1) * (timeoutMs + LATE_MS);
    // An embedded caller cannot get its timeout while its process is frozen, or blocked by application code.
    const { fromMs, toMs } = this.#freeze;
    const frozenMs = Math.max(0, Math.min(toMs, world.nowMs) - Math.max(fromMs, call.startedMs));
    const blockedMs = call.caller === "embedded" ? this.#blockedMs - blockedBeforeMs + frozenMs : 0;
    if (call.latencyMs > limitMs + blockedMs)
      this.fail(`C2: ${kind} ${tag} took ${call.latencyMs} ms of ${timeoutMs} ms`);
  }

  async #read(key: string, tag: string, limit: Limit): Promise<string> {
    if (key.startsWith("object")) return await this.#callJournal(key, limit, (journal) => journal.content(tag));
    const { timeoutMs, caller } = limit;
    const shardId = this.#kvShardOf(key);
    const query = Buffer.concat([encodeKvQuery({ op: "get", key: encodeKvText(key) }), encodeKvText(tag)]);
    const answer = await (caller === "embedded"
      ? this.#onLeader(shardId, (host) => host.syncRead(shardId, query, { timeoutMs }))
      : this.#clientOf(limit).shards.read(shardId, query, { timeoutMs }));
    assert.ok(answer instanceof Uint8Array, "kv answers bytes");
    return Buffer.from(decodeKvAnswer(answer).bytes).toString();
  }

  async #append({ key, value }: Operation, spec: CallSpec): Promise<number> {
    const { kind, timeoutMs, caller, bytes = 0 } = spec;
    // Each padding differs from the last one, so that all of it is written.
    if (kind === "command")
      return await this.#callJournal(key, spec, (journal) => journal.append(value, "".padEnd(bytes, value)));
    const shardId = this.#kvShardOf(key);
    const unpadded = encodeKvCommand({ op: "append", key: encodeKvText(key), value: encodeKvText(value) });
    const command = Buffer.concat([unpadded], unpadded.length + bytes);
    if (caller === "embedded") {
      const propose = (host: NodeHost) => host.syncPropose(noOpSession(shardId), command, { timeoutMs });
      return decodeKvNumber(defined((await this.#onLeader(shardId, propose)).data, "the result of an append"));
    }
    const { shards } = this.#clientOf(spec);
    if (kind === "propose") return decodeKvNumber((await shards.propose(shardId, command, { timeoutMs })).data);
    const session = this.#idleSessions.pop() ?? (await shards.withSession(shardId, { timeoutMs }));
    try {
      return decodeKvNumber((await session.propose(command, { timeoutMs })).data);
    } finally {
      this.#idleSessions.push(session);
    }
  }

  /** Makes a call in the process of the shard's leader, as soon as its event loop is free. */
  #onLeader<T>(shardId: ShardId, call: (host: NodeHost) => Promise<T>): Promise<T> {
    const { cluster } = this.system;
    const [anyVoter] = this.ledger.newest(shardId)?.voters.values() ?? [];
    const number = this.ledger.leaderOf(shardId) ?? this.system.numberOf(defined(anyVoter, "a voter"));
    return new Promise((resolve) => cluster.machine(number).enter(() => resolve(call(cluster.host(number)))));
  }

  #kvShardOf(key: string): ShardId {
    const sum = encodeKvText(key).reduce((total, byte) => total + byte, 0);
    return defined(this.#kvShards[sum % this.#kvShards.length], "a shard of kv");
  }

  #clientOf({ caller = 0 }: Limit): Client {
    return defined(this.#clients[Number(caller)], "a connected client");
  }

  #callJournal<T>(key: string, limit: Limit, call: (journal: Journal) => Promise<T>): Promise<T> {
    const { timeoutMs, patienceMs } = limit;
    const { objects } = this.#clientOf(limit);
    if (patienceMs === undefined) return call(journalOf(objects, key, { timeoutMs }));
    const { now, timers } = this.system.cluster.env;
    const gateway =
      this.#gateways.get(timeoutMs) ?? new CallerTimeoutEstimator(now, { droppedHttpCalls: 0 }, timeoutMs);
    this.#gateways.set(timeoutMs, gateway);
    const connection = new PassThrough();
    if (Number.isFinite(patienceMs)) timers.after(patienceMs, () => connection.destroy().emit("close"));
    return gateway.call(1, connection, ({ signal, ...rest }) =>
      call(journalOf(objects, key, { ...rest, ...(signal && { signal }) })),
    );
  }
}

type Journal = ReturnType<typeof journalOf>;

function journalOf(objects: ObjectClient, key: string, options: { timeoutMs: number; signal?: AbortSignal }) {
  return objects.object<ReturnType<typeof defineJournal>>("journal", key, options);
}

function isOfObjects(kind: CallKind): boolean {
  return kind === "command" || kind === "query";
}
