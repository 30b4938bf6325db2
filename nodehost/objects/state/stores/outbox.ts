/**
 * The messages that a shard's objects have sent, kept until the receiving shards have stored them. Part of the shard's
 * replicated state.
 *
 * Invariant: message numbers increase. A receiving shard keeps only the last number from each sending shard, and
 * ignores lower numbers.
 */

import { assert } from "../../../../shared/assert.js";
import { numbered, type SentMessage } from "../formats/sent-message.js";
import type { Envelope } from "../formats/task.js";
import { taskSizeBytes } from "./task-store.js";

/**
 * Message numbers are derived from the time, so that a shard that was restored from a backup never reuses a number. A
 * new message gets the time in milliseconds multiplied by this factor, or the last number plus 1 if that is higher.
 */
const NUMBERS_PER_MS = 1000;

/** The messages that a shard's objects have sent, kept until the receiving shards have stored them. */
export class Outbox {
  readonly #messages = new Map<number, SentMessage>();
  #bytes = 0;
  lastNumber = 0;
  /** The highest number that a stored message has had. `lastNumber` comes from another part of a snapshot. */
  highestNumber = 0;

  /** The messages, in rising order of their numbers. */
  get all(): ReadonlyMap<number, SentMessage> {
    return this.#messages;
  }

  get bytes(): number {
    return this.#bytes;
  }

  add(envelope: Envelope, timeMs: number): SentMessage {
    this.lastNumber = Math.max(this.lastNumber + 1, Math.min(timeMs * NUMBERS_PER_MS, 2 ** 52));
    assert(this.lastNumber > this.highestNumber, "the numbers of sent messages increase");
    const sent = numbered(this.lastNumber, envelope);
    this.put(sent);
    return sent;
  }

  put(message: SentMessage): void {
    if (message.number > this.highestNumber) this.highestNumber = message.number;
    this.#messages.set(message.number, message);
    this.#bytes += taskSizeBytes(message);
  }

  remove(number: number): void {
    const message = this.#messages.get(number);
    if (message === undefined) return;
    this.#messages.delete(number);
    this.#bytes -= taskSizeBytes(message);
  }
}

/** Returns the approximate time at which the message was sent, in milliseconds since 1970. */
export function sentAtMs({ number }: SentMessage): number {
  return number / NUMBERS_PER_MS;
}
