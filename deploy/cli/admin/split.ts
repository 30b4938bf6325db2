/** Implements `shard split`. Also has helpers that let the `keyspace` commands show splits and wait for them. */

import type { ManagedKeyspace } from "../../../shared/client/index.js";
import { pluralize } from "../../../shared/text/count.js";
import type { CliContext } from "../common/call.js";
import { UNLIMITED_WAIT_OPTIONS } from "../common/output.js";
import { WaitReporter } from "../common/wait-reporter.js";
import { command } from "../flags/command.js";
import { REFUSABLE } from "../flags/common.js";
import { toggle } from "../flags/flag.js";
import { followOperation, printPlan } from "./changes.js";

export const splitShard = command("split <shard>", {
  help: "split a shard's keys between two new shards; calls to the shard pause during the split",
  flags: {
    ...REFUSABLE,
    allowPause: toggle("allow a pause of more than 5 s"),
    wait: toggle("wait until the shard is split; exit with 1 if the split is aborted"),
  },
  async run(call, shard, { wait, ...options }) {
    const { dryRun } = options;
    const split = await call.admin.splitShard(shard, options);
    await printPlan(call.output, { ...split, dryRun });
    return dryRun ? undefined : await followOperation(call, split.operationId, wait);
  },
});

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
