/** `shard create`, `shard list`, `shard show` and `shard export`. */

import { HostClient, type ManagedReplica, type ManagedShard, type MasterClient } from "../../../shared/client/index.js";
import { OpError } from "../../../shared/errors.js";
import { appliedText } from "../../../shared/text/applied.js";
import { limitsText } from "../../../shared/text/limits-text.js";
import { byteSizeText, transferProgressText } from "../../../shared/text/size-text.js";
import type { CliContext } from "../common/call.js";
import { fetchHostNameOrShortIdReplacer, type HostIdToNameReplacer } from "../common/host-names.js";
import { createColouredStateCell, type Output, type TableCell } from "../common/output.js";
import { findLiveHost } from "../common/route.js";
import { type MemberFlags, omitUndefinedProperties, parseCountArgument, parseMemberFlags } from "../common/words.js";
import { shouldWait, type WaitFlags, waitForNewShardLeaders } from "./creation-wait.js";
import { type LimitFlags, parseLimitFlags } from "./limit-flags.js";

/** The flags of `drumline shard create`. */
export interface ShardCreateFlags extends MemberFlags, LimitFlags, WaitFlags {
  readonly app: string;
  readonly count: string;
  readonly name?: string;
  readonly key?: string;
  readonly dryRun?: boolean;
}

export async function createShard({ output, admin, timeoutMs }: CliContext, flags: ShardCreateFlags): Promise<void> {
  const dryRun = flags.dryRun === true;
  const options = {
    app: flags.app,
    ...omitUndefinedProperties({ name: flags.name, key: flags.key }),
    ...parseMemberFlags(flags),
    ...parseLimitFlags(flags),
    dryRun,
  };
  const number = parseCountArgument("count", flags.count);
  if (number < 1) throw new OpError("DL_ERR_INVALID_ARGUMENT", "count is 0, expected at least 1");
  const { shardIds, created, key, plan } = await admin.detailed.createShards(number, options);
  await output.learnNames(plan);
  if (output.json) output.object({ shardIds, created, key, dryRun, plan });
  else if (dryRun) for (const line of plan) output.line(output.named(line));
  else {
    const ids = shardIds.join(", ");
    output.line(`${created ? "created" : "known already:"} shard${shardIds.length > 1 ? "s" : ""} ${ids}`);
    for (const line of plan) output.note(line);
  }
  if (!shouldWait(output, flags)) return;
  const made = new Set(shardIds);
  await waitForNewShardLeaders({ output, admin, timeoutMs }, async () =>
    (await admin.shards({ unhealthy: true })).filter(({ shardId }) => made.has(shardId)),
  );
}

/** The flags of `drumline shard list`. */
export interface ShardListFlags {
  readonly unhealthy?: boolean;
  readonly host?: string;
  readonly sort?: string;
}

/** Values of `--sort`: the shards with the highest value come first. */
const SORTS = {
  writes: (s: ManagedShard) => s.writesPerSecond,
  reads: (s: ManagedShard) => s.readsPerSecond,
  size: (s: ManagedShard) => s.sizeBytes,
} as const;

function sortOf(word: string): (s: ManagedShard) => number {
  const found = Object.entries(SORTS).find(([name]) => name === word);
  if (found !== undefined) return found[1];
  throw new OpError("DL_ERR_INVALID_ARGUMENT", `sort is ${JSON.stringify(word)}, expected writes, reads or size`);
}

export async function listShards(output: Output, admin: MasterClient, flags: ShardListFlags): Promise<void> {
  const rankOf = flags.sort === undefined ? undefined : sortOf(flags.sort);
  const { shards, revision } = await admin.detailed.shards({
    unhealthy: flags.unhealthy === true,
    ...omitUndefinedProperties({ host: flags.host }),
  });
  const shown = [...shards];
  if (rankOf !== undefined) shown.sort((a, b) => rankOf(b) - rankOf(a) || a.shardId - b.shardId);
  if (output.json) {
    output.object({ shards: shown, revision });
    return;
  }
  const named = await fetchHostNameOrShortIdReplacer(admin);
  if (rankOf !== undefined) {
    output.table(
      LOAD_HEADERS,
      shown.map((s) => loadRow(s, named)),
    );
    return;
  }
  await output.learnNames(shown.map((s) => s.reason));
  output.table(
    ["SHARD", "NAME", "APP", "STATE", "VOTERS", "LEADER", "REPLICAS", "WHY"],
    shown.map((s) => {
      const voters = s.replicas.filter((r) => r.role === "voter");
      const runningVoters = `${voters.filter((r) => r.running).length}/${s.voters}`;
      const leader = s.replicas.find((r) => r.isLeader);
      const places = s.replicas.map((r) => `${r.replicaId}@${named(r.hostId)}`).join(" ");
      const on = leader === undefined ? "-" : named(leader.hostId);
      return [
        s.shardId,
        s.name === "" ? "-" : s.name,
        s.app,
        createColouredStateCell(s.state),
        runningVoters,
        on,
        places,
        output.named(s.reason),
      ];
    }),
  );
}

const LOAD_HEADERS = ["SHARD", "NAME", "APP", "STATE", "LEADER", "WRITES/S", "READS/S", "BYTES/S", "SIZE"];

function loadRow(s: ManagedShard, named: HostIdToNameReplacer): TableCell[] {
  const leader = s.replicas.find((r) => r.isLeader)?.hostId ?? "-";
  const rates = [s.writesPerSecond, s.readsPerSecond, byteSizeText(s.bytesPerSecond)];
  return [
    s.shardId,
    s.name === "" ? "-" : s.name,
    s.app,
    createColouredStateCell(s.state),
    named(leader),
    ...rates,
    sizeText(s),
  ];
}

function sizeText({ sizeBytes, limits }: ManagedShard): string {
  const size = sizeBytes === 0 ? "-" : byteSizeText(sizeBytes);
  return limits?.maxBytes === undefined ? size : `${size} of ${byteSizeText(limits.maxBytes)}`;
}

export async function showShard(output: Output, admin: MasterClient, word: string): Promise<void> {
  const shard = await admin.shard(word);
  await output.learnNames(shard.reason);
  if (output.json) {
    output.object(shard);
    return;
  }
  for (const line of shard.reason.split("\n")) output.line(output.named(line));
  output.line(`specification revision ${shard.revision}`);
  const { writesPerSecond, readsPerSecond, bytesPerSecond } = shard;
  const rates = `${writesPerSecond} writes/s, ${readsPerSecond} reads/s, ${byteSizeText(bytesPerSecond)}/s`;
  output.line(`load: ${rates}; size: ${sizeText(shard)}`);
  if (shard.limits !== undefined) output.line(`limits: ${limitsText(shard.limits)}`);
  output.line("");
  // Masters of 0.11 send only the figures of a snapshot.
  const catchUpOf = ({ catchUp, copiedBytes, copyBytes, copyLeftMs }: ManagedReplica): string =>
    catchUp ?? (copiedBytes + copyBytes > 0 ? transferProgressText(copiedBytes, copyBytes, copyLeftMs) : "");
  const copies = shard.replicas.some(catchUpOf);
  const named = await fetchHostNameOrShortIdReplacer(admin);
  output.table(
    ["REPLICA", "HOST", "ROLE", "LEADER", "APPLIED", "RUNNING", "FAULT", ...(copies ? ["COPY"] : [])],
    shard.replicas.map((r) => {
      return [
        r.replicaId,
        named(r.hostId),
        r.role,
        r.isLeader ? "yes" : "",
        appliedText(r),
        r.running ? "yes" : "no",
        r.fault,
        ...(copies ? [catchUpOf(r)] : []),
      ];
    }),
  );
}

/** The flags of `drumline shard export`. */
export interface ShardExportFlags {
  readonly to: string;
  readonly api?: string;
  readonly stale?: boolean;
}

/** Asks one of the shard's hosts to write a snapshot to a directory on that host's machine. */
export async function exportShard(
  { output, admin, access, timeoutMs }: CliContext,
  shard: string,
  flags: ShardExportFlags,
): Promise<void> {
  const shardId = flags.api === undefined ? await admin.shardId(shard) : Number(shard);
  if (!Number.isSafeInteger(shardId) || shardId < 0) {
    throw new OpError("DL_ERR_INVALID_ARGUMENT", `shard is ${shard}, expected its id: only masters know names`);
  }
  const api = flags.api ?? (await findLiveHost({ admin, access, timeoutMs }, shardId));
  const client = new HostClient(api, access);
  try {
    const snapshot = { exportPath: flags.to, stale: flags.stale === true };
    const index = await client.requestSnapshot(shardId, snapshot, { timeoutMs });
    if (output.json) output.object({ shardId, index, host: api, directory: flags.to });
    else output.line(`shard ${shardId} up to index ${index} is in ${flags.to} on the host at ${api}`);
  } finally {
    client.close();
  }
}
