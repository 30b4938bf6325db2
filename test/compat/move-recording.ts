/**
 * The layout of `<release>/moves/deployment.tar.gz`, which record-moves.ts writes and recorded-moves.e2e.test.ts opens.
 * It has the directories of all masters and hosts, and `answers.json`.
 */
import type { MasterEvent } from "../../shared/client/index.js";
import type { JointPair } from "../../shared/types/membership.js";
import { HOSTS, SPARE_HOST } from "./places.js";

/** The moves go from the first host to the last one, which is in the same zone. */
export const MOVE_HOSTS: readonly string[] = [...HOSTS, SPARE_HOST];

/**
 * The shards, named after their move:
 * - `inSnapshot`: the snapshots were taken after the move.
 * - `inLog`: the move follows the snapshots.
 * - `witness`: like `inLog`, but the member that has moved is a witness.
 * - `interrupted`: all processes were killed between the promotion and the removal. Two of its four voters have that
 *   membership in a snapshot, and the other two in their logs. From 0.10 on, it is a joint configuration.
 * - `interruptedWitness`: like `interrupted`, with a pair of witnesses. Recorded from 0.10 on.
 */
export const MOVED_SHARDS = ["inSnapshot", "inLog", "witness", "interrupted", "interruptedWitness"] as const;
export type MovedShard = (typeof MOVED_SHARDS)[number];

/** Every shard has these keys, each with the shard's name as its value. */
export const MOVE_KEYS = ["first", "middle", "last"] as const;

/** The ids of the members, in ascending order. */
export interface MemberIds {
  readonly voters: readonly number[];
  readonly witnesses: readonly number[];
  readonly removed: readonly number[];
}

export function memberIdsOf(membership: Record<keyof MemberIds, { keys(): Iterable<number> }>): MemberIds {
  const ids = (group: keyof MemberIds): number[] => [...membership[group].keys()].sort((a, b) => a - b);
  return { voters: ids("voters"), witnesses: ids("witnesses"), removed: ids("removed") };
}

/** What the release itself answered. */
export interface MoveAnswers {
  readonly deploymentId: number;
  readonly shards: readonly RecordedMove[];
  /** Only in the recording of 0.9: the event log, after it has dropped events by the rules of feature level 9. */
  readonly events?: readonly MasterEvent[];
}

export interface RecordedMove {
  readonly name: MovedShard;
  readonly shardId: number;
  /** The replica that the move replaces. */
  readonly oldId: number;
  readonly members: MemberIds;
  readonly joint?: JointPair | undefined;
}
