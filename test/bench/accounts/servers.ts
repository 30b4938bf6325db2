/** What the benchmark needs of the servers of a system. */
import type { Access, Operation } from "./plan.js";

export interface Servers {
  /** Shown after the name of a peer. */
  readonly version?: string;
  readonly access: Access;
  /** All server processes; their children count too. */
  readonly pids: readonly number[];
  /** Creates what the operation needs. False if the system does not have it. */
  offer(operation: Operation): boolean | Promise<boolean>;
  /** Kills a server that leads. Absent if no other one would take over. */
  readonly killLeader?: () => Promise<void>;
}

/** Registers what must be undone when the benchmark ends, also if a start fails halfway. */
export type Defer = (undo: () => unknown) => void;

export interface System {
  readonly name: string;
  /** Starts three servers with their data below `directory`. A text says why the system cannot run here. */
  start(directory: string, defer: Defer): Promise<Servers | string>;
}
