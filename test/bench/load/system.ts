/** Interface of a measured Node system, for the load (load.ts) and the parent's commands (serve.ts). */
import type { Counters, Plan, StateReport, Times, Window } from "../plan.js";
import type { Counts } from "./meter.js";

/** Result of an operation; overload makes the host (`busy`) or the client (`heldBack`) refuse it, without effect. */
export type Ended = "done" | "busy" | "heldBack" | "failed";

export interface System<Outcome> {
  /** Groups that this process leads at the moment. */
  led(): number[];
  /** Returns the system's own promise, so that the load adds none. */
  put(groupId: number, payload: Uint8Array): Promise<Outcome>;
  putBatch(groupId: number, payloads: readonly Uint8Array[]): Promise<Outcome>;
  ended(outcome: Outcome): Ended;
  /** A linearizable read. */
  read(groupId: number): Promise<Ended>;
  /** Runs closed loops of clients without promises until `stopped`; calls `done` for each command. */
  drive?(groupId: number, clients: CallbackClients): void;
  /** Runs the load (load.ts) outside the system's thread; undefined if the clients run in that thread. */
  runApart?(window: Window, seed: number, edge: (begins: boolean) => void): Promise<Counts> | undefined;
  /** Index of the process that leads a group, if known here. */
  leader?(groupId: number): number | undefined;
  /** Only in processes started with `BENCH_TRACE`; see ours/trace.ts. */
  trace?(commands: number): Promise<Times>;
  flushed?(): Times;
  /** The terms of all groups, always in the same order. */
  terms?(): readonly number[];
  counters(): Counters;
  state(): StateReport | Promise<StateReport>;
  close(): Promise<void>;
}

/** The closed loops of one group, with a callback for each command. */
export interface CallbackClients {
  readonly count: number;
  readonly payloads: readonly Uint8Array[];
  readonly stopped: () => boolean;
  readonly done: (client: number) => void;
}

/** Creates the system once the addresses of all processes are known. */
export interface SystemFactory<Outcome> {
  readonly address: string;
  /** `again`: the process was killed and restarts on the same directory; it does not wait for the planned leaders. */
  start(index: number, members: readonly string[], plan: Plan, again: boolean): Promise<System<Outcome>>;
}
