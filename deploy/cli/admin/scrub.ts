/** `shard scrub`: starts a comparison of replica states and waits for its result. */

import type { ScrubResult } from "../../../shared/client/index.js";
import { invalidArgument } from "../../../shared/input/arguments.js";
import { pluralize } from "../../../shared/text/count.js";
import type { CliContext } from "../common/call.js";
import { EXIT_CODES } from "../common/failure.js";
import { UNLIMITED_WAIT_OPTIONS } from "../common/output.js";
import { command } from "../flags/command.js";
import { REASON } from "../flags/common.js";
import { toggle } from "../flags/flag.js";

/**
 * Scrubs the named shards, or all shards if none is named. Returns exit code 1 if replica states differ, data is
 * damaged, or the scrub is incomplete.
 */
export const scrubShards = command("scrub [shard...]", {
  help: "verify checksums and compare the replicas of shards (default: all); damaged replicas, and replicas that differ from the majority, are replaced",
  flags: { reason: REASON, release: toggle("let diverged replicas of these shards run again") },
  async run(call, words, flags) {
    const { output, admin } = call;
    if (flags.release) return await release(call, words, flags.reason);
    let shown = -1;
    const result = await admin.scrub({
      ...(words.length > 0 && { shards: words }),
      reason: flags.reason,
      ...UNLIMITED_WAIT_OPTIONS,
      onProgress({ checked, total }) {
        if (checked !== shown && !output.json) output.line(`${checked} of ${pluralize(total, "shard")} processed`);
        shown = checked;
      },
    });
    const { whole, findings } = result;
    if (output.json) output.object(result);
    else {
      const rows = findings.map((f) => [f.shardId, f.verdict, f.index, f.text]);
      if (rows.length > 0) output.table(["SHARD", "VERDICT", "INDEX", "WHY"], rows);
      output.line(scrubSummary(result));
    }
    return whole && findings.every((f) => f.verdict === "unchecked") ? EXIT_CODES.ok : EXIT_CODES.failed;
  },
});

/**
 * Summarizes a scrub in one line. A shard that cannot be compared, for example because it has a single replica, counts
 * neither as equal nor as failed.
 */
export function scrubSummary({
  total,
  equal,
  whole,
  findings,
}: Pick<ScrubResult, "total" | "equal" | "whole" | "findings">): string {
  // Count distinct shard ids, because a shard can have several findings.
  const bad = new Set(findings.filter((f) => f.verdict !== "unchecked").map((f) => f.shardId)).size;
  const rest = total - equal - bad;
  const parts = [
    !whole && "the scrub was interrupted",
    bad === 0
      ? "no damage or differences reported"
      : `${bad} of ${pluralize(total, "shard has", "shards have")} damaged or differing replicas`,
    equal > 0 && `${equal} of ${pluralize(total, "shard is", "shards are")} equal on all replicas`,
    rest > 0 &&
      `${rest} of ${pluralize(total, "shard was", "shards were")} not fully compared${whole ? " (see above)" : ""}`,
  ];
  return parts.filter(Boolean).join("; ");
}

async function release({ output, admin }: CliContext, words: readonly string[], reason: string): Promise<number> {
  if (words.length === 0) throw invalidArgument("--release needs shards: name them");
  for (const shardId of await Promise.all(words.map((word) => admin.shardId(word)))) {
    const replicaIds = await admin.releaseQuarantine(String(shardId), { reason });
    output.result({ shardId, replicaIds }, `shard ${shardId}: replicas ${replicaIds.join(", ")} may run again`);
  }
  return EXIT_CODES.ok;
}
