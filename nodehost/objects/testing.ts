/**
 * `import { TestObjects } from "drumline/objects/testing"`: objects in the process of a test, without hosts and disks.
 * Commands go through the same executor, log entries and state machine as on a host, and time is the test's.
 */
import { once } from "node:events";
import { setImmediate as nextTurn } from "node:timers/promises";
import { silentLogger, type TimerHandle } from "../../shared/env/env.js";
import { UNCHANGED, type WatchedValue } from "../../shared/types/watched-value.js";
import { importRecords } from "./client/transfer.js";
import type { ObjectDefinition, ObjectHandle } from "./define.js";
import { LEVEL_3, levelEntry } from "./entry.js";
import { handleOf, returnedBy } from "./handle.js";
import { ObjectMachine } from "./machine.js";
import { ObjectReplica } from "./object-replica.js";
import type { ReplicaPort } from "./replica-port.js";
import { Application } from "./run.js";
import { type FailingTask, type ObjectRecord, operationCall, statusOf } from "./shard-operations.js";

const SHARD = 1;
const LATEST_MS = 60_000;
const NO_TIMER: TimerHandle = { cancel() {} };

/** Replicated objects for unit tests. A call resolves when the messages that it caused have run, too. */
export class TestObjects {
  readonly #machine: ObjectMachine;
  readonly #replica: ObjectReplica;
  readonly #changes = new EventTarget();
  #nowMs: number;
  #number = 0;

  /** `nowMs` is the first time that commands see, in milliseconds since 1970. */
  constructor(definitions: readonly ObjectDefinition[], nowMs = Date.UTC(2030, 0, 1)) {
    const byName = new Map(definitions.map((definition) => [definition.name, definition]));
    const random = { next: () => 0, int: () => 0, hex: (count: number) => "0".repeat(2 * count), uuid: () => "" };
    const application = new Application({ random, logger: silentLogger }, { showErrors: true });
    this.#nowMs = nowMs;
    this.#machine = new ObjectMachine(1, byName, { giveWay: async () => {} });
    this.#machine.update([{ index: 1, cmd: levelEntry(LEVEL_3) }]);
    this.#replica = new ObjectReplica(this.#port(), application, () => {});
  }

  /** The time that commands see as `now`. */
  get now(): number {
    return this.#nowMs;
  }

  /** Alarms and messages whose command has thrown. They run again when time passes. */
  get failing(): readonly FailingTask[] {
    return statusOf({ shardId: SHARD, machine: this.#machine }).failing;
  }

  /** Lets time pass. Each alarm that becomes due runs at its own time. */
  async advance(ms: number): Promise<void> {
    const endMs = this.#nowMs + Math.ceil(ms);
    do {
      let nextMs = endMs;
      for (const { dueMs } of this.#machine.tasks.all.values()) nextMs = Math.min(nextMs, dueMs);
      this.#nowMs = Math.max(this.#nowMs, nextMs);
      this.#replica.review();
      await nextTurn();
    } while (this.#nowMs < endMs);
  }

  /**
   * Returns the handle of one object, whose calls are made as `caller`. Exceptions of commands reject with their text.
   */
  object<Definition extends ObjectDefinition>(
    definition: Definition,
    key: string,
    caller?: string,
  ): ObjectHandle<Definition> {
    return handleOf(definition.name, key, {
      call: (call) => {
        this.#number += 1;
        const id = { client: "test", number: this.#number, latestMs: this.#nowMs + LATEST_MS, confirmed: 0 };
        return this.#replica.call({ ...call, shardId: SHARD, id, caller }, {}).finally(nextTurn);
      },
      watch: (_, query, signal) => this.#replica.watch(query, { signal, callerOf: () => caller }),
    });
  }

  /** Keys of all existing objects of a type, sorted. */
  keys({ name }: ObjectDefinition): readonly string[] {
    return this.#machine.keys(name, undefined, Number.MAX_SAFE_INTEGER);
  }

  /** Stores objects as they are, for example states of an older version for a test of `migrate`. */
  async import(objects: Iterable<ObjectRecord>): Promise<void> {
    await importRecords(
      objects,
      async () => SHARD,
      async (shardId, records) => {
        return Number(
          returnedBy(await this.#replica.call(operationCall(shardId, "import", { records, replace: true }), {})),
        );
      },
    );
  }

  /** All work runs in microtasks, so it has ended at the next turn of the event loop. */
  #port(): ReplicaPort {
    const soon = (call: () => void): TimerHandle => {
      queueMicrotask(call);
      return NO_TIMER;
    };
    return {
      env: { now: () => 0, timers: { soon, after: () => NO_TIMER, every: () => NO_TIMER }, logger: silentLogger },
      shardId: SHARD,
      machine: this.#machine,
      peers: { shardOf: () => SHARD, call: (call, options) => this.#replica.call(call, options) },
      time: () => this.#nowMs,
      level: () => LEVEL_3,
      keepLevel() {},
      knowsTime: () => true,
      checkReadable() {},
      leader: () => ({ leaderId: 1, term: 1 }),
      readPoint: async () => {},
      propose: (cmd, _, settled) => {
        const index = this.#machine.index + 1;
        const [result] = this.#machine.update([{ index, cmd }]);
        if (result !== undefined) settled({ code: "completed", index, result });
        this.#changes.dispatchEvent(new Event("change"));
      },
      watch: (query, { signal }) => this.#watch(query, signal),
    };
  }

  async *#watch(
    query: (machine: ObjectMachine) => Uint8Array,
    signal?: AbortSignal,
  ): AsyncGenerator<WatchedValue<unknown>> {
    for (let last: Uint8Array = new Uint8Array(0); signal?.aborted !== true; ) {
      const value = query(this.#machine);
      // The wait rejects when the reader leaves.
      if (value === UNCHANGED || Buffer.compare(value, last) === 0) {
        await once(this.#changes, "change", { signal }).catch(() => {});
        continue;
      }
      last = value;
      yield { value, index: this.#machine.index };
    }
  }
}
