/**
 * Swarm testing: the seed draws every option of a run and switches each fault class on or off, so that different seeds
 * stress different corners. Uniform faults at one setting find far less.
 */
import { drawFaults, type FaultOptions } from "./options-faults.js";
import { drawProtocol, type ProtocolOptions } from "./options-protocol.js";
import { Prng } from "./prng.js";

export interface SimOptions extends ProtocolOptions, FaultOptions {
  readonly seed: number;
  readonly steps: number;
  // Options of the cluster.
  readonly voters: number;
  readonly learners: number;
  /** Witnesses at the start, only in shards of up to four voters. */
  readonly witnesses: number;
  // Options of the core.
  readonly electionTimeoutMs: number;
  readonly heartbeatIntervalMs: number;
  readonly preVote: boolean;
  readonly checkQuorum: boolean;
  /** 0 = the shard never becomes quiescent. */
  readonly quiesceAfterMs: number;
  readonly inflightBytesMax: number;
  readonly inflightMessagesMax: number;
  readonly replicateBytesMax: number;
  readonly cacheBytesMax: number;
  // Options of the engine.
  /** Probability that the output is collected late, after more inputs. */
  readonly lazyTurn: number;
  /** Probability that a read of old log entries has to be fetched first. */
  readonly fetchPending: number;
  readonly applyDelayMs: number;
  readonly snapshotEvery: number;
  readonly compactionOverhead: number;
  // Options of the workload.
  readonly batchMax: number;
  readonly commandBytesMax: number;
  readonly proposeEveryMs: number;
  readonly readEveryMs: number;
  /** 0 = no membership changes. */
  readonly configEveryMs: number;
  /** Interval of forced campaigns, step-downs and stray TimeoutNow messages; 0 = none. */
  readonly disturbEveryMs: number;
  /** Interval of leadership transfers, to suitable and unsuitable targets; 0 = none. */
  readonly transferEveryMs: number;
  // Options of the state machine.
  /** The state machine keeps its own state on disk. */
  readonly onDisk: boolean;
  readonly machineSyncMs: number;
  // Options of the sessions.
  /** Number of clients with sessions; 0 = none. */
  readonly sessionClients: number;
  /** Number of sessions that a shard keeps. With fewer sessions than clients there are evictions. */
  readonly sessionsMax: number;
  /** Number of answers kept per session. */
  readonly sessionResultsMax: number;
  readonly sessionEveryMs: number;
  /** A client repeats an unanswered proposal after about this time. */
  readonly sessionRetryMs: number;
  /** Probability that a client closes its session after an answer and opens another. */
  readonly sessionChurn: number;
  /** Number of received answers that a client may leave unacknowledged. */
  readonly sessionLag: number;
  // Options of the witnesses.
  /** Interval of requests that a witness must refuse; 0 = none. */
  readonly witnessEveryMs: number;
  /** Probability that such a request is a membership change, valid or not. */
  readonly witnessChange: number;
  /** Probability that a message with entries or a snapshot also reaches a member of the wrong kind (witness or not). */
  readonly misrouteChance: number;
  // Options of the replacements by joint consensus.
  /** Interval of the operator's steps (replacements.ts); 0 = none. */
  readonly replaceEveryMs: number;
  /** Probability that a step during a joint configuration tries to end it. */
  readonly replaceEnd: number;
  // Options of the requests.
  /** Request timeouts are uniform up to twice this value. */
  readonly requestTimeoutMs: number;
  /** Probability that the client cancels a request. */
  readonly requestCancel: number;
  /** A request waits up to this long for the node's next step. */
  readonly stepDelayMs: number;
  // Options of the disk.
  readonly diskMs: number;
  readonly diskSlowChance: number;
  readonly diskSlowMs: number;
  /** True: one append in flight, and later updates join the next one. False: every update is its own append. */
  readonly groupCommit: boolean;
  /** An append in flight survives a crash with this probability (all-or-nothing, in order). */
  readonly survive: number;
  // Options of the storage code.
  /** Runs the real log and snapshot store on simulated files, instead of the model of a disk. */
  readonly wal: boolean;
  readonly segmentBytes: number;
  /** Maximum size of a segment, as a multiple of `segmentBytes`. */
  readonly segmentGrowth: number;
  readonly sealAfterMs: number;
  readonly writeDeadlineMs: number;
  /** Probability that a crash ends only the process, so that writes in the page cache survive. */
  readonly processDeath: number;
  /** Probability that a file operation or a commit of the checkpoint store fails; reads fail less often. */
  readonly ioErrorChance: number;
  /** Probability that a write of the log or a commit never ends. */
  readonly stuckChance: number;
  /** Interval at which some node's disk fills up for a while; 0 = never. */
  readonly diskFullEveryMs: number;
  /** Interval at which some node's files are damaged or lost; 0 = never. */
  readonly damageEveryMs: number;
  /** Interval at which a whole disk is lost, also with the model of a disk; 0 = never. */
  readonly lostDiskEveryMs: number;
  /** Interval at which a disk is replaced by an older copy of itself; 0 = never. */
  readonly staleDiskEveryMs: number;
  /** Damage may affect a majority; the shard must then stop instead of diverging. */
  readonly overBudget: boolean;
  /** Probability that a snapshot transfer is cut off, altered, duplicated or late. */
  readonly snapshotFault: number;
  /** Maximum number of padding bytes in a snapshot file. */
  readonly snapshotPadding: number;
  // Options of the network.
  readonly latencyMs: number;
  readonly jitterMs: number;
  readonly tailChance: number;
  readonly dropChance: number;
  readonly duplicateChance: number;
  readonly replayChance: number;
  /** Probability that TimeoutNow is lost, in addition to `dropChance`. */
  readonly transferLoss: number;
  /** Probability that the sender notices a lost message (a broken connection). */
  readonly unreachableChance: number;
  // Options of the nemesis (0 = off).
  readonly crashEveryMs: number;
  readonly downMs: number;
  readonly crashAll: boolean;
  readonly partitionEveryMs: number;
  readonly freezeEveryMs: number;
  readonly clockSkew: number;
  // Crashes triggered by what a node is doing; probability per occasion.
  readonly crashOnVote: number;
  readonly crashOnAppend: number;
  readonly crashOnLeader: number;
  readonly crashOnCommit: number;
  readonly crashOnConfig: number;
  readonly crashOnSnapshot: number;
  /** Crashes the leader that sends TimeoutNow. */
  readonly crashOnTransfer: number;
}

/** Draws the options of `seed`. Half of the fault classes are off on average. */
export function drawOptions(seed: number, steps: number): SimOptions {
  const r = new Prng(seed, 1);
  const on = (probability = 0.5): boolean => r.chance(probability);
  const electionTimeoutMs = r.logRange(60, 400);
  const shared = { seed, steps, electionTimeoutMs };
  const voters = r.pick([1, 2, 2, 3, 3, 3, 3, 3, 4, 4, 5, 5, 5, 7]);
  const T = electionTimeoutMs;
  return {
    ...shared,
    voters,
    learners: on() ? r.range(1, 2) : 0,
    heartbeatIntervalMs: Math.max(3, Math.floor(T / r.range(3, 12))),
    preVote: on(0.7),
    checkQuorum: on(0.7),
    inflightBytesMax: r.logRange(200, 1_000_000),
    inflightMessagesMax: r.logRange(1, 256),
    replicateBytesMax: on(0.4) ? r.range(1, 200) : r.logRange(200, 65_536),
    cacheBytesMax: on(0.3) ? 0 : r.logRange(100, 1_000_000),
    lazyTurn: on() ? r.float() * 0.6 : 0,
    fetchPending: on() ? r.float() : 0,
    applyDelayMs: on() ? r.logRange(1, T) : 0,
    snapshotEvery: on(0.7) ? r.logRange(3, 500) : 1_000_000_000,
    compactionOverhead: r.logRange(0, 100),
    batchMax: on(0.4) ? 1 : r.logRange(1, 64),
    commandBytesMax: r.logRange(0, 40),
    proposeEveryMs: r.logRange(2, T),
    readEveryMs: r.logRange(4, T * 2),
    configEveryMs: on(0.4) ? r.logRange(Math.floor(T / 2), 10 * T) : 0,
    disturbEveryMs: on(0.4) ? r.logRange(T, 20 * T) : 0,
    ...drawEnvironment(r, T),
    ...drawNemesis(r, T),
    ...drawTransfers(r, T),
    ...drawSessions(new Prng(seed, 2), T),
    ...drawWitnesses(new Prng(seed, 3), T, voters),
    ...drawMachine(new Prng(seed, 6), T),
    ...drawStorage(new Prng(seed, 7), T),
    ...drawProtocol(seed, T),
    ...drawFaults(seed, T),
    ...drawQuiescence(new Prng(seed, 4), T),
    ...drawRequests(new Prng(seed, 9), T),
    ...drawReplacements(seed, T),
  };
}

function drawMachine(r: Prng, T: number) {
  return { onDisk: r.chance(0.35), machineSyncMs: r.logRange(1, 4 * T) };
}

function drawTransfers(r: Prng, T: number) {
  const on = (probability = 0.5): boolean => r.chance(probability);
  return {
    transferEveryMs: on(0.6) ? r.logRange(Math.floor(T / 4), 6 * T) : 0,
    transferLoss: on(0.3) ? r.float() : 0,
    crashOnTransfer: on(0.4) ? r.float() ** 2 : 0,
  };
}

/** `quiesceAfterMs` is often so short that the shard becomes quiescent between two requests. */
function drawQuiescence(r: Prng, T: number) {
  return { quiesceAfterMs: r.chance(0.4) ? r.logRange(1, 4 * T) : 0 };
}

function drawSessions(r: Prng, T: number) {
  const on = (probability = 0.5): boolean => r.chance(probability);
  return {
    sessionClients: on(0.4) ? r.logRange(1, 80) : 0,
    sessionsMax: r.logRange(1, 64),
    sessionResultsMax: r.logRange(1, 8),
    sessionEveryMs: r.logRange(Math.ceil(T / 32), T),
    sessionRetryMs: r.logRange(1, 4 * T),
    sessionChurn: on() ? r.float() ** 2 * 0.5 : 0,
    sessionLag: on() ? r.range(1, 4) : 0,
  };
}

function drawWitnesses(r: Prng, T: number, voters: number) {
  const on = (probability = 0.5): boolean => r.chance(probability);
  const some = on(0.4) && voters <= 4;
  return {
    witnesses: some ? r.pick([0, 1, 1, 1, 1, 2]) : 0,
    witnessEveryMs: some ? r.logRange(Math.floor(T / 2), 10 * T) : 0,
    witnessChange: on(0.7) ? r.float() : 0,
    misrouteChance: some && on() ? r.float() ** 2 * 0.05 : 0,
  };
}

/** Seeds up to 100 have no replacements, because the gate relies on the planted bugs that these runs catch. */
function drawReplacements(seed: number, T: number) {
  const r = new Prng(seed, 47);
  if (seed <= 100 || !r.chance(0.5)) return { replaceEveryMs: 0, replaceEnd: 0 };
  const replaceEveryMs = r.logRange(Math.floor(T / 10), T);
  // With non-voting members from the start, the first replacement takes a single change.
  return { replaceEveryMs, replaceEnd: r.pick([0.03, 0.15, 0.5]), learners: r.range(1, 3) };
}

function drawStorage(r: Prng, T: number) {
  const on = (probability = 0.5): boolean => r.chance(probability);
  return {
    wal: on(0.55),
    segmentBytes: r.logRange(5, 64) * 4096,
    segmentGrowth: r.pick([1, 2, 4]),
    sealAfterMs: r.logRange(1, T),
    writeDeadlineMs: r.range(6 * T, 12 * T),
    processDeath: r.pick([0, 0.3, 0.8]),
    snapshotPadding: on() ? r.logRange(1, 4000) : 0,
    ioErrorChance: on(0.4) ? r.float() ** 3 * 0.02 : 0,
    stuckChance: on(0.4) ? r.float() ** 3 * 0.01 : 0,
    diskFullEveryMs: on(0.4) ? r.logRange(2 * T, 20 * T) : 0,
    damageEveryMs: on(0.4) ? r.logRange(2 * T, 40 * T) : 0,
    lostDiskEveryMs: on(0.25) ? r.logRange(4 * T, 60 * T) : 0,
    staleDiskEveryMs: on(0.25) ? r.logRange(4 * T, 60 * T) : 0,
    overBudget: on(0.04),
    snapshotFault: on() ? r.float() ** 2 * 0.7 : 0,
  };
}

function drawRequests(r: Prng, T: number) {
  const on = (probability = 0.5): boolean => r.chance(probability);
  return {
    requestTimeoutMs: r.logRange(Math.floor(T / 4), 20 * T),
    requestCancel: on() ? r.float() ** 2 * 0.5 : 0,
    stepDelayMs: on() ? r.logRange(0, Math.floor(T / 8)) : 0,
  };
}

function drawEnvironment(r: Prng, T: number) {
  const on = (probability = 0.5): boolean => r.chance(probability);
  return {
    diskMs: r.logRange(0, Math.floor(T / 4)),
    diskSlowChance: on() ? r.float() * 0.2 : 0,
    diskSlowMs: r.logRange(5, 8 * T),
    groupCommit: on(0.7),
    survive: r.pick([0, 0.5, 0.5, 0.9]),
    latencyMs: r.logRange(0, Math.floor(T / 8)),
    jitterMs: on(0.8) ? r.logRange(1, Math.floor(T / 4)) : 0,
    tailChance: on() ? r.float() * 0.05 : 0,
    dropChance: on() ? r.float() ** 3 * 0.4 : 0,
    duplicateChance: on() ? r.float() ** 2 * 0.3 : 0,
    replayChance: on(0.4) ? r.float() * 0.05 : 0,
    unreachableChance: on() ? r.float() : 0,
  };
}

function drawNemesis(r: Prng, T: number) {
  const on = (probability = 0.5): boolean => r.chance(probability);
  const aware = (): number => (on(0.4) ? r.float() ** 2 * 0.3 : 0);
  return {
    crashEveryMs: on(0.6) ? r.logRange(2 * T, 40 * T) : 0,
    downMs: r.logRange(1, 10 * T),
    crashAll: on(0.3),
    partitionEveryMs: on(0.6) ? r.logRange(T, 20 * T) : 0,
    freezeEveryMs: on(0.4) ? r.logRange(2 * T, 30 * T) : 0,
    clockSkew: on(0.3) ? r.float() * 0.5 : 0,
    crashOnVote: aware(),
    crashOnAppend: aware() * 0.3,
    crashOnLeader: aware(),
    crashOnCommit: aware() * 0.3,
    crashOnConfig: aware(),
    crashOnSnapshot: aware(),
  };
}

/** All options in one line, for the report of a failed seed. */
export function formatOptions(options: SimOptions): string {
  return Object.entries(options)
    .map(([name, value]) => `${name}=${typeof value === "number" ? Number(value.toFixed(4)) : value}`)
    .join(" ");
}
