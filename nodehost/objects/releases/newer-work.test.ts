/** Work that one version has stored meets the code of another: `from`, and waiting after a rollback. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { importRecords } from "../../../shared/client/objects/transfer.js";
import { pause } from "../../../shared/env/env.js";
import { defineObject } from "../../../shared/objects/define.js";
import { importTargetOf } from "../../../test/kit/import-target.js";
import { ObjectShards } from "../../../test/kit/object-shards.js";

const Other = defineObject("till", { initial: () => ({}), commands: { note(_, _what: string) {} } });
const KINDS = ["alarm", "ask", "done", "message", "reply", "run", "timer"];

/** `ran` gets what has run: its kind, `from`, and the version of the code. */
function tills() {
  const ran: string[] = [];
  const provider = { isUp: false };
  const versionOf = (version: number) =>
    defineObject("till", {
      version,
      initial: () => ({ touched: 0 }),
      commands: {
        begin({ schedule, wakeAt, send, ask, start, now }) {
          schedule("t", now + 5_000, "note", "timer");
          wakeAt(now + 5_000);
          send(Other, "2b", "note", "message");
          ask("replied", Other, "2b", "note", "ask");
          start("pay");
        },
        tell: ({ send }, key: string, what: string) => void send(Other, key, "note", what),
        touch: ({ state, from }) => {
          state.touched += 1;
          return from;
        },
        note: ({ from }, what: string) => void ran.push(`${what} ${from} ${version}`),
        replied: ({ from }) => void ran.push(`reply ${from} ${version}`),
      },
      alarm: ({ from }) => void ran.push(`alarm ${from} ${version}`),
      effects: {
        pay: {
          retry: { maxMs: 1_000 },
          async run({ from }) {
            if (!provider.isUp) throw new Error("down");
            ran.push(`run ${from} ${version}`);
          },
          done: ({ from }) => void ran.push(`done ${from} ${version}`),
        },
      },
    });
  const shards = new ObjectShards([versionOf(1)]);
  return {
    shards,
    async deploy(version: number, shardIds = [1, 2]) {
      shards.definitions = [versionOf(version)];
      for (const shardId of shardIds) await shards.restart(shardId);
    },
    /** Stores work of every kind, none of which can run yet. */
    async begin() {
      shards.away.add(2);
      await shards.call("a", "begin");
    },
    async take(ms = 20_000) {
      shards.away.clear();
      provider.isUp = true;
      await shards.world.run(ms);
      return ran.splice(0);
    },
  };
}

test("all work knows the version that stored it, also after its object was migrated twice", async () => {
  const { shards, deploy, begin, take } = tills();
  await begin();
  for (const version of [2, 3]) {
    await deploy(version);
    assert.equal(await shards.call("a", "touch"), version);
  }
  assert.deepEqual(
    (await take()).sort(),
    KINDS.map((kind) => `${kind} 1 3`),
  );
});

test("work of 0.3 counts as the version that its object had at the upgrade", async () => {
  const { shards, deploy, take } = tills();
  shards.away.add(2);
  await shards.replay("tills with work, level 3");
  await deploy(3);
  await shards.call("a", "touch");
  await deploy(4);
  await shards.call("a", "touch");
  assert.deepEqual(
    (await take()).sort(),
    KINDS.map((kind) => `${kind} 2 4`),
  );
});

test("after a rollback, newer work is listed, is not tried again, and runs when its version is back", async () => {
  const { shards, deploy, begin, take } = tills();
  await deploy(2);
  await begin();
  await deploy(1);
  assert.deepEqual(await take(), []);
  const listed = async () => {
    const pages = [await shards.operate(1, "failing", {}), await shards.operate(2, "failing", {})];
    return pages.flatMap(({ failing }) => failing);
  };
  const waiting = await listed();
  assert.deepEqual(waiting.map(({ kind }) => kind).sort(), ["alarm", "effect", "message", "message", "timer"]);
  for (const task of waiting) {
    assert.equal(task.awaitsVersion, true);
    assert.equal(task.dueMs, undefined);
    assert.match(task.error, /version 2 stored this till\..*deploy version 2 or later, or use object drop/);
  }
  await deploy(1);
  assert.deepEqual(await take(7_200_000), []);
  assert.deepEqual(await listed(), waiting);

  const [record] = await shards.operate(1, "export", { type: "till", after: undefined });
  for (const timeMs of [record?.wakeAt, record?.timers?.[0]?.time]) assert.ok(Number(timeMs) < shards.now);

  await deploy(3);
  assert.deepEqual(
    (await take(500)).sort(),
    KINDS.map((kind) => `${kind} 2 3`),
  );
  assert.deepEqual(await listed(), []);
});

test("messages that wait for their version keep their order, and hold up no older work", async () => {
  const { shards, deploy, take } = tills();
  shards.machine(2);
  await deploy(2, [1]);
  for (const what of ["first", "second", "third"]) {
    await shards.call("a", "tell", ["2b", what]);
    assert.deepEqual(await take(3_000), []);
  }
  await shards.call("2c", "tell", ["2b", "older"]);
  assert.deepEqual(await take(), ["older 1 1"]);
  await shards.operate(2, "amend", { action: "retry", dryRun: false });
  assert.deepEqual(await take(), []);
  await deploy(2, [2]);
  await shards.call("a", "tell", ["2b", "fourth"]);
  assert.deepEqual(await take(), ["first 2 2", "second 2 2", "third 2 2", "fourth 2 2"]);
});

test("old work waits for the version that has changed its object", async () => {
  const { shards, deploy, take } = tills();
  await deploy(2);
  await shards.call("2b", "touch");
  await deploy(1);
  await shards.call("a", "tell", ["2b", "old"]);
  assert.deepEqual(await take(), []);
  assert.equal((await shards.operate(2, "status", undefined)).failing[0]?.awaitsVersion, true);
  await deploy(2);
  assert.deepEqual(await take(500), ["old 1 2"]);
});

/** A plan ends after 10 s, unless its work renews it. The effect's provider is down until the first restart. */
function plans() {
  let isUp = false;
  const versionOf = (version: number) =>
    defineObject("plan", {
      version,
      initial: () => ({ marks: [] as string[] }),
      commands: {
        begin({ state, schedule, wakeAt, start, expireAt, now }, way: string) {
          state.marks.push("begun");
          expireAt(now + 10_000);
          if (way === "effect") start("charge");
          else if (way === "alarm") wakeAt(now + 5_000);
          else schedule("renewal", now + (way === "timer" ? 5_000 : 15_000), "renew");
        },
        renew: ({ expireAt }) => expireAt(undefined),
        touch: ({ state }) => state.marks.push("touched"),
      },
      alarm: ({ expireAt }) => expireAt(undefined),
      queries: { exists: ({ state }) => state.marks.length > 0 },
      effects: {
        charge: {
          run: () => (isUp ? pause(shards.env.timers, 3_000) : Promise.reject(new Error("down"))),
          done: ({ expireAt }) => expireAt(undefined),
        },
      },
    });
  const shards: ObjectShards = new ObjectShards([versionOf(1)]);
  const deploy = async (version: number, forMs = 0): Promise<void> => {
    isUp = forMs > 0;
    shards.definitions = [versionOf(version)];
    await shards.restart();
    await shards.world.run(forMs);
  };
  return { shards, deploy };
}

test("the expiry of a refused object waits for the version, and then for the work that has waited", async () => {
  const { shards, deploy } = plans();
  const [renewed, ended] = [
    ["alarm", "effect", "result", "timer"],
    ["late timer", "removed"],
  ];
  await shards.call("result", "begin", ["effect"]);
  await shards.call("unchanged", "begin", ["late timer"]);
  await deploy(2);
  await shards.call("result", "touch");
  for (const way of ["alarm", "effect", "timer", ...ended]) await shards.call(way, "begin", [way]);
  await deploy(1, 30_000);
  const all = [...renewed, ...ended].sort();
  assert.deepEqual(shards.machine().keys("plan", undefined, 9), all);
  await shards.call("younger", "touch");
  assert.deepEqual(await shards.operate(1, "refused", { type: "plan", after: undefined }), {
    page: all,
    next: "younger",
  });
  await assert.rejects(shards.call("timer", "exists"), { code: "DL_ERR_VERSION", reason: "tooNew" });
  await assert.rejects(shards.call("timer", "touch"), { code: "DL_ERR_INVALID_OPERATION" });
  await shards.operate(1, "amend", { action: "remove", type: "plan", key: "removed", dryRun: false });
  assert.equal(await shards.call("removed", "exists"), false);
  await deploy(3, 30_000);
  assert.deepEqual(shards.machine().keys("plan", undefined, 9), [...renewed, "younger"]);
});

test("an import that drops work lists the effects and waiting results of replaced objects as given up", async () => {
  const { shards, deploy } = plans();
  await shards.call("result", "begin", ["effect"]);
  await deploy(2);
  await shards.call("result", "touch");
  for (const key of ["effect", "other"]) await shards.call(key, "begin", ["effect"]);
  await deploy(1, 30_000);
  const records = ["effect", "result"].map((key) => ({ type: "plan", key, state: { marks: [] } }));
  const run = async (replace: boolean, dryRun: boolean) => {
    const target = importTargetOf(shards.operate.bind(shards), replace);
    await importRecords(records, target, { replace, dryRun, keepWork: false });
    await deploy(1);
    const { givenUp = [] } = await shards.operate(1, "status", undefined);
    return givenUp.map(({ key, name, givenUp: reason }) => `${key} ${name} ${reason}`).sort();
  };
  assert.deepEqual([await run(false, false), await run(true, true)], [[], []]);
  assert.deepEqual(await run(true, false), ["effect charge.run replaced", "result charge.done replaced"]);
});

test("an import in a log of level 5 gives up the effects of the object that it replaces", async () => {
  const { shards } = plans();
  await shards.replay("replaced plan, level 5");
  const { givenUp = [] } = await shards.operate(1, "status", undefined);
  assert.deepEqual(
    givenUp.map(({ key, givenUp: reason }) => `${key} ${reason}`),
    ["a replaced"],
  );
});

test("the call of an effect names its version, and older code refuses it for now", async () => {
  const seen: string[] = [];
  const versionOf = (version: number) =>
    defineObject("till", {
      version,
      initial: () => ({}),
      commands: {
        pay: ({ start }, to: string) => void start("pay", to),
        note: ({ from }, _what: string) => void seen.push(`${from} in ${version}`),
      },
      effects: {
        pay: {
          run: ({ object }, to: string) =>
            object(Other, to)
              .note("")
              .catch(({ code }) => void seen.push(code)),
        },
      },
    });
  const shards = new ObjectShards([versionOf(1)]);
  shards.machine(1);
  shards.definitions = [versionOf(2)];
  for (const [from, to] of [
    ["1", "2"],
    ["2", "1"],
  ] as const) {
    await shards.call(from, "pay", [to]);
    await shards.world.run(1_000);
  }
  assert.deepEqual(seen, ["1 in 2", "DL_ERR_SHARD_NOT_READY"]);
});
