/** Types for the implementation of commands. */

import type { Access } from "../../../shared/access/index.js";
import type { MasterClient } from "../../../shared/client/index.js";
import type { Output } from "./output.js";

/** The context of one invocation of a CLI command: its output, global options and clients. */
export interface CliContext {
  readonly output: Output;
  readonly configPath: string | undefined;
  readonly timeoutMs: number;
  /** A client for the masters. Its calls have the timeout `timeoutMs`, and it is closed after the command. */
  readonly admin: MasterClient;
  /** Credentials for clients of hosts. */
  readonly access: Access;
  /**
   * Closes the client in `admin`. The next use of `admin` reads the credentials and the masters' addresses again, and
   * creates a new client.
   */
  disconnect?(): void;
}
