/** Log queries: ranges, size limits, and entries that are compacted or not committed yet. The same over gRPC. */
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { HostClient } from "../../../shared/client/index.js";
import { Hosts, kvPut, SHARD } from "../../../test/kit/hosts.js";
import { eventually } from "../../../test/kit/wait.js";
import { EntryType, LIMITS, type NodeHost, OpError } from "../../index.js";

const MAX = LIMITS.logQueryBytesMax;
const LONG = { timeoutMs: 60_000 };

/** One host with one voter and `writes` writes. `last` is the index of the last one. */
async function written(t: TestContext, writes: number): Promise<{ host: NodeHost; cluster: Hosts; last: number }> {
  const cluster = await Hosts.open(t, 1, { apiAddress: "127.0.0.1:0" });
  await cluster.startKv(1);
  await cluster.leader();
  for (let i = 0; i < writes; i++) await cluster.put(0, `k${i}`, "x".repeat(100));
  const host = cluster.host(0);
  return { host, cluster, last: host.stats(SHARD).commitIndex };
}

function code(expected: string, outcome = "rejected"): (error: unknown) => boolean {
  return (error) => error instanceof OpError && error.code === expected && error.outcome === outcome;
}

test("a range is returned completely, in order, as proposed", async (t) => {
  const { host, last } = await written(t, 10);
  const all = await host.queryRaftLog(SHARD, 1, last + 1, MAX);
  assert.deepEqual([all.code, all.firstIndex, all.lastIndex], ["completed", 1, last + 1]);
  assert.deepEqual(
    all.entries.map((entry) => entry.index),
    Array.from({ length: last }, (_, i) => i + 1),
  );
  assert.equal(all.entries[0]?.type, EntryType.ConfigChange, "the initial member");
  assert.equal(all.entries[1]?.type, EntryType.Noop, "the first of the term");
  const puts = all.entries.filter((entry) => entry.type === EntryType.Application);
  assert.deepEqual(
    puts.map((entry) => entry.cmd),
    Array.from({ length: 10 }, (_, i) => kvPut(`k${i}`, "x".repeat(100))),
  );
  const part = await host.queryRaftLog(SHARD, 4, 7, MAX);
  assert.deepEqual(part.entries, all.entries.slice(3, 6));
});

test("the size limits the result, except for its first entry; the next query continues from there", async (t) => {
  const { host, last } = await written(t, 10);
  const seen: number[] = [];
  for (let next = 1; next <= last;) {
    const { code: result, entries } = await host.queryRaftLog(SHARD, next, last + 1, 250);
    assert.equal(result, "completed");
    assert.ok(entries.length >= 1 && entries.reduce((sum, { cmd }) => sum + cmd.length, 0) <= 250);
    for (const { index } of entries) seen.push(index);
    next = (entries.at(-1)?.index ?? last) + 1;
  }
  assert.deepEqual(
    seen,
    Array.from({ length: last }, (_, i) => i + 1),
  );
  const { entries } = await host.queryRaftLog(SHARD, last, last + 1, 1);
  assert.equal(entries.length, 1);
});

test("compacted and future entries are out of range, and the result names the available range", async (t) => {
  const { host, cluster, last } = await written(t, 10);
  const ahead = await host.queryRaftLog(SHARD, last, last + 2, MAX);
  assert.deepEqual(ahead, { code: "outOfRange", entries: [], firstIndex: 1, lastIndex: last + 1 });
  await host.syncRequestSnapshot(SHARD, { compactionOverhead: 3 }, LONG);
  await eventually("the log is shorter", () => host.stats(SHARD).firstIndex > 1 || undefined);
  const { firstIndex } = host.stats(SHARD);
  assert.deepEqual(await host.queryRaftLog(SHARD, firstIndex - 1, last + 1, MAX), {
    code: "outOfRange",
    entries: [],
    firstIndex,
    lastIndex: last + 1,
  });
  const rest = await host.queryRaftLog(SHARD, firstIndex, last + 1, MAX);
  assert.equal(rest.entries.length, last + 1 - firstIndex);
  await cluster.put(0, "more", "x");
  assert.equal((await host.queryRaftLog(SHARD, last + 1, last + 2, MAX)).code, "completed");
});

test("wrong ranges, unknown and stopped shards are refused with their code", async (t) => {
  const { host } = await written(t, 1);
  const bad: [number, number, number][] = [
    [0, 2, 10],
    [2, 2, 10],
    [3, 2, 10],
    [1.5, 2, 10],
    [1, Number.NaN, 10],
    [1, 2, 0],
    [1, 2, MAX + 1],
  ];
  for (const [first, last, bytes] of bad) {
    await assert.rejects(host.queryRaftLog(SHARD, first, last, bytes), code("DL_ERR_INVALID_ARGUMENT"));
  }
  await assert.rejects(host.queryRaftLog(77, 1, 2, 10), code("DL_ERR_SHARD_NOT_FOUND"));
  const aborted = AbortSignal.abort();
  await assert.rejects(host.queryRaftLog(SHARD, 1, 2, 10, { signal: aborted }), code("DL_ERR_ABORTED"));
  const many = Array.from({ length: LIMITS.logQueriesMax + 1 }, () => host.queryRaftLog(SHARD, 1, 2, 10));
  const results = await Promise.allSettled(many);
  const busy = results.filter((r) => r.status === "rejected" && code("DL_ERR_SYSTEM_BUSY")(r.reason));
  assert.equal(busy.length, 1, "one too many at once");
  await host.stopShard(SHARD);
  await assert.rejects(host.queryRaftLog(SHARD, 1, 2, 10), code("DL_ERR_SHARD_NOT_FOUND"));
});

test("a follower answers from its own log", async (t) => {
  const cluster = await Hosts.open(t, 3);
  await cluster.startKv(3);
  const leader = await cluster.leader();
  await cluster.put(leader, "a", "1");
  const follower = cluster.host((leader + 1) % 3);
  const { commitIndex } = cluster.host(leader).stats(SHARD);
  await eventually("it has it", () => follower.stats(SHARD).commitIndex >= commitIndex || undefined);
  const [here, there] = await Promise.all(
    [follower, cluster.host(leader)].map((host) => host.queryRaftLog(SHARD, 1, commitIndex + 1, MAX)),
  );
  assert.deepEqual(here?.entries, there?.entries);
});

test("over gRPC: the same entries, ranges and refusals", async (t) => {
  const { host, last } = await written(t, 3);
  const client = new HostClient(host.apiAddress);
  t.after(() => client.close());
  // A program may store its session.
  const session = JSON.parse(JSON.stringify(await client.openSession(SHARD)));
  await client.propose(SHARD, kvPut("s", "1"), { session });
  const { entries, ...range } = await client.queryRaftLog(SHARD, { firstIndex: 1, lastIndex: last + 3 });
  assert.deepEqual(range, { code: "completed", firstIndex: 1, lastIndex: last + 3 });
  const local = await host.queryRaftLog(SHARD, 1, last + 3, MAX);
  assert.deepEqual(
    entries.map(({ command, clientId, seriesId, ...rest }) => ({ ...rest, command: Buffer.from(command) })),
    local.entries.map(({ index, term, type, cmd }) => ({ index, term, type, command: Buffer.from(cmd) })),
  );
  assert.deepEqual([entries.at(-1)?.clientId, entries.at(-1)?.seriesId], [session.clientId, session.seriesId]);
  const beyond = await client.queryRaftLog(SHARD, { firstIndex: 1, lastIndex: last + 9, maxBytes: 10 });
  assert.deepEqual([beyond.code, beyond.entries.length], ["outOfRange", 0]);
  await assert.rejects(client.queryRaftLog(SHARD, { firstIndex: 2, lastIndex: 1 }), code("DL_ERR_INVALID_ARGUMENT"));
});

test("a log reader shows range, terms, state and the newest snapshot of its replica", async (t) => {
  const { host, last } = await written(t, 10);
  const reader = host.getLogReader(SHARD);
  assert.deepEqual([reader.shardId, reader.replicaId], [SHARD, 1]);
  assert.deepEqual(reader.range(), { firstIndex: 1, lastIndex: last + 1 });
  assert.deepEqual(await reader.entries(4, 7, MAX), await host.queryRaftLog(SHARD, 4, 7, MAX));
  const { term, vote, commitIndex, membership } = reader.state();
  assert.deepEqual([term, vote, commitIndex], [host.stats(SHARD).term, 1, last]);
  assert.deepEqual([...membership.voters.keys()], [1]);
  assert.deepEqual([reader.term(1), reader.term(last), reader.term(last + 1)], [1, term, undefined]);
  assert.equal(reader.snapshot(), undefined);
  const index = await host.syncRequestSnapshot(SHARD, { compactionOverhead: 2 }, LONG);
  assert.equal(reader.snapshot()?.index, index);
  assert.equal(reader.range().firstIndex, index - 1);
  assert.equal(reader.term(1), undefined);
  await host.stopShard(SHARD);
  assert.throws(() => reader.range(), code("DL_ERR_SHARD_CLOSED"));
  assert.throws(() => host.getLogReader(SHARD), code("DL_ERR_SHARD_NOT_FOUND"));
});

test("follow returns every entry once, in order, including later ones, and reports removed ones", async (t) => {
  const { host, cluster, last } = await written(t, 5);
  const reader = host.getLogReader(SHARD);
  const seen: number[] = [];
  const writing = (async () => {
    for (let i = 0; i < 5; i++) await cluster.put(0, `later${i}`, "x");
  })();
  for await (const { index } of reader.follow(3)) {
    seen.push(index);
    if (index === last + 5) break;
  }
  await writing;
  assert.deepEqual(
    seen,
    Array.from({ length: last + 3 }, (_, i) => i + 3),
  );
  const canceled = new AbortController();
  const waiting = reader.follow(last + 6, { signal: canceled.signal }).next();
  canceled.abort();
  await assert.rejects(waiting, code("DL_ERR_CANCELED"));
  await host.syncRequestSnapshot(SHARD, { compactionOverhead: 0 }, LONG);
  await assert.rejects(reader.follow(3).next(), code("DL_ERR_OUT_OF_RANGE"));
});
