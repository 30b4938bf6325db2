/** What the benchmark of returns needs of a system with three servers. */
import type { LargeStore } from "../steady/large-stores.js";

export const SHARDS = 4;

export interface Server {
  /** Resolves when the process has exited. */
  stop(signal: "SIGKILL" | "SIGTERM"): Promise<unknown>;
  /** Starts the process again. Resolves when it reports that it is ready. */
  start(): Promise<void>;
  /** True if each of its replicas has all writes that were acknowledged before the call. */
  hasCaughtUp(): Promise<boolean>;
  /** The bytes that it has read from its peers since its start. */
  receivedBytes(): Promise<number>;
}

export interface Subject {
  readonly store: LargeStore;
  readonly servers: readonly Server[];
}
