/** `drumline restore`: brings back shards whose data is lost everywhere, from a backup. The masters complete it. */
import type { Call } from "./call.js";
import { audit, confirmedCode, isDryRun, type OrderFlags, tell } from "./orders.js";
import { untilWhole } from "./recover.js";

export interface RestoreFlags extends OrderFlags {
  readonly from: string;
}

export async function restoreShards(call: Call, words: readonly string[], flags: RestoreFlags): Promise<number> {
  const { output, admin } = call;
  const dryRun = isDryRun(flags);
  const options = { from: flags.from, ...(words.length > 0 && { shards: words }), dryRun, ...audit(flags) };
  const { shards, notNow, lostHosts, plan } = await admin.detailed.restoreShards(options);
  await tell(output, { shards, notNow, lostHosts, dryRun, plan });
  if (!output.json) for (const { shardId, text } of notNow) output.line(`not now: shard ${shardId}: ${text}`);
  if (!dryRun && flags.wait === true) await untilWhole(call, new Set(shards.map((s) => s.shardId)));
  return confirmedCode(output, flags);
}
