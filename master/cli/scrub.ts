/** `shard scrub`: starts a comparison of replica states and waits for its result. */
import { OpError } from "../../shared/errors.js";
import { MASTER_SERVICE } from "../../shared/wire/index.js";
import type { Call } from "./call.js";
import { EXIT } from "./failure.js";
import { audit, type OrderFlags } from "./orders.js";
import { POLL_MS, pick } from "./output.js";
import { shardIdOf } from "./words.js";

export interface ScrubFlags extends OrderFlags {
  readonly release?: boolean;
}

/** Without names all shards are compared. Returns exit code 1 if states differ or the run is incomplete. */
export async function scrubShards(call: Call, words: readonly string[], flags: ScrubFlags): Promise<number> {
  const { output, admin } = call;
  const shardIds: number[] = [];
  for (const word of words) shardIds.push(await shardIdOf(admin, word));
  if (flags.release === true) return await release(call, shardIds, flags);
  const begun = await admin.call(MASTER_SERVICE.scrub, { shardIds, ...audit(flags) });
  const ours = begun.startedAtMs;
  let shown = -1;
  for (;;) {
    const now = await admin.call(MASTER_SERVICE.scrub, { progressOnly: true });
    const { checked, total, running, equal } = now;
    // Another run has started, or another master leads, so the result of this run is lost.
    const isOurs = now.startedAtMs === ours;
    if (running && isOurs) {
      if (checked !== shown && !output.json) output.line(`${checked} of ${total} shards compared`);
      shown = checked;
      await new Promise((resolve) => setTimeout(resolve, POLL_MS));
      continue;
    }
    const findings = now.findings.map((f) => ({
      shardId: f.shardId ?? 0,
      verdict: f.verdict ?? "",
      index: f.index ?? 0,
      replicaIds: f.replicaIds ?? [],
      text: f.text ?? "",
    }));
    const whole = isOurs && checked === total;
    if (output.json) output.object({ ...pick(now, "total", "checked", "equal"), whole, findings });
    else {
      if (findings.length > 0) {
        output.table(
          ["SHARD", "VERDICT", "INDEX", "WHY"],
          findings.map((f) => [f.shardId, f.verdict, f.index, f.text]),
        );
      }
      output.line(`${equal} of ${total} shards are equal on all replicas${whole ? "" : "; the run was broken off"}`);
    }
    return whole && findings.every((f) => f.verdict === "unchecked") ? EXIT.ok : EXIT.failed;
  }
}

async function release({ output, admin }: Call, shardIds: readonly number[], flags: OrderFlags): Promise<number> {
  if (shardIds.length === 0) throw new OpError("DL_ERR_INVALID_ARGUMENT", "--release needs shards: name them");
  for (const shardId of shardIds) {
    const { replicaIds } = await admin.call(MASTER_SERVICE.releaseQuarantine, { shardId, ...audit(flags) });
    if (output.json) output.object({ shardId, replicaIds });
    else output.line(`shard ${shardId}: replicas ${replicaIds.join(", ")} may run again`);
  }
  return EXIT.ok;
}
