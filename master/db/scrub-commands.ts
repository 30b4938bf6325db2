/** Commands for replicas whose state differs from the majority's state in their shard. update-scrub.ts applies them. */
import type { ByteReader, ByteWriter } from "../../shared/codec/bytes.js";
import type { Index, ReplicaId, ShardId } from "../../shared/types/ids.js";
import { readList, writeList } from "./state/records.js";

/** A command that quarantines replicas whose state differs from the majority's, or ends their quarantine. */
export type ScrubCommand =
  /** Quarantines the replicas: they must not serve requests any more, and are stopped and replaced. */
  | {
      readonly kind: "quarantine";
      readonly shardId: ShardId;
      readonly replicaIds: readonly ReplicaId[];
      /** Log index at which the states were compared. */
      readonly index: Index;
      /** The confirmed membership at the time of the comparison. */
      readonly lineage: number;
      readonly cci: Index;
      readonly reason: string;
      readonly atMs: number;
    }
  /** An operator revokes the quarantine. Replicas that are still members run again. */
  | {
      readonly kind: "releaseQuarantine";
      readonly shardId: ShardId;
      readonly reason: string;
      readonly atMs: number;
    };

export function isScrubCommand(c: { readonly kind: string }): c is ScrubCommand {
  return c.kind === "quarantine" || c.kind === "releaseQuarantine";
}

export function writeScrubCommand(w: ByteWriter, c: ScrubCommand): void {
  w.u64(c.shardId);
  if (c.kind === "quarantine") {
    writeList(w, c.replicaIds, (to, replicaId) => to.u64(replicaId));
    w.u64(c.index).u64(c.lineage).u64(c.cci);
  }
  w.text(c.reason).u64(c.atMs);
}

type Readers = {
  readonly [K in ScrubCommand["kind"]]: (r: ByteReader) => Extract<ScrubCommand, { readonly kind: K }>;
};

/**
 * The decoder for each kind of command. Do not reorder the fields of these object literals: they are evaluated from
 * left to right, and each field reads the next bytes.
 */
export const SCRUB_COMMAND_READERS: Readers = {
  quarantine: (r) => ({
    kind: "quarantine",
    shardId: r.u64(),
    replicaIds: readList(r, (from) => from.u64()),
    index: r.u64(),
    lineage: r.u64(),
    cci: r.u64(),
    reason: r.text(),
    atMs: r.u64(),
  }),
  releaseQuarantine: (r) => ({ kind: "releaseQuarantine", shardId: r.u64(), reason: r.text(), atMs: r.u64() }),
};
