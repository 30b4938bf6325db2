/** Objects whose timers and expiry are overdue after a downtime, and the turns of other work beside a backlog. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { LIMITS } from "../../../shared/limits.js";
import { collection } from "../../../shared/objects/collection.js";
import { defineObject } from "../../../shared/objects/define.js";
import type { EffectContext, EffectOptions } from "../../../shared/objects/definition.js";
import { findAcrossShards } from "../../../shared/objects/find.js";
import { unwrapAnswer } from "../../../shared/objects/handle.js";
import type { CallBatch } from "../../../shared/objects/port.js";
import { encodeValue } from "../../../shared/objects/value.js";
import { ObjectShards } from "../../../test/kit/object-shards.js";
import { longTest } from "../../../test/kit/volume.js";
import { seededRandom } from "../../testkit/seeded-random.js";
import { TestObjects } from "../../testkit/test-objects.js";
import { encodeFireNamedTimersEntry } from "../state/expiry.js";

const HOUR = 3_600_000;
const DAY = 24 * HOUR;
const BACKLOG = 6_000;
const never = (): Promise<never> => new Promise(() => {});

/** `log` gets what the object does, because its state is gone afterwards. */
function trialOf(log: string[], run: (context: EffectContext, what: string) => unknown, options: EffectOptions = {}) {
  const Trial = defineObject("trial", {
    initial: () => ({ user: "" }),
    collections: { rows: collection<number>({ follow: true }) },
    indexes: { user: (state) => state.user },
    commands: {
      /** Its timer runs `command` in an hour, and it expires in two. */
      begin({ state, collections, schedule, expireAt, now }, command?: string, ...args: unknown[]) {
        state.user = "alice";
        collections.rows.append(1);
        if (command !== undefined) schedule("timer", now + HOUR, command as "tick", ...(args as []));
        expireAt(now + 2 * HOUR);
      },
      timers({ schedule, now }, from: number, inMs: number) {
        for (let i = from; i < from + 1_000; i++) schedule(`t${i}`, now + inMs + i, "tick");
      },
      timer({ schedule, now }, inMs: number, command: string) {
        schedule("t0", now + inMs, command as "tick");
      },
      many({ send }, prefix: string, count: number, ...args: unknown[]) {
        for (let i = 0; i < count; i++) send(Trial, `${prefix}${i}`, "begin", ...(args as []));
      },
      wake({ wakeAt, now }) {
        wakeAt(now + HOUR);
      },
      tick() {},
      series({ schedule, start }, [timeMs, ...later]: number[]) {
        start("mail", `${later.length}`);
        if (timeMs !== undefined) schedule("timer", timeMs, "series", later);
      },
      mail({ start }, what = "mail") {
        start("mail", String(what));
      },
      touch({ state, expireAt, now }) {
        if (state.user !== "") expireAt(now + HOUR);
        return state.user;
      },
      keep({ expireAt }) {
        expireAt(undefined);
      },
      note({ state }, text: string) {
        log.push(`${text} for "${state.user}"`);
      },
      tell({ send }, key: string, ...texts: string[]) {
        for (const text of texts) send(Trial, key, "note", text);
      },
    },
    queries: { user: ({ state }) => state.user },
    alarm({ start }) {
      start("mail", "alarm");
    },
    effects: {
      mail: {
        timeoutMs: 30_000,
        ...options,
        run,
        done({ start, key }, next, what) {
          log.push(`${key}: ${what} done`);
          if (typeof next === "string") start("mail", next);
        },
        failed({ key }, error) {
          log.push(`${key}: ${error.code}`);
        },
      },
    },
  });
  return Trial;
}

/** By default an effect takes a second. */
function shardsOf(run?: (context: EffectContext, what: string) => unknown, options?: EffectOptions) {
  const log: string[] = [];
  const sleep = (ms: number) => new Promise<void>((resolve) => void timers.after(ms, resolve));
  const shards = new ObjectShards([trialOf(log, run ?? (() => sleep(1_000)), options)]);
  const { timers } = shards.env;
  const down = async (ms = DAY): Promise<void> => {
    await shards.world.run(1_000);
    const snapshot = await shards.snapshot();
    shards.aheadMs += ms;
    await shards.restart(1, { snapshot });
  };
  const exists = (key: string): boolean => shards.machine().find("trial", key) !== undefined;
  const timerCount = (): number => shards.machine().data.timers.count + shards.machine().tasks.timers;
  /** Timers that are due before those of `begin`. */
  const backlog = async (): Promise<void> => {
    for (let i = 0; i < BACKLOG; i += 1_000) await shards.call("backlog", "timers", [i, HOUR / 2]);
  };
  return { shards, log, sleep, down, exists, timerCount, backlog };
}

test("an overdue expiry waits for the effects of earlier timers and of the alarm", async () => {
  const { shards, log, down } = shardsOf();
  await shards.call("maker", "many", ["k", 600, "mail"]);
  await shards.call("a", "begin");
  await shards.call("a", "wake");
  await shards.call("a", "timer", [3 * HOUR, "mail"]);
  await down();
  await shards.world.run(10_000);
  assert.equal(new Set(log).size, 601);
  assert.deepEqual([log.length, log.includes("a: alarm done")], [601, true]);
  assert.deepEqual([shards.machine().counts().size, shards.machine().tasks.all.size], [0, 0]);
});

test("an overdue timer sets the next one, which runs if its time is before the expiry", async () => {
  const { shards, log, down, exists } = shardsOf();
  const { now } = shards;
  await shards.call("a", "begin", ["series", [1.2, 1.5, 2.5, 2.6].map((hours) => now + hours * HOUR)]);
  await shards.call("loop", "begin", ["series", [1.2, 1.2, 1.2].map((hours) => now + hours * HOUR)]);
  await down();
  await shards.world.run(5_000);
  assert.deepEqual(log.sort(), ["a: 1 done", "a: 2 done", "a: 3 done", "loop: 1 done", "loop: 2 done"]);
  assert.deepEqual([exists("a"), exists("loop")], [false, false]);
});

test("no call finds an object whose expiry waits in a backlog", async () => {
  const { shards, down, timerCount, backlog } = shardsOf();
  await backlog();
  for (const key of ["a", "b", "c"]) await shards.call(key, "begin");
  await down();
  assert.equal(await shards.call("a", "touch"), "");
  assert.ok(timerCount() > BACKLOG / 3, `${timerCount()} timers are left`);
  await down(0);
  assert.equal(await shards.call("b", "user"), "");
});

test("an expiry waits for the effect of a timer that was overdue just before it, but not when all is on time", async () => {
  const { shards, log, down, exists } = shardsOf();
  await shards.call("late", "begin", ["mail"]);
  await down(2 * HOUR - 1_500);
  await shards.world.run(5_000);
  await shards.call("punctual", "begin");
  await shards.call("punctual", "timer", [2 * HOUR - 500, "mail"]);
  await shards.world.run(2 * HOUR + 100);
  assert.deepEqual([exists("late"), exists("punctual")], [false, false]);
  await shards.world.run(5_000);
  assert.deepEqual(log, ["late: mail done"]);
});

test("meanwhile only those effects reach the object; calls, messages and older effects wait", async () => {
  const { shards, log, sleep, down } = shardsOf(async (context, what) => {
    if (what === "old") await never();
    await sleep(1_000);
    const own = context.object(shards.definitions[0] as ReturnType<typeof trialOf>, context.key);
    await own.note(`effect of ${await own.user()}`);
  });
  await shards.call("a", "begin", ["mail"]);
  await shards.call("a", "mail", ["old"]);
  await down();
  await shards.call("2b", "tell", ["a", "first", "second"]);
  await shards.world.run(500);
  assert.match((await shards.operate(1, "status", undefined)).delays?.[0]?.reason ?? "", /trial "a" has expired/);
  const origin = { incarnation: shards.machine().find("trial", "a")?.refs?.incarnation ?? 0, taskId: 1 };
  const args = encodeValue(["old effect"], "arguments");
  const id = { client: "host", number: 1, latestMs: shards.now + 40_000, confirmed: 0 };
  const ofOld = shards.operate(1, "inside", { type: "trial", key: "a", name: "note", args, origin }, { id });
  await assert.rejects(ofOld, /was removed or has expired/);
  await shards.world.run(500);
  assert.deepEqual(log, ['effect of alice for "alice"', "a: mail done", 'first for ""', 'second for ""']);
});

test("every kind of read waits for the object or leaves it out, and a waiting call ends at its timeout", async () => {
  const { shards, down, exists } = shardsOf(never);
  await shards.call("a", "begin", ["mail"]);
  await shards.call("maker", "many", ["k", 1_200, "mail"]);
  await down();
  await shards.call("z", "begin");
  const { world } = shards;
  const keys = await world.until(shards.replica().reads.keys({ shardId: 1, type: "trial", limit: 1 }, {}));
  assert.deepEqual(keys, ["z"]);
  await shards.call("A", "begin");
  const ask = [(request: Parameters<typeof shards.operate<"find">>[2]) => shards.operate(1, "find", request)];
  for (const reverse of [false, true]) {
    const hits: unknown[] = [];
    for await (const { key } of findAcrossShards(ask, { type: "trial", index: "user" }, { reverse })) hits.push(key);
    assert.deepEqual(hits, reverse ? ["z", "A"] : ["A", "z"]);
  }
  const timeout = { code: "DL_ERR_TIMEOUT", outcome: "rejected", message: /trial "a" has expired/ };
  for (const name of ["user", "touch"]) await assert.rejects(shards.call("a", name), timeout);
  const answers: unknown[] = [];
  const calls = ["a", "z"].map((key) => ({ shardId: 1, type: "trial", key, name: "user", args: encodeValue([], "") }));
  const lookUp: CallBatch["lookUp"] = async (queries, find) => {
    for (const query of queries) answers.push([query.position, unwrapAnswer(find(query) ?? assert.fail())]);
  };
  const fail = (_: number, error: unknown) => void answers.push(error);
  shards.replica().calls.callAll({ shardId: 1, calls, timeoutMs: 20_000, lookUp, fail, answer: fail });
  await world.run(5_000);
  assert.deepEqual([answers, exists("a")], [[[1, "alice"]], true]);
  const page = await shards.operate(1, "follow", { type: "trial", key: "a", collection: "rows", after: 0 });
  await world.run(100);
  assert.deepEqual([page.exists, page.rows, answers[1]], [false, [], [0, ""]]);
});

test("an effect has timeoutMs for its retries and for those that follow it, and its timeout reaches failed", async () => {
  const cases: [string, (context: EffectContext, what: string) => unknown, EffectOptions, string[] | undefined][] = [
    ["hangs", never, { attempts: 1 }, ["a: attempts"]],
    ["keeps failing", () => Promise.reject(new Error("down")), {}, []],
    [
      "never stops",
      () =>
        sleeps
          .at(-1)?.(1_000)
          .then(() => "next"),
      {},
      undefined,
    ],
  ];
  const sleeps: ((ms: number) => Promise<void>)[] = [];
  for (const [name, run, options, expected] of cases) {
    const { shards, log, sleep, down, exists } = shardsOf(run, options);
    sleeps.push(sleep);
    await shards.call("a", "begin", ["mail"]);
    await down();
    await shards.world.run(29_900);
    assert.equal(exists("a"), true, name);
    await shards.world.run(200);
    assert.equal(exists("a"), false, name);
    if (expected === undefined) assert.equal(log.at(-1), "a: next done");
    else assert.deepEqual(log, expected, name);
  }
});

test("effects that wait for a slot lose no time, and that of an object which is called goes first", async () => {
  const { shards, log, down } = shardsOf(undefined, { timeoutMs: 1_500 });
  await shards.call("maker", "many", ["k", 1_200, "mail"]);
  await shards.world.run(1_000);
  await shards.call("z", "begin", ["mail"]);
  await down();
  await shards.world.run(500);
  assert.equal(await shards.call("z", "user"), "");
  assert.ok(
    log.includes("z: mail done") && log.length <= 2 * LIMITS.objectRunningEffectsEach,
    `${log.length} are done`,
  );
  await shards.world.run(10_000);
  assert.equal(log.filter((line) => line.endsWith("mail done")).length, 1_201);
});

test("the next runner keeps waiting, also after another downtime and behind a backlog", async () => {
  const { shards, log, sleep, down, exists, backlog } = shardsOf(() => sleep(5_000));
  await backlog();
  await shards.call("a", "begin", ["mail"]);
  await down();
  const waiting = assert.rejects(
    shards.replica().calls.call({ shardId: 1, type: "trial", key: "a", name: "user", args: encodeValue([], "") }, {}),
    { code: "DL_ERR_SHARD_CLOSED" },
  );
  await down();
  await waiting;
  assert.deepEqual([exists("a"), log], [true, []]);
  assert.equal(await shards.call("a", "touch"), "");
  assert.deepEqual(log, ["a: mail done"]);
});

test("an overdue timer that moves the expiry keeps the object, with its later timers", async () => {
  const { shards, log, down, backlog } = shardsOf();
  await backlog();
  await shards.call("a", "begin", ["touch"]);
  await shards.call("a", "timer", [3 * HOUR, "mail"]);
  await down();
  assert.equal(await shards.call("a", "user"), "alice");
  await shards.world.run(5_000);
  assert.deepEqual(log, ["a: mail done"]);
});

longTest(
  "an object goes ahead of a backlog with up to the limit of timers, and with more it waits for its turn",
  async () => {
    for (const extra of [0, 1]) {
      const { shards, log, down, timerCount, backlog } = shardsOf();
      const most = LIMITS.objectHurriedTimersMax;
      await backlog();
      await shards.call("a", "begin", extra === 0 ? [] : ["tick"]);
      for (let i = 0; i < most; i += 1_000) await shards.call("a", "timers", [i, 3 * HOUR]);
      await shards.call("a", "timer", [HOUR, "note"]);
      await down();
      assert.equal(await shards.call("a", "user"), "");
      const left = shards.machine().find("trial", "backlog")?.refs?.incarnation ?? 0;
      const isFirst = [...shards.machine().data.timers.of(left, 1)].length > 0;
      assert.deepEqual([isFirst, log], [extra === 0, ['undefined for "alice"']], `${timerCount()} timers are left`);
    }
  },
);

longTest("results and messages take turns with a backlog of timers, and messages keep their order", async () => {
  const { shards, log, down, timerCount } = shardsOf(() => {});
  for (let i = 0; i < 10_000; i += 1_000) await shards.call("backlog", "timers", [i, HOUR]);
  await down();
  const texts = Array.from({ length: 700 }, (_, i) => `${i}`);
  await shards.call("a", "mail");
  await shards.call("a", "tell", ["b", ...texts]);
  while (log.length <= texts.length) await shards.world.run(1);
  assert.ok(timerCount() > 3_000, `${timerCount()} timers are left`);
  assert.deepEqual(
    log.filter((line) => line !== "a: mail done"),
    texts.map((text) => `${text} for ""`),
  );
});

test("in TestObjects a watch shows nothing of an imported object that has expired, unless its effect keeps it", async () => {
  const log: string[] = [];
  const go = new Map<string, () => void>();
  const Definition: ReturnType<typeof trialOf> = trialOf(log, async ({ key, object }) => {
    await new Promise<void>((resolve) => go.set(key, resolve));
    await object(Definition, key).keep();
    await never();
  });
  const objects = new TestObjects([Definition]);
  const timers = [{ name: "timer", time: objects.now - 2, command: "mail", args: [] }];
  const record = { type: "trial", state: { user: "alice" }, expireAt: objects.now - 1, timers };
  await objects.import(["gone", "kept"].map((key) => ({ ...record, key })));
  const [gone, kept] = [objects.object(Definition, "gone"), objects.object(Definition, "kept")];
  const watch = gone.watch("user");
  const answers = [watch.next().then(({ value }) => value), gone.touch(), kept.user()];
  await objects.advance(29_999);
  assert.deepEqual(objects.keys(Definition), []);
  go.get("kept")?.();
  assert.equal(await answers[2], "alice");
  await objects.advance(1);
  assert.deepEqual([await Promise.all(answers), objects.keys(Definition)], [["", "", "alice"], ["kept"]]);
  await watch.return();
});

test("the entry that fires named timers spares those that are not due, and may be damaged", async () => {
  const { shards } = shardsOf();
  await shards.call("a", "begin", ["tick"]);
  const machine = shards.machine();
  const incarnation = machine.find("trial", "a")?.refs?.incarnation ?? 0;
  const names = ["timer", "", "timer", "none"].map((label) => ({ incarnation, label }));
  const cmd = encodeFireNamedTimersEntry(shards.now + HOUR, names);
  const random = seededRandom(4);
  machine.update([{ index: machine.index + 1, cmd }]);
  assert.deepEqual([machine.tasks.timers, machine.data.timers.count], [1, 1]);
  for (let i = 0; i < 2_000; i++) {
    const damaged = cmd.slice(0, 3 + random.int(cmd.length - 2));
    damaged[2 + random.int(damaged.length - 2)] = random.int(256);
    machine.update([{ index: machine.index + 1, cmd: damaged }]);
  }
  assert.equal(machine.tasks.timers + machine.data.timers.count, 2);
});
