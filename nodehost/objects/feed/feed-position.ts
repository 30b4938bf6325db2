/**
 * The position of a reader of the change feed in one shard. Clients keep these bytes in their cursors, and only hosts
 * read them. The encoding has these fields of `FeedPosition`, in this order:
 *
 *   varints          `logId`, `shardId`, `lineage`, `slots`, `offset`, `seen - offset`, `checksum`
 *   optional string  `afterKey`
 *   u8               1 if the initial listing is not complete, otherwise 0
 *
 * After a 1 come the fields of `listing`: the strings `type` and `key`, and the optional strings `part` and `afterKey`.
 * An optional string is a u8 1 followed by the string, or a u8 0 if it is absent.
 *
 * From feature level 11 on, `formats` may follow: a varint count, each a string, a varint and a u8.
 */
import { MalformedError } from "../../../shared/codec/bytes.js";
import { OpError } from "../../../shared/errors.js";
import { invalidArgument } from "../../../shared/input/arguments.js";
import { ValueReader, ValueWriter } from "../../../shared/objects/value.js";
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
export interface FeedFormat {
  readonly type: string;
  readonly checksum: number;
  /** True if the listing that is in progress includes the type. */
  readonly isListed: boolean;
}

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
  const w = new ValueWriter().varint(log.id).varint(source.shardId).varint(source.lineage).varint(source.slots);
  w.varint(offset).varint(log.end - offset);
  writeKey(w.varint(log.checksum), afterKey).u8(Number(listing !== undefined));
  if (listing !== undefined) writeKey(writeKey(w.text(listing.type).text(listing.key), listing.part), listing.afterKey);
  if (formats !== undefined) w.varint(formats.length);
  for (const { type, checksum, isListed } of formats ?? [])
    w.text(type)
      .varint(checksum)
      .u8(Number(isListed && listing !== undefined));
  return w.finish();
}

/** Decodes a reader's position in the change log. Throws DL_ERR_INVALID_ARGUMENT. */
export function decodeFeedPosition(bytes: Uint8Array): FeedPosition {
  const r = new ValueReader(bytes);
  try {
    const [logId, shardId, lineage, slots, offset] = [r.varint(), r.varint(), r.varint(), r.varint(), r.varint()];
    const [seen, checksum, afterKey] = [offset + r.varint(), r.varint(), readKey(r)];
    const listing =
      r.u8() === 1 ? { type: r.text(), key: r.text(), part: readKey(r), afterKey: readKey(r) } : undefined;
    const formats = r.isAtEnd
      ? undefined
      : r.items(() => ({ type: r.text(), checksum: r.varint(), isListed: r.u8() === 1 }));
    r.end();
    return { logId, shardId, lineage, slots, offset, seen, checksum, afterKey, listing, ...(formats && { formats }) };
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

function writeKey(w: ValueWriter, key: string | undefined): ValueWriter {
  return key === undefined ? w.u8(0) : w.u8(1).text(key);
}

function readKey(r: ValueReader): string | undefined {
  return r.u8() === 1 ? r.text() : undefined;
}
