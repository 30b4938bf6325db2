/**
 * Shards of objects with one replica each and no Raft, on virtual time: for tests of what happens between shards and
 * within their budgets. A key that begins with a digit belongs to that shard, every other key to shard 1.
 */

import assert from "node:assert/strict";
import type { CallOptions } from "../../nodehost/api/options/call-options.js";
import { FIXED_SHARD_MEMORY_BUDGETS, type HeapBudgets } from "../../nodehost/objects/admission/heap-budgets.js";
import { AppInvoker } from "../../nodehost/objects/commands/app-invoker.js";
import type { CrashMarker } from "../../nodehost/objects/crashes/crash-marker.js";
import { EffectLimiter } from "../../nodehost/objects/effects/effect-limiter.js";
import { ObjectReplica } from "../../nodehost/objects/object-replica.js";
import { assertProposable, type ReplicaPort } from "../../nodehost/objects/ports/replica-port.js";
import { type BaseObjectMachine, ObjectMachine } from "../../nodehost/objects/state/machine.js";
import { pause, silentLogger } from "../../shared/env/env.js";
import { OpError } from "../../shared/errors.js";
import type { ObjectDefinition } from "../../shared/objects/define.js";
import { unwrapAnswer } from "../../shared/objects/handle.js";
import { encodeShardOperationCall, type ShardOperationSignatures } from "../../shared/objects/operations.js";
import type { ObjectAnswer, ObjectCall } from "../../shared/objects/port.js";
import { decodeValue, encodeValue } from "../../shared/objects/value.js";
import type { StepScheduler } from "../../shared/scheduling/sliced.js";
import { IS_DELETE_ONLY_COMMAND } from "../../shared/types/capacity.js";
import { FEATURE_LEVEL_MAX } from "../../shared/types/features.js";
import { WATCH_ANSWER_UNCHANGED, type WatchedValue } from "../../shared/types/watched-value.js";
import { oldLogsOf } from "./old-logs.js";
import { VirtualWorld } from "./virtual-world.js";

export const EPOCH_MS = Date.UTC(2030, 0, 1);
const WATCH_POLL_MS = 100;

interface Shard {
  readonly machine: ObjectMachine;
  readonly replica: ObjectReplica;
  readonly application: AppInvoker;
}

export async function snapshotOf(machine: BaseObjectMachine): Promise<Uint8Array[]> {
  const chunks: Uint8Array[] = [];
  const sink = { write: async (bytes: Uint8Array) => void chunks.push(new Uint8Array(bytes)) };
  await machine.saveSnapshot(machine.prepareSnapshot(), sink, new AbortController().signal);
  return chunks;
}

export class ObjectShards {
  readonly world = new VirtualWorld(1);
  /** Shards that deliveries do not reach. */
  readonly away = new Set<number>();
  /** Sizes of the deliveries between shards. */
  readonly deliveries: number[] = [];
  /** The feature level that the hosts support, at least 11. */
  level = FEATURE_LEVEL_MAX;
  /** Routes calls and messages. Raise `mapVersion` when it begins to answer differently. */
  shardOf = (key: string): number => Number(key[0]) || 1;
  mapVersion: number | undefined;
  /** Intercepts each call between shards, and returns the call to deliver. */
  onTheWay = (call: ObjectCall): ObjectCall => call;
  aheadMs = 0;
  /** If true, the disk has space only for deletions. */
  isDiskFull = false;
  logRefusal: OpError | undefined;
  /** If set, the keyspace is read-only. */
  writeRefusal: OpError | undefined;
  /** Whether more writes fit next to those in flight. `resume` is the callback of a shard that waits until they do. */
  hasRoom = true;
  resume: (() => boolean) | undefined;
  /** Called before each step of background work. */
  nextStep: StepScheduler = () => undefined;
  /** Time from a proposal until it is applied. */
  commitMs = 1;
  definitions: readonly ObjectDefinition[];
  /** Set it before the first call. */
  heapBudgets: HeapBudgets | undefined;
  readonly env = this.world.hostEnv(silentLogger).env;
  readonly #shards = new Map<number, Shard>();
  #number = 0;
  #confirmed = 0;
  #open = 0;

  constructor(definitions: readonly ObjectDefinition[]) {
    this.definitions = definitions;
  }

  get now(): number {
    return EPOCH_MS + Math.floor(this.world.nowMs) + this.aheadMs;
  }

  machine(shardId = 1): ObjectMachine {
    return this.#shard(shardId).machine;
  }

  replica(shardId = 1): ObjectReplica {
    return this.#shard(shardId).replica;
  }

  application(shardId = 1): AppInvoker {
    return this.#shard(shardId).application;
  }

  /** Calls an object of the first type, as a client that confirms its answers, unless `fields` has another id. */
  call(key: string, name: string, args: unknown[] = [], fields: Partial<ObjectCall> = {}) {
    return this.world.until(this.send(key, name, args, fields));
  }

  /** Like `call`, but the time does not advance, so that several calls can be in flight. */
  send(key: string, name: string, args: unknown[] = [], fields: Partial<ObjectCall> = {}) {
    const type = this.definitions[0]?.name ?? "";
    if (this.#open === 0) this.#confirmed = this.#number;
    this.#open += 1;
    this.#number += 1;
    const id = { client: "c", number: this.#number, latestMs: this.now + 40_000, confirmed: this.#confirmed };
    const call = { shardId: this.shardOf(key), type, key, name, args: encodeValue(args, "arguments"), id, ...fields };
    return this.#send(call)
      .finally(() => void this.#open--)
      .then(unwrapAnswer);
  }

  operate<Name extends keyof ShardOperationSignatures>(
    shardId: number,
    name: Name,
    argument: ShardOperationSignatures[Name][0],
    fields: Partial<ObjectCall> = {},
  ): Promise<ShardOperationSignatures[Name][1]> {
    return this.world.until(this.ask(shardId, name, argument, fields));
  }

  /** Like `operate`, but the time does not advance. */
  async ask<Name extends keyof ShardOperationSignatures>(
    shardId: number,
    name: Name,
    argument: ShardOperationSignatures[Name][0],
    fields: Partial<ObjectCall> = {},
  ): Promise<ShardOperationSignatures[Name][1]> {
    const { value } = await this.#send({ ...encodeShardOperationCall(shardId, name, argument), ...fields });
    return decodeValue(value) as ShardOperationSignatures[Name][1];
  }

  /** Starts new shards from a recording of old-logs.ts. They keep their old feature level until the time advances. */
  async replay(name: string): Promise<Uint8Array[][]> {
    const logs: Uint8Array[][] = [];
    for (const [at, { entries, hash }] of oldLogsOf(name).entries()) {
      const [machine, log] = [this.#newMachine(), entries.map((hex) => Buffer.from(hex, "hex"))];
      machine.update(log.map((cmd, position) => ({ index: position + 1, cmd })));
      assert.equal(await machine.getHash(), hash, `the state after the log "${name}"`);
      this.#start(at + 1, machine);
      // The recorded calls came from the same client.
      this.#number += log.length;
      logs.push(log);
    }
    return logs;
  }

  snapshot(shardId = 1): Promise<Uint8Array[]> {
    return snapshotOf(this.machine(shardId));
  }

  /** Restarts the shard with the current `definitions`, from its state or from an older snapshot. */
  async restart(
    shardId = 1,
    from: { readonly snapshot?: Uint8Array[]; readonly note?: CrashMarker } = {},
  ): Promise<void> {
    const chunks = from.snapshot ?? (await this.snapshot(shardId));
    this.machine(shardId).close();
    const machine = this.#newMachine();
    async function* source(): AsyncGenerator<Uint8Array> {
      yield* chunks;
    }
    await machine.recoverFromSnapshot(source(), new AbortController().signal);
    this.#start(shardId, machine, from.note);
  }

  async #send(call: ObjectCall, options: CallOptions = {}): Promise<ObjectAnswer> {
    return await this.#shard(call.shardId).replica.calls.call(call, options);
  }

  #shard(shardId: number): Shard {
    return this.#shards.get(shardId) ?? this.#start(shardId, this.#newMachine());
  }

  #newMachine(): ObjectMachine {
    return new ObjectMachine(1, new Map(this.definitions.map((one) => [one.name, one])));
  }

  #start(shardId: number, machine: ObjectMachine, note?: CrashMarker): Shard {
    const application = new AppInvoker(this.env, { showErrors: true });
    const limiter = new EffectLimiter({});
    const shard = {
      machine,
      application,
      replica: new ObjectReplica(this.#port(shardId, machine), { application, limiter, marker: note }, () => {}),
    };
    this.#shards.set(shardId, shard);
    return shard;
  }

  #port(shardId: number, machine: ObjectMachine): ReplicaPort {
    const deliver = async (call: ObjectCall, options: CallOptions): Promise<ObjectAnswer> => {
      if (this.away.has(call.shardId)) throw new OpError("DL_ERR_UNREACHABLE", `shard ${call.shardId}`);
      this.deliveries.push(call.args.length);
      return await this.#send(this.onTheWay(call), options);
    };
    return {
      env: this.env,
      budgets: this.heapBudgets?.add(machine) ?? FIXED_SHARD_MEMORY_BUDGETS,
      shardId,
      machine,
      peers: {
        shardOf: (_, key) => this.shardOf(key),
        call: deliver,
        watch: (child, query, options) => this.replica(child).reads.watch(query, options),
        ...(this.mapVersion !== undefined && { mapVersion: () => this.mapVersion ?? 0 }),
      },
      time: () => this.now,
      level: () => this.level,
      keepLevel() {},
      knowsTime: () => true,
      checkReadable() {},
      nextStep: () => this.nextStep(),
      leader: () => ({ leaderId: 1, term: 1 }),
      wasRemoved: () => false,
      lineage: () => 0,
      capacity: {
        fitsInLog: () => true,
        reserveLog() {},
        hasRoom: () => this.hasRoom,
        wait: (resume) => {
          this.resume = resume;
        },
        accepts: () => (this.isDiskFull ? "deletions" : this.logRefusal === undefined ? "all" : "nothing"),
        refuse: () => this.logRefusal ?? new OpError("DL_ERR_DISK_FULL"),
      },
      limiter: () => {
        const check = (isWrite: boolean) => (isWrite ? this.writeRefusal : undefined);
        return this.writeRefusal && { checkAccess: check, admit: check, refund() {}, isKeyspaceDeleted: false };
      },
      readPoint: async () => {},
      propose: (cmd, _, settled, onlyDeletes = false) => {
        assertProposable(machine, cmd);
        this.env.timers.after(this.commitMs, () => {
          if (this.#shards.get(shardId)?.machine !== machine) return;
          if (this.isDiskFull && !onlyDeletes && !machine[IS_DELETE_ONLY_COMMAND](cmd))
            return settled({ code: "rejected", error: new OpError("DL_ERR_DISK_FULL"), index: 0 });
          const index = machine.index + 1;
          const [result] = machine.update([{ index, cmd }]);
          if (result !== undefined) settled({ code: "completed", index, result });
        });
      },
      watch: (query) => this.#watch(() => query(machine), machine),
    };
  }

  async *#watch(query: () => Uint8Array, machine: ObjectMachine): AsyncGenerator<WatchedValue<unknown>> {
    for (; ; await pause(this.env.timers, WATCH_POLL_MS)) {
      const value = query();
      if (value !== WATCH_ANSWER_UNCHANGED) yield { value, index: machine.index };
    }
  }
}
