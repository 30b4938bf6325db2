/**
 * Keeps the limits that the masters have sent in the file `limits`, so that a host enforces them after a restart, even
 * if no master answers. The file holds the message `HostLimits`.
 *
 * Invariant: reports carry the digest of what is stored, not of what is enforced. So the masters repeat the limits until
 * a write of the file succeeds.
 */
import { digestOfLimits } from "../../shared/codec/limit-shares.js";
import { createOncePerMinuteLogLimiter } from "../../shared/env/log-rate-limiter.js";
import { errorText } from "../../shared/errors.js";
import type { ShardId, TimeMs } from "../../shared/types/ids.js";
import type { AssignedLimits } from "../../shared/types/shard-limits.js";
import { decodeHostLimits, encodeHostLimits } from "../../shared/wire/index.js";
import { type MessageFilePlace, readMessageFile, writeMessageFile } from "./message-file.js";

const FILE = "limits";

/** The dependencies of a `LimitStore`. */
export interface LimitStoreOptions extends MessageFilePlace {
  /** Receives all limits whenever they change. */
  readonly enforce: (rows: readonly AssignedLimits[]) => void;
}

/** Receives the limits of this host's shards from the masters, passes them on to be enforced, and stores them. */
export class LimitStore {
  readonly #options: LimitStoreOptions;
  readonly #mayLog: (kind: string) => boolean;
  #rows = new Map<ShardId, AssignedLimits>();
  /** When a request has brought the limits of a shard. */
  readonly #addedMs = new Map<ShardId, TimeMs>();
  #storedDigest = 0;
  #storing: Promise<void> = Promise.resolve();
  #isClosed = false;

  constructor(options: LimitStoreOptions) {
    this.#options = options;
    this.#mayLog = createOncePerMinuteLogLimiter(options.env.now);
  }

  /** The digest for reports. If enforced and stored limits differ, it matches neither, so the masters send theirs. */
  get digest(): number {
    const enforced = digestOfLimits(this.#rows.values());
    return enforced === this.#storedDigest ? enforced : (enforced + this.#storedDigest + 1) >>> 0;
  }

  /** Reads the stored limits. Throws DL_ERR_LOGDB_CORRUPT if the file is damaged. */
  async open(): Promise<void> {
    const message = await readMessageFile(this.#options, FILE);
    if (message === undefined) return;
    const rows = decodeHostLimits(message);
    this.#rows = new Map(rows.map((row) => [row.shardId, row]));
    this.#storedDigest = digestOfLimits(rows);
    this.#options.enforce(rows);
  }

  /**
   * Replaces all limits by those in the reply to a report that was sent at `askedMs`. Limits that a request has brought
   * since then stay, because the reply may be older than the request. Never rejects.
   */
  replace(rows: readonly AssignedLimits[], askedMs: TimeMs): Promise<void> {
    for (const [shardId, addedMs] of this.#addedMs) if (addedMs < askedMs) this.#addedMs.delete(shardId);
    const kept = [...this.#addedMs.keys()].flatMap((shardId) => this.#rows.get(shardId) ?? []);
    this.#rows = new Map([...kept, ...rows].map((row) => [row.shardId, row]));
    return this.#onChanged();
  }

  /** Adds the limits of shards that a request is about to start. Never rejects, because a repair must not fail here. */
  add(rows: readonly AssignedLimits[]): Promise<void> {
    for (const row of rows) {
      this.#rows.set(row.shardId, row);
      this.#addedMs.set(row.shardId, this.#options.env.now());
    }
    return this.#onChanged();
  }

  /** Resolves when nothing writes to the directory any more. */
  close(): Promise<void> {
    this.#isClosed = true;
    return this.#storing;
  }

  #onChanged(): Promise<void> {
    this.#options.enforce([...this.#rows.values()]);
    if (!this.#isClosed) this.#storing = this.#storing.then(() => this.#store());
    return this.#storing;
  }

  async #store(): Promise<void> {
    const { env } = this.#options;
    const rows = [...this.#rows.values()];
    const digest = digestOfLimits(rows);
    if (digest === this.#storedDigest) return;
    try {
      await writeMessageFile(this.#options, FILE, encodeHostLimits(rows));
      this.#storedDigest = digest;
    } catch (error) {
      if (this.#mayLog("store")) env.logger.warn({ error: errorText(error) }, "the limits of shards are not stored");
    }
  }
}
