/**
 * Carries out `drumline master replace` for a master that is still running. The request is recorded in shard 0, so every
 * leading master continues it, whether or not the command is still waiting. The new master joins without a vote. When
 * it has caught up, it is promoted by joint consensus, and the removal of the old master ends the joint configuration.
 *
 * Invariants:
 * - If shard 0 survives the loss of a zone or a machine before and after the replacement, it survives that loss at
 *   every step (M21 in the simulator).
 * - If the old master falls silent before the promotion, it is removed first, like a dead one (dead-master-replacer.ts).
 * - A master that responds is never removed for one that does not.
 * - The replacement continues while the scheduler is paused, because an operator has asked for it.
 */
import type { Env } from "../../shared/env/env.js";
import { errorText, OpError } from "../../shared/errors.js";
import { MASTER_SHARD_ID, type ReplicaId } from "../../shared/types/ids.js";
import { memberAddressOf } from "../../shared/types/membership.js";
import { totalVotes, wouldRaiseQuorum } from "../../shared/types/quorum.js";
import type { ClusterInfo } from "../../shared/types/replica-report.js";
import type { MasterReplacement } from "../db/index.js";
import {
  addMaster,
  isCaughtUp,
  isSilent,
  MASTER_STEP_OPTIONS,
  type MasterChange,
  masterSilenceMs,
  mayStillBeJoining,
  nextMasterId,
  planAddMaster,
  removeMaster,
  silentVoters,
} from "./master-members.js";
import type { MasterStore } from "./store.js";

/** The operator has this much time to start the new master. */
const START_MS = 3_600_000;

export interface RequestedMasterReplacerOptions {
  readonly env: Env;
  readonly store: MasterStore;
  /** A master counts as dead after it has been silent for this long. */
  readonly deadMs: number;
}

/**
 * One step of a requested replacement. `pair` promotes the new master by joint consensus, `finish` removes the old
 * master, `abandon` removes the new one, and `forget` deletes the record.
 */
export type RequestedReplacementStep = "add" | "promote" | "pair" | "finish" | "abandon" | "forget";

/** Returns the leader's next step, or undefined if it has to wait. */
export function nextRequestedReplacementStep(
  info: ClusterInfo,
  { raftAddress, oldId, newId, lineage }: MasterReplacement,
  deadMs: number,
): RequestedReplacementStep | undefined {
  const { membership } = info;
  if (!info.isLeader || membership === undefined) return undefined;
  // Without the old master, the new one is promoted like any other (`promoteCaughtUpMaster`).
  if (lineage !== info.lineage || !membership.voters.has(oldId)) return "forget";
  if (nextMasterId(membership) === newId) return "add";
  if (memberAddressOf(membership, newId) !== raftAddress) return "forget";
  // A newly elected leader has heard from nobody yet, so a master can be neither heard nor silent.
  const isOldHeard = !silentVoters(info).includes(oldId);
  const isReady = newId === info.replicaId || isCaughtUp(info, newId);
  if (membership.voters.has(newId)) {
    if (isReady) return "finish";
    if (mayStillBeJoining(info, newId)) return undefined;
    return isOldHeard ? "abandon" : "finish";
  }
  if (!isReady) {
    const silentMs = masterSilenceMs(info, newId);
    const areBothDead = Math.min(silentMs, masterSilenceMs(info, oldId)) >= deadMs && !mayStillBeJoining(info, newId);
    return areBothDead || silentMs >= START_MS ? "abandon" : undefined;
  }
  if (!wouldRaiseQuorum(totalVotes(membership))) return "promote";
  if (isOldHeard) return "pair";
  return isSilent(info, oldId) ? "finish" : undefined;
}

/** Replaces the master that an operator has named with a new master at another address. */
export class RequestedMasterReplacer {
  readonly #options: RequestedMasterReplacerOptions;
  #advancing: Promise<void> | undefined;

  constructor(options: RequestedMasterReplacerOptions) {
    this.#options = options;
  }

  /**
   * On the leader: records that the master at `raftAddress` is to replace the voter at `oldAddress`. A repeated request
   * changes nothing. Rejects with DL_ERR_INVALID_ARGUMENT unless another
   * voter is at `oldAddress` and none at `raftAddress`, and with DL_ERR_REJECTED during another replacement.
   */
  async request(oldAddress: string, raftAddress: string, dryRun: boolean): Promise<MasterChange> {
    const { store } = this.#options;
    const { replicaId: newId, plan } = planAddMaster(store, raftAddress);
    const [oldId] = [...(store.membership()?.voters ?? [])].find(([, at]) => at === oldAddress) ?? [];
    if (oldId === undefined || oldId === newId) {
      const what = `${oldAddress} is not the address of another voting master: see drumline master status`;
      throw new OpError("DL_ERR_INVALID_ARGUMENT", what);
    }
    const recorded = store.view().requestedReplacement;
    if (recorded !== undefined && (recorded.oldId !== oldId || recorded.raftAddress !== raftAddress)) {
      const what = `the master at ${recorded.raftAddress} is replacing master ${recorded.oldId}`;
      const next = `wait for that, or run drumline master remove ${recorded.raftAddress} --yes`;
      // Clients would retry DL_ERR_CONFIG_CHANGE_PENDING until their timeout, but a replacement can wait for an hour.
      throw new OpError("DL_ERR_REJECTED", `${what}: ${next}`);
    }
    // The steps would take this voter for a promoted new master, and remove it if it is silent.
    if (recorded === undefined && store.membership()?.voters.has(newId)) {
      const what = `${raftAddress} is already a voting master, so it cannot replace ${oldAddress}`;
      const next = `name a new master, or run drumline master remove ${oldAddress}`;
      throw new OpError("DL_ERR_INVALID_ARGUMENT", `${what}: ${next}`);
    }
    const needed = recorded === undefined && !dryRun;
    const replacement = { raftAddress, oldId, newId, lineage: store.lineage() };
    if (needed) {
      await store.commit({ kind: "setRequestedReplacement", replacement });
      // The operator may start the new master as soon as this call returns, so add it now.
      await this.advance();
    }
    return { replicaId: newId, needed, plan };
  }

  /** Describes the pending replacement for the status output, or returns "" if there is none. */
  waiting(): string {
    const { store } = this.#options;
    const recorded = this.#pending();
    if (recorded === undefined) return "";
    const what = `the master at ${recorded.raftAddress} replaces master ${recorded.oldId}`;
    const { voters, joint } = store.membership() ?? {};
    if (joint !== undefined) return `${what}: they share one vote until one of them is removed (joint consensus)`;
    return voters?.has(recorded.newId) ? what : `${what} when it has started and caught up`;
  }

  /** On the leader: makes the changes that are due. A failure is retried in the next cycle. */
  advance(): Promise<void> {
    this.#advancing ??= this.#takeSteps().finally(() => {
      this.#advancing = undefined;
    });
    return this.#advancing;
  }

  /** A joint configuration comes first, even if a concurrent request has overwritten its record. */
  #pending(): MasterReplacement | undefined {
    const { store } = this.#options;
    const { joint, voters, lineage = 0 } = store.membership() ?? {};
    if (joint === undefined) return store.view().requestedReplacement;
    return { raftAddress: voters?.get(joint.incoming) ?? "", oldId: joint.outgoing, newId: joint.incoming, lineage };
  }

  async #takeSteps(): Promise<void> {
    const { env, store, deadMs } = this.#options;
    for (;;) {
      const recorded = this.#pending();
      const step = recorded && nextRequestedReplacementStep(store.info(), recorded, deadMs);
      if (recorded === undefined || step === undefined) return;
      try {
        await this.#carryOut(step, recorded);
      } catch (error) {
        env.logger.debug({ error: errorText(error), step }, "a master is not replaced yet");
        return;
      }
    }
  }

  async #carryOut(step: RequestedReplacementStep, { raftAddress, oldId, newId }: MasterReplacement): Promise<void> {
    const { store } = this.#options;
    const { configChangeIndex = 0, voters } = store.membership() ?? {};
    const promotion = { shardId: MASTER_SHARD_ID, replicaId: newId, target: raftAddress, configChangeIndex };
    switch (step) {
      case "add":
        return void (await addMaster(store, raftAddress));
      case "promote":
        return await store.host.syncRequestAddReplica(
          MASTER_SHARD_ID,
          newId,
          raftAddress,
          configChangeIndex,
          MASTER_STEP_OPTIONS,
        );
      case "pair":
        return await store.host.beginJointConsensus("addVoter", { ...promotion, replaces: oldId }, MASTER_STEP_OPTIONS);
      case "finish":
        return await this.#remove(oldId, voters?.get(oldId) ?? "", `master ${newId} has replaced it`);
      case "abandon":
        return await this.#remove(newId, raftAddress, `it does not answer, so master ${oldId} stays`);
      case "forget":
        await store.commit({ kind: "setRequestedReplacement", replacement: undefined });
    }
  }

  async #remove(replicaId: ReplicaId, raftAddress: string, why: string): Promise<void> {
    const { env, store } = this.#options;
    await removeMaster(store, raftAddress);
    const event = { kind: "appendEvent", severity: "warning", event: "masters.removed", subject: "" } as const;
    await store.commit({ ...event, text: `master ${replicaId} at ${raftAddress}: ${why}`, atMs: env.wallClockMs() });
  }
}
