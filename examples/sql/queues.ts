/**
 * The client of the task queues. A queue's name is its key, so all tasks of a queue are on one shard. Any number of calls
 * may be in flight, and each call that succeeds has taken effect exactly once.
 */
import type { ClientCallOptions, ShardKeyspace } from "drumline/client";
import { REFUSED } from "./machine.js";

export interface Task {
  readonly id: number;
  readonly body: string;
  /** Counts the leases of this task, from 1. */
  readonly attempt: number;
}

export interface Counts {
  readonly waiting: number;
  readonly leased: number;
}

export class Queues {
  readonly #keyspace: ShardKeyspace;
  readonly #options: ClientCallOptions;

  constructor(keyspace: ShardKeyspace, options: ClientCallOptions = {}) {
    this.#keyspace = keyspace;
    this.#options = options;
  }

  async push(queue: string, body: string): Promise<void> {
    await this.#run("push", queue, { body });
  }

  /** Takes the oldest waiting task, if there is one. Unless it is finished within `forMs`, it waits again. */
  async lease(queue: string, forMs: number): Promise<Task | undefined> {
    const { data } = await this.#run("lease", queue, { until: Date.now() + forMs });
    return data.length === 0 ? undefined : firstRow(data);
  }

  /** Resolves to false if the task was already finished. */
  async finish(queue: string, { id }: Task): Promise<boolean> {
    return (await this.#run("finish", queue, { id })).value === 1;
  }

  /** Deletes all tasks of the queue, and resolves to their number. Needs the second release. */
  async clear(queue: string): Promise<number> {
    return (await this.#run("clear", queue)).value;
  }

  async counts(queue: string): Promise<Counts> {
    return firstRow(await this.#keyspace.read(queue, JSON.stringify(["counts", { queue }]), this.#options));
  }

  /** Resolves as soon as the queue has a waiting task. */
  async whenWaiting(queue: string): Promise<void> {
    for await (const { value } of this.#keyspace.watch(queue, JSON.stringify(["counts", { queue }]), this.#options)) {
      if (firstRow<Counts>(value).waiting > 0) return;
    }
  }

  async #run(name: string, queue: string, parameters: object = {}) {
    const result = await this.#keyspace.propose(queue, JSON.stringify([name, { queue, ...parameters }]), this.#options);
    if (result.value === REFUSED) throw new Error(new TextDecoder().decode(result.data));
    return result;
  }
}

function firstRow<Row>(rows: Uint8Array | undefined): Row {
  return JSON.parse(new TextDecoder().decode(rows))[0];
}
