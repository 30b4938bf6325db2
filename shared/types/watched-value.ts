/** Type of the values of a watch, for hosts and clients. */
import type { Index } from "./ids.js";

/** An answer to a watched query. */
export interface WatchedValue<Value> {
  /** The answer to the query. */
  readonly value: Value;
  /** The log index up to which the value includes every command. */
  readonly index: Index;
}

/**
 * A watched query returns this exact object to signal that its answer has not changed. The query then need not keep its
 * previous answer in order to return it again.
 */
export const WATCH_ANSWER_UNCHANGED: Uint8Array = new Uint8Array(0);

/**
 * Lets a watch sleep through the changes that cannot affect its answer. It is called right after each query. If it can
 * tell which change matters next, it calls `wake` while that change is applied, and returns a function that cancels
 * this. If it returns undefined, the query runs again after any change.
 */
export type WatchTrigger = (wake: () => void) => (() => void) | undefined;
