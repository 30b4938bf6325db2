/** Tests the rehearsal of a release on snapshots that shards have written. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { LIMITS } from "../../../shared/limits.js";
import { collection } from "../../../shared/objects/collection.js";
import { defineObject, type ObjectDefinition } from "../../../shared/objects/define.js";
import { FEATURE_LEVEL_MAX } from "../../../shared/types/features.js";
import { EPOCH_MS, ObjectShards } from "../../../test/kit/object-shards.js";
import { StoredDataFindings } from "./findings.js";
import { ReleaseCheck, type ReleaseCheckOptions, type ReleaseDataCheckReport } from "./release-check.js";

const LATER_MS = EPOCH_MS + 86_400_000;

const Till = defineObject("till", { initial: () => ({}), commands: { credit(_, _euros: number) {} } });

/** A result stays waiting, because `done` throws. So does a reply. */
function orderOf(version: number) {
  return defineObject("order", {
    version,
    initial: () => ({ euros: 0 }),
    collections: { lines: collection<number>(), notes: collection<string>() },
    alarm() {},
    commands: {
      book({ state }, euros: number) {
        state.euros += euros;
      },
      line: ({ collections }, euros: number) => collections.lines.append(euros),
      note: ({ collections }) => collections.notes.append("note"),
      later: ({ schedule }, name: string, euros: number) => schedule(name, LATER_MS, "book", euros),
      wake: ({ wakeAt }) => wakeAt(LATER_MS),
      expire: ({ expireAt }) => expireAt(LATER_MS),
      pay: ({ send }, till: string) => send(Till, till, "credit", 5),
      query: ({ ask }, till: string) => ask("answered", Till, till, "credit", 5),
      answered(_, _reply: unknown) {
        throw new Error("not now");
      },
      begin: ({ start }, effect: "charge" | "mail") => start(effect, 5),
      end: ({ remove }) => remove(),
    },
    effects: {
      charge: { run: (_, _euros: number) => new Promise<void>(() => {}) },
      mail: {
        run(_, _euros: number) {},
        done() {
          throw new Error("not now");
        },
      },
    },
  });
}

function shardsOf(version = 1): ObjectShards {
  return new ObjectShards([orderOf(version), Till]);
}

async function rehearse(
  chunks: readonly Uint8Array[],
  types: readonly ObjectDefinition[],
  options?: Partial<ReleaseCheckOptions>,
) {
  const rehearsal = new ReleaseCheck(new Map(types.map((one) => [one.name, one])), {
    now: () => performance.now(),
    ...options,
  });
  let passes = 0;
  await rehearsal.shard(async function* () {
    passes += 1;
    yield* chunks;
  });
  return { ...rehearsal.report, passes };
}

function summary({ findings }: ReleaseDataCheckReport): string[] {
  return findings.map((f) => `${f.severity} ${f.count} ${f.kind} ${f.type}.${f.name} ${f.cause}`);
}

/** Leaves work of every kind. Shard 2 is away, so messages to it stay in the outbox. */
async function withWork(shards: ObjectShards): Promise<Uint8Array[]> {
  shards.away.add(2);
  for (const name of ["wake", "expire", "note"]) await shards.call("a", name);
  await shards.call("a", "line", [3]);
  await shards.call("a", "later", ["rent", 25]);
  await shards.call("b", "query", ["1"]);
  for (const name of ["pay", "query"]) await shards.call("a", name, ["2"]);
  for (const effect of ["charge", "mail"]) await shards.call("c", "begin", [effect]);
  // Only so that the reply and the result are there.
  for (let i = 0; i < 5; i++) await shards.call("a", "book", [1]);
  return await shards.snapshot();
}

for (const level of [3, FEATURE_LEVEL_MAX]) {
  test(`level ${level}: the same module passes; names that are gone and schemas that refuse old work are named`, async () => {
    const shards = shardsOf();
    if (level === 3) await shards.replay("orders with work, level 3");
    const chunks = await (level === 3 ? shards.snapshot() : withWork(shards));
    const progress: number[] = [];
    const pieces = chunks.flatMap((chunk) => [...chunk].map((byte) => Uint8Array.of(byte)));
    const same = await rehearse(pieces, [orderOf(1), Till], { onProgress: ({ objects }) => progress.push(objects) });
    assert.deepEqual([...new Set(progress)], [0, 1, 2, 3], "each object is tried as soon as it is read");
    assert.deepEqual([same.findings, same.checked], [[], { objects: 3, rows: 2, work: 8 }]);

    const Bare = defineObject("order", { initial: () => ({}), commands: {} });
    assert.deepEqual(summary(await rehearse(chunks, [Bare])), [
      "failure 1 alarm order. missing",
      "failure 1 effect order.charge missing",
      "failure 2 reply order.answered missing",
      "failure 1 result order.mail missing",
      "failure 1 timer order.book missing",
      "failure 2 message till.credit missing",
      "warning 1 row order.lines missing",
      "warning 1 row order.notes missing",
    ]);
    assert.ok(summary(await rehearse(chunks, [Till])).includes("failure 3 object order. missing"));

    const old: ObjectDefinition = orderOf(2);
    const effects = { charge: { run() {}, args: [String] }, mail: { run() {} } };
    const Strict = { ...old, args: { book: [String], answered: [String, String] }, effects };
    const strict = await rehearse(chunks, [Strict, { ...Till, args: { credit: [] } }]);
    assert.deepEqual(summary(strict), [
      "failure 1 reply order.answered arguments",
      "failure 1 timer order.book arguments",
      "failure 2 message till.credit arguments",
      "warning 1 effect order.charge arguments",
    ]);
    const [{ key, item, error } = assert.fail()] = strict.findings[1]?.examples ?? [];
    assert.deepEqual([key, item], ["a", "rent"]);
    assert.match(error, /order\.book.*expected string, received number/);
  });
}

test("old code is told which objects and which work a newer version has stored", async () => {
  const report = await rehearse(await withWork(shardsOf(2)), [orderOf(1), Till]);
  assert.deepEqual(summary(report), [
    "failure 1 alarm order. newer",
    "failure 1 effect order.charge newer",
    "failure 3 object order. newer",
    "failure 1 reply order.answered newer",
    "failure 1 result order.mail newer",
    "failure 1 row order.lines newer",
    "failure 1 row order.notes newer",
    "failure 1 timer order.book newer",
  ]);
});

test("migrations and each index run on everything, with the versions that wrote it, in as many passes as needed", async () => {
  const shards = shardsOf();
  for (let i = 0; i < 10; i++) {
    await shards.call(`o${i}`, "book", [i]);
    await shards.call(`o${i}`, "line", [i]);
    await shards.call(`o${i}`, "later", ["rent", i]);
  }
  shards.definitions = [orderOf(2), Till];
  await shards.restart();
  await shards.call("o0", "line", [100]);
  const seen: string[] = [];
  const Next = defineObject("order", {
    version: 3,
    initial: () => ({ cents: 0, pad: "" }),
    migrate(old, from, { key }) {
      if (from > 2) return old;
      if (key === "o1") throw new TypeError("no price");
      if (key === "o2") return { cents: () => 0 } as never;
      return { cents: old.euros * 100, pad: key === "o3" ? "x".repeat(LIMITS.objectStateBytesMax) : "" };
    },
    collections: {
      lines: collection<number>({
        migrate(euros, from) {
          seen.push(`${euros} of ${from}`);
          return euros === 7 ? (undefined as never) : euros * 100;
        },
      }),
    },
    indexes: {
      fine: { version: 1, value: (state) => state.cents },
      odd: (state) => (state.cents === 400 ? ({} as never) : 0),
    },
    commands: { book(_, _cents: number) {} },
  });
  const chunks = await shards.snapshot();
  const { passes, ...report } = await rehearse(chunks, [Next]);
  assert.deepEqual(summary(report), [
    "failure 3 object order. migrate",
    "failure 1 object order.odd index",
    "failure 1 row order.lines migrate",
    "warning 9 row order.lines repeated",
  ]);
  assert.deepEqual(
    [passes, report.checked, report.migrated],
    [1, { objects: 10, rows: 11, work: 10 }, { objects: 10, rows: 11 }],
  );
  assert.deepEqual([...new Set(seen)].filter((one) => /^(0|100) of [12]/.test(one)).sort(), ["0 of 1", "100 of 2"]);
  const examples = new Map(report.findings[0]?.examples.map((one) => [one.key, one]));
  assert.match(
    `${examples.get("o1")?.error} ${examples.get("o1")?.at}`,
    /TypeError: no price at .*release-check\.integration\.test\.[jt]s:\d+/,
  );
  assert.match(examples.get("o2")?.error ?? "", /the migrated state\.cents/);
  assert.match(examples.get("o3")?.error ?? "", /the state would have \d+ bytes/);
  // The order of the rows decides which of the nine warnings are the examples.
  const comparable = (one: ReleaseDataCheckReport) => ({ ...one, findings: [summary(one), one.findings.slice(0, 3)] });
  assert.deepEqual(comparable(await rehearse(chunks, [Next], { ownersBytes: 1 })), {
    ...comparable(report),
    passes: 10,
  });
});

test("mistakes that no host would notice are found, and their remedies end them", async () => {
  const indexOf = (version: number) => ({ euros: { version, value: ({ euros }: { euros: number }) => euros } });
  const moduleOf = (version: number, parts: object = {}): ObjectDefinition => {
    const { name, ...old } = orderOf(version);
    return Reflect.apply(defineObject, undefined, [name, { ...old, indexes: indexOf(1), ...parts }]);
  };
  const shards = shardsOf();
  for (const version of [1, 2]) {
    shards.definitions = [moduleOf(version)];
    await shards.restart();
    for (const name of ["book", "line"]) await shards.call("a", name, [5]);
  }
  await shards.world.run(100);
  const chunks = await shards.snapshot();
  const collections = { lines: collection({ migrate: {} }) };
  const inCents = ({ euros }: { euros: number }) => ({ euros: euros * 100 });
  const right = { migrate: { 3: inCents }, indexes: indexOf(2), collections };
  for (const [mistake, ...expected] of [
    [{}],
    [{ migrate: (old: never, from: number) => (from < 3 ? inCents(old) : old) }],
    [{ migrate: {}, indexes: indexOf(1) }],
    [{ migrate: { 3: () => ({}) } }, "failure 1 object order. drops"],
    [{ migrate: { 3: () => ({ euros: undefined }) } }],
    [{ migrate: { 3: () => ({ euros: Date.now() }) } }, "warning 1 object order. unstable"],
    [{ collections: { lines: collection({ migrate: { 3: Math.random } }) } }, "warning 2 row order.lines unstable"],
    [{ indexes: indexOf(1) }],
    [{ collections: { lines: collection() } }, "warning 1 row order.lines unconverted"],
  ] as const)
    assert.deepEqual(summary(await rehearse(chunks, [moduleOf(3, { ...right, ...mistake })])), expected);
});

test("at version 2, one migrate function fails if it erases values, and gets a warning if it converts again", async () => {
  const shards = shardsOf();
  for (const name of ["book", "line"]) await shards.call("a", name, [5]);
  const chunks = await shards.snapshot();
  for (const [mistake, ...expected] of [
    [{ migrate: ({ euros }: { euros: number }) => ({ euros: euros * 100 }) }, "warning 1 object order. repeated"],
    [{ migrate: (old: { price?: number }) => ({ euros: old.price }) }, "failure 1 object order. drops"],
    [{ migrate: (old: { price?: number }) => ({ euros: old.price ?? 0 }) }, "failure 1 object order. drops"],
    [{ migrate: () => ({}) }, "failure 1 object order. drops"],
    [{ collections: { lines: collection({ migrate: () => null }) } }, "failure 1 row order.lines drops"],
    [{ migrate: (old: { euros?: number }) => (old.euros === undefined ? old : { price: old.euros }) }],
  ] as const)
    assert.deepEqual(summary(await rehearse(chunks, [{ ...orderOf(2), ...mistake } as ObjectDefinition])), expected);
});

test("the check predicts what a shard does with added fields and with renames", async () => {
  const shards = shardsOf();
  for (const name of ["book", "line"]) await shards.call("a", name, [5]);
  const chunks = await shards.snapshot();
  const Order: ObjectDefinition = orderOf(1);
  const indexes = { fee: ({ fee }: { fee: number }) => fee.toFixed() };
  const renamedRows = { collections: { items: collection(), notes: collection() } };
  for (const [change, ...expected] of [
    [{ initial: () => ({ euros: 0, fee: 1 }), indexes }],
    [{ initial: () => ({ euros: 0, fee: Math.random() }), indexes }],
    [{ initial: () => ({ cents: 0 }) }, "failure 1 object order. moved"],
    [{ initial: () => ({ cents: 0 }), dropped: { fields: ["euros"] } }],
    [{ name: "purchase" }, "failure 1 object order. renamed"],
    [{ name: "purchase", dropped: { types: ["order"] } }],
    [renamedRows, "failure 1 row order.lines renamed"],
    [{ ...renamedRows, dropped: { collections: ["lines"] } }],
    [{ collections: { notes: collection() } }, "warning 1 row order.lines missing"],
  ] as const)
    assert.deepEqual(summary(await rehearse(chunks, [{ ...Order, ...change } as ObjectDefinition, Till])), expected);

  const old = shardsOf();
  old.level = 11;
  old.definitions = [{ ...Order, initial: () => ({ euros: 0, limits: {} }) }];
  await old.call("a", "book", [5]);
  const report = await rehearse(await old.snapshot(), [
    { ...Order, initial: () => ({ euros: 0, limits: { fee: 1 } }) },
  ]);
  assert.deepEqual(summary(report), ["warning 1 object order. unfilled"]);
});

test("the rows and timers of a removed object do not count while they wait to be freed", async () => {
  const shards = shardsOf();
  for (let i = 0; i < 40; i++) {
    await shards.call("a", "line", [i]);
    await shards.call("a", "later", [`timer ${i}`, i]);
  }
  await shards.call("a", "end");
  const { data } = shards.machine();
  assert.ok(data.rowCounts().rows > 0 && data.timers.count > 0);
  const { checked, findings } = await rehearse(await shards.snapshot(), []);
  assert.deepEqual([checked, findings], [{ objects: 0, rows: 0, work: 0 }, []]);
});

test("a migration that never returns is named, and ends the rehearsal", async () => {
  const shards = shardsOf();
  await shards.call("endless", "book", [1]);
  const migrate = (): never => {
    for (;;);
  };
  const report = await rehearse(await shards.snapshot(), [{ ...orderOf(2), migrate }], { limitMs: 1_000 });
  assert.deepEqual([summary(report), report.isComplete], [["failure 1 object order. hangs"], false]);
  assert.equal(report.findings[0]?.examples[0]?.key, "endless");
});

test("findings keep a bounded number of groups, examples and characters, and count the rest", () => {
  const findings = new StoredDataFindings();
  for (let i = 0; i < 1_500; i++) {
    const place = { kind: "timer", type: "order", name: `command${i % 150}`, key: `${i}` } as const;
    findings.add(place, { cause: "missing", error: "x".repeat(10_000) });
  }
  assert.deepEqual([findings.failures, findings.list().length, findings.unlisted], [1_500, 100, 500]);
  for (const { count, examples } of findings.list()) {
    assert.deepEqual([count, examples.length], [10, 3]);
    assert.ok(examples.every(({ error }) => error.length < 600));
  }
});
