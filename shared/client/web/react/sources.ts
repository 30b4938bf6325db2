/** The data that a store of the React hooks (stores.ts) keeps for a watch, and for `follow`. */
import { OpError } from "../../../errors.js";
import type { ObjectWatch } from "../../../objects/definition.js";
import type { CursorRow, FollowOptions } from "../../../objects/follow.js";
import { type FollowPositionEmitter, ON_FOLLOW_POSITION } from "../browser/internals.js";

/** What `useWatch` returns while it has nothing to show. */
export const EMPTY_WATCH_RESULT = Object.freeze({ value: undefined, error: undefined });
/** What `useFollow` returns while it has nothing to show. */
export const EMPTY_FOLLOW_RESULT = Object.freeze({ rows: Object.freeze([]), error: undefined });

/**
 * The part of a store that differs between a watch and `follow`. A source opens iterators ("loops") over the server's
 * replies, and remembers what those iterators have delivered.
 */
export interface HookDataSource {
  /** The result of a hook that has nothing to show. */
  readonly empty: object;
  /**
   * Opens an iterator that continues where the previous iterator ended. For `follow`, `onAccepted` is called when the
   * server has replied, even if the reply has no rows. A watch never calls `onAccepted`.
   */
  open(onAccepted: () => void): ObjectWatch<unknown>;
  add(value: unknown): void;
  /**
   * Called when an iterator has ended although the client is open, which means that its object was removed. Discards
   * the data, and returns the error that describes this.
   */
  discard?(): Error;
  /**
   * True if the error means that the data so far is outdated. The store then discards the data and starts over, without
   * reporting the error.
   */
  isOutdatedBy(error: unknown): boolean;
  /** The result of the hook, without its `error`. */
  content(): object;
}

type Start = Pick<FollowOptions<number | string>, "after" | "last">;

/** Returns the `HookDataSource` for `useWatch`, which keeps the newest answer. */
export function createWatchSource(open: () => ObjectWatch<unknown>): HookDataSource {
  let value: unknown;
  return {
    empty: EMPTY_WATCH_RESULT,
    open,
    add(answer) {
      value = answer;
    },
    isOutdatedBy: () => false,
    content: () => ({ value }),
  };
}

/** Returns the `HookDataSource` for `useFollow`, which keeps all rows so far and the position at which to resume. */
export function createFollowSource(
  follow: (options: FollowOptions<number | string>) => ObjectWatch<unknown>,
  start: Start,
): HookDataSource {
  const rows: CursorRow[] = [];
  // The position is tracked separately from the rows, because with the option `last` it is known before any row has
  // arrived.
  let position = start;
  return {
    empty: EMPTY_FOLLOW_RESULT,
    open(onAccepted) {
      const loop: ObjectWatch<unknown> & FollowPositionEmitter = follow({ ...position, untilRemoved: true });
      loop[ON_FOLLOW_POSITION] = (after) => {
        position = { after };
        onAccepted();
      };
      return loop;
    },
    add(row: CursorRow) {
      rows.push(row);
      position = { after: row.cursor };
    },
    discard() {
      rows.length = 0;
      return new OpError("DL_ERR_OBJECT_REPLACED", "the object was removed: follow it from its first row");
    },
    // If the object was removed, start over without reporting an error, but only if the application gave no `after`.
    // With `after`, the application keeps earlier rows itself, and must learn that they are outdated.
    isOutdatedBy: (error) => start.after === undefined && Object(error).code === "DL_ERR_OBJECT_REPLACED",
    content: () => ({ rows: [...rows] }),
  };
}
