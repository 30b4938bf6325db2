/**
 * M13: no slot ever has two shards that take commands. A shard takes commands if the furthest of its replicas is neither
 * frozen nor retired. Masters thaw a child only when shard 0 has given it its slots, and only when all of its voters had
 * their replica at that time.
 */
import { type SlotBounds, slotsByShard } from "../../../../master/db/index.js";
import type { Index, ShardId } from "../../../../shared/types/ids.js";
import { textOfRequest } from "../tap.js";
import type { Invariant, Sight } from "./invariant.js";

export function m13({ system, fail }: Sight): Invariant {
  const bounds = new Map<ShardId, SlotBounds>();
  const furthest = new Map<ShardId, { readonly applied: Index; readonly isOpen: boolean }>();
  const everStored = new Set<number>();
  const views = () => [...system.masters.values()].map(({ store }) => store.view());

  const note = (): void => {
    for (const db of views()) {
      for (const [shardId, slots] of slotsByShard(db.keyspaces)) if (shardId !== 0) bounds.set(shardId, slots);
      for (const { children } of db.splits.values()) for (const child of children) bounds.set(child.shardId, child);
    }
    for (const { host } of system.hostMachines) {
      for (const shardId of bounds.keys()) {
        const phase = host?.splitOf(shardId)?.phase;
        if (host === undefined || phase === undefined) continue;
        const { applied, replicaId, fault, pending } = host.getShardInfo(shardId, { skipStateHash: true });
        everStored.add(replicaId);
        const isPast = applied <= (furthest.get(shardId)?.applied ?? 0);
        if (fault === "" && !pending && !isPast) furthest.set(shardId, { applied, isOpen: phase === "open" });
      }
    }
  };

  const check = (): void => {
    if (system.options.keyspace === undefined) return;
    note();
    const open = [...bounds].filter(([shardId]) => furthest.get(shardId)?.isOpen === true);
    open.sort(([, a], [, b]) => a.firstSlot - b.firstSlot);
    for (const [at, [shardId, { lastSlot }]] of open.entries()) {
      const [other, next] = open[at + 1] ?? [];
      if (next !== undefined && next.firstSlot <= lastSlot) {
        fail(`M13: shards ${shardId} and ${other} both take commands for slot ${next.firstSlot}`);
      }
    }
  };

  return {
    sample: check,
    onResult: check,
    onRequest: ({ master, request }) => {
      const { shardId, action } = request;
      if (action.kind !== "thaw" && action.kind !== "retire") return;
      note();
      const db = system.masters.get(master)?.store.view();
      const split = [...(db?.splits.values() ?? [])].find(({ splitId }) => splitId === action.splitId);
      if (split === undefined) return;
      const isPublished = split.stage === "published" || split.stage === "done";
      const needsAbort = action.kind === "thaw" && shardId === split.shardId;
      if (split.stage === "preparing" || isPublished === needsAbort) {
        fail(`M13: ${textOfRequest(request)}, but the split is ${split.stage}`);
      }
      const voters = split.children.flatMap(({ membership }) => [...membership.voters.keys()]);
      const missing = voters.find((replicaId) => !everStored.has(replicaId));
      if (isPublished && missing !== undefined)
        fail(`M13: split ${split.splitId} is published without replica ${missing}`);
    },
  };
}
