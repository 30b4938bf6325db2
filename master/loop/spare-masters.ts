/**
 * Replaces masters that are dead, where the operator has named spare masters (setting `spareMasters`). The leader adds
 * a spare, which gets its vote when it has caught up, and then removes the dead master.
 *
 * Invariants: one change at a time, and a spare votes before the dead master is removed, so the number of live voters
 * never falls. Without a free spare nothing is removed, unless there are more masters than configured.
 */
import type { Env } from "../../shared/env/env.js";
import { errorText } from "../../shared/errors.js";
import type { ClusterInfo } from "../../shared/types/control.js";
import { membersOf } from "../../shared/types/membership.js";
import { addMaster, removeMaster } from "./master-members.js";
import type { Store } from "./store.js";

export interface SpareOptions {
  readonly env: Env;
  readonly store: Store;
  /** Raft addresses of the spare masters. */
  readonly spares: readonly string[];
  /** Number of configured masters. */
  readonly wanted: number;
  /** Silence after which a master counts as dead. */
  readonly deadMs: number;
}

export interface SpareStep {
  readonly kind: "add" | "remove";
  readonly raftAddress: string;
  readonly why: string;
}

type Rules = Pick<SpareOptions, "spares" | "wanted" | "deadMs">;

/** The next change from the view of the leader; undefined = none is needed or possible. */
export function nextSpareStep(info: ClusterInfo, { spares, wanted, deadMs }: Rules): SpareStep | undefined {
  const { membership, progress, replicaId: self } = info;
  // A non-voting member means that a membership change is still in progress.
  if (!info.isLeader || membership === undefined || spares.length === 0 || membership.nonVotings.size > 0)
    return undefined;
  const silentMs = (replicaId: number): number => progress.find((p) => p.replicaId === replicaId)?.silentMs ?? 0;
  const dead = [...membership.voters].find(([replicaId]) => replicaId !== self && silentMs(replicaId) >= deadMs);
  if (dead === undefined) return undefined;
  const [replicaId, raftAddress] = dead;
  const why = `master ${replicaId} at ${raftAddress} is silent for ${Math.round(silentMs(replicaId) / 1_000)} s`;
  if (membership.voters.size > wanted) return { kind: "remove", raftAddress, why };
  const used = new Set([...membersOf(membership)].map(([, target]) => target));
  const free = spares.find((spare) => !used.has(spare));
  return free === undefined ? undefined : { kind: "add", raftAddress: free, why };
}

/** On the leader: makes the next change. A failure is retried in the next cycle. */
export async function replaceDeadMasters({ env, store, ...rules }: SpareOptions): Promise<void> {
  const { deploymentId, scheduler, confirmedLineage } = store.view();
  const info = store.info();
  if (deploymentId === 0 || scheduler.paused || info.lineage > confirmedLineage) return;
  const step = nextSpareStep(info, rules);
  if (step === undefined) return;
  const { kind, raftAddress, why } = step;
  try {
    const { replicaId } = await (kind === "add" ? addMaster : removeMaster)(store, raftAddress);
    const text = `${kind === "add" ? "spare " : ""}master ${replicaId} at ${raftAddress}: ${why}`;
    const event = kind === "add" ? "masters.added" : "masters.removed";
    const base = { kind: "appendEvent", severity: "warning", event, subject: "" } as const;
    await store.commit({ ...base, text, atMs: env.wallClockMs() });
  } catch (error) {
    env.logger.debug({ error: errorText(error), ...step }, "a dead master is not replaced yet");
  }
}
