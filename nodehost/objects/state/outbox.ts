/**
 * The messages that a shard's objects have sent, until the shards of their targets have them. Part of the shard's
 * replicated state.
 *
 * Invariant: numbers rise. A receiving shard keeps only the last number of each sending shard, and ignores lower ones.
 */

import { readMessage, writeMessage } from "../../../shared/objects/message.js";
import type { ValueReader, ValueWriter } from "../../../shared/objects/value.js";
import { type Envelope, readDetail, writeDetail } from "./task.js";
import { bytesOf } from "./task-store.js";

export interface SentMessage extends Envelope {
  readonly number: number;
}

/** Numbers follow the time, so that a shard that was restored from a backup uses none a second time. */
const NUMBERS_PER_MS = 1000;

export class Outbox {
  readonly #messages = new Map<number, SentMessage>();
  #bytes = 0;
  lastNumber = 0;

  /** The messages, in rising order of their numbers. */
  get all(): ReadonlyMap<number, SentMessage> {
    return this.#messages;
  }

  get bytes(): number {
    return this.#bytes;
  }

  add({ type, key, name, args, detail }: Envelope, timeMs: number): SentMessage {
    this.lastNumber = Math.max(this.lastNumber + 1, Math.min(timeMs * NUMBERS_PER_MS, 2 ** 52));
    const sent = { number: this.lastNumber, type, key, name, args, detail };
    this.put(sent);
    return sent;
  }

  put(message: SentMessage): void {
    this.#messages.set(message.number, message);
    this.#bytes += bytesOf(message);
  }

  remove(number: number): void {
    const message = this.#messages.get(number);
    if (message === undefined) return;
    this.#messages.delete(number);
    this.#bytes -= bytesOf(message);
  }
}

/** About the time at which the message was sent, in milliseconds since 1970. */
export function sentAtMs({ number }: SentMessage): number {
  return number / NUMBERS_PER_MS;
}

/** As a frame of a snapshot. A message without a detail has the same form in an entry of messages. */
export function writeSent(w: ValueWriter, message: SentMessage): ValueWriter {
  return writeDetail(writeMessage(w.varint(message.number), message), message.detail);
}

export function readSent(r: ValueReader): SentMessage {
  return { number: r.varint(), ...readMessage(r) };
}

/** Reads a frame of a snapshot. */
export function readSentFrame(r: ValueReader): SentMessage {
  const { number, type, key, name, args } = readSent(r);
  return { number, type, key, name, args, detail: r.isAtEnd ? undefined : readDetail(r) };
}
