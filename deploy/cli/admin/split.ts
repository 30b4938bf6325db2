/** Implements `shard split`. Also has helpers that let the `keyspace` commands show splits and wait for them. */
import type { ManagedKeyspace } from "../../../shared/client/index.js";
import { pluralize } from "../../../shared/text/count.js";
import type { CliContext } from "../common/call.js";
import { UNLIMITED_WAIT_OPTIONS } from "../common/output.js";
import { WaitReporter } from "../common/wait-reporter.js";
import { type AdminRequestFlags, adminRequestOptions, printPlan } from "./changes.js";
import { waitForOperation } from "./show.js";

/** The command-line flags of `shard split`. */
export interface SplitFlags extends AdminRequestFlags {
  readonly allowPause?: boolean;
  readonly wait?: boolean;
}

/** Splits a shard. With --wait the exit code is 1 if the split is aborted. */
export async function splitShard(
  { output, admin }: CliContext,
  shard: string,
  flags: SplitFlags,
): Promise<number | undefined> {
  const dryRun = flags.dryRun === true;
  const split = await admin.splitShard(shard, { allowPause: flags.allowPause === true, ...adminRequestOptions(flags) });
  await printPlan(output, { ...split, dryRun });
  if (dryRun) return undefined;
  if (flags.wait === true) return await waitForOperation(output, admin, String(split.operationId));
  output.note(`drumline op wait ${split.operationId} waits for it to finish`);
  return undefined;
}

export async function waitForKeyspaceSplits({ output, admin }: Pick<CliContext, "output" | "admin">, name: string) {
  const waiting = new WaitReporter(output);
  const onProgress = ({ shards, growth }: ManagedKeyspace): void => {
    if (growth !== undefined) waiting.progress(`${pluralize(shards.length, "shard")}; ${growth}`);
  };
  // Keep waiting while no master answers (`failFast: false`), because the next leading master continues the splits.
  return await admin.waitForSplits(name, { ...UNLIMITED_WAIT_OPTIONS, failFast: false, onProgress });
}

/** Returns status lines that describe a keyspace's target shard count and its splits. */
export function describeKeyspaceGrowth({ wantedShards, shards, retiredShards, growth }: ManagedKeyspace): string[] {
  return [
    ...(wantedShards === "auto" ? ["the masters choose the number of shards"] : []),
    ...(typeof wantedShards === "number" && wantedShards > shards.length
      ? [`it grows to ${pluralize(wantedShards, "shard")}`]
      : []),
    ...(growth === undefined ? [] : [growth]),
    ...(retiredShards === undefined ? [] : [`retired by splits: shards ${retiredShards.join(", ")}`]),
  ];
}
