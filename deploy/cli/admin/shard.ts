/** `shard create`, `shard list`, `shard show` and `shard export`. */

import { HostClient, type ManagedReplica, type ManagedShard } from "../../../shared/client/index.js";
import { describeMismatch, invalidArgument } from "../../../shared/input/arguments.js";
import { omitUndefined } from "../../../shared/input/omit-undefined.js";
import { appliedText } from "../../../shared/text/applied.js";
import { limitsText } from "../../../shared/text/limits-text.js";
import { byteSizeText, transferProgressText } from "../../../shared/text/size-text.js";
import { fetchHostNameOrShortIdReplacer, type HostIdToNameReplacer } from "../common/host-names.js";
import { createColouredStateCell, type TableCell } from "../common/output.js";
import { findLiveHost } from "../common/route.js";
import { command } from "../flags/command.js";
import { API, LIMIT_FLAGS, limitOptionsOf, memberFlags, memberOptionsOf, waitFlags } from "../flags/common.js";
import { count, parsed, required, text, toggle, withDefault } from "../flags/flag.js";
import { DIRECT, notEmpty, ONCE } from "../flags/rules.js";
import { shouldWait, waitForNewShardLeaders } from "./creation-wait.js";

export const createShard = command("create", {
  help: "create shards; the masters choose the hosts",
  flags: {
    ...memberFlags(),
    ...LIMIT_FLAGS,
    ...waitFlags("the shards accept calls"),
    app: required(text("<name>", "app that the shards run, such as kv")),
    count: withDefault("1", count("number of shards, at most 1,000")),
    name: text("<name>", "shard name; with --count, the shards are named name-1, name-2, …"),
    key: text(
      "<key>",
      "idempotency key: repeating the command with the same key returns the same shards",
      notEmpty("a string that identifies this request"),
    ),
    dryRun: toggle("only show the hosts that would be chosen"),
  },
  async run({ output, admin, timeoutMs }, flags) {
    const { app, dryRun } = flags;
    const options = {
      app,
      ...omitUndefined({ name: flags.name, key: flags.key }),
      ...memberOptionsOf(flags),
      ...limitOptionsOf(flags),
      dryRun,
    };
    if (flags.count < 1) throw invalidArgument("count is 0, expected at least 1");
    const { shardIds, created, key, plan } = await admin.detailed.createShards(flags.count, options);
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
  },
});

/** Values of `--sort`: the shards with the highest value come first. */
const SORTS = {
  writes: (s: ManagedShard) => s.writesPerSecond,
  reads: (s: ManagedShard) => s.readsPerSecond,
  size: (s: ManagedShard) => s.sizeBytes,
} as const;

function parseSort(name: string, word: string): (s: ManagedShard) => number {
  const found = Object.entries(SORTS).find(([by]) => by === word);
  if (found !== undefined) return found[1];
  throw invalidArgument(describeMismatch(name, word, "writes, reads or size"));
}

export const listShards = command("list", {
  help: "list all shards with their states and problems",
  flags: {
    unhealthy: toggle("show only shards with a problem"),
    host: text("<id>", "show only shards with a replica on this host", ONCE),
    sort: parsed(parseSort, "<by>", "sort by writes, reads or size, highest first, and show those figures"),
  },
  async run({ output, admin }, { sort: rankOf, ...filters }) {
    const { shards, revision } = await admin.detailed.shards(omitUndefined(filters));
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
  },
});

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

export const showShard = command("show <shard>", {
  help: "show one shard: members, problems, current operation, and what blocks it",
  async run({ output, admin }, word) {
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
      ["REPLICA", "HOST", "ROLE", "LEADER", "APPLIED", "RUNNING", "FAULT", ...(copies ? ["CATCH-UP"] : [])],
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
  },
});

/** Asks one of the shard's hosts to write a snapshot to a directory on that host's machine. */
export const exportShard = command("export <shard>", {
  help: "export a shard's snapshot to a new directory on one of the shard's hosts",
  flags: {
    to: required(
      text("<dir>", "absolute path of the new directory", notEmpty("the absolute path of a new directory"), ONCE),
    ),
    api: API,
    stale: toggle("export what the replica has, even without a quorum; acknowledged writes may be missing"),
  },
  rules: DIRECT,
  async run({ output, admin, access, timeoutMs }, shard, flags) {
    const shardId = flags.api === undefined ? await admin.shardId(shard) : Number(shard);
    if (!Number.isSafeInteger(shardId) || shardId < 0) {
      throw invalidArgument(`shard is ${shard}, expected its id: only masters know names`);
    }
    const api = flags.api ?? (await findLiveHost({ admin, access, timeoutMs }, shardId));
    const client = new HostClient(api, access);
    try {
      const snapshot = { exportPath: flags.to, stale: flags.stale };
      const index = await client.requestSnapshot(shardId, snapshot, { timeoutMs });
      output.result(
        { shardId, index, host: api, directory: flags.to },
        `shard ${shardId} up to index ${index} is in ${flags.to} on the host at ${api}`,
      );
    } finally {
      client.close();
    }
  },
});
