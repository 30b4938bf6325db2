/** Implements `--wait` for the commands that create shards. The command waits until each shard has a leader. */
import { sleep } from "../../../shared/env/real-env.js";
import { errorDetailOf, isOpError, OpError } from "../../../shared/errors.js";
import type { CliContext } from "../common/call.js";
import type { Output } from "../common/output.js";
import { WaitReporter } from "../common/wait-reporter.js";

interface NewShard {
  readonly shardId: number;
  readonly state: string;
  readonly reason: string;
}

/** No progress is printed for a creation that finishes within this time. */
const QUIET_MS = 3_000;
const POLL_MS = 100;
/**
 * Codes of the errors that occur during a failover of the masters. They are ignored, because the next leading master
 * continues the creation.
 */
const BETWEEN_MASTERS: readonly string[] = ["DL_ERR_UNREACHABLE", "DL_ERR_NOT_LEADER", "DL_ERR_TIMEOUT"];

export function shouldWait(
  output: Output,
  { wait, noWait, dryRun }: Record<"wait" | "noWait" | "dryRun", boolean>,
): boolean {
  return !dryRun && !noWait && (wait || (process.stdout.isTTY === true && !output.json));
}

/**
 * Polls until every new shard has a leader, and prints what the shards are waiting for. `readShards` fetches the
 * current state of the new shards, and may leave out those that are already healthy. Rejects with
 * DL_ERR_SHARD_NOT_FOUND if a shard is deleted meanwhile. Once the wait has lasted for `timeoutMs`, rejects with
 * DL_ERR_APP_INVALID if the hosts cannot create the app's state machine, because no amount of waiting repairs that.
 */
export async function waitForNewShardLeaders(
  { output, admin, timeoutMs }: Pick<CliContext, "output" | "admin" | "timeoutMs">,
  readShards: () => Promise<readonly NewShard[]>,
): Promise<void> {
  const waiting = new WaitReporter(output);
  const startMs = performance.now();
  const whyNot = async (): Promise<string> => {
    const shards = await readShards();
    const deleted = shards.find(({ state }) => state === "tombstoned");
    if (deleted !== undefined) throw new OpError("DL_ERR_SHARD_NOT_FOUND", `shard ${deleted.shardId} was deleted`);
    const left = shards.filter(({ state }) => ["creating", "unavailable", "unknown"].includes(state));
    const [first] = left;
    if (first === undefined) return "";
    if (first.shardId !== 0 && performance.now() - startMs >= timeoutMs) await throwIfAppFails(admin, first.shardId);
    // Here the id 0 is a placeholder for a shard that the masters have not created yet. A placeholder has no specific
    // reason for its delay, so show the reason from the masters' status if there is one.
    const reason = first.shardId === 0 ? (await admin.detailed.status()).reason || first.reason : first.reason;
    return `${left.length} of the shards: ${reason}`;
  };
  for (;;) {
    const why = await whyNot().catch((error: unknown) => {
      if (isOpError(error) && BETWEEN_MASTERS.includes(error.code)) return `the masters: ${error.message}`;
      throw error;
    });
    if (why === "") return;
    if (performance.now() - startMs >= QUIET_MS) await waiting.pause(why);
    else await sleep(POLL_MS);
  }
}

async function throwIfAppFails(admin: CliContext["admin"], shardId: number): Promise<void> {
  const { appFailure } = await admin.shard(shardId);
  if (appFailure === undefined) return;
  const what = errorDetailOf({ code: "DL_ERR_APP_INVALID", message: appFailure }) || appFailure;
  const next = "the masters keep trying, so restart the hosts with a corrected app";
  throw new OpError("DL_ERR_APP_INVALID", `shard ${shardId} cannot start: ${what}; ${next}`, { outcome: "applied" });
}
