/** Types for the implementation of commands. */
import type { AdminClient } from "./admin-client.js";
import type { Output } from "./output.js";

export interface Call {
  readonly output: Output;
  readonly configPath: string | undefined;
  readonly timeoutMs: number;
  /** A client for the masters. It is closed after the command. */
  readonly admin: AdminClient;
}

/** The result is the exit code if it is a number. */
export type Action = (call: Call) => unknown;

export type Run = (action: Action) => () => Promise<void>;
