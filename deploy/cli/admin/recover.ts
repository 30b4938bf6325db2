/**
 * `drumline recover`: shows the state of shards that lost their quorum, asks for a confirmation, and follows the
 * recovery. The operator either types the confirmation, or passes the hash of the plan with --yes. The masters complete
 * the recovery even if this process exits. `drumline op list` then shows the recovery's operations, and the next
 * `drumline recover` shows the shards whose recovery was not started.
 *
 * --out writes the plan to a JSON file, which people can review. --plan reads that file, and recovers the same shards
 * from the same surviving replicas. The masters use the plan's hash to check that the plan is still valid.
 */

import { readFile, writeFile } from "node:fs/promises";
import type { RecoveryPlan } from "../../../shared/client/index.js";
import { sleep } from "../../../shared/env/real-env.js";
import { errorText, OpError } from "../../../shared/errors.js";
import { invalidArgument } from "../../../shared/input/arguments.js";
import { fieldsOf } from "../../../shared/input/fields.js";
import { pluralize } from "../../../shared/text/count.js";
import { isSafeUint } from "../../../shared/types/ids.js";
import { ask } from "../common/ask.js";
import type { CliContext } from "../common/call.js";
import { EXIT_CODES } from "../common/failure.js";
import { POLL_MS } from "../common/output.js";
import type { RECOVER } from "../flags/admin.js";
import type { Flags } from "../flags/flag.js";
import { printPlan } from "./changes.js";

interface Choice {
  readonly shard: string;
  readonly survivor: number;
}

const FILE_VERSION = 1;

/** Resolves to the exit code: 1 if a shard without a quorum is left unrecovered, unless only the plan was asked for. */
export async function recoverShards(
  call: CliContext,
  words: readonly string[],
  flags: Flags<typeof RECOVER>,
): Promise<number> {
  const { output, admin } = call;
  const file = flags.plan === undefined ? undefined : await readPlan(flags.plan, words);
  const asked = file?.shards ?? choicesOf(words, flags.survivor);
  const giveUp = flags.giveUp?.split(",") ?? [];
  const preview = await admin.recoverShards({
    giveUp,
    ...(asked.length > 0 && { shards: asked }),
    dryRun: true,
    reason: flags.reason,
  });
  const shown = { ...preview, dryRun: true };
  if (flags.out !== undefined) await writePlan(flags.out, preview);
  const { notNow } = preview;
  const isPlanOnly = flags.dryRun || flags.out !== undefined;
  const isEmpty = preview.shards.length === 0;
  if (isPlanOnly || isEmpty || !output.json) await printPlan(output, shown);
  if (!output.json) for (const reason of notNow) output.line(notNowText(reason));
  if (isPlanOnly) {
    if (!output.json) output.line(`nothing was changed; the plan's hash is ${preview.planHash}`);
    return EXIT_CODES.ok;
  }
  if (isEmpty) {
    output.note("nothing was changed");
    return reportUnrecovered(call, notNow.length);
  }
  const planHash = file?.planHash ?? flags.yes ?? preview.planHash;
  if (flags.yes === undefined) await confirm(preview.shards.length);
  else if (flags.yes !== planHash) throw invalidArgument(`--yes is ${flags.yes}, the plan file has ${planHash}`);
  // Request exactly the shards that were shown, even if more shards have lost their quorum meanwhile.
  const shards = preview.shards.map((s) => ({ shard: s.shardId, survivor: s.replicaId }));
  const reply = await admin.recoverShards({ shards, giveUp, planHash, reason: flags.reason });
  const operations = new Map(reply.shards.map((s) => [s.operationId, s.shardId]));
  await untilEnded(call, operations);
  if (flags.wait) await waitUntilFullyReplicated(call, new Set(operations.values()));
  if (output.json) output.object({ ...reply, notNow, dryRun: false });
  return reportUnrecovered(call, notNow.length);
}

/** Names the shard once: most of the masters' reasons already begin with it. */
function notNowText({ shardId, text }: RecoveryPlan["notNow"][number]): string {
  const subject = `shard ${shardId}: `;
  return `not now: ${text.startsWith(subject) ? "" : subject}${text}`;
}

/** Says how many shards are left without a quorum, and returns the exit code. */
function reportUnrecovered({ output }: CliContext, count: number): number {
  if (count === 0) return EXIT_CODES.ok;
  output.note(`${pluralize(count, "shard is", "shards are")} not recovered: see the lines "not now"`);
  return EXIT_CODES.failed;
}

function choicesOf(words: readonly string[], survivor = 0): Choice[] {
  if (survivor !== 0 && words.length !== 1)
    throw invalidArgument("--survivor applies to a single shard: specify the shard");
  return words.map((shard) => ({ shard, survivor }));
}

/**
 * Asks for confirmation. The operator must type the number of shards instead of "y". This ensures that the operator has
 * read the number.
 */
async function confirm(shards: number): Promise<void> {
  const words = `recover ${shards}`;
  const typed = await ask(`type "${words}" to continue: `, "--yes <hash>, with the hash that --dry-run prints");
  if (typed !== words)
    throw invalidArgument(`you typed ${JSON.stringify(typed)}, expected "${words}"; nothing was changed`);
}

/**
 * Waits until these operations have ended. `operations` maps operation ids to shard ids. Rejects if an operation failed
 * or was canceled.
 */
async function untilEnded({ output, admin }: CliContext, operations: ReadonlyMap<number, number>): Promise<void> {
  const open = new Map(operations);
  const failed: string[] = [];
  while (open.size > 0) {
    const [shard = 0] = open.values();
    const all = await admin.operations({ finished: true, ...(open.size === 1 && { shard }) });
    const known = new Map(all.map((o) => [o.operationId, o]));
    for (const [operationId, shardId] of open) {
      const operation = known.get(operationId);
      if (operation?.state === "open") continue;
      open.delete(operationId);
      // `operation` may be undefined, because finished operations are removed from the history after a while.
      const { state = "ended", detail = "see drumline shard show" } = operation ?? {};
      output.note(`shard ${shardId}: ${state}: ${detail}`);
      if (state === "failed" || state === "canceled") failed.push(`shard ${shardId}: ${detail}`);
    }
    if (open.size > 0) await sleep(POLL_MS);
  }
  if (failed.length > 0) throw new OpError("DL_ERR_REJECTED", `not recovered: ${failed.join("; ")}`);
}

export async function waitUntilFullyReplicated(
  { output, admin }: CliContext,
  shardIds: ReadonlySet<number>,
): Promise<void> {
  let shown = -1;
  for (;;) {
    const shards = await admin.shards({ unhealthy: true });
    const left = shards.filter((s) => shardIds.has(s.shardId)).length;
    if (left !== shown)
      output.note(
        `${shardIds.size - left} of ${pluralize(shardIds.size, "shard has", "shards have")} all their replicas`,
      );
    if (left === 0) return;
    shown = left;
    await sleep(POLL_MS);
  }
}

async function writePlan(path: string, plan: RecoveryPlan): Promise<void> {
  const text = `${JSON.stringify({ version: FILE_VERSION, ...plan }, null, 2)}\n`;
  try {
    await writeFile(path, text, { flag: "wx" });
  } catch (error) {
    const exists = error instanceof Error && "code" in error && error.code === "EEXIST";
    throw new OpError(exists ? "DL_ERR_FILE_EXISTS" : "DL_ERR_INVALID_ARGUMENT", errorText(error));
  }
}

interface PlanFile {
  readonly planHash: string;
  readonly shards: readonly Choice[];
}

async function readPlan(path: string, words: readonly string[]): Promise<PlanFile> {
  if (words.length > 0)
    throw invalidArgument("shard arguments cannot be combined with --plan, because the plan file lists the shards");
  let parsed: unknown;
  try {
    parsed = JSON.parse(await readFile(path, "utf8"));
  } catch (error) {
    throw invalidArgument(`${path}: ${errorText(error)}`);
  }
  const { version, planHash, shards } = fieldsOf(parsed);
  if (version !== FILE_VERSION || typeof planHash !== "string" || !Array.isArray(shards) || shards.length === 0) {
    throw invalidArgument(`${path} is not a plan written by drumline recover --out`);
  }
  const choices = shards.map((shard) => {
    const { shardId, replicaId } = fieldsOf(shard);
    if (isSafeUint(shardId) && isSafeUint(replicaId)) return { shard: String(shardId), survivor: replicaId };
    throw invalidArgument(`${path}: a shard without shardId and replicaId`);
  });
  return { planHash, shards: choices };
}
