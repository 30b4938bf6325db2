/** `shard create`, `shard list` and `shard show`. */
import { randomUUID } from "node:crypto";
import type { drumline } from "#gen/drumline.js";
import { bytesText, copyText } from "../../shared/codec/size-text.js";
import { OpError } from "../../shared/errors.js";
import { type ManagedReplica, type ManagedShard, shardFromWire } from "../../shared/masters/index.js";
import { MASTER_SERVICE } from "../../shared/wire/index.js";
import type { AdminClient } from "./admin-client.js";
import { type HostNames, hostNames } from "./host-names.js";
import { type Cell, type Output, stateCell } from "./output.js";
import { type MemberFlags, membersOfFlags } from "./shard-defaults.js";
import { count, hostIdsOf, shardIdOf } from "./words.js";

export interface CreateFlags extends MemberFlags {
  readonly app: string;
  readonly count: string;
  readonly name?: string;
  readonly key?: string;
  readonly dryRun?: boolean;
}

export async function createShard(output: Output, admin: AdminClient, flags: CreateFlags): Promise<void> {
  const { app, name = "" } = flags;
  const numbers = { ...membersOfFlags(flags), count: count("count", flags.count) };
  if (numbers.count < 1) throw new OpError("DL_ERR_INVALID_ARGUMENT", "count is 0, expected at least 1");
  // With a key the call can be repeated if its reply was lost.
  const key = flags.key ?? randomUUID();
  const dryRun = flags.dryRun === true;
  const reply = await admin.call(MASTER_SERVICE.createShard, { key, app, name, dryRun, ...numbers });
  if (output.json) output.object({ shardIds: reply.shardIds, created: reply.created, key, dryRun, plan: reply.plan });
  else if (dryRun) for (const line of reply.plan) output.line(output.named(line));
  else {
    const ids = reply.shardIds.join(", ");
    output.line(`${reply.created ? "created" : "known already:"} shard${reply.shardIds.length > 1 ? "s" : ""} ${ids}`);
    for (const line of reply.plan) output.note(line);
  }
}

export interface ListFlags {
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

type ListRequest = drumline.v1.ListShardsRequest.$Properties;
type ListReply = drumline.v1.ListShardsReply;

/** Reads all pages. The revision is that of the last page. */
export async function allShards(call: (page: ListRequest) => Promise<ListReply>, request: ListRequest) {
  const shards: ListReply["shards"] = [];
  let afterShardId = 0;
  for (;;) {
    const page = await call({ ...request, afterShardId });
    for (const shard of page.shards) shards.push(shard);
    if (page.nextShardId === 0) return { shards, revision: page.revision };
    afterShardId = page.nextShardId;
  }
}

export async function listShards(output: Output, admin: AdminClient, flags: ListFlags): Promise<void> {
  const [hostId = ""] = flags.host === undefined ? [] : await hostIdsOf(admin, [flags.host]);
  const rankOf = flags.sort === undefined ? undefined : sortOf(flags.sort);
  const request = { unhealthyOnly: flags.unhealthy === true, hostId };
  const { shards, revision } = await allShards((page) => admin.call(MASTER_SERVICE.listShards, page), request);
  const shown = shards.map(shardFromWire);
  if (rankOf !== undefined) shown.sort((a, b) => rankOf(b) - rankOf(a) || a.shardId - b.shardId);
  if (output.json) {
    output.object({ shards: shown, revision });
    return;
  }
  const named = await hostNames(admin);
  if (rankOf !== undefined) {
    output.table(
      LOAD_HEADERS,
      shown.map((s) => loadRow(s, named)),
    );
    return;
  }
  output.table(
    ["SHARD", "NAME", "APP", "STATE", "VOTERS", "LEADER", "REPLICAS", "WHY"],
    shown.map((s) => {
      const voters = s.replicas.filter((r) => r.role === "voter");
      const strength = `${voters.filter((r) => r.running).length}/${s.voters}`;
      const leader = s.replicas.find((r) => r.isLeader);
      const places = s.replicas.map((r) => `${r.replicaId}@${named(r.hostId)}`).join(" ");
      const on = leader === undefined ? "-" : named(leader.hostId);
      return [
        s.shardId,
        s.name === "" ? "-" : s.name,
        s.app,
        stateCell(s.state),
        strength,
        on,
        places,
        output.named(s.reason),
      ];
    }),
  );
}

const LOAD_HEADERS = ["SHARD", "NAME", "APP", "STATE", "LEADER", "WRITES/S", "READS/S", "BYTES/S", "SIZE"];

function loadRow(s: ManagedShard, named: HostNames): Cell[] {
  const leader = s.replicas.find((r) => r.isLeader)?.hostId ?? "-";
  const rates = [s.writesPerSecond, s.readsPerSecond, bytesText(s.bytesPerSecond)];
  return [s.shardId, s.name === "" ? "-" : s.name, s.app, stateCell(s.state), named(leader), ...rates, sizeText(s)];
}

function sizeText({ sizeBytes }: ManagedShard): string {
  return sizeBytes === 0 ? "-" : bytesText(sizeBytes);
}

export async function showShard(output: Output, admin: AdminClient, word: string): Promise<void> {
  const shardId = await shardIdOf(admin, word);
  const shard = shardFromWire(await admin.call(MASTER_SERVICE.getShard, { shardId }));
  if (output.json) {
    output.object(shard);
    return;
  }
  for (const line of shard.reason.split("\n")) output.line(output.named(line));
  output.line(`revision ${shard.revision} of what is wanted of it`);
  const { writesPerSecond, readsPerSecond, bytesPerSecond } = shard;
  const rates = `${writesPerSecond} writes/s, ${readsPerSecond} reads/s, ${bytesText(bytesPerSecond)}/s`;
  output.line(`load: ${rates}; size: ${sizeText(shard)}`);
  output.line("");
  const isCopied = (r: ManagedReplica): boolean => r.copiedBytes + r.copyBytes > 0;
  const copies = shard.replicas.some(isCopied);
  const named = await hostNames(admin);
  output.table(
    ["REPLICA", "HOST", "ROLE", "LEADER", "APPLIED", "RUNNING", "FAULT", ...(copies ? ["COPY"] : [])],
    shard.replicas.map((r) => {
      return [
        r.replicaId,
        named(r.hostId),
        r.role,
        r.isLeader ? "yes" : "",
        r.applied,
        r.running ? "yes" : "no",
        r.fault,
        ...(copies ? [isCopied(r) ? copyText(r.copiedBytes, r.copyBytes, r.copyLeftMs) : ""] : []),
      ];
    }),
  );
}
