/**
 * The position of a reader of the change feed in one shard. Clients keep these bytes in their cursors, and only hosts
 * read them. They consist of a `StoredPosition`. From feature level 11 on, `FeedFormats` may follow.
 */

import { MalformedError } from "../../../shared/codec/bytes.js";
import { OpError } from "../../../shared/errors.js";
import { invalidArgument } from "../../../shared/input/arguments.js";
import { ValueReader, ValueWriter } from "../../../shared/objects/value.js";
import { bool, type Infer, list, orUndefined, record, text, varint } from "../state/formats/codecs.js";
import type { ChangeLog } from "../state/stores/change-log.js";

/**
 * The last object that the initial listing has delivered. A change feed that starts without a cursor begins with this
 * listing of all existing objects.
 */
export interface InitialListingPosition {
  readonly type: string;
  readonly key: string;
  /**
   * Where to continue if the object was delivered only in part: the name of a collection, or "" for the object's
   * timers.
   */
  readonly part?: string | undefined;
  readonly afterKey?: string | undefined;
}

/** The format in which a reader has got the objects of one type (feed-formats.ts). */
const FeedFormat = record({
  type: text,
  checksum: varint,
  /** True if the listing that is in progress includes the type. */
  isListed: bool,
});
export type FeedFormat = Infer<typeof FeedFormat>;
const FeedFormats = list(FeedFormat);

/** The fields that every encoded position has. `ahead` is `seen - offset`. */
const StoredPosition = record({
  logId: varint,
  shardId: varint,
  lineage: varint,
  slots: varint,
  offset: varint,
  ahead: varint,
  checksum: varint,
  afterKey: orUndefined(text),
  listing: orUndefined<InitialListingPosition>(
    record({ type: text, key: text, part: orUndefined(text), afterKey: orUndefined(text) }),
  ),
});

/**
 * How far a reader of the change feed has got, in the change log and in the initial listing of all existing objects.
 */
export interface FeedProgress {
  /** Offset of the next item. */
  readonly offset: number;
  /** The key of the last delivered row or timer, if the item at `offset` was delivered only in part. */
  readonly afterKey: string | undefined;
  /** Undefined once the listing is complete. */
  readonly listing: InitialListingPosition | undefined;
  /** Undefined for an archive, and in a position from version 0.10. A listing then includes all types. */
  readonly formats?: readonly FeedFormat[] | undefined;
}

/** The shard that serves a page of the change feed. `slots` is the number of its hash slots. */
export interface FeedSourceShard {
  readonly shardId: number;
  readonly lineage: number;
  readonly slots: number;
}

/** A reader's decoded position in one shard's change feed, with the fields that `checkFeedPosition` verifies. */
export interface FeedPosition extends FeedProgress, FeedSourceShard {
  readonly logId: number;
  /**
   * The offset of the log's end when the page was read. Pages carry current values, so the reader may have seen changes
   * up to `seen`, even if it has read only up to `offset`.
   */
  readonly seen: number;
  /** The log's checksum at `seen`. */
  readonly checksum: number;
}

type Log = Pick<ChangeLog, "id" | "start" | "end" | "sinceMs" | "checksum" | "checksumAt">;

/** Encodes a reader's position in a shard's change feed, as the bytes that its client keeps in the cursor. */
export function encodeFeedPosition(
  log: Log,
  source: FeedSourceShard,
  { offset, afterKey, listing, formats }: FeedProgress,
): Uint8Array {
  const ofLog = { logId: log.id, ahead: log.end - offset, checksum: log.checksum };
  const w = StoredPosition.write(new ValueWriter(), { ...source, ...ofLog, offset, afterKey, listing });
  if (formats !== undefined)
    FeedFormats.write(w, listing === undefined ? formats.map((format) => ({ ...format, isListed: false })) : formats);
  return w.finish();
}

/** Decodes a reader's position in the change log. Throws DL_ERR_INVALID_ARGUMENT. */
export function decodeFeedPosition(bytes: Uint8Array): FeedPosition {
  const r = new ValueReader(bytes);
  try {
    const { ahead, ...position } = StoredPosition.read(r);
    const formats = r.isAtEnd ? undefined : FeedFormats.read(r);
    r.end();
    return { ...position, seen: position.offset + ahead, ...(formats && { formats }) };
  } catch (error) {
    throw error instanceof MalformedError ? invalidArgument("the position in the change log cannot be read") : error;
  }
}

/**
 * Throws DL_ERR_CURSOR_EXPIRED if the log no longer has everything that the reader still needs, or if the reader has
 * seen changes that the shard does not have.
 */
export function checkFeedPosition(
  position: FeedPosition,
  log: Log,
  { shardId, lineage, slots }: FeedSourceShard,
): void {
  const gap = (reason: string): OpError => new OpError("DL_ERR_CURSOR_EXPIRED", reason);
  if (position.logId !== log.id) throw gap("it belongs to another keyspace, or the change log was turned off since");
  const restored = `shard ${shardId} was restored or recovered since, or is a copy`;
  // A position from another shard is valid only if this shard is a child from a split of that shard. A child covers
  // fewer hash slots than its parent, and starts at lineage 0.
  const continues =
    position.shardId === shardId ? lineage === position.lineage : lineage === 0 && slots < position.slots;
  if (!continues) throw gap(restored);
  if (position.offset < log.start) {
    throw gap(
      `it is older than the change log of shard ${shardId}, which begins at ${new Date(log.sinceMs).toISOString()}`,
    );
  }
  // Compare the checksum too, because a lineage can repeat: a backup may be restored twice, or a data directory be
  // replaced with an older copy.
  if (log.checksumAt(position.seen) !== position.checksum) throw gap(restored);
}
