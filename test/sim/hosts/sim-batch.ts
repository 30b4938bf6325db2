/** Calls of objects that reach a simulated host together, as those of a block do. */
import assert from "node:assert/strict";
import type { HostObjectRuntime } from "../../../nodehost/api/host-calls.js";
import type { BatchCallRef, CallBatch, ObjectAnswer, ObjectCall } from "../../../shared/objects/port.js";

interface Caller {
  resolve(answer: ObjectAnswer): void;
  reject(error: unknown): void;
}

export class SimBatch implements CallBatch {
  readonly objects: HostObjectRuntime;
  readonly shardId: number;
  readonly timeoutMs: number;
  readonly calls: ObjectCall[] = [];
  readonly #open = new Map<number, Caller>();

  constructor(objects: HostObjectRuntime, shardId: number, timeoutMs: number) {
    this.objects = objects;
    this.shardId = shardId;
    this.timeoutMs = timeoutMs;
  }

  add(call: ObjectCall): Promise<ObjectAnswer> {
    return new Promise((resolve, reject) => this.#open.set(this.calls.push(call) - 1, { resolve, reject }));
  }

  start(): void {
    try {
      this.objects.callAll(this);
    } catch (error) {
      for (const position of this.calls.keys()) this.fail(position, error);
    }
  }

  answer(position: number, answer: ObjectAnswer): void {
    this.#end(position).resolve(answer);
  }

  fail(position: number, error: unknown): void {
    this.#end(position).reject(error);
  }

  async lookUp<Query extends BatchCallRef>(
    queries: Iterable<Query>,
    find: (query: Query) => ObjectAnswer | undefined,
  ): Promise<void> {
    for (const query of queries) {
      const { position } = query;
      let answer: ObjectAnswer | undefined;
      try {
        answer = find(query);
      } catch (error) {
        this.fail(position, error);
      }
      if (answer !== undefined) this.#end(position).resolve(answer);
    }
  }

  #end(position: number): Caller {
    const caller = this.#open.get(position) ?? assert.fail(`call ${position} of a batch ends twice`);
    this.#open.delete(position);
    return caller;
  }
}
