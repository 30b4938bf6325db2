/**
 * Delivers the messages in a shard's outbox to the shards of their target objects. It runs only on the runner. Each
 * target shard has its own queue and budget (a `Link`), so a shard that is down does not delay the other shards.
 *
 * Invariant: a batch begins with the oldest message that its target may lack, and has no gaps. The target ignores
 * message numbers below the last one it received, so a message that was overtaken would be lost. All queues are
 * therefore filled from the same version of the key-to-shard map: after a split, message 9 must not reach a child shard
 * while message 5 is still in the parent shard's queue.
 */
import { errorText, OpError } from "../../../shared/errors.js";
import { LIMITS } from "../../../shared/limits.js";
import type { DeliveryReceipt } from "../../../shared/objects/operations.js";
import { type BackpressureTarget, type Delay, encodeShardOperationCall } from "../../../shared/objects/operations.js";
import { decodeValue } from "../../../shared/objects/value.js";
import type { ShardId } from "../../../shared/types/ids.js";
import { BackgroundJob } from "../admission/background-job.js";
import { canRunInShardState } from "../admission/gate.js";
import { heapLimitErrorSuffixOf, OUTBOX_TO_DESTINATION_BUDGET_RATIO } from "../admission/heap-budgets.js";
import { commitEntry, INTERNAL_REQUEST_OPTIONS, type ReplicaPort, shardTime } from "../ports/replica-port.js";
import type { RunnerElection } from "../releases/runner-election.js";
import {
  encodeIncomingMessagesEntry,
  encodeMessagesDeliveredEntry,
  encodeRewindReceivedNumberEntry,
} from "../state/formats/entry.js";
import type { SentMessage } from "../state/formats/sent-message.js";
import { type Envelope, TaskKind } from "../state/formats/task.js";
import { sentAtMs } from "../state/stores/outbox.js";
import { taskSizeBytes } from "../state/stores/task-store.js";
import { MessageSenderKind, overloadedTargetReason } from "./backpressure.js";
import type { Inbox } from "./inbox.js";

/** Maximum size of a batch. A single message is always smaller. */
const BATCH_BYTES = 256 * 1024;
/** The interval at which a target shard is asked whether its overloaded objects accept messages again. */
const PROBE_MS = 500;
/** The interval at which an `OutboxSender` with pending messages checks whether the key-to-shard map has changed. */
const MAP_POLL_MS = 100;
/**
 * A target shard's queue may exceed its budget by this factor for messages that are sent by tasks. So pending tasks can
 * still finish while calls are refused.
 */
const TASK_FACTOR = 1.5;
/**
 * Like `TASK_FACTOR`, but for replies. This factor is higher, so a queue that is too full for more asks (messages that
 * expect a reply) still accepts replies. Two shards that fill their queues with asks to each other can therefore still
 * answer those asks.
 */
const REPLY_FACTOR = 2;
/**
 * When the whole outbox is full, the queue for each target shard may use only this fraction of the outbox budget.
 * Messages are then still accepted for the shards whose queues are short.
 */
const SMALL_SHARE = 1 / 256;
/**
 * A target shard's queue counts as backlogged once its oldest message has waited this long. The age of the oldest
 * message serves as the estimate of how long the queue needs to drain.
 */
const BACKLOG_MS = 1_000;

interface Link {
  readonly target: ShardId;
  readonly queue: SentMessage[];
  readonly job: BackgroundJob;
  bytes: number;
  closed: readonly BackpressureTarget[];
  /** The error of the last delivery; "" if it succeeded. */
  error: string;
}

/** Delivers the messages in a shard's outbox to the shards of their target objects. It is also called the courier. */
export class OutboxSender {
  readonly #replica: ReplicaPort;
  readonly #election: RunnerElection;
  readonly #inbox: Inbox;
  readonly job: BackgroundJob;
  readonly #links = new Map<ShardId, Link>();
  /** Messages that are in no queue yet. Undefined unless this replica is the runner. */
  #unrouted: SentMessage[] | undefined;
  /** The last message number from before this replica became the runner. */
  #inherited = 0;
  /** The version of the key-to-shard map from which the queues were filled. */
  #mapVersion: number | undefined;

  constructor(replica: ReplicaPort, election: RunnerElection, inbox: Inbox) {
    this.#replica = replica;
    this.#election = election;
    this.#inbox = inbox;
    this.job = new BackgroundJob(replica, "messages of objects wait for their keyspace", async () => this.#route());
  }

  onSent(message: SentMessage): void {
    if (this.#unrouted === undefined) return;
    this.#unrouted.push(message);
    this.job.wake();
  }

  /** Stops all deliveries. The next step reads the outbox from the state machine again. */
  reset(): void {
    for (const { job } of this.#links.values()) job.stop();
    this.#links.clear();
    this.#unrouted = undefined;
  }

  /** Says why there is no capacity for this message; undefined if there is. `sender` is a `MessageSenderKind`. */
  blockReason(message: Envelope, sender: number): string | undefined {
    const { machine, peers, shardId, budgets } = this.#replica;
    const factor =
      sender === MessageSenderKind.Caller ? 1 : sender === MessageSenderKind.Reply ? REPLY_FACTOR : TASK_FACTOR;
    const outboxMax = budgets.bytesMax("outbox");
    const budget = Math.min(LIMITS.objectMessagesBytesMax, outboxMax) * factor;
    const asker = message.kind === TaskKind.Ask ? message.asker : undefined;
    // Refuse an ask (a message that expects a reply) if the asking object is itself overloaded. Replies are never held
    // back, so an object that cannot keep up with its replies must not ask for more.
    //
    // If a task sends the ask, the object counts as overloaded only if too many of its incoming messages have failed.
    // Incoming messages that merely wait do not count, because they may be waiting for this very task to finish.
    const closed =
      asker &&
      this.#inbox
        .closed()
        .filter(({ stops }) => sender === MessageSenderKind.Caller || stops === MessageSenderKind.Task);
    const own = closed && overloadedTargetReason(closed, asker, sender);
    if (own !== undefined) return own;
    const target = peers.shardOf(shardId, message.key);
    if (target === undefined || this.#unrouted === undefined) {
      if (machine.outbox.bytes <= budget) return undefined;
      return `too many messages of this shard wait for delivery${heapLimitErrorSuffixOf(budgets, "outbox")}`;
    }
    const link = this.#links.get(target);
    if (link === undefined) return undefined;
    if (link.bytes > (machine.outbox.bytes > factor * outboxMax ? SMALL_SHARE * outboxMax : budget)) {
      return `too many messages of this shard wait for delivery to shard ${target}${heapLimitErrorSuffixOf(budgets, "outbox")}`;
    }
    return overloadedTargetReason(link.closed, message, sender);
  }

  /**
   * How full the outbox is, as a fraction of the budget for messages from calls. It is the higher of two values: the
   * fill level of the fullest target shard's queue, and the fill level of the whole outbox.
   */
  get fullness(): number {
    const { bytes } = this.#replica.machine.outbox;
    let most = this.#links.size === 0 ? bytes : bytes / OUTBOX_TO_DESTINATION_BUDGET_RATIO;
    for (const link of this.#links.values()) most = Math.max(most, link.bytes);
    return most / LIMITS.objectMessagesBytesMax;
  }

  /** Yields the target shards to which the last delivery failed. */
  *delays(): Iterable<Delay> {
    for (const { target, queue, error } of this.#links.values()) {
      if (error !== "" && queue.length > 0) yield { what: `to shard ${target}`, messages: queue.length, reason: error };
    }
  }

  /**
   * Returns the reason why the outbox would not drain soon if the shard were frozen for a split, or undefined if it
   * would. Messages to the shard itself do not count, because a frozen shard accepts them regardless of its capacity.
   */
  backlog(): string | undefined {
    for (const { target, queue, error } of this.#links.values()) {
      const [oldest] = queue;
      if (target === this.#replica.shardId || oldest === undefined) continue;
      if (error === "" && shardTime(this.#replica) - sentAtMs(oldest) < BACKLOG_MS) continue;
      return `its messages wait for shard ${target}${error && `: ${error}`}`;
    }
    return undefined;
  }

  #route(): number | undefined {
    const { machine, peers, shardId } = this.#replica;
    if (!this.#election.isRunner || !canRunInShardState("sending", machine)) return void this.reset();
    this.#replica.checkReadable();
    if (this.#unrouted === undefined) this.#inherited = machine.outbox.lastNumber;
    const mapVersion = peers.mapVersion?.();
    if (mapVersion !== this.#mapVersion) this.reset();
    this.#mapVersion = mapVersion;
    this.#unrouted ??= [...machine.outbox.all.values()];
    let routed = 0;
    for (const message of this.#unrouted) {
      const target = peers.shardOf(shardId, message.key);
      if (target === undefined) break;
      const link = this.#link(target);
      link.queue.push(message);
      link.bytes += taskSizeBytes(message);
      link.job.wake();
      routed += 1;
    }
    this.#unrouted.splice(0, routed);
    if (this.#unrouted.length > 0)
      throw new OpError("DL_ERR_KEYSPACE_NOT_FOUND", `this host does not know the keyspace of shard ${shardId} yet`);
    return mapVersion !== undefined && machine.outbox.all.size > 0 ? MAP_POLL_MS : undefined;
  }

  #link(target: ShardId): Link {
    const known = this.#links.get(target);
    if (known !== undefined) return known;
    const job = new BackgroundJob(this.#replica, `messages of objects wait for shard ${target}`, () =>
      this.#carry(link).catch((error: unknown) => {
        link.error = errorText(error);
        throw error;
      }),
    );
    const link: Link = { target, queue: [], job, bytes: 0, closed: [], error: "" };
    this.#links.set(target, link);
    return link;
  }

  async #carry(link: Link): Promise<number | undefined> {
    const { shardId } = this.#replica;
    const batch: SentMessage[] = [];
    let bytes = 0;
    for (const message of link.queue) {
      if (batch.length > 0 && bytes + taskSizeBytes(message) > BATCH_BYTES) break;
      batch.push(message);
      bytes += taskSizeBytes(message);
    }
    if (batch.length === 0 && link.closed.length === 0) return undefined;
    const inherited = this.#inherited;
    const { closed, last } = await this.#deliver(link.target, encodeIncomingMessagesEntry(shardId, batch));
    link.closed = closed;
    link.error = "";
    if (batch.length === 0) return PROBE_MS;
    if (await this.#wasNeverSent(last)) {
      // The target has seen a higher message number than this shard has ever sent. So this shard was restored from a
      // backup, and the target has ignored the batch as a duplicate. Rewind the target's number, so that it accepts the
      // batch next time. Go back only to `inherited`, the last number from before this replica became the runner,
      // because the target got the messages up to that number before the restore.
      await this.#deliver(link.target, encodeRewindReceivedNumberEntry(shardId, last, inherited));
      return 0;
    }
    // The target's last message number is below the end of this batch, so the target has not stored the whole batch.
    // Keep the batch and send it again. This happens if the target first ignores the batch as a duplicate, and a
    // delayed rewind, requested before the last `reset`, then lowers the target's number before the target answers.
    if (last !== 0 && last < (batch.at(-1)?.number ?? 0)) return 0;
    await commitEntry(this.#replica, encodeMessagesDeliveredEntry(batch));
    link.queue.splice(0, batch.length);
    link.bytes -= bytes;
    return 0;
  }

  async #wasNeverSent(number: number): Promise<boolean> {
    const { machine } = this.#replica;
    if (number <= machine.outbox.lastNumber) return false;
    // Catch up first. Another runner may have sent a message with this number, in an entry that is not applied here
    // yet.
    await this.#replica.readPoint(INTERNAL_REQUEST_OPTIONS);
    this.#replica.checkReadable();
    return number > machine.outbox.lastNumber;
  }

  async #deliver(target: ShardId, entry: Uint8Array): Promise<DeliveryReceipt> {
    const { shardId, peers } = this.#replica;
    if (target === shardId) return await this.#inbox.deliver(entry);
    const { value } = await peers.call(encodeShardOperationCall(target, "deliver", entry), INTERNAL_REQUEST_OPTIONS);
    return decodeValue(value) as DeliveryReceipt;
  }
}
