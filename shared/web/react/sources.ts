/** What a store keeps of a watch, and of `follow`. */
import type { ObjectWatch } from "../../objects/definition.js";
import type { CursorRow, FollowOptions } from "../../objects/follow.js";
import type { Source } from "./stores.js";

export const NO_VALUE = Object.freeze({ value: undefined, error: undefined });
export const NO_ROWS = Object.freeze({ rows: Object.freeze([]), error: undefined });

type Start = Pick<FollowOptions<number | string>, "after" | "last">;

export function watchSource(open: () => ObjectWatch<unknown>): Source {
  let value: unknown;
  return {
    open,
    add(answer) {
      value = answer;
    },
    isOutdatedBy: () => false,
    snapshot: (error) => ({ value, error }),
  };
}

export function followSource(follow: (start: Start) => ObjectWatch<unknown>, start: Start): Source {
  const rows: CursorRow[] = [];
  return {
    open: () => follow(rows.length === 0 ? start : { after: rows.at(-1)?.cursor }),
    add: (row) => void rows.push(row as CursorRow),
    // With `after`, the page has earlier rows of its own, and must learn that they are outdated.
    isOutdatedBy: (error) => start.after === undefined && Object(error).code === "DL_ERR_OBJECT_REPLACED",
    snapshot: (error) => ({ rows: [...rows], error }),
  };
}
