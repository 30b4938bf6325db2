/**
 * Options of the faults beyond the basic ones: crash points of a turn, attacks at chosen moments, links, clocks,
 * storms, and state machines that fail. Drawn from a random stream of their own. 0 = off; on average half of them are
 * off.
 */
import { Prng } from "./prng.js";

export interface FaultOptions {
  // Power loss at a point of a turn; probability each time that a turn reaches the point.
  /** The core has handled an input; its output is not taken. */
  readonly crashPoint1: number;
  /** The output is taken, but not written. */
  readonly crashPoint2: number;
  /** The write has begun; no message is sent. */
  readonly crashPoint3: number;
  /** All messages are sent; the write is in progress. */
  readonly crashPoint4: number;
  /** The write is durable, but not yet reported to the core. */
  readonly crashPoint5: number;
  /** An entry is applied, but its request is not answered. */
  readonly crashPoint6: number;
  // Attacks (ambush.ts): a crash, freeze or isolation, triggered by what a node is doing; probability per occasion.
  readonly onSnapshotPhase: number;
  readonly onCompaction: number;
  readonly onSessionEvict: number;
  readonly onConfChange: number;
  // Sieges (ambush.ts): a freeze or isolation, but no crash, when a node votes, appends or acknowledges, leads,
  // commits, or transfers leadership; probability per occasion.
  readonly siegeOnVote: number;
  readonly siegeOnAppend: number;
  readonly siegeOnLead: number;
  readonly siegeOnCommit: number;
  readonly siegeOnTransfer: number;
  // Isolated members and isolated leaders (isolated-members.ts).
  readonly isolateMemberEveryMs: number;
  readonly loneLeaderEveryMs: number;
  // Links (link-nemesis.ts).
  /** A link holds back all messages for a while, then delivers them at once. */
  readonly clogEveryMs: number;
  /** A link is cut and restored in quick succession. */
  readonly flapEveryMs: number;
  /** The links of a node are cut one by one and restored in another order. */
  readonly swizzleEveryMs: number;
  /** Any earlier message is delivered again; probability per message sent. */
  readonly oldReplayChance: number;
  // A node's clock jumps ahead, or stalls, by up to `clockJumpMs`.
  readonly clockJumpEveryMs: number;
  readonly clockJumpMs: number;
  // Storms: many membership changes, or transfers, in a short time.
  readonly changeStormEveryMs: number;
  readonly transferStormEveryMs: number;
  // State machines.
  /** The state machine throws; probability per entry and node. */
  readonly applyFailure: number;
  /** One in `poisonOneIn` commands makes every state machine throw. */
  readonly poisonOneIn: number;
}

export function drawFaults(seed: number, T: number): FaultOptions {
  const r = new Prng(seed, 20);
  const on = (probability = 0.5): boolean => r.chance(probability);
  const rare = (): number => (on(0.4) ? r.float() ** 4 * 0.01 : 0);
  const aware = (): number => (on(0.4) ? r.float() ** 2 * 0.4 : 0);
  const every = (probability: number, from: number, to: number): number => {
    return on(probability) ? r.logRange(from * T, to * T) : 0;
  };
  return {
    crashPoint1: rare(),
    crashPoint2: rare(),
    crashPoint3: rare(),
    crashPoint4: rare(),
    crashPoint5: rare(),
    crashPoint6: rare(),
    onSnapshotPhase: aware(),
    onCompaction: aware(),
    onSessionEvict: aware() * 0.5,
    onConfChange: aware(),
    clogEveryMs: every(0.3, 2, 40),
    flapEveryMs: every(0.3, 5, 60),
    swizzleEveryMs: every(0.3, 5, 60),
    oldReplayChance: on(0.4) ? r.float() ** 2 * 0.05 : 0,
    clockJumpEveryMs: every(0.3, 4, 60),
    clockJumpMs: r.logRange(1, 10 * T),
    changeStormEveryMs: every(0.25, 5, 60),
    transferStormEveryMs: every(0.3, 5, 60),
    applyFailure: on(0.3) ? r.float() ** 4 * 0.01 : 0,
    poisonOneIn: on(0.03) ? r.logRange(50, 2000) : 0,
    ...drawSieges(new Prng(seed, 21)),
    ...drawIsolatedMembers(new Prng(seed, 22), T),
  };
}

/** The more frequent an occasion, the lower its probability; otherwise the shard would make no progress. */
function drawSieges(r: Prng) {
  const aware = (most: number): number => (r.chance(0.3) ? r.float() ** 2 * most : 0);
  return {
    siegeOnVote: aware(0.3),
    siegeOnAppend: aware(0.02),
    siegeOnLead: aware(0.5),
    siegeOnCommit: aware(0.02),
    siegeOnTransfer: aware(0.5),
  };
}

function drawIsolatedMembers(r: Prng, T: number) {
  return {
    isolateMemberEveryMs: r.chance(0.25) ? r.logRange(6 * T, 40 * T) : 0,
    loneLeaderEveryMs: r.chance(0.4) ? r.logRange(4 * T, 30 * T) : 0,
  };
}
