/**
 * Tries each kind of work against each obstacle, on a real replica. What must happen is read from the table in
 * docs/internals/objects.md, and not from the gate, so a cell changes only if both say so.
 */

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { isOpError } from "../../../shared/errors.js";
import { collection } from "../../../shared/objects/collection.js";
import { defineObject, type ObjectDefinition } from "../../../shared/objects/define.js";
import { unwrapAnswer } from "../../../shared/objects/handle.js";
import { decodeValue, encodeValue } from "../../../shared/objects/value.js";
import { decodeWatchAnswer, encodeWatchQuery } from "../../../shared/objects/watch-codec.js";
import { mode } from "../../../test/kit/import-target.js";
import { SplitShards } from "../../../test/kit/split-shards.js";
import { encodeIncomingMessagesEntry } from "../state/formats/entry.js";
import { createPlainMessage } from "../state/formats/task.js";
import { ACTIVITY_VERDICTS, type ActivityKind, type ActivityVerdict, type BlockingCondition } from "./gate.js";

const ITEM = { type: "item", key: "a" };
const NO_ARGUMENTS = encodeValue([], "arguments");

/** One shard with the object `a`. Its tasks are due a second after they were stored, and leave a mark in its state. */
class Scene {
  readonly shards = new SplitShards([this.#item(2)]);
  /** Ends the effects that wait, by their argument. */
  readonly ends = new Map<string, () => void>();
  /** The number of runs of the message and of the effect that fail at first. */
  runs = 0;

  #item(version: number): ObjectDefinition {
    const failOnce = (): void => assert.ok(++this.runs > 1);
    const Item = defineObject("item", {
      version,
      initial: () => ({ marks: [] as string[] }),
      collections: { rows: collection<number>({ follow: true }) },
      indexes: { all: { version: 1, value: () => 1 } },
      commands: {
        create({ state, collections }) {
          state.marks.push("created");
          collections.rows.append(1);
        },
        mark: ({ state }, mark: string) => state.marks.push(mark),
        receive({ state }) {
          failOnce();
          state.marks.push("message");
        },
        message: ({ send }): void => send(Item, "a", "receive"),
        timer: ({ schedule, now }) => void schedule("timer", now + 1_000, "mark", "timer"),
        result: ({ start }) => void start("wait", "result"),
        effect: ({ start }) => void start("retried"),
        expiry: ({ expireAt, now }) => void expireAt(now + 2_000),
        /** The effect of an overdue timer keeps an expired object from being removed. */
        linger: ({ start }) => void start("wait", "linger"),
        lingerLater: ({ schedule, now }) => void schedule("linger", now + 1_500, "linger"),
      },
      queries: { exists: ({ state }) => state.marks.length > 0 },
      effects: {
        retried: { run: async () => failOnce() },
        wait: {
          run: (_, name: string) => new Promise<string>((end) => this.ends.set(name, () => end(name))),
          done: ({ state }, name: string) => void state.marks.push(name),
        },
      },
    });
    return Item;
  }

  deploy(version: number): void {
    (this.shards.machine().definitions as Map<string, ObjectDefinition>).set("item", this.#item(version));
    this.shards.replica().redefine();
  }

  get stored() {
    return this.shards.machine(this.shards.shardOf("a")).find("item", "a");
  }

  hasMark(mark: string): boolean {
    return JSON.stringify(this.stored?.state ?? "").includes(`"${mark}"`);
  }
}

interface Probe {
  /** The command that stores the task. */
  readonly stores?: string;
  /** A call to shard 1. Resolves to false if its answer lacks the object. */
  call?(scene: Scene): Promise<unknown>;
  hasRun?(scene: Scene): boolean;
}

const PROBES: Partial<Record<ActivityKind, Probe>> = {
  command: { call: async ({ shards }) => (await shards.send("a", "mark", ["x"], { shardId: 1 })) !== 1 },
  query: { call: ({ shards }) => shards.send("a", "exists", [], { shardId: 1 }) },
  watch: {
    async call({ shards }) {
      const query = encodeWatchQuery({ ...ITEM, name: "exists", args: NO_ARGUMENTS });
      for await (const { value, index } of shards.replica().reads.watch(query, {}))
        return unwrapAnswer(decodeWatchAnswer(value as Uint8Array, index));
      return assert.fail("the watch has ended");
    },
  },
  follow: {
    call: async ({ shards }) => (await shards.ask(1, "follow", { ...ITEM, collection: "rows", after: 0 })).exists,
  },
  find: {
    async call({ shards }) {
      const [hit] = (await shards.ask(1, "find", { type: "item", index: "all", limit: 1, query: "exists" })).found;
      return hit?.value !== undefined && decodeValue(hit.value);
    },
  },
  keys: {
    call: async ({ shards }) =>
      (await shards.replica().reads.keys({ shardId: 1, type: "item", limit: 9 }, {})).includes("a"),
  },
  message: { stores: "message", hasRun: (scene) => scene.hasMark("message") },
  timer: { stores: "timer", hasRun: (scene) => scene.hasMark("timer") },
  result: { stores: "result", hasRun: (scene) => scene.hasMark("result") },
  expiry: { stores: "expiry", hasRun: ({ stored }) => stored === undefined },
  effect: { stores: "effect", hasRun: ({ runs }) => runs > 1 },
  delivery: { call: ({ shards }) => shards.ask(1, "deliver", delivery(7)) },
  shardOperation: {
    call: ({ shards }) => {
      const records = [{ ...ITEM, version: 1, state: encodeValue({ marks: [] }, "state") }];
      return shards.ask(1, "import", { records, replace: true, mode });
    },
  },
  status: { call: ({ shards }) => shards.ask(1, "status", undefined) },
  control: { call: async ({ shards }) => (await shards.ask(1, "hold", { id: "backup", forMs: 1 })) === undefined },
};

function delivery(fromShardId: number): Uint8Array {
  const message = createPlainMessage({ type: "item", key: "b", name: "create", args: NO_ARGUMENTS });
  return encodeIncomingMessagesEntry(fromShardId, [{ ...message, number: 1 }]);
}

/** Each puts its obstacle in the way, and resolves to the function that removes it. */
const OBSTACLES: Record<BlockingCondition, (scene: Scene, work: ActivityKind) => Promise<() => unknown>> = {
  async paused({ shards }) {
    // A message of shard 0 writes the row with which a restore pauses a copy.
    shards.machine().update([{ index: shards.machine().index + 1, cmd: delivery(0) }]);
    return () => shards.operate(1, "resume", undefined);
  },
  async frozen({ shards }) {
    const { splitId } = await shards.seal(1);
    return () => shards.operate(1, "thaw", { splitId });
  },
  async retired({ shards }) {
    await shards.split(1);
    return () => assert.fail("a retired shard stays retired");
  },
  async expired({ shards, ends }, work) {
    if (work !== "expiry") for (const name of ["lingerLater", "expiry"]) await shards.call("a", name);
    return () => ends.get("linger")?.();
  },
  async tooNew(scene) {
    scene.deploy(1);
    return () => scene.deploy(2);
  },
  async full({ shards }) {
    shards.isDiskFull = true;
    return () => Object.assign(shards, { isDiskFull: false });
  },
};

/** What the caller of refused work is told. */
const REFUSALS: Partial<Record<BlockingCondition, RegExp>> = {
  frozen: /DL_ERR_SHARD_NOT_READY .*is being split/,
  retired: /DL_ERR_INVALID_OPERATION .*was split/,
  tooNew: /DL_ERR_(VERSION|INVALID_OPERATION) .*version 2 wrote item "a"/,
  full: /DL_ERR_DISK_FULL/,
};

async function observe(
  work: ActivityKind,
  { stores, call, hasRun }: Probe,
  obstacle: BlockingCondition,
): Promise<ActivityVerdict> {
  const scene = new Scene();
  const { shards } = scene;
  await shards.call("a", "create");
  if (stores !== undefined) await shards.call("a", stores);
  await shards.world.run(100);
  const remove = await OBSTACLES[obstacle](scene, work);
  assert.ok(!hasRun?.(scene), "the task has run before the obstacle was there");
  shards.aheadMs += 10_000;
  await shards.world.run(1_500);
  scene.ends.get("result")?.();
  let end: { readonly found?: unknown; readonly error?: unknown } | undefined;
  void call?.(scene).then(
    (found) => (end = { found }),
    (error: unknown) => (end = { error }),
  );
  const hasEnded = (): boolean => hasRun?.(scene) ?? end !== undefined;
  await shards.world.run(3_000);
  if (isOpError(end?.error)) {
    assert.match(`${end.error.code} ${end.error.message}`, REFUSALS[obstacle] ?? /^$/);
    return "refused";
  }
  const hasWaited = !hasEnded();
  if (hasWaited) {
    await remove();
    await shards.world.run(3_000);
    assert.ok(hasEnded(), "the work waits although the obstacle is gone");
  }
  assert.ifError(end?.error);
  if (hasWaited) return "waits";
  if (end?.found === false) return "skips";
  // The parent has no objects any more, so only a child can have done work on one.
  return obstacle === "retired" && work !== "control" ? "forwarded" : "runs";
}

function documentedTable(): Record<string, Record<string, string | undefined>> {
  const page = readFileSync("docs/internals/objects.md", "utf8");
  const [table = ""] = page.slice(page.indexOf("| work | paused |")).split("\n\n");
  const [head = [], , ...rows] = table.split("\n").map((line) => line.split(/ ?\| ?/).slice(1, -1));
  const cellsOf = (row: string[]) => Object.fromEntries(head.slice(1).map((name, at) => [name, row[at + 1]]));
  return Object.fromEntries(rows.map((row) => [row[0]?.split("`")[1], cellsOf(row)]));
}

const EXPECTED = documentedTable();

test("the gate has the documented table", () => {
  assert.deepEqual(ACTIVITY_VERDICTS, EXPECTED);
});

for (const [work, probe] of Object.entries(PROBES) as [ActivityKind, Probe][]) {
  test(`${work} runs, waits or is refused as the table says`, async () => {
    const observed: Record<string, ActivityVerdict> = {};
    for (const obstacle of Object.keys(OBSTACLES) as BlockingCondition[])
      observed[obstacle] = await observe(work, probe, obstacle).catch((cause: unknown) => {
        throw new Error(`${work} while ${obstacle}`, { cause });
      });
    assert.deepEqual(observed, EXPECTED[work]);
  });
}
