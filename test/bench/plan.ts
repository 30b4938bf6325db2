/**
 * The protocol between the benchmark and the processes that it measures: one JSON object per line, commands on stdin,
 * answers on stdout. Every system speaks it, in whatever language.
 */

/** How clients get their answers: by a callback, by a promise per proposal, or by one promise for a whole batch. */
export type Shape = "callback" | "promise" | "api" | "batch";
/** "worker" is "memory" in worker threads. */
export type MachineKind = "memory" | "worker" | "concurrent" | "onDisk";

/** The load; every process of a system gets the same plan. */
export interface Plan {
  readonly groups: number;
  readonly payloadBytes: number;
  /** Open commands per group, all of them at the group's leader. */
  readonly inFlight: number;
  /** Commands per batch; `inFlight` is a multiple of it. 1 with the other shapes. */
  readonly batch: number;
  readonly shape: Shape;
  readonly kind: MachineKind;
  /** Share of linearizable reads, 0 to 1. */
  readonly readShare: number;
  /** Delay added to every write of the log. */
  readonly fsyncDelayMs: number;
  /**
   * Open loop: operations per second of each process that leads a group, however long they take. 0 = closed loop.
   */
  readonly ratePerSecond: number;
  readonly rttMs: number;
  readonly electionRtt: number;
  /** Groups without traffic for some time become quiescent. */
  readonly quiesce: boolean;
  /**
   * Additional clients at group 1. They are not timed; their effect on the latency of all other clients is measured.
   */
  readonly hot: number;
  /** Entries between two snapshots of a group: few enough that snapshots fall into the measured time. */
  readonly snapshotEntries: number;
}

export const DEFAULT_PLAN: Plan = {
  groups: 48,
  payloadBytes: 16,
  inFlight: 64,
  batch: 1,
  shape: "api",
  kind: "concurrent",
  readShare: 0,
  fsyncDelayMs: 0,
  ratePerSecond: 0,
  rttMs: 50,
  electionRtt: 10,
  quiesce: false,
  hot: 0,
  snapshotEntries: 10_000,
};

export interface Window {
  readonly warmupMs: number;
  readonly measureMs: number;
}

export type Command =
  /**
   * `index` is the number of this process, 0 to 2. Process (g − 1) mod 3 leads group g, so the first one leads a single
   * group.
   */
  | {
      readonly kind: "start";
      readonly index: number;
      readonly members: readonly string[];
      readonly plan: Plan;
      /** The process was killed and restarts with its directory and address. Groups keep their present leaders. */
      readonly again: boolean;
    }
  | { readonly kind: "run"; readonly window: Window }
  /** Does nothing for the length of the window and reports what that costs. */
  | { readonly kind: "idle"; readonly window: Window }
  | { readonly kind: "check" }
  /** Answered once a process other than `without` leads group 1 (−1: any process). */
  | { readonly kind: "watch"; readonly without: number }
  /**
   * Proposes `commands` numbered commands in each group that this process leads; answers when each was acknowledged.
   */
  | { readonly kind: "trace"; readonly commands: number }
  /** Answers when each numbered command in this process's log became durable. */
  | { readonly kind: "flushed" }
  | { readonly kind: "stop" };

export interface Counters {
  readonly fsyncs: number;
  readonly walBytes: number;
  /** Only Drumline reports this count. */
  readonly snapshots?: number;
}

/** Results of one process within the measured window. */
export interface Report extends Counters {
  readonly completed: number;
  /** Operations of the whole run that failed (the leader moved, refused, or timed out). */
  readonly failed: number;
  /** Operations refused with `DL_ERR_SYSTEM_BUSY` or a similar code within the window; they have no latency. */
  readonly shed: number;
  /** Node systems only: the part of `shed` that never left the client, and the arrivals of an open loop. */
  readonly heldBack?: number;
  readonly offered?: number;
  /** Ours only: groups whose term rose in the whole run. */
  readonly leadersLost?: number;
  /** Commands acknowledged in the whole run, including warm-up and tail. */
  readonly acked: number;
  /** HDR histogram of latencies in microseconds: V2, compressed, base64. */
  readonly histogram: string;
  readonly cpuMs: number;
  readonly rssBytes: number;
  readonly measuredMs: number;
  /** 99th percentile of the event loop's delay; 0 for systems without an event loop. */
  readonly loopDelayP99Ms: number;
}

export interface StateReport {
  /** Total number of commands applied by all groups of this process. */
  readonly applied: number;
  /** Hash over the states of all groups, in order. */
  readonly hash: string;
}

export type Answer =
  | { readonly kind: "listening"; readonly address: string }
  | { readonly kind: "ready" }
  | { readonly kind: "report"; readonly report: Report }
  | { readonly kind: "state"; readonly state: StateReport }
  /** `atMs` is wall-clock time, which all processes on the machine share. */
  | { readonly kind: "led"; readonly index: number; readonly atMs: number }
  | { readonly kind: "times"; readonly times: Times }
  | { readonly kind: "failed"; readonly error: string };

/** Number of a command → time on the machine's monotonic clock, in milliseconds. */
export type Times = readonly (readonly [command: number, atMs: number])[];

/** The process that leads a group at the start. */
export function leaderOf(groupId: number, processes: number): number {
  return (groupId - 1) % processes;
}

/** Only the first `DEFAULT_PLAN.groups` groups use the plan's snapshot interval; the others use the default one. */
export function snapshotEntriesOf(plan: Plan, groupId: number): number {
  return (groupId <= DEFAULT_PLAN.groups ? plan : DEFAULT_PLAN).snapshotEntries;
}
