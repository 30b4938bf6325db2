/** Commands for replicas whose state differs from the majority's state in their shard. update-scrub.ts applies them. */
import { type InferKinds, list, record, text, u64 } from "../../shared/codec/record.js";

/** A command that quarantines replicas whose state differs from the majority's, or ends their quarantine. */
export const SCRUB_COMMANDS = {
  /** Quarantines the replicas: they must not serve requests any more, and are stopped and replaced. */
  quarantine: record({
    shardId: u64,
    replicaIds: list(u64),
    /** Log index at which the states were compared. */
    index: u64,
    /** The confirmed membership at the time of the comparison. */
    lineage: u64,
    cci: u64,
    reason: text,
    atMs: u64,
  }),
  /** An operator revokes the quarantine. Replicas that are still members run again. */
  releaseQuarantine: record({ shardId: u64, reason: text, atMs: u64 }),
};
export type ScrubCommand = InferKinds<typeof SCRUB_COMMANDS>;
