/**
 * Decides which replica of shard 0 a master process runs. It is one of these:
 * - the replica whose data is in the process's directory;
 * - the replica that the running masters have added for the process's address;
 * - if no master has ever run, the process's entry in the list of initial masters.
 *
 * Invariants: a master with an empty directory never takes the id of a member that may have voted. It also never
 * creates a second shard 0 while a master of the existing shard 0 answers. If the existing masters do not answer during
 * the start, SplitBrainGuard detects them later.
 */
import { OpError } from "../../shared/errors.js";
import type { ReplicaId } from "../../shared/types/ids.js";
import type { Role } from "../../shared/types/membership.js";

/** One master, identified by its replica id in shard 0, with its addresses. */
export interface MasterMember {
  readonly replicaId: ReplicaId;
  readonly raftAddress: string;
  readonly apiAddress: string;
}

/** Shard 0 as reported by a running master. */
export interface ReportedMasterMembership {
  /**
   * True if shard 0 has a leader. Without a leader only the assignment of ids to addresses is reliable, because that
   * assignment never changes.
   */
  readonly led: boolean;
  readonly lineage: number;
  readonly configChangeIndex: number;
  readonly members: readonly { readonly replicaId: ReplicaId; readonly raftAddress: string; readonly role: Role }[];
}

/** Which replica of shard 0 a master process starts, and how. */
export interface MasterStartDecision {
  readonly replicaId: ReplicaId;
  /**
   * `initial` starts the replica with the configured members. `join` starts a replica that was added to a running shard
   * 0. `restart` starts the replica with its existing data.
   */
  readonly how: "initial" | "join" | "restart";
  /** Replicas that have been removed from shard 0. Their data is deleted before this master starts its replica. */
  readonly removed: readonly ReplicaId[];
}

/** The settings from which a master process decides which replica of shard 0 it starts. */
export interface MasterStartConfig {
  readonly raftAddress: string;
  readonly dataDir: string;
  /** The configured initial masters. */
  readonly initial: readonly MasterMember[];
}

/**
 * Decides which replica of shard 0 this master starts, and how. `present` has the replicas of shard 0 with data in the
 * directory. Throws:
 * - DL_ERR_ALREADY_BOOTSTRAPPED if the running masters do not know this address;
 * - DL_ERR_DATA_LOST if they know the address, but its data is gone;
 * - DL_ERR_HOST_MISMATCH if the directory belongs to another master;
 * - DL_ERR_INVALID_CONFIG if no master runs, and the list of initial masters does not contain this address;
 * - DL_ERR_NOT_LEADER if the running masters have no leader, so their answer is not reliable.
 */
export function decideMasterStart(
  place: MasterStartConfig,
  present: readonly ReplicaId[],
  known: ReportedMasterMembership | undefined,
): MasterStartDecision {
  const { raftAddress, dataDir } = place;
  const [own] = present;
  const here = known?.members.find((m) => m.raftAddress === raftAddress);
  if (own === undefined) return known === undefined ? firstStart(place) : newcomer(place, known);
  const restart: MasterStartDecision = { replicaId: own, how: "restart", removed: [] };
  const elsewhere = known?.members.find((m) => m.replicaId === own && m.raftAddress !== raftAddress);
  if (elsewhere !== undefined) {
    const self = here === undefined ? raftAddress : `master ${here.replicaId}`;
    const what = `${dataDir} is the directory of master ${own}, this is ${self}`;
    throw new OpError("DL_ERR_HOST_MISMATCH", what);
  }
  // The running masters may have replaced the member at this address by a member with a new id, for example because its
  // directory lost the record of its Raft votes. The old data is then deleted, and this master joins under the new id.
  const replaced =
    known?.led === true && here !== undefined && here.role === "nonVoting" && !present.includes(here.replicaId);
  return replaced ? { replicaId: here.replicaId, how: "join", removed: present } : restart;
}

function firstStart({ raftAddress, initial }: MasterStartConfig): MasterStartDecision {
  const self = initial.find((m) => m.raftAddress === raftAddress);
  if (self !== undefined) return { replicaId: self.replicaId, how: "initial", removed: [] };
  const list = initial.map((m) => m.raftAddress).join(", ");
  const what = `${raftAddress} is not one of the configured masters (${list}), and none of those answers`;
  throw new OpError("DL_ERR_INVALID_CONFIG", what);
}

function newcomer(place: MasterStartConfig, known: ReportedMasterMembership): MasterStartDecision {
  const { raftAddress, initial, dataDir } = place;
  if (!known.led) {
    if (isFirstMembership(known, initial)) return firstStart(place);
    const list = known.members.map((m) => `master ${m.replicaId} at ${m.raftAddress}`).join(", ");
    throw new OpError(
      "DL_ERR_NOT_LEADER",
      `${list} run without a leader; ${dataDir} is empty: start it when they have one`,
    );
  }
  const here = known.members.find((m) => m.raftAddress === raftAddress);
  if (here === undefined) {
    const list = known.members.map((m) => m.raftAddress).join(", ");
    throw new OpError("DL_ERR_ALREADY_BOOTSTRAPPED", `masters run at ${list}, ${raftAddress} is not one of them`);
  }
  if (here.role !== "voter") return { replicaId: here.replicaId, how: "join", removed: [] };
  if (isFirstMembership(known, initial)) return { replicaId: here.replicaId, how: "initial", removed: [] };
  const what = `master ${here.replicaId} at ${raftAddress} is already a voter, but ${dataDir} has none of its data`;
  throw new OpError("DL_ERR_DATA_LOST", `${what}: drumline master replace ${raftAddress}`);
}

/**
 * True if the membership is still the one that was created from `initial`. In that case this master may start as an
 * initial member on an empty directory. That is safe even if it has run before and lost its disk: before its replica
 * takes part in Raft, it asks the other masters whether they remember it (nodehost/engine/identity/identity-check.ts).
 */
function isFirstMembership(
  { lineage, configChangeIndex, members }: ReportedMasterMembership,
  initial: readonly MasterMember[],
) {
  if (lineage !== 0 || configChangeIndex > initial.length || members.length !== initial.length) return false;
  return initial.every((m) => {
    return members.some((k) => k.replicaId === m.replicaId && k.raftAddress === m.raftAddress && k.role === "voter");
  });
}
