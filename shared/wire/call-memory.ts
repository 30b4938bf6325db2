/**
 * Limits the memory that a process uses for gRPC calls: for requests, and for answers that clients have not received
 * yet.
 *
 * One connection may use at most as much memory as remains free under the process-wide limit. For example, with a limit
 * of 160 MiB, a single connection can use about 80 MiB, because 80 MiB are then still free. So if some clients do not
 * read their answers, only their calls are refused, and part of the memory stays free for other clients. Each
 * connection may always use a small minimum.
 */

import { OpError } from "../errors.js";
import { isBytes } from "../kinds.js";
import { LIMITS } from "../limits.js";

/**
 * Once the query answers of one event loop iteration reach this total size, further queries wait for the next
 * iteration. Producing more answers in one iteration would block the event loop, and so delay Raft messages.
 */
const TURN_BYTES = 1024 * 1024;
/** Answers up to this size are never dropped, because the limit on the number of open calls bounds their memory. */
const SMALL_BYTES = 1024;

/** Memory use of the open calls of one connection. */
interface Connection {
  bytes: number;
  /** Part of `bytes`: answers that the client has not received yet. */
  answers: number;
  /**
   * Size of the last answer that was refused. Until there is memory for that size, further queries are refused before
   * they run.
   */
  refused: number;
}

/** Tracks and limits the memory that the gRPC calls of a process use, for each connection and in total. */
export class CallMemoryBudget {
  readonly #soon: ((call: () => void) => void) | undefined;
  readonly #bytesMax: number;
  readonly #connections = new WeakMap<object, Connection>();
  #bytes = 0;
  #turnBytes = 0;
  #nextTurn: Promise<void> | undefined;

  /** `soon` is `Timers.soon`. Without it, queries are not spread over several iterations of the event loop. */
  constructor(soon?: (call: () => void) => void, bytesMax: number = LIMITS.callBytesMax) {
    this.#soon = soon;
    this.#bytesMax = bytesMax;
  }

  /**
   * Size of the answers that the client of a connection has not received yet. `key` is any object that all calls of the
   * connection share.
   */
  answersOf(key: object): number {
    return this.#connectionOf(key).answers;
  }

  /**
   * Starts the accounting for a call on the connection `key`. Call `end` on the result when the client has received the
   * answer, or no longer waits for it.
   */
  begin(key: object): CallMemoryAccount {
    return new CallMemoryAccount(this, this.#connectionOf(key));
  }

  /** Adds to the memory use of a connection and of the process. Only CallMemoryAccount may call this. */
  add(connection: Connection, bytes: number): void {
    connection.bytes += bytes;
    this.#bytes += bytes;
  }

  /** Throws DL_ERR_SYSTEM_BUSY if the connection may not use `bytes` more. Only CallMemoryAccount may call this. */
  check(connection: Connection, bytes: number): void {
    const limit = Math.max(LIMITS.connectionCallBytesMin, this.#bytesMax - this.#bytes);
    const needed = connection.bytes + bytes;
    if (needed <= limit) return;
    const what = `the open calls of this connection need ${needed} bytes, the limit is ${limit}`;
    throw new OpError("DL_ERR_SYSTEM_BUSY", what);
  }

  /**
   * True if a finished answer of size `bytes` must be dropped, because the connection's unread answers already exceed
   * its share of the memory. That share is the memory that is still free, but at least `connectionCallBytesMin`.
   *
   * This method is more lenient than `check`, because dropping a finished answer is worse than refusing a call: it adds
   * the new answer to the unread answers only if the process is over its total limit.
   *
   * Only CallMemoryAccount may call this.
   */
  isFull(connection: Connection, bytes: number): boolean {
    const free = this.#bytesMax - this.#bytes;
    return connection.answers + (free < 0 ? bytes : 0) > Math.max(LIMITS.connectionCallBytesMin, free);
  }

  /**
   * A promise that resolves when the next query may run, or undefined if it may run now. Only CallMemoryAccount may use
   * this.
   */
  get nextTurn(): Promise<void> | undefined {
    return this.#nextTurn;
  }

  /**
   * Counts a query's answer against `TURN_BYTES`, and delays further queries once that is reached. Only
   * CallMemoryAccount may call this.
   */
  onLookup(bytes: number): void {
    this.#turnBytes += bytes;
    const soon = this.#soon;
    if (soon === undefined || this.#turnBytes < TURN_BYTES || this.#nextTurn !== undefined) return;
    this.#nextTurn = new Promise((resolve) => {
      soon(() => {
        this.#turnBytes = 0;
        this.#nextTurn = undefined;
        resolve();
      });
    });
  }

  #connectionOf(key: object): Connection {
    const known = this.#connections.get(key);
    if (known !== undefined) return known;
    const connection = { bytes: 0, answers: 0, refused: 0 };
    this.#connections.set(key, connection);
    return connection;
  }
}

/**
 * Tracks the memory that one gRPC call uses for its request and its answer, against the limits of `CallMemoryBudget`.
 */
export class CallMemoryAccount {
  readonly #memory: CallMemoryBudget;
  readonly #connection: Connection;
  #request = 0;
  #answer = 0;
  #isEnded = false;

  constructor(memory: CallMemoryBudget, connection: Connection) {
    this.#memory = memory;
    this.#connection = connection;
  }

  /** Starts the accounting for another call on the same connection, for example for a call within a stream. */
  sibling(): CallMemoryAccount {
    return new CallMemoryAccount(this.#memory, this.#connection);
  }

  get isEnded(): boolean {
    return this.#isEnded;
  }

  /** Counts received bytes of the request. Throws DL_ERR_SYSTEM_BUSY if the connection has no memory for them. */
  takeRequest(bytes: number): void {
    if (this.#isEnded) return;
    this.#memory.check(this.#connection, bytes);
    this.#request += bytes;
    this.#memory.add(this.#connection, bytes);
  }

  /**
   * Runs the query `find`, and counts the size of its answer immediately. If answers were counted only when they are
   * sent, several queries could all see the same memory as free, and together exceed the limit.
   *
   * Throws DL_ERR_SYSTEM_BUSY if there is no memory for the answer, and DL_ERR_CANCELED if the caller no longer waits.
   */
  async lookUp<T>(find: () => T | Promise<T>, sizeOf: (answer: T) => number = lengthOf): Promise<T> {
    // Check again after waiting: several queries may wait here, and the first to continue may use up the budget of the
    // new event loop iteration.
    while (this.#memory.nextTurn !== undefined) await this.#memory.nextTurn;
    this.beginLookUp();
    const found = find();
    const answer = found instanceof Promise ? await found : found;
    this.endLookUp(sizeOf(answer));
    return answer;
  }

  /**
   * A promise to await before the next query, or undefined if a query may run now. Callers with many queries use this
   * getter to perform the steps of `lookUp` themselves. For each query, await `nextTurn` repeatedly until it is
   * undefined. Then call `beginLookUp`, run the query, and call `endLookUp`.
   */
  get nextTurn(): Promise<void> | undefined {
    return this.#memory.nextTurn;
  }

  /** Call this before running a query. It throws the same errors as `lookUp` if the query must not run. */
  beginLookUp(): void {
    if (this.#isEnded) throw new OpError("DL_ERR_CANCELED", "the caller gave up, or its deadline has passed");
    const connection = this.#connection;
    if (connection.bytes > LIMITS.connectionCallBytesMin) this.#memory.check(connection, connection.refused);
  }

  /**
   * Call this after running a query, with the size of its answer. Throws DL_ERR_SYSTEM_BUSY if there is no memory for
   * it.
   */
  endLookUp(bytes: number): void {
    this.#memory.onLookup(bytes);
    this.admit(bytes);
  }

  /** Counts the answer of a query. Throws DL_ERR_SYSTEM_BUSY if there is no memory for it. */
  admit(bytes: number): void {
    const connection = this.#connection;
    connection.refused = bytes;
    if (bytes > 0) this.#memory.check(connection, bytes);
    connection.refused = 0;
    this.setAnswer(bytes);
  }

  /**
   * Counts the answer of a call that has run. Throws DL_ERR_SYSTEM_BUSY, outcome `unknown`, if the answer must be
   * dropped because the client does not read. An answer that `admit` has already counted is never dropped.
   */
  takeAnswer(bytes: number): void {
    if (this.#answer === 0 && bytes > SMALL_BYTES && this.#memory.isFull(this.#connection, bytes)) {
      const what = `an answer of ${bytes} bytes is dropped: this connection has ${this.#connection.answers} unread`;
      throw new OpError("DL_ERR_SYSTEM_BUSY", what, { outcome: "unknown" });
    }
    this.setAnswer(bytes);
  }

  /** Sets the size of the answer without a check. */
  setAnswer(bytes: number): void {
    if (this.#isEnded) return;
    this.#memory.add(this.#connection, bytes - this.#answer);
    this.#connection.answers += bytes - this.#answer;
    this.#answer = bytes;
  }

  end(): void {
    this.setAnswer(0);
    if (this.#isEnded) return;
    this.#isEnded = true;
    this.#memory.add(this.#connection, -this.#request);
  }
}

function lengthOf(answer: unknown): number {
  return isBytes(answer) || typeof answer === "string" ? answer.length : 0;
}
