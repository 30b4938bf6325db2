/**
 * Implements `object status`, and the connection that `object` commands use to reach a running keyspace. These commands
 * get the host addresses from the masters and call the hosts directly.
 */
import { connect, type FailingTask, type FeedClient, type ObjectShardStatus } from "../../../nodehost/objects.js";
import { sumOf } from "../../../shared/collections/sum.js";
import { pluralize } from "../../../shared/text/count.js";
import { roundedDurationText } from "../../../shared/text/duration.js";
import { byteSizeText } from "../../../shared/text/size-text.js";
import { readCredentialSettings } from "./access.js";
import type { CliContext } from "./call.js";
import { escapeControlChars } from "./escape.js";

/** Connects an object client to the keyspace, and runs `use` with it. */
export async function withKeyspace<T>(
  call: CliContext,
  keyspace: string,
  use: (client: FeedClient) => Promise<T>,
): Promise<T> {
  const { admin, configPath, timeoutMs } = call;
  // Check the name first: the masters reject an unknown keyspace immediately, while `connect` would wait for it.
  await admin.keyspace(keyspace);
  const addresses = (await admin.hosts()).flatMap(({ apiAddress }) => apiAddress || []);
  const client = await connect(addresses, { ...readCredentialSettings(configPath), keyspace, timeoutMs });
  try {
    return await use(client);
  } finally {
    client.close();
  }
}

/** Runs `drumline object status`, which prints each shard's object count, pending tasks, versions and failures. */
export async function showObjects(call: CliContext, keyspace: string): Promise<void> {
  const { output } = call;
  const shards = await withKeyspace(call, keyspace, (client) => client.status());
  if (output.json) {
    output.object({ keyspace, shards });
    return;
  }
  output.table(
    ["SHARD", "OBJECTS", "ALARMS", "MESSAGES", "FAILING", "VERSIONS"],
    shards.map((shard) => {
      const objects = sumOf(Object.values(shard.objects), Number);
      return [shard.shardId, objects, shard.alarms, shard.messages, shard.failingCount, versionsText(shard)];
    }),
  );
  if (shards.some(({ isPaused }) => isPaused)) {
    output.line(`alarms and messages are paused in this copy: drumline keyspace resume ${keyspace} lets them run`);
  }
  for (const { shardId, aheadMs } of shards) {
    if (aheadMs === undefined) continue;
    const seconds = Math.round(aheadMs / 1000);
    output.line(`the time of shard ${shardId} is ${seconds} s ahead of the hosts, and runs slower until they catch up`);
  }
  for (const line of [...changeLogLines(shards), ...formatObjectDataStatus(shards)])
    output.line(escapeControlChars(line));
  const delays = shards.flatMap(({ shardId, delays: all = [] }) => all.map((delay) => ({ shardId, ...delay })));
  if (delays.length > 0) {
    output.line("");
    output.table(
      ["SHARD", "WAITING", "MESSAGES", "WHY"],
      delays.map(({ shardId, what, messages, reason }) => [shardId, what, messages, reason]),
    );
  }
  const failing = shards.flatMap((shard) => [...shard.failing, ...(shard.givenUp ?? [])]);
  if (failing.length === 0) return;
  output.line("");
  output.table(
    ["FAILING", "KEY", "FAILURES", "NEXT RUN", "WHY"],
    failing.map((task) => [`${task.type}.${task.name}`, task.key, task.failures, nextRunOf(task), task.error]),
  );
}

function changeLogLines(shards: readonly ObjectShardStatus[]): string[] {
  const logs = shards.flatMap(({ changeLog }) => changeLog ?? []);
  if (logs.length === 0) return [];
  if (logs.length < shards.length)
    return [
      `change log: only in ${logs.length} of ${pluralize(shards.length, "shard")}; repeat keyspace change with --change-log`,
    ];
  const fullest = logs.reduce((a, b) => (b.bytes > a.bytes ? b : a));
  const since = new Date(Math.max(...logs.map(({ sinceMs }) => sinceMs))).toISOString();
  return [
    `change log: back to ${since}; the fullest shard has ${byteSizeText(fullest.bytes)} of ${byteSizeText(fullest.bytesMax)}`,
  ];
}

function nextRunOf({ givenUp, isStopped, awaitsVersion, dueMs }: FailingTask): string {
  if (givenUp !== undefined) return `given up (${givenUp})`;
  if (awaitsVersion === true) return "with its version";
  return isStopped === true ? "stopped" : new Date(dueMs).toISOString();
}

/** Returns status lines about collection rows, timers, effects and the indexes of each type, summed over all shards. */
export function formatObjectDataStatus(shards: readonly ObjectShardStatus[]): string[] {
  const rows = sumOf(shards, (shard) => shard.rows ?? 0);
  const lines = rows > 0 ? [`collections have ${pluralize(rows, "row")}`] : [];
  const timers = sumOf(shards, (shard) => shard.timers ?? 0);
  const effects = sumOf(shards, (shard) => shard.effects ?? 0);
  if (timers + effects > 0) lines.push(`timers: ${timers}; unfinished effects: ${effects}`);
  const held = sumOf(shards, (shard) => shard.heldObjects ?? 0);
  if (held > 0) {
    lines.push(
      `an import holds back the timers, alarms and expiries of ${pluralize(held, "object")}: if it was interrupted, run it again`,
    );
  }
  const givenUp = sumOf(shards, (shard) => shard.givenUpCount ?? 0);
  if (givenUp > 0) lines.push(`tasks given up: ${givenUp}`);
  const overflow = sumOf(shards, (shard) => shard.givenUpOverflow ?? 0);
  if (overflow > 0) lines.push(`given-up tasks that were discarded because their list was full: ${overflow}`);
  for (const { shardId, keyPeriodMs } of shards) {
    if (keyPeriodMs === undefined) continue;
    const period = roundedDurationText(keyPeriodMs);
    lines.push(`shard ${shardId} remembers idempotency keys for only ${period}, because their memory is used up`);
  }
  for (const type of new Set(shards.flatMap(({ newer = {} }) => Object.keys(newer)))) {
    const count = sumOf(shards, ({ newer = {} }) => (Object.hasOwn(newer, type) ? (newer[type] ?? 0) : 0));
    lines.push(`objects of ${type} that a newer version has changed, and the hosts refuse: ${count}`);
  }
  for (const type of new Set(shards.flatMap(({ indexes = [] }) => indexes.map((index) => index.type)))) {
    const parts = shards.map(({ objects, indexes }) => {
      const index = indexes?.find((one) => one.type === type);
      const count = Object.hasOwn(objects, type) ? (objects[type] ?? 0) : 0;
      return { ...index, count, filled: index?.isReady === true ? count : Math.min(index?.filled ?? 0, count) };
    });
    const names = [...new Set(parts.flatMap((part) => part.names ?? []))].join(", ");
    const progress = `${sumOf(parts, ({ filled }) => filled)} of ${sumOf(parts, ({ count }) => count)} objects`;
    const isReady = parts.every((part) => part.isReady ?? part.count === 0);
    const each = parts.flatMap((part) => part.each ?? []);
    const filling = [...new Set(each.flatMap((index) => (index.isReady ? [] : index.name)))].join(", ");
    lines.push(`indexes of ${type} (${names}): ${isReady ? "ready" : `${filling} filled for ${progress}`.trimStart()}`);
    const together = parts.flatMap((part) => (part.each === undefined ? { ...part, name: "the fill" } : []));
    const failing = [...together, ...each].filter(({ failed = 0 }) => failed > 0);
    for (const name of new Set(failing.map((index) => index.name))) {
      const own = failing.filter((index) => index.name === name);
      const failed = sumOf(own, (index) => index.failed ?? 0);
      lines.push(
        `  ${name} has left out ${pluralize(failed, "object")} whose values could not be calculated, first ${own[0]?.error}`,
      );
    }
  }
  return lines;
}

/**
 * Describes the versions of each object type in a shard. For example, "account: code 1 and 2, states up to 1" means
 * that the hosts run the versions 1 and 2 of `account`, and that 1 is the highest version that has written a state.
 */
function versionsText(shard: ObjectShardStatus): string {
  const texts = listObjectTypeNames([shard]).map((type) => {
    const code = new Set(Object.values(shard.versions).flatMap((versions) => versions[type] ?? []));
    const states = type in shard.written ? `, states up to ${shard.written[type]}` : "";
    return `${type}: code ${[...code].sort((a, b) => a - b).join(" and ") || "missing"}${states}`;
  });
  return texts.join("; ");
}

/** Returns the names of the object types that appear in these shards' statuses. */
export function listObjectTypeNames(shards: readonly ObjectShardStatus[]): string[] {
  return [
    ...new Set(shards.flatMap(({ objects, versions }) => [objects, ...Object.values(versions)].flatMap(Object.keys))),
  ];
}
