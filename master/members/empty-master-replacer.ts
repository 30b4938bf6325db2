/**
 * Replaces a master that has lost its disk and waits at its address with an empty directory. Two members cannot share
 * an address, so the leader must remove the old member before it adds the new, non-voting member. Before either step,
 * the leader records the replacement in shard 0, so that the address is still known after the removal. The new member
 * is promoted when it has caught up (master-members.ts).
 *
 * Invariants:
 * - The old member is removed only if it has been silent for `deadMs`, and the other voters have a live quorum
 *   (`planRemoveMaster`). Its vote is lost anyway, so the removal does not reduce the number of failures that the
 *   masters survive.
 * - Nothing changes while the scheduler is paused or a recovery is unconfirmed.
 * - An address is added only if a replacement is recorded for it. So a master that an operator has removed is not added
 *   again.
 */
import type { Env } from "../../shared/env/env.js";
import { errorText } from "../../shared/errors.js";
import type { TimeMs } from "../../shared/types/ids.js";
import type { ClusterInfo } from "../../shared/types/replica-report.js";
import type { MasterReplacement } from "../db/index.js";
import {
  addMaster,
  masterSilenceMs,
  mayStillBeJoining,
  nextMasterId,
  removeMaster,
  whyMasterReplacementIsBlocked,
} from "./master-members.js";
import type { MasterStore } from "./store.js";

/**
 * A master without data counts as waiting for its replacement for this long after its last request. It sends a request
 * twice a second.
 */
const WAITING_MS = 10_000;

export interface EmptyMasterReplacerOptions {
  readonly env: Env;
  readonly store: MasterStore;
  /** A master counts as dead after it has been silent for this long. */
  readonly deadMs: number;
}

/** One step in replacing a master that has lost its data. */
export interface EmptyMasterReplacementStep {
  /** `begin` records the replacement in shard 0, and `cancel` deletes that record. */
  readonly kind: "begin" | "cancel" | "remove" | "add";
  readonly replacement: MasterReplacement;
}

interface Rules extends Pick<EmptyMasterReplacerOptions, "deadMs"> {
  /** Raft addresses at which a master waits with an empty directory. */
  readonly waiting: readonly string[];
  /** The last replacement that was recorded. */
  readonly recorded: MasterReplacement | undefined;
}

/** Returns the leader's next step in replacing a master without data, or undefined if none is needed or possible. */
export function nextEmptyMasterReplacementStep(
  info: ClusterInfo,
  { deadMs, waiting, recorded }: Rules,
): EmptyMasterReplacementStep | undefined {
  const { membership, lineage } = info;
  if (!info.isLeader || membership === undefined) return undefined;
  const newId = nextMasterId(membership);
  const lost = [...membership.voters].filter(
    ([id, raftAddress]) =>
      id !== info.replicaId && waiting.includes(raftAddress) && masterSilenceMs(info, id) >= deadMs,
  );
  if (recorded?.lineage === lineage && recorded.newId === newId) {
    if (!membership.voters.has(recorded.oldId)) return { kind: "add", replacement: recorded };
    return { kind: lost.some(([id]) => id === recorded.oldId) ? "remove" : "cancel", replacement: recorded };
  }
  const [oldId, raftAddress] = lost[0] ?? [];
  if (oldId === undefined || raftAddress === undefined) return undefined;
  // Make one change at a time: a spare, or a master that an operator has added, may be about to replace the lost voter.
  if ([...membership.nonVotings.keys()].some((id) => mayStillBeJoining(info, id))) return undefined;
  return { kind: "begin", replacement: { raftAddress, oldId, newId, lineage } };
}

/**
 * When a master has lost its data, this class replaces it with a new member. Such a master waits at its old address
 * with an empty directory.
 */
export class EmptyMasterReplacer {
  readonly #options: EmptyMasterReplacerOptions;
  /** For each voter's address: when a master with an empty directory last asked to be replaced there. */
  readonly #askedMs = new Map<string, TimeMs>();
  /** Why the last step failed; empty if it succeeded. */
  #failure = "";

  constructor(options: EmptyMasterReplacerOptions) {
    this.#options = options;
  }

  /** Records that a master waits at this address with an empty directory. */
  onAsked(raftAddress: string): void {
    const { env, store } = this.#options;
    const voters = [...(store.membership()?.voters.values() ?? [])];
    for (const address of this.#askedMs.keys()) if (!voters.includes(address)) this.#askedMs.delete(address);
    if (voters.includes(raftAddress)) this.#askedMs.set(raftAddress, env.now());
  }

  /**
   * On the leader: returns the addresses of voters at which a master with an empty directory is waiting. Its request to
   * be replaced must be less than `WAITING_MS` old. The request must also be newer than the voter's last Raft message,
   * because a later message shows that the voter runs with its data after all.
   */
  list(): string[] {
    const { env, store } = this.#options;
    if (this.#askedMs.size === 0) return [];
    const info = store.info();
    const voters = info.isLeader ? [...(info.membership?.voters ?? [])] : [];
    return voters.flatMap(([id, raftAddress]) => {
      const ageMs = env.now() - (this.#askedMs.get(raftAddress) ?? Number.NEGATIVE_INFINITY);
      return ageMs < Math.min(WAITING_MS, masterSilenceMs(info, id)) ? [raftAddress] : [];
    });
  }

  /**
   * On the leader: describes the state of a pending replacement for the status output, or returns "" if there is none.
   */
  waiting(): string {
    const { store, deadMs } = this.#options;
    const step = this.#nextStep();
    const addresses = step?.kind === "add" ? [step.replacement.raftAddress] : this.list();
    if (addresses.length === 0) return "";
    const what = `the master at ${addresses.join(", ")} has lost its data`;
    const why = this.#whyNot() || (step === undefined ? "" : this.#failure);
    if (why !== "") return `${what}, and is not replaced: ${why}`;
    if (step !== undefined) return `${what}, and is being replaced`;
    const after = (store.membership()?.nonVotings.size ?? 0) > 0 ? ", and no other master is joining" : "";
    return `${what}, and is replaced when it has been silent for ${Math.round(deadMs / 1_000)} s${after}`;
  }

  /** On the leader: makes the changes that are due. A failure is retried in the next cycle. */
  async advance(): Promise<void> {
    // Run the steps one after the other, without a pause. Otherwise a spare master could be added in between, to
    // replace the same lost master.
    for (let step = this.#nextStep(); step !== undefined && this.#whyNot() === ""; step = this.#nextStep()) {
      try {
        await this.#carryOut(step);
        this.#failure = "";
      } catch (error) {
        this.#failure = errorText(error);
        this.#options.env.logger.debug(
          { error: this.#failure, step: step.kind },
          "an empty master is not replaced yet",
        );
        return;
      }
    }
  }

  #nextStep(): EmptyMasterReplacementStep | undefined {
    const { store, deadMs } = this.#options;
    const recorded = store.view().masterReplacement;
    const waiting = this.list();
    if (recorded === undefined && waiting.length === 0) return undefined;
    return nextEmptyMasterReplacementStep(store.info(), { deadMs, waiting, recorded });
  }

  #whyNot(): string {
    return whyMasterReplacementIsBlocked(this.#options.store);
  }

  async #carryOut({ kind, replacement }: EmptyMasterReplacementStep): Promise<void> {
    const { env, store } = this.#options;
    const { raftAddress, oldId } = replacement;
    if (kind === "begin" || kind === "cancel") {
      await store.commit({ kind: "setMasterReplacement", replacement: kind === "begin" ? replacement : undefined });
      return;
    }
    const { replicaId } = await (kind === "add" ? addMaster : removeMaster)(store, raftAddress);
    const why = kind === "add" ? `it replaces master ${oldId}` : "it has lost its data";
    await store.commit({
      kind: "appendEvent",
      severity: "warning",
      event: kind === "add" ? "masters.added" : "masters.removed",
      subject: "",
      text: `master ${replicaId} at ${raftAddress}: ${why}`,
      atMs: env.wallClockMs(),
    });
  }
}
