/** Operator command that changes the limits on concurrent work. The masters keep running during the change. */

import { invalidArgument } from "../../shared/input/arguments.js";
import { BANDWIDTH_MAX_BYTES_PER_SECOND, BANDWIDTH_MIN_BYTES_PER_SECOND } from "../../shared/input/bandwidth.js";
import { byteSizeText } from "../../shared/text/size-text.js";
import type { Received } from "../../shared/wire/index.js";
import { DEFAULT_MASTER_LIMITS, type MasterLimits } from "../db/index.js";
import { formatAuditReason } from "./audit.js";
import type { AdminContext } from "./host-admin.js";

const LIMIT_MAX = 10_000;

/**
 * Changes the limits and returns them. A request that has neither new values nor `reset` changes nothing. Rejects with
 * DL_ERR_INVALID_ARGUMENT. Rejects with DL_ERR_VERSION if the request changes the snapshot bandwidth limit while the
 * feature level is too low for that limit.
 */
export async function setLimits({ env, master, view }: AdminContext, request: Received.SetLimitsRequest) {
  const why = formatAuditReason(request);
  const before = view.db.limits;
  const others = request.reset ? DEFAULT_MASTER_LIMITS : before;
  const given = (name: keyof Received.WorkLimits, other: number): number => {
    const value = request.limits?.[name] ?? 0;
    if (value > LIMIT_MAX) throw invalidArgument(`${name} is ${value}, expected 1 to ${LIMIT_MAX}`);
    return value === 0 ? other : value;
  };
  const limits: MasterLimits = {
    repairsMax: given("copies", others.repairsMax),
    repairsPerHostMax: given("copiesPerHost", others.repairsPerHostMax),
    restartsPerHostMax: given("restartsPerHost", others.restartsPerHostMax),
    requestsPerHostMax: given("requestsPerHost", others.requestsPerHostMax),
  };
  const rate = request.limits?.snapshotBytesPerSecond || (request.reset ? 0 : view.db.snapshotRate);
  if (rate !== 0 && (rate < BANDWIDTH_MIN_BYTES_PER_SECOND || rate > BANDWIDTH_MAX_BYTES_PER_SECOND)) {
    throw invalidArgument(
      `snapshotBytesPerSecond is ${rate}, expected ${BANDWIDTH_MIN_BYTES_PER_SECOND} to ${BANDWIDTH_MAX_BYTES_PER_SECOND}`,
    );
  }
  const shown = toWire(limits);
  const isNewRate = rate !== view.db.snapshotRate;
  if (!request.dryRun && (isNewRate || JSON.stringify(shown) !== JSON.stringify(toWire(before)))) {
    // `setSnapshotRate` is refused if the feature level is too low. Commit it first, so that a refusal leaves the other
    // limits unchanged too.
    if (isNewRate) await master.store.commit({ kind: "setSnapshotRate", bytesPerSecond: rate });
    await master.store.commit({ kind: "setLimits", limits });
    const snapshots = rate === 0 ? "" : `, snapshots ${byteSizeText(rate)}/s`;
    const text = `copies ${limits.repairsMax}, to one host ${limits.repairsPerHostMax}${snapshots}: ${why}`;
    const event = { kind: "appendEvent", severity: "info", event: "masters.limits" } as const;
    await master.store.commit({ ...event, subject: "", text, atMs: env.wallClockMs() });
    master.loop.poke();
  }
  return { limits: { ...shown, snapshotBytesPerSecond: rate } };
}

function toWire({ repairsMax, repairsPerHostMax, restartsPerHostMax, requestsPerHostMax }: MasterLimits) {
  return {
    copies: repairsMax,
    copiesPerHost: repairsPerHostMax,
    restartsPerHost: restartsPerHostMax,
    requestsPerHost: requestsPerHostMax,
  };
}
