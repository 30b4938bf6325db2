/** Type of the values of a watch, for hosts and clients. */
import type { Index } from "./ids.js";

/** An answer to a watched query. */
export interface WatchedValue<Value> {
  /** The answer to the query. */
  readonly value: Value;
  /** Log index: the value includes every command up to it. */
  readonly index: Index;
}

/** A watched query returns this very object to say that its answer is the last one, which it then need not keep. */
export const UNCHANGED: Uint8Array = new Uint8Array(0);
