/** `plan`: prints the planned actions, those that are not planned, and the reasons. */
import { MASTER_SERVICE } from "../../shared/wire/index.js";
import type { AdminClient } from "./admin-client.js";
import { type Output, stateCell } from "./output.js";
import { shardIdOf } from "./words.js";

export interface PlanFlags {
  readonly dryRun?: boolean;
  readonly shard?: string;
}

export async function showPlan(output: Output, admin: AdminClient, flags: PlanFlags): Promise<void> {
  const shardId = flags.shard === undefined ? 0 : await shardIdOf(admin, flags.shard);
  const reply = await admin.call(MASTER_SERVICE.getPlan, { dryRun: flags.dryRun === true, shardId });
  const actions = reply.actions.map(({ shardId: of = 0, hostId = "", kind = "", reason = "" }) => {
    return { shardId: of ?? 0, hostId: hostId ?? "", kind: kind ?? "", reason: reason ?? "" };
  });
  const notDone = reply.notDone.map((r) => ({ shardId: r.shardId ?? 0, text: r.text ?? "" }));
  const shards = reply.shards.map((s) => ({
    shardId: s.shardId ?? 0,
    health: s.health ?? "",
    margin: s.margin ?? 0,
    doing: s.doing ?? "",
    waiting: s.waiting ?? "",
  }));
  if (output.json) {
    output.object({ actions, notDone, shards, healthyShards: reply.healthyShards });
    return;
  }
  for (const { text } of notDone.filter((r) => r.shardId === 0)) output.line(output.named(text));
  output.line(`${reply.healthyShards} shards are healthy, ${shards.length} have something to tell`);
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
