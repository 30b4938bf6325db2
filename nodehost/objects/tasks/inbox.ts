/**
 * Accepts the messages that are delivered to this shard, including those that the shard sends to itself. Messages are
 * refused if this shard is full, is held for a backup (state/formats/holds.ts), or is frozen for a split. Any replica
 * of the shard can accept messages.
 */

import { OpError } from "../../../shared/errors.js";
import { invalidArgument } from "../../../shared/input/arguments.js";
import type { BackpressureTarget, DeliveryReceipt } from "../../../shared/objects/operations.js";
import { ValueReader } from "../../../shared/objects/value.js";
import { canRunInShardState, frozenOrRetiredShardError } from "../admission/gate.js";
import { heapLimitErrorSuffixOf } from "../admission/heap-budgets.js";
import { commitEntry, type ReplicaPort, shardTime } from "../ports/replica-port.js";
import { EntryKind, encodeBackupHoldEntry, readEntryKind } from "../state/formats/entry.js";
import { activeBackupHold, BackupHoldState } from "../state/formats/holds.js";
import { acceptsMessagesFrom } from "../state/formats/split.js";
import { REFUSED_BY_BACKUP_HOLD_RESULT } from "../state/machine.js";
import { isMessageAskOrReply } from "../state/stores/task-store.js";
import { type BackpressuredTasks, MessageSenderKind, pickOverloadedTargets } from "./backpressure.js";

/** How long the list of overloaded ("closed") objects is cached, because computing it reads all tasks. */
const CLOSED_CACHE_MS = 500;
/**
 * The shard refuses all deliveries once its backlog exceeds `BACKLOG_FACTOR` times the budget for failed messages. This
 * is a backstop. Senders normally stop when they learn that an object accepts no more messages, but they learn it late.
 *
 * The backlog consists of the messages that have failed or were refused, and the messages that wait for one of three reasons: their
 * object has no capacity to send, their object has expired, or the host is full.
 */
const BACKLOG_FACTOR = 3;

/** Accepts the messages that are delivered to this shard, and tells the senders which objects are overloaded. */
export class Inbox {
  readonly #replica: ReplicaPort;
  readonly #waiting: BackpressuredTasks;
  #closed: readonly BackpressureTarget[] = [];
  #closedUntilMs = Number.NEGATIVE_INFINITY;

  constructor(replica: ReplicaPort, waiting: BackpressuredTasks) {
    this.#replica = replica;
    this.#waiting = waiting;
  }

  /**
   * Commits an entry that delivers messages, or that rewinds a sender's message number. Idempotent.
   *
   * Returns a receipt with the number of the last message that this shard has received from the sender, and the objects
   * that accept no more messages. A delivery without messages commits nothing, and only asks for the receipt.
   */
  async deliver(entry: Uint8Array): Promise<DeliveryReceipt> {
    const { machine } = this.#replica;
    const r = new ValueReader(entry);
    const kind = readEntryKind(r);
    if (kind !== EntryKind.Envelopes && kind !== EntryKind.Messages && kind !== EntryKind.Rewind)
      throw invalidArgument(`a delivery must hold messages, but is an entry of kind ${kind}`);
    const from = r.varint();
    // This check only avoids proposing an entry that would be refused. The state machine makes the real decision, and
    // `commitEntry` throws if it refuses.
    if (!canRunInShardState("delivery", machine) && !acceptsMessagesFrom(machine.split, from))
      throw frozenOrRetiredShardError(this.#replica);
    if (kind === EntryKind.Rewind) await commitEntry(this.#replica, entry);
    else if (r.varint() > 0) await this.#store(entry);
    return { closed: this.closed(), last: machine.received.get(from) ?? 0 };
  }

  /** The closed objects: those that accept no more messages, because they have too many waiting or failed messages. */
  closed(): readonly BackpressureTarget[] {
    const { machine, env, budgets } = this.#replica;
    const [parkedMax, waitingMax] = [budgets.bytesMax("failed"), budgets.bytesMax("inbox")];
    const isParkedFull = machine.failedBytes > parkedMax;
    const waitingBytes = this.#waiting.bytes;
    if (!isParkedFull && waitingBytes <= waitingMax) {
      this.#closedUntilMs = Number.NEGATIVE_INFINITY;
      return [];
    }
    if (env.now() < this.#closedUntilMs) return this.#closed;
    const parked = isParkedFull
      ? [
          ...machine.tasks.all.values().filter((t) => t.failures > 0 && isMessageAskOrReply(t)),
          ...machine.givenUp.keptMessages(),
        ]
      : [];
    const waiting = waitingBytes > waitingMax ? [...this.#waiting.objects] : [];
    // `stops` says whose messages the overloaded objects refuse. If the waiting messages exceed their budget, the
    // objects refuse only messages that calls send. Above twice that budget, they also refuse messages from tasks that
    // add to the backlog, such as a message whose command sends two more messages like it.
    const stops = waitingBytes > 2 * waitingMax ? MessageSenderKind.GrowingTask : MessageSenderKind.Caller;
    const waitingTasks = waiting.flatMap(({ tasks }) => tasks);
    this.#closed = [
      ...pickOverloadedTargets(parked, MessageSenderKind.Task, parkedMax),
      ...pickOverloadedTargets(waitingTasks, stops, 2 * waitingMax),
    ];
    this.#closedUntilMs = env.now() + CLOSED_CACHE_MS;
    return this.#closed;
  }

  #throwIfFull(): void {
    const { machine, shardId, budgets } = this.#replica;
    const { messageBytes } = machine.tasks;
    const waitingBytes = this.#waiting.bytes;
    if (messageBytes - waitingBytes > budgets.bytesMax("inbox")) {
      const what = `too many messages wait to run in shard ${shardId}`;
      throw new OpError("DL_ERR_SYSTEM_BUSY", what + heapLimitErrorSuffixOf(budgets, "inbox"));
    }
    if (machine.failedBytes + waitingBytes > BACKLOG_FACTOR * budgets.bytesMax("failed")) {
      const what = `too many messages have failed, were refused or cannot send in shard ${shardId}`;
      throw new OpError("DL_ERR_SYSTEM_BUSY", what + heapLimitErrorSuffixOf(budgets, "failed"));
    }
  }

  async #store(entry: Uint8Array): Promise<void> {
    const { machine, shardId } = this.#replica;
    // Skip the capacity check in a shard that is frozen for a split. Such a shard runs no messages, so its inbox would
    // never drain. It accepts only the messages that it has sent to itself, which just move from its outbox to its
    // inbox and need no extra space.
    if (canRunInShardState("delivery", machine)) this.#throwIfFull();
    const hold = activeBackupHold(machine.holds);
    const isOver = hold !== undefined && hold.untilMs <= shardTime(this.#replica);
    if (isOver) await commitEntry(this.#replica, encodeBackupHoldEntry({ ...hold, state: BackupHoldState.Broken }));
    if (
      (hold !== undefined && !isOver) ||
      (await commitEntry(this.#replica, entry)).value === REFUSED_BY_BACKUP_HOLD_RESULT.value
    ) {
      throw new OpError("DL_ERR_SYSTEM_BUSY", `a backup holds shard ${shardId}`);
    }
  }
}
