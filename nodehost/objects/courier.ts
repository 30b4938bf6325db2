/**
 * Carries the messages of a shard's outbox to the shards of their targets, on the replica that runs commands. Each
 * target shard has a queue of its own, so one that is down delays no other.
 *
 * Invariant: a batch begins with the oldest message that its target may lack, and has no gaps. The target ignores
 * numbers below its last one, so a message that was overtaken would be lost.
 */
import { OpError } from "../../shared/errors.js";
import type { ShardId } from "../index.js";
import { deliveredEntry, messagesEntry } from "./entry.js";
import type { SentMessage } from "./outbox.js";
import { commit, OWN_REQUEST, type ReplicaPort } from "./replica-port.js";
import type { RunnerRole } from "./runner-role.js";
import { deliver, operationCall } from "./shard-operations.js";
import { bytesOf } from "./tasks.js";
import { WorkerLoop } from "./worker-loop.js";

const BATCH_BYTES = 256 * 1024;

interface Link {
  readonly queue: SentMessage[];
  readonly loop: WorkerLoop;
}

export class Courier {
  readonly #replica: ReplicaPort;
  readonly #role: RunnerRole;
  readonly loop: WorkerLoop;
  readonly #links = new Map<ShardId, Link>();
  /** Messages that are in no queue yet. Undefined unless this replica is the runner. */
  #unrouted: SentMessage[] | undefined;

  constructor(replica: ReplicaPort, role: RunnerRole) {
    this.#replica = replica;
    this.#role = role;
    this.loop = new WorkerLoop(replica, "messages of objects wait for their keyspace", async () => void this.#route());
  }

  onSent(message: SentMessage): void {
    if (this.#unrouted === undefined) return;
    this.#unrouted.push(message);
    this.loop.wake();
  }

  /** Stops all deliveries. The next step reads the outbox from the machine again. */
  reset(): void {
    for (const { loop } of this.#links.values()) loop.stop();
    this.#links.clear();
    this.#unrouted = undefined;
  }

  #route(): void {
    if (!this.#role.isRunner) {
      this.reset();
      return;
    }
    const { machine, peers, shardId } = this.#replica;
    this.#replica.checkReadable();
    this.#unrouted ??= [...machine.outbox.all.values()];
    let routed = 0;
    for (const message of this.#unrouted) {
      const target = peers.shardOf(shardId, message.key);
      if (target === undefined) break;
      const link = this.#link(target);
      link.queue.push(message);
      link.loop.wake();
      routed += 1;
    }
    this.#unrouted.splice(0, routed);
    if (this.#unrouted.length > 0) throw new OpError("DL_ERR_KEYSPACE_NOT_FOUND", `that of shard ${shardId}`);
  }

  #link(target: ShardId): Link {
    let link = this.#links.get(target);
    if (link === undefined) {
      const queue: SentMessage[] = [];
      const problem = `messages of objects wait for shard ${target}`;
      link = { queue, loop: new WorkerLoop(this.#replica, problem, () => this.#carry(target, queue)) };
      this.#links.set(target, link);
    }
    return link;
  }

  async #carry(target: ShardId, queue: SentMessage[]): Promise<number | undefined> {
    const { shardId, peers } = this.#replica;
    const batch: SentMessage[] = [];
    let bytes = 0;
    for (const message of queue) {
      batch.push(message);
      bytes += bytesOf(message);
      if (bytes >= BATCH_BYTES) break;
    }
    if (batch.length === 0) return undefined;
    const entry = messagesEntry(shardId, batch);
    if (target === shardId) await deliver(this.#replica, entry);
    else await peers.call(operationCall(target, "deliver", entry), OWN_REQUEST);
    await commit(this.#replica, deliveredEntry(batch));
    queue.splice(0, batch.length);
    return 0;
  }
}
