/** `drumline scheduler limits`: shows or changes the masters' limits of concurrent work and snapshot bandwidth. */

import { bytesText } from "../../../shared/codec/size-text.js";
import type { Call } from "../common/call.js";
import { bandwidthOf, countIfGiven, given } from "../common/words.js";
import { type OrderFlags, orderOf } from "./orders.js";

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
    copies: countIfGiven("copies", flags.copies),
    copiesPerHost: countIfGiven("copies-per-host", flags.copiesPerHost),
    restartsPerHost: countIfGiven("restarts-per-host", flags.restartsPerHost),
    requestsPerHost: countIfGiven("requests-per-host", flags.requestsPerHost),
    snapshotBytesPerSecond:
      snapshotBandwidth === undefined ? undefined : bandwidthOf("snapshot-bandwidth", snapshotBandwidth),
  };
  const now = await admin.setLimits(given(limits), { reset: flags.reset === true, ...orderOf(flags) });
  const { copies, copiesPerHost, restartsPerHost, requestsPerHost, snapshotBytesPerSecond: rate } = now;
  if (output.json) {
    output.object(now);
    return;
  }
  output.table(
    ["AT A TIME", "IN ALL", "PER HOST"],
    [
      ["copies of replicas", copies, copiesPerHost],
      ["restarts", "", restartsPerHost],
      ["requests", "", requestsPerHost],
      ["snapshot bandwidth", "", rate === 0 ? "its own setting" : `${bytesText(rate)}/s`],
    ],
  );
}
