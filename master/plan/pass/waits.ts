/**
 * A wait is a reason why a shard, an operation or the whole planner does not act yet. Most waits consist of a kind and
 * the sentence for operators, which is written where the wait arises. docs/internals/masters.md lists what ends each
 * kind of wait.
 *
 * Invariant: no rule depends on the text of a wait. Rules branch only on its kind and its data.
 */
import type { HostResult } from "../../../shared/types/host-request.js";
import type { HostId, ReplicaId } from "../../../shared/types/ids.js";
import type { Role } from "../../../shared/types/membership.js";
import type { DetectorModeReason, HostState } from "../../detect/index.js";
import type { HostResourceName } from "../costs/resources.js";
import type { MemberCondition } from "./member-condition.js";

/** A reason why a shard, an operation or the whole planner waits, or a note that is shown among those reasons. */
export type WaitReason = TextWait | DataWait;

/** A shared empty list of waits, so that a healthy shard allocates no list of its own. */
export const NO_WAITS: readonly WaitReason[] = [];

// biome-ignore format: the kinds are grouped
export const TEXT_WAIT_KINDS = [
  // The whole planner waits.
  "observeOnly", "paused", "backlog", "missingShards", "growth", "relief", "balancing", "unevenLeaders",
  "noLeadersForHost", "unevenReplicas", "moduleFailed",
  // A shard waits.
  "held", "quorumGuard", "recordingMembers", "awaitsRestore", "quorumLost", "leaderStill", "divergedLeader", "noLeader",
  "leaderReport", "inconsistent", "troubleGrace", "stalledRestart", "divergedKept", "restartLimit", "retryDelay",
  "betterHost", "zombieKept", "noNextLeader", "transferLimit", "leaderRequest", "moduleStep", "unknownSplit",
  // An operation waits.
  "requestLimit", "copyLoading", "firstElection", "targetSilent", "targetStart", "leaderFirst", "newcomerBehind",
  "newcomerNotApplied", "oldVoterUnheard", "initialMembers", "lossUnproven", "splitPrepare", "splitEnd",
  // These notes delay nothing.
  "finding", "ruleViolated", "leaderWorkFails",
] as const;

/** A wait that carries its sentence. */
export interface TextWait {
  readonly kind: (typeof TEXT_WAIT_KINDS)[number];
  readonly text: Sentence;
}

/**
 * A wait that carries data, because other code reads that data, or because its sentence is too costly to compose for
 * thousands of shards. wait-text.ts has the sentences.
 */
export type DataWait = Readonly<
  | DetectorModeReason
  | {
      kind: "memberNotLive";
      replicaId: ReplicaId;
      hostId: HostId;
      role: Role;
      condition: MemberCondition;
      match: number;
      evidence: string;
    }
  | { kind: "crashesFollow"; hostIds: readonly HostId[] }
  | { kind: "repairLimit"; max: number }
  | { kind: "noHost"; rejected: readonly { obstacle: HostPlacementObstacle; hosts: number }[] }
  | { kind: "refused"; result: HostResult }
  | { kind: "copy"; replicaId: ReplicaId; hostId: HostId; progress: string }
>;

/** Why a host cannot take a replica. Two obstacles are the same if they have the same `kind` and `name`. */
export type HostPlacementObstacle = Readonly<
  | { kind: "taken" | "notAdmitted" | "draining" | "tooOld" | "otherDataSet" | "notCovered"; name?: never }
  | { kind: "reserved" | "busy" | "filling" | "clearing"; name?: never }
  | { kind: "state"; name: HostState }
  | { kind: "noRoom"; name: HostResourceName }
  | { kind: "noApp" | "otherRegion" | "filters" | "noLabel" | "sameLabel"; name: string }
>;

/** Text for operators. Use it in a template literal to get the string. */
export type Sentence = string | LazySentence;

class LazySentence {
  readonly parts: readonly string[];
  readonly values: readonly (Sentence | number)[];

  constructor(parts: readonly string[], values: readonly (Sentence | number)[]) {
    this.parts = parts;
    this.values = values;
  }

  toString(): string {
    return String.raw({ raw: this.parts }, ...this.values);
  }
}

/**
 * A tag for template literals that puts off building the string until someone reads it. Use it for a wait that can
 * arise for every shard. A closure would not do: waits outlive their pass, and a closure could keep the whole pass alive.
 */
export function lazy(parts: TemplateStringsArray, ...values: readonly (Sentence | number)[]): Sentence {
  return new LazySentence(parts, values);
}

/**
 * Creates a note that is shown among the waits, but delays nothing. If the note says why an operation is needed, the
 * next wait in the list says what delays that operation.
 */
export function createNonBlockingNote(text: string): WaitReason {
  return { kind: "finding", text };
}
