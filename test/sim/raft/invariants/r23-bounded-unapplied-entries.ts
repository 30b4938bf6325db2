/**
 * R23: a leader appends no client entry while unapplied entries in memory exceed the configured limit, either its own
 * or those that a voter reported within the last election timeout. While they are far below the limit, the leader
 * refuses no request of its own clients because of memory.
 */
import { EntryType } from "../../../../shared/raft/block.js";
import { MessageType } from "../../../../shared/raft/message.js";
import type { Index, ReplicaId, Term, TimeMs } from "../../../../shared/types/ids.js";
import { roleOf } from "../../../../shared/types/membership.js";
import { type Invariant, type SimNode, Violation, type World } from "../model.js";

/** After reaching the limit a leader accepts proposals again only below this fraction of it. */
const RELEASE_RATIO = 0.7;

/** Observations of one leader in one term. */
interface Leadership {
  readonly term: Term;
  last: Index;
  memoryBytes: number;
  /** Memory reports of its voters that were delivered; times on the leader's clock. */
  readonly reports: Map<ReplicaId, { readonly bytes: number; readonly atMs: TimeMs }>;
  /** Entries appended despite full memory → whose memory was full. */
  readonly suspects: Map<Index, string>;
  /**
   * Whether the node had a reason to refuse a client (its memory, or a refusal by another leader): since the last
   * output, and in the period before it.
   */
  mayRefuse: boolean;
  mightRefuse: boolean;
}

export function memoryIsBounded(world: World): Invariant {
  const { maxInMemLogBytes: max, busyBytesMax, electionTimeoutMs } = world.options;
  const leaderships = new Map<ReplicaId, Leadership>();
  const full = (node: SimNode, now: Leadership, most = max): string | undefined => {
    if (now.memoryBytes > most) return `its own memory of ${now.memoryBytes} bytes`;
    for (const [id, { bytes, atMs }] of now.reports) {
      const counts = bytes > most && node.clock() - atMs <= electionTimeoutMs;
      const role = node.core === undefined ? undefined : roleOf(node.core.membership, id);
      if (counts && (role === "voter" || role === "witness")) return `${id} reporting ${bytes} bytes`;
    }
    return undefined;
  };
  const invariant: Invariant = {
    id: "R23",
    text: "no client's entry is appended while the leader's or a voter's memory is above its bound",
  };
  if (max === 0) return invariant;
  return {
    ...invariant,
    onStart(node) {
      leaderships.delete(node.id);
    },
    onDeliver(node, message) {
      const known = leaderships.get(node.id);
      const isRefusal = message.type === MessageType.ProposeRefused;
      if (isRefusal && known !== undefined) known.mayRefuse = true;
      if (message.type !== MessageType.MemoryReport || message.term !== node.core?.term) return;
      known?.reports.set(message.from, { bytes: message.bytes, atMs: node.clock() });
    },
    afterInput(node) {
      const { core } = node;
      if (core?.role !== "leader") {
        leaderships.delete(node.id);
        return;
      }
      const { term, last, memoryBytes } = core;
      const known = leaderships.get(node.id);
      if (known?.term !== term) {
        const nothing = { reports: new Map(), suspects: new Map(), mayRefuse: true, mightRefuse: true };
        leaderships.set(node.id, { term, last, memoryBytes, ...nothing });
        return;
      }
      known.mayRefuse ||= full(node, known, max * RELEASE_RATIO) !== undefined;
      known.mayRefuse ||= busyBytesMax !== 0 && known.memoryBytes > busyBytesMax;
      const why = last > known.last ? full(node, known) : undefined;
      for (let index = known.last + 1; why !== undefined && index <= last; index++) known.suspects.set(index, why);
      known.last = last;
      known.memoryBytes = memoryBytes;
    },
    afterOutput(node) {
      const known = leaderships.get(node.id);
      if (known === undefined) return;
      known.mightRefuse = known.mayRefuse;
      known.mayRefuse = false;
    },
    onDropped(node, { kind, reason }) {
      const known = leaderships.get(node.id);
      if (known === undefined || known.mightRefuse || kind !== "propose" || reason !== "busy") return;
      throw new Violation("R23", `leader ${node.id} refuses a client, and nobody's memory that counts is full`);
    },
    beforeAppend(node, update) {
      const known = leaderships.get(node.id);
      if (known === undefined || known.suspects.size === 0) return;
      for (const block of update.blocks) {
        const entries = world.decoder.decode(block);
        for (let index = block.first; index <= block.last; index++) {
          const why = known.suspects.get(index);
          if (why === undefined || entries[index - block.baseIndex]?.type !== EntryType.Application) continue;
          throw new Violation("R23", `leader ${node.id} appends ${index} in spite of ${why}, at most ${max}`);
        }
      }
      known.suspects.clear();
    },
  };
}
