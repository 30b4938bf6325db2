/** `drumline scheduler limits`: shows or changes the masters' limits of concurrent work and snapshot bandwidth. */

import { bytesText } from "../../shared/codec/size-text.js";
import { MASTER_SERVICE } from "../../shared/wire/index.js";
import type { Call } from "./call.js";
import { audit, type OrderFlags } from "./orders.js";
import { bandwidthOf, count } from "./words.js";

export interface LimitFlags extends OrderFlags {
  readonly copies?: string;
  readonly copiesPerHost?: string;
  readonly restartsPerHost?: string;
  readonly requestsPerHost?: string;
  readonly snapshotBandwidth?: string;
  readonly reset?: boolean;
}

export async function changeLimits({ output, admin }: Call, flags: LimitFlags): Promise<void> {
  const { snapshotBandwidth } = flags;
  const limits = {
    copies: count("copies", flags.copies ?? "0"),
    copiesPerHost: count("copies-per-host", flags.copiesPerHost ?? "0"),
    restartsPerHost: count("restarts-per-host", flags.restartsPerHost ?? "0"),
    requestsPerHost: count("requests-per-host", flags.requestsPerHost ?? "0"),
    snapshotBytesPerSecond: snapshotBandwidth === undefined ? 0 : bandwidthOf("snapshot-bandwidth", snapshotBandwidth),
  };
  const request = { limits, reset: flags.reset === true, dryRun: flags.dryRun === true, ...audit(flags) };
  const reply = await admin.call(MASTER_SERVICE.setLimits, request);
  const { copies = 0, copiesPerHost = 0, restartsPerHost = 0, requestsPerHost = 0 } = reply.limits ?? {};
  const rate = reply.limits?.snapshotBytesPerSecond ?? 0;
  if (output.json) {
    output.object({ copies, copiesPerHost, restartsPerHost, requestsPerHost, snapshotBytesPerSecond: rate });
    return;
  }
  output.table(
    ["AT A TIME", "IN ALL", "PER HOST"],
    [
      ["copies of replicas", copies ?? 0, copiesPerHost ?? 0],
      ["restarts", "", restartsPerHost ?? 0],
      ["requests", "", requestsPerHost ?? 0],
      ["snapshot bandwidth", "", rate === 0 ? "its own setting" : `${bytesText(rate)}/s`],
    ],
  );
}
