/** Applies commands to host records. */

import { LIST_ITEMS_MAX } from "../../shared/codec/record.js";
import type { HostId } from "../../shared/types/ids.js";
import { type MasterCommandResult, okResult, refusedResult } from "./result.js";
import { hasValidIdLength } from "./state/check.js";
import type { MasterState } from "./state/state.js";
import type { HostFacts, HostRecord } from "./state/types.js";

const PAST_DATA_SETS_MAX = 16;

/**
 * Registers a new host or updates a known host. The command is refused for a removed host, an older incarnation, a
 * second process with the same incarnation (a clone), and a data set that has already been replaced. A known host may
 * report a new data set, for example after a disk failure. The planner then treats the replicas on the host's old data
 * set as lost.
 */
export function registerHost(state: MasterState, host: HostFacts, atMs: number): MasterCommandResult {
  if (!hasValidIdLength(host.hostId) || !hasValidIdLength(host.dataSetId)) {
    return refusedResult("DL_ERR_INVALID_ARGUMENT", "host id and data set id need 1 to 256 characters");
  }
  if (Object.keys(host.labels).length > LIST_ITEMS_MAX || host.apps.length > LIST_ITEMS_MAX) {
    return refusedResult("DL_ERR_INVALID_ARGUMENT", "too many labels or apps");
  }
  const known = state.hosts.get(host.hostId);
  if (known === undefined) {
    state.hosts.set(host.hostId, {
      ...host,
      pastDataSets: [],
      maintenanceUntilMs: 0,
      maintenanceReason: "",
      draining: false,
      drainingAtMs: 0,
      drainingFrom: 0,
      acknowledgedAtMs: 0,
      removed: false,
      admitted: true,
      registeredAtMs: atMs,
    });
    return okResult();
  }
  if (known.removed) return refusedResult("DL_ERR_HOST_REMOVED", host.hostId);
  if (known.pastDataSets.includes(host.dataSetId)) {
    return refusedResult(
      "DL_ERR_DATA_STALE",
      `data set ${host.dataSetId} of ${host.hostId} was replaced by ${known.dataSetId}`,
    );
  }
  // A host that is no longer reserved has no such field, so the old value must not be carried over.
  const { reserved: _, ...kept } = known;
  if (known.dataSetId === host.dataSetId) {
    const now = host.incarnation;
    if (now.counter < known.incarnation.counter) {
      return refusedResult(
        "DL_ERR_FENCED",
        `start ${now.counter} of ${host.hostId}, known is ${known.incarnation.counter}`,
      );
    }
    if (now.counter === known.incarnation.counter && now.nonce !== known.incarnation.nonce) {
      return refusedResult("DL_ERR_HOST_CLONED", `${host.hostId} runs twice with start counter ${now.counter}`);
    }
    state.hosts.set(host.hostId, { ...kept, ...host });
    return okResult();
  }
  const pastDataSets = [...known.pastDataSets, known.dataSetId].slice(-PAST_DATA_SETS_MAX);
  state.hosts.set(host.hostId, { ...kept, ...host, pastDataSets });
  return okResult();
}

/** Applies `change` to the host's record. It is refused if the host is unknown or removed. */
export function updateHostRecord(state: MasterState, hostId: HostId, change: Partial<HostRecord>): MasterCommandResult {
  const known = state.hosts.get(hostId);
  if (known === undefined) return refusedResult("DL_ERR_HOST_NOT_FOUND", hostId);
  if (known.removed) return refusedResult("DL_ERR_HOST_REMOVED", hostId);
  state.hosts.set(hostId, { ...known, ...change });
  return okResult();
}
