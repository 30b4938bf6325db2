/** `plan`: prints the planned actions, those that are not planned, and the reasons. */
import type { MasterClient } from "../../../shared/client/index.js";
import { type Output, stateCell } from "../common/output.js";
import { given } from "../common/words.js";

export interface PlanFlags {
  readonly dryRun?: boolean;
  readonly shard?: string;
}

export async function showPlan(output: Output, admin: MasterClient, flags: PlanFlags): Promise<void> {
  const plan = await admin.plan({ dryRun: flags.dryRun === true, ...given({ shard: flags.shard }) });
  if (output.json) {
    output.object(plan);
    return;
  }
  await output.learnNames(plan);
  const { actions, notDone, shards, healthyShards } = plan;
  for (const { text } of notDone.filter((r) => r.shardId === 0)) output.line(output.named(text));
  output.line(`${healthyShards} shards are healthy, ${shards.length} have something to tell`);
  if (shards.length > 0) {
    output.line("");
    output.table(
      ["SHARD", "STATE", "MARGIN", "IS DONE", "IS NOT DONE, AND WHY"],
      shards.map((s) => [s.shardId, stateCell(s.health), s.margin, ...[s.doing || "-", s.waiting].map(output.named)]),
    );
  }
  if (actions.length > 0) {
    output.line("");
    output.table(
      ["ACTION", "SHARD", "HOST", "WHY"],
      actions.map((a) => [
        a.kind,
        a.shardId === 0 ? "-" : a.shardId,
        ...[a.hostId || "masters", a.reason].map(output.named),
      ]),
    );
  }
}
