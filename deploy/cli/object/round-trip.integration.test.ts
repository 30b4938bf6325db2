/** Whatever a command can store comes back from an export that is written to a file and imported, also at the limits. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { collection, defineObject, type ObjectRecord, valueToJson } from "../../../nodehost/objects.js";
import { TestObjects } from "../../../nodehost/testkit/test-objects.js";
import { LIMITS } from "../../../shared/limits.js";
import { DATE_MAX_MS } from "../../../shared/objects/define.js";
import { EXPORT_PAGE_LIMITS } from "../../../shared/objects/operations.js";
import { EXACT_ENCODING, encodeWith, VALUE_DEPTH_MAX } from "../../../shared/objects/value.js";
import { all } from "../../../test/kit/data-model.js";
import { fc } from "../../../test/kit/fast-check.js";
import { tempDir } from "../../../test/kit/temp.js";
import { longTest, volume } from "../../../test/kit/volume.js";
import { ImportFile } from "./import-file.js";

interface Content {
  readonly key?: string;
  readonly state?: unknown;
  readonly rows?: readonly (readonly [string | number, unknown])[];
  readonly timers?: readonly (readonly [string, unknown])[];
}

const dictionary = (value: unknown): unknown => Object.assign(Object.create(null), { value });
const CONTAINERS: readonly ((value: unknown) => unknown)[] = [
  (value) => [value],
  (value) => ({ value }),
  (value) => ({ $map: value }),
  (value) => new Set([value]),
  (value) => new Map([[1, value]]),
  (value) => new Map([[value, 1]]),
  dictionary,
];
const leaves = fc.oneof(
  fc.constantFrom<unknown>(
    undefined,
    null,
    -0,
    2 ** 53,
    2 ** 64,
    1e21,
    Number.MAX_VALUE,
    Number.MIN_VALUE,
    "\ud83c",
    "\u2028\r\n",
  ),
  fc.constantFrom(new Date(DATE_MAX_MS), new Date(-DATE_MAX_MS), Uint8Array.of(255)),
  fc.double({ noNaN: true, noDefaultInfinity: true }),
  fc.bigInt(),
);

async function checkRoundTrip(content: Content): Promise<void> {
  // The content does not travel as an argument, which has limits of its own.
  const Box = defineObject("box", {
    initial: () => ({ value: null as unknown }),
    collections: { rows: collection() },
    alarm() {},
    commands: {
      fill({ state, collections, schedule, wakeAt, expireAt }) {
        state.value = content.state;
        for (const [key, value] of content.rows ?? []) collections.rows.set(key, value);
        for (const [name, value] of content.timers ?? []) schedule(name, DATE_MAX_MS, "take", value);
        wakeAt(DATE_MAX_MS);
        expireAt(DATE_MAX_MS);
      },
      take(_, _value: unknown) {},
    },
  });
  const [source, target] = [new TestObjects([Box]), new TestObjects([Box])];
  await source.object(Box, content.key ?? "a").fill();
  const [file, records] = [join(await tempDir(), "box.jsonl"), await all(source.export())];
  writeFileSync(file, records.map(valueToJson).join("\n"));
  await new ImportFile(file, undefined).importWith(target, {}, assert.fail, () => assert.fail("skipped"));
  assert.deepEqual((await all(target.export())).map(comparable), records.map(comparable));
}

/** The values as bytes, because comparing deeply nested sets and maps takes exponential time. */
function comparable({ state, rows = [], collections, timers = [], ...fields }: ObjectRecord): unknown {
  const bytes = (value: unknown): Uint8Array => encodeWith(value, "a value", EXACT_ENCODING);
  const { last, rows: own = [] } = collections?.["rows"] ?? {};
  const allRows = [...rows, ...own].map(({ key, value }) => [key, bytes(value)]);
  return [fields, bytes(state), last, allRows, timers.map((timer) => ({ ...timer, args: bytes(timer.args) }))];
}

/** The largest value of `make` that has at most this many bytes within `wrap`. Each unit must take one byte. */
function largest(bytes: number, make: (units: number) => unknown, wrap = (value: unknown): unknown => value): unknown {
  return make(2 * bytes - encodeWith(wrap(make(bytes)), "a value", EXACT_ENCODING).length);
}

test("states, rows and timer arguments of the greatest depth", async () => {
  const patterns = fc.array(fc.constantFrom(...CONTAINERS), { minLength: 1, maxLength: 3 });
  const property = fc.property(patterns, leaves, async (pattern, leaf) => {
    const nested = (depth: number): unknown =>
      depth === 0 ? leaf : pattern[depth % pattern.length]?.(nested(depth - 1));
    // The state and the list of arguments are the first level.
    await checkRoundTrip({
      state: nested(VALUE_DEPTH_MAX - 1),
      rows: [[1, nested(VALUE_DEPTH_MAX)]],
      timers: [["a", nested(VALUE_DEPTH_MAX - 1)]],
    });
  });
  await fc.assert(property, { numRuns: volume(60, 1_000) });
});

test("the longest keys and names, and extreme numbers as row keys", async () => {
  const characters = fc.constantFrom("a", " ", "\0", '"', "\uffff", "\u2028", "😀");
  const numbers = fc.constantFrom(
    Number.MAX_SAFE_INTEGER,
    2 ** 53,
    Number.MAX_VALUE,
    -Number.MAX_VALUE,
    Number.MIN_VALUE,
  );
  const property = fc.property(characters, numbers, async (character, number) => {
    const name = "".padEnd(LIMITS.objectOrderedCharsMax, character);
    await checkRoundTrip({
      key: "".padEnd(1024, character),
      rows: [
        [name, null],
        [number, 1],
      ],
      timers: [[name, 1]],
    });
  });
  await fc.assert(property, { numRuns: volume(30, 200) });
});

test("states, rows and timer arguments of the greatest size", async () => {
  for (const make of [(units: number) => dictionary("x".repeat(units)), (units: number) => new Uint8Array(units)]) {
    await checkRoundTrip({
      state: largest(LIMITS.objectStateBytesMax, make, (value) => ({ value })),
      rows: [
        [1, make(EXPORT_PAGE_LIMITS.bytes - 100)],
        [2, largest(LIMITS.objectRowBytesMax, make)],
      ],
      timers: [..."abcde"].map((name) => [name, largest(LIMITS.objectCallBytesMax, make, (value) => [value])]),
    });
  }
});

longTest("the longest line that an export can have", async () => {
  const holes = (units: number): unknown[] => new Array(units);
  await checkRoundTrip({
    state: largest(LIMITS.objectStateBytesMax, holes, (value) => ({ value })),
    rows: [[1, holes(EXPORT_PAGE_LIMITS.bytes - 100)]],
    timers: [..."abcde"].map((name) => [name, holes(LIMITS.objectCallBytesMax - 1_000)]),
  });
});
