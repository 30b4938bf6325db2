/** Imports without a client. */
import { NEVER_SPLIT_SUCCESSOR_FINDER } from "../../shared/client/objects/successors.js";
import type { ImportTarget } from "../../shared/client/objects/transfer.js";
import type { ImportPageOptions } from "../../shared/objects/imports.js";
import type { CallShardOperation } from "../../shared/objects/operations.js";

/** The `mode` of a page that is sent by itself. Overdue timers stay suspended, because nothing releases them. */
export const mode: ImportPageOptions = { holdsAll: false, keepWork: false };

/** The target for `importRecords` of a keyspace that has only shard 1. */
export function importTargetOf(operate: CallShardOperation, replace = false): ImportTarget {
  return {
    operate,
    shardOf: async () => 1,
    write: (shardId, records, own) => operate(shardId, "import", { records, replace, mode: own }),
    keyspace: { operate, shardIds: async () => [1], successors: NEVER_SPLIT_SUCCESSOR_FINDER },
  };
}
