/** Worker pools and overload, with the calls spread over clients that cannot see each other's progress. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeKvQuery, encodeKvText } from "../../../nodehost/apps/index.js";
import { ObjectCallDispatcher } from "../../../nodehost/objects/calls/call-dispatcher.js";
import { defined } from "../../../shared/assert.js";
import { ShardClient, ShardRegistry } from "../../../shared/client/index.js";
import { connectWithAccess } from "../../../shared/client/objects/connect.js";
import { OpError } from "../../../shared/errors.js";
import type { CallBatch } from "../../../shared/objects/port.js";
import { type defineJournal, tagOf } from "./load-apps.js";
import { LoadRun } from "./load-run.js";

type Kind = "command" | "query" | "read";
type Caller = (number: number, costMs: number, timeoutMs: number) => Promise<unknown>;

async function openCaller(run: LoadRun, kind: Kind): Promise<Caller> {
  const { apiAddresses } = run.system;
  const access = run.system.clientAccess();
  if (kind === "read") {
    const shards = new ShardClient(await ShardRegistry.open(apiAddresses, access));
    const get = encodeKvQuery({ op: "get", key: encodeKvText("key") });
    const shardId = run.shardOf(kind);
    return (number, costMs, timeoutMs) =>
      shards.read(shardId, Buffer.concat([get, encodeKvText(tagOf(number, costMs))]), { timeoutMs, from: "leader" });
  }
  const client = await connectWithAccess(access, apiAddresses, {});
  return (number, costMs, timeoutMs) => {
    const journal = client.object<ReturnType<typeof defineJournal>>("journal", `key${number}`, { timeoutMs });
    return journal[kind === "query" ? "content" : "append"](tagOf(number, costMs));
  };
}

async function start(kind: Kind, clients: number): Promise<{ run: LoadRun; callers: readonly Caller[] }> {
  const run = await LoadRun.open(1, { hosts: 3 });
  // The masters even out the new shards' leaders. A read that meets such a transfer is sent again.
  await run.system.world.run(5_000);
  const callers = await run.system.world.until(
    Promise.all(Array.from({ length: clients }, () => openCaller(run, kind))),
  );
  return { run, callers };
}

for (const kind of ["query", "command", "read"] as const) {
  test(`60 workers with a client each wait 6 s for each ${kind}, which succeeds and runs once`, async (t) => {
    const { run, callers } = await start(kind, 60);
    const block = t.mock.method(run.system, "block");
    let made = 0;
    const work = async (call: Caller): Promise<void> => {
      while (made < 100) await call(made++, 100, 10_000);
    };
    await run.system.world.until(Promise.all(callers.map(work)));
    assert.equal(block.mock.callCount(), made);
  });
}

test("a command that waits on responsive hosts for its whole timeout ends rejected", async (t) => {
  const { run, callers } = await start("command", 1);
  const { cluster, world } = run.system;
  // The client abandons each attempt after two seconds, long before its host says that it has not run.
  t.mock.method(ObjectCallDispatcher.prototype, "callAll", (batch: CallBatch) => {
    const error = new OpError("DL_ERR_TIMEOUT", "it is being split", { outcome: "rejected" });
    cluster.env.timers.after((batch.timeoutMs ?? 0) + 50, () => batch.fail(0, error));
  });
  for (const timeoutMs of [3_000, 5_000, 10_000])
    await assert.rejects(world.until(defined(callers[0], "a client")(0, 0, timeoutMs)), { outcome: "rejected" });
});

test("60 clients learn early that their commands are rejected for overload", async () => {
  const [timeoutMs, costMs] = [4_000, 25];
  const { run, callers } = await start("command", 60);
  const { world } = run.system;
  const beganMs = world.nowMs;
  const ended: { askedMs: number; endedMs: number; error: OpError | undefined }[] = [];
  let made = 0;
  while (world.nowMs - beganMs < 4 * timeoutMs) {
    const askedMs = world.nowMs - beganMs;
    const end = (error?: OpError): void => void ended.push({ askedMs, endedMs: world.nowMs - beganMs, error });
    defined(callers[world.random.int(callers.length)], "a client")(made++, costMs, timeoutMs).then(() => end(), end);
    await world.run(costMs / 3);
  }
  await world.when("all calls end", () => ended.length === made);
  const isLasting = (ms: number): boolean => ms > 2 * timeoutMs && ms <= 4 * timeoutMs;
  const answered = ended.filter(({ endedMs, error }) => error === undefined && isLasting(endedMs));
  const failed = ended.filter(({ askedMs, error }) => error !== undefined && isLasting(askedMs));
  const medianMs = failed.map(({ askedMs, endedMs }) => endedMs - askedMs).sort((a, b) => a - b)[failed.length >> 1];
  const goodput = (answered.length * costMs) / (2 * timeoutMs);
  const unknown = failed.filter(({ error }) => error?.outcome !== "rejected").length;
  const figures = `goodput ${goodput}, median rejection ${medianMs} ms, ${unknown} unknown outcomes`;
  assert.ok(medianMs !== undefined && medianMs <= 0.15 * timeoutMs, figures);
  assert.ok(goodput >= 0.9 && unknown <= 0.01 * answered.length, figures);
});
