/** Says how large a shard is. Reports show this size, and `maxBytes` limits the part that callers can delete. */
import { MEMORY_USE, type MemoryReportingStateMachine } from "../../../shared/types/heap.js";
import { BOOKKEEPING_BYTES, ESTIMATE_STATE_BYTES, type SizedStateMachine } from "../../../shared/types/storage.js";
import type { StateMachine } from "../../rsm/state-machine.js";

/** An empty `kv` has a size too, because the masters read 0 as "not measured yet". */
const EMPTY_STORE_BYTES = 100;

type Machine = SizedStateMachine & MemoryReportingStateMachine & Pick<StateMachine, "getSizeBytes">;

/**
 * Returns the size that the state machine states, or undefined if it states none. Objects and `kv-disk` state the size
 * of their records, and `kv` the heap that its pairs take. The other measures mislead: a file may consist mostly of free
 * pages, a snapshot may be outdated, and the log grows even if only one key is written again and again.
 */
export function statedSizeOf(machine: Machine | undefined): number | undefined {
  if (machine === undefined) return undefined;
  const bytes = machine[ESTIMATE_STATE_BYTES]?.();
  if (bytes !== undefined) return bytes;
  const use = machine[MEMORY_USE]?.();
  if (use !== undefined) return EMPTY_STORE_BYTES + use.heapBytes;
  try {
    const stated = machine.getSizeBytes?.();
    return typeof stated === "number" && stated >= 0 && stated <= Number.MAX_SAFE_INTEGER
      ? Math.round(stated)
      : undefined;
  } catch {
    // A size is no reason to stop a replica. The host falls back to the size of the snapshot or the directory.
    return undefined;
  }
}

/** Returns the stated size that `maxBytes` limits. */
export function limitedSizeOf(machine: Machine | undefined): number | undefined {
  const bytes = statedSizeOf(machine);
  return bytes && Math.max(0, bytes - (machine?.[BOOKKEEPING_BYTES]?.() ?? 0));
}
