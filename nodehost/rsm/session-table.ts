/**
 * The client sessions of one shard, which ensure that a retried proposal is applied only once. A client numbers its
 * proposals, and all retries of a proposal have the same number, its "series". The session table is part of the
 * replicated state, so it may depend only on the log entries and their order. The same holds for the order in which the
 * sessions were last used, which decides which sessions are evicted. Every snapshot contains the table.
 *
 * Invariants:
 * - A series of a session is applied at most once while the session exists, and never after the client acknowledged it.
 * - The number of sessions, the number of results per session, and the total size of all results are bounded.
 * - No method throws because of what an entry contains.
 *
 * A new session treats all series up to the log index of its registration as acknowledged. For example, a session that
 * is registered at index 100 numbers its proposals 101, 102, and so on. Each proposal raises the series by one and
 * takes a log entry, so a series never exceeds the log's index.
 *
 * This makes a late duplicate of a registration harmless. Suppose that the session above is evicted, and the duplicate
 * opens it again at index 500. All series that the client has used are at most 500, so the new session refuses them as
 * stale, and nothing is applied twice.
 *
 * The exceptions are the series that a client has in flight (at most `resultsMax`), and those that it has given up
 * before they reached the log. A client uses the series of a rejected proposal again.
 *
 * After a crash, an on-disk state machine does not reapply the entries that it already contains, so their results are
 * lost. For these state machines, only the set of applied series is replicated state. Results affect neither the hash
 * nor evictions, and when they exceed the byte limit, the oldest results are dropped.
 */

import { assert } from "../../shared/assert.js";
import { ByteReader, ByteWriter, copyBytes, MalformedError } from "../../shared/codec/bytes.js";
import { LazyMap } from "../../shared/collections/lazy-map.js";
import { LIMITS } from "../../shared/limits.js";
import type { EntrySession } from "../../shared/raft/block.js";
import type { Index } from "../../shared/types/ids.js";
import {
  isClientId,
  SERIES_ID_CLOSE_SESSION,
  SERIES_ID_MAX,
  SERIES_ID_OPEN_SESSION,
  type SessionErrorCode,
} from "../../shared/types/session.js";
import { hash64 } from "./hash.js";
import type { Result } from "./state-machine.js";

/**
 * What happens to an entry of a session: the state machine applies it, its result is known already, or it is refused.
 */
export type SessionEntryVerdict =
  | { readonly kind: "apply" }
  | { readonly kind: "answered"; readonly result: Result }
  | { readonly kind: "refused"; readonly code: SessionErrorCode };

/** A read-only view of one session. */
export interface SessionView {
  readonly clientId: string;
  readonly registeredAt: Index;
  readonly respondedTo: number;
  /**
   * The stored results, in the order in which they were applied. The key is the series id: the number that the client
   * has given to a proposal and all its retries. A value is undefined if the entry was applied, but its result is lost.
   */
  readonly results: ReadonlyMap<number, Result | undefined>;
}

/** The bounds of a shard's session table: sessions, results per session, and bytes of all results. */
export interface SessionLimits {
  readonly sessionsMax: number;
  readonly resultsMax: number;
  readonly bytesMax: number;
  /**
   * Set for on-disk state machines. They lose results in a crash, so their replicas may store different results, and
   * the results must affect neither the hash nor the eviction of sessions. Default false.
   */
  readonly resultsMayBeLost: boolean;
}

/**
 * Measures how long each session has been unused. Ages are local to a replica: no entry, snapshot or hash depends on
 * them.
 */
export interface SessionIdleTracker {
  readonly size: number;
  /**
   * Adds one period to the age of every session. A timer in background/session-expiry.ts calls it, and a period is that
   * timer's interval. A session's age returns to 0 when the session is used or a snapshot is restored.
   */
  age(): void;
  /** Client ids of at most `countMax` sessions that are older than `periods`, the oldest first. */
  olderThan(periods: number, countMax: number): string[];
}

interface Session extends SessionView {
  /** The period of the last use; see SessionIdleTracker. */
  usedIn: number;
  respondedTo: number;
  readonly results: Map<number, Result | undefined>;
}

const APPLY: SessionEntryVerdict = { kind: "apply" };
const FLAG_NEGATIVE = 1;
const FLAG_DATA = 2;
const FLAG_LOST = 4;
/**
 * When results exceed the byte limit, results are dropped until they fill only this share of the limit, so that
 * dropping is rarely needed.
 */
const KEPT_SHARE = 0.75;
/** Encoded size of a session without results. */
const SESSION_BYTES = 28;
const NO_DATA = new Uint8Array(0);
/** Shared by all tables with default limits, to save memory. */
const DEFAULT_LIMITS: SessionLimits = {
  sessionsMax: LIMITS.sessionsPerShardMax,
  resultsMax: LIMITS.sessionResultsMax,
  bytesMax: LIMITS.sessionResultBytesMax,
  resultsMayBeLost: false,
};

/** The client sessions of one shard, which ensure that a retried proposal is applied only once. */
export class SessionTable implements SessionIdleTracker {
  readonly #limits: SessionLimits;
  /** In order of last use, least recently used first. */
  #sessions = new LazyMap<string, Session>();
  /** Total size of the stored result data. */
  #bytes = 0;
  #period = 0;

  constructor(limits: Partial<SessionLimits> = DEFAULT_LIMITS) {
    this.#limits = limits === DEFAULT_LIMITS ? DEFAULT_LIMITS : { ...DEFAULT_LIMITS, ...limits };
  }

  get size(): number {
    return this.#sessions.size;
  }

  /** In order of last use, least recently used first. */
  list(): IterableIterator<SessionView> {
    return this.#sessions.values();
  }

  age(): void {
    this.#period += 1;
  }

  olderThan(periods: number, countMax: number): string[] {
    const old: string[] = [];
    for (const { clientId, usedIn } of this.#sessions.values()) {
      if (this.#period - usedIn <= periods || old.length === countMax) break;
      old.push(clientId);
    }
    return old;
  }

  /**
   * Decides whether the entry at `index` is applied, answered with a known result, or refused. After the verdict
   * "apply", pass the state machine's result to `record`.
   */
  begin(entry: EntrySession, index: Index): SessionEntryVerdict {
    const { clientId, seriesId, respondedTo } = entry;
    if (seriesId === SERIES_ID_OPEN_SESSION) return this.#register(clientId, index);
    const session = this.#sessions.get(clientId);
    if (session === undefined) return refused("DL_ERR_SESSION_NOT_FOUND");
    if (seriesId === SERIES_ID_CLOSE_SESSION) {
      this.#remove(session);
      return answered({ value: session.registeredAt });
    }
    this.#touch(session);
    this.#respond(session, respondedTo);
    if (seriesId <= session.respondedTo) return refused("DL_ERR_SESSION_STALE");
    return (session.results.has(seriesId) && this.knownVerdict(entry)) || APPLY;
  }

  /** The verdict for a retry of an applied proposal. Undefined for any other entry. Changes nothing. */
  knownVerdict({ clientId, seriesId }: EntrySession): SessionEntryVerdict | undefined {
    const results = this.#sessions.get(clientId)?.results;
    if (results?.has(seriesId) !== true) return undefined;
    const known = results.get(seriesId);
    return known === undefined ? refused("DL_ERR_SESSION_RESULT_LOST") : answered(copyOf(known));
  }

  /** True if `begin` would return "apply" now. Changes nothing. */
  wouldApply({ clientId, seriesId, respondedTo }: EntrySession): boolean {
    const session = seriesId > SERIES_ID_MAX ? undefined : this.#sessions.get(clientId);
    if (session === undefined) return false;
    return seriesId > Math.max(session.respondedTo, respondedTo) && !session.results.has(seriesId);
  }

  /**
   * Stores a copy of the result of an entry for which `begin` returned "apply". `result` is undefined if the state
   * machine already contained the entry when it was opened, so that the result is unknown.
   */
  record(entry: EntrySession, result: Result | undefined): void {
    const session = this.#sessions.get(entry.clientId);
    if (session === undefined) return;
    // `restore` would refuse a snapshot with a confirmed result, and a second result means a second effect.
    const isNew = entry.seriesId > session.respondedTo && !session.results.has(entry.seriesId);
    assert(isNew, "a session records one result for a proposal, before the client confirms it");
    session.results.set(entry.seriesId, result === undefined ? undefined : copyOf(result));
    this.#bytes += result?.data?.length ?? 0;
    // A client that never acknowledges results must not use unbounded memory, so treat its oldest result as
    // acknowledged.
    if (session.results.size > this.#limits.resultsMax) this.#respond(session, Math.min(...session.results.keys()));
    this.#evict();
  }

  /**
   * Encodes the whole table, least recently used session first (docs/internals/formats.md). The result is empty if
   * there are no sessions.
   */
  encode(): Uint8Array {
    return this.#encode(true);
  }

  #encode(withResults: boolean): Uint8Array {
    if (this.#sessions.size === 0) return NO_DATA;
    const w = new ByteWriter(4 + this.#sessions.size * (SESSION_BYTES + 24) + this.#bytes);
    w.u32(this.#sessions.size);
    for (const { clientId, registeredAt, respondedTo, results } of this.#sessions.values()) {
      w.bytes(hexBytes(clientId)).u64(registeredAt).u64(respondedTo).u32(results.size);
      for (const [series, result] of results) writeResult(w.u64(series), withResults ? result : undefined);
    }
    return w.finish();
  }

  /** Replaces the whole table by an encoded one. On MalformedError the table stays unchanged. */
  restore(encoded: Uint8Array): void {
    const sessions = new LazyMap<string, Session>();
    if (encoded.length > 0) {
      const r = new ByteReader(encoded);
      const count = r.u32();
      if (count === 0 || count * SESSION_BYTES > r.remaining)
        throw new MalformedError(`invalid session count ${count} in a snapshot`);
      for (let i = 0; i < count; i++) {
        const session = readSession(r, this.#limits.resultsMayBeLost);
        if (sessions.has(session.clientId)) throw new MalformedError(`session ${session.clientId} is there twice`);
        sessions.set(session.clientId, session);
      }
      r.end();
    }
    this.#sessions = sessions;
    this.#period = 0;
    this.#bytes = 0;
    for (const session of sessions.values()) this.#bytes += dataBytes(session);
  }

  /**
   * The hash is equal on two replicas exactly when their replicated tables are equal, including the order of last use.
   */
  hash(): string {
    return hash64(this.#encode(!this.#limits.resultsMayBeLost));
  }

  /**
   * Opens a session for a client, and answers with the log index at which the session was registered. If the session
   * exists already, the answer is its original index, and the entry only counts as a use of the session.
   */
  #register(clientId: string, index: Index): SessionEntryVerdict {
    if (!isClientId(clientId)) return refused("DL_ERR_INVALID_SESSION");
    let session = this.#sessions.get(clientId);
    if (session === undefined) {
      session = { clientId, registeredAt: index, respondedTo: index, results: new Map(), usedIn: this.#period };
      this.#sessions.set(clientId, session);
      this.#evict();
    } else {
      this.#touch(session);
    }
    return answered({ value: session.registeredAt });
  }

  #touch(session: Session): void {
    session.usedIn = this.#period;
    this.#sessions.delete(session.clientId);
    this.#sessions.set(session.clientId, session);
  }

  /** Drops the results of the proposals numbered up to `series`, because the client has received those results. */
  #respond(session: Session, series: number): void {
    if (series <= session.respondedTo) return;
    session.respondedTo = series;
    for (const [known, result] of session.results) {
      if (known > series) continue;
      this.#bytes -= result?.data?.length ?? 0;
      session.results.delete(known);
    }
  }

  #evict(): void {
    const { sessionsMax, bytesMax, resultsMayBeLost } = this.#limits;
    if (resultsMayBeLost && this.#bytes > bytesMax) this.#forget(bytesMax * KEPT_SHARE);
    for (const session of this.#sessions.values()) {
      if (this.#sessions.size <= sessionsMax && this.#bytes <= bytesMax) break;
      this.#remove(session);
    }
  }

  /** Drops results, those of the least recently used sessions first, until at most `bytesMax` bytes are stored. */
  #forget(bytesMax: number): void {
    for (const { results } of this.#sessions.values()) {
      for (const [series, result] of results) {
        if (this.#bytes <= bytesMax) return;
        if (result?.data === undefined) continue;
        this.#bytes -= result.data.length;
        results.set(series, undefined);
      }
    }
  }

  #remove(session: Session): void {
    this.#sessions.delete(session.clientId);
    this.#bytes -= dataBytes(session);
  }
}

function answered(result: Result): SessionEntryVerdict {
  return { kind: "answered", result };
}

function refused(code: SessionErrorCode): SessionEntryVerdict {
  return { kind: "refused", code };
}

/** Copies the data: the state machine may reuse its buffer, and callers may write into the buffers that they get. */
function copyOf({ value, data }: Result): Result {
  return data === undefined ? { value } : { value, data: copyBytes(data) };
}

function dataBytes(session: SessionView): number {
  let bytes = 0;
  for (const result of session.results.values()) bytes += result?.data?.length ?? 0;
  return bytes;
}

function readSession(r: ByteReader, mayBeLost: boolean): Session {
  const clientId = hexText(r.bytes(8));
  if (!isClientId(clientId)) throw new MalformedError("a session without client id");
  const session: Session = { clientId, registeredAt: r.u64(), respondedTo: r.u64(), results: new Map(), usedIn: 0 };
  const count = r.u32();
  for (let i = 0; i < count; i++) {
    const series = r.u64();
    if (series <= session.respondedTo || session.results.has(series)) {
      throw new MalformedError(
        `session ${clientId}: the result of series ${series} is duplicated or already confirmed`,
      );
    }
    const result = readResult(r);
    if (result === undefined && !mayBeLost) throw new MalformedError(`session ${clientId}: a result is lost`);
    session.results.set(series, result);
  }
  return session;
}

function writeResult(w: ByteWriter, result: Result | undefined): void {
  if (result === undefined) {
    w.u8(FLAG_LOST).u64(0);
    return;
  }
  const { value, data } = result;
  w.u8((value < 0 ? FLAG_NEGATIVE : 0) | (data === undefined ? 0 : FLAG_DATA));
  w.u64(Math.abs(value));
  if (data !== undefined) w.blob(data);
}

function readResult(r: ByteReader): Result | undefined {
  const flags = r.u8();
  if (flags > FLAG_LOST) throw new MalformedError(`a session's result has invalid flags ${flags}`);
  const size = r.u64();
  if (flags === FLAG_LOST) return undefined;
  const value = flags & FLAG_NEGATIVE ? -size : size;
  return flags & FLAG_DATA ? { value, data: copyBytes(r.blob()) } : { value };
}

function hexBytes(hex: string): Uint8Array {
  return Uint8Array.from({ length: 8 }, (_, i) => Number.parseInt(hex.slice(2 * i, 2 * i + 2), 16));
}

function hexText(bytes: Uint8Array): string {
  let text = "";
  for (const byte of bytes) text += byte.toString(16).padStart(2, "0");
  return text;
}
