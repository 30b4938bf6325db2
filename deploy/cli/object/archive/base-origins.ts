/**
 * Finds the bases of an archive that belong to an earlier keyspace with the same name. That keyspace was deleted, replaced
 * by a restored one, or lost with its deployment, so these bases may be its last copy. The cursors tell the keyspaces
 * apart: each one names the change log and the shard that it was read from.
 */
import { closeSync, openSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { decodeFeedPosition, type FeedPosition } from "../../../../nodehost/backups.js";
import { decodeFeedCursor } from "../../../../shared/client/objects/feed-cursor.js";
import { isOpError } from "../../../../shared/errors.js";
import { readFileLines } from "./file-lines.js";
import { ARCHIVE_FILE_PATTERN, isChangeLine } from "./format.js";
import { undefinedIfMissing } from "./reader.js";

const CURSOR = /^{"cursor":"([\w-]+)"/;

/** Remembers from which shard each base of an archive was read. */
export class BaseOrigins {
  readonly #directory: string;
  /** The last position in the keyspace's first shard, for each base that has ended. Undefined if it is unreadable. */
  #ended = new Map<string, FeedPosition | undefined>();

  constructor(directory: string) {
    this.#directory = directory;
  }

  /**
   * Returns how many of these bases, counted from the oldest, are from before the newest base's keyspace. `cursor` is
   * the last cursor of the newest base, if the caller knows it.
   */
  countEarlier(bases: readonly string[], cursor: string | undefined): number {
    const known = this.#ended;
    const read = (base: string) => (known.has(base) ? known.get(base) : this.#lastPosition(base));
    this.#ended = new Map(bases.slice(0, -1).map((base) => [base, read(base)]));
    let later = cursor === undefined ? this.#lastPosition(bases.at(-1) ?? "") : firstShardOf(cursor);
    for (const [at, position] of [...[...this.#ended.values()].entries()].reverse()) {
      if (position !== undefined && later !== undefined && !continues(later, position)) return at + 1;
      later = position ?? later;
    }
    return 0;
  }

  #lastPosition(base: string): FeedPosition | undefined {
    const names = undefinedIfMissing(() => readdirSync(join(this.#directory, base))) ?? [];
    for (const name of names
      .filter((one) => ARCHIVE_FILE_PATTERN.test(one))
      .sort()
      .reverse()) {
      const position = firstShardOf(lastCursorIn(join(this.#directory, base, name)));
      if (position !== undefined) return position;
    }
    return undefined;
  }
}

/** A restored keyspace has the change log of its original, but other shards. The child of a split has fewer slots. */
function continues(later: FeedPosition, earlier: FeedPosition): boolean {
  return later.logId === earlier.logId && (later.shardId === earlier.shardId || later.slots < earlier.slots);
}

function lastCursorIn(path: string): string {
  const file = openSync(path, "r");
  try {
    let cursor = "";
    for (const line of readFileLines(file)) {
      if (!isChangeLine(line)) cursor = CURSOR.exec(line.toString())?.[1] ?? cursor;
    }
    return cursor;
  } finally {
    closeSync(file);
  }
}

/** Returns undefined for a damaged cursor, which its own checksum reveals. */
function firstShardOf(cursor: string): FeedPosition | undefined {
  try {
    const position = decodeFeedCursor(cursor, undefined).get(0);
    return position && decodeFeedPosition(position);
  } catch (error) {
    if (isOpError(error)) return undefined;
    throw error;
  }
}
