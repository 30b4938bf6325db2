/** `Date` as a value of objects. test/kit/drafts compares drafts with plain values. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { runInNewContext } from "node:vm";
import { MalformedError } from "../../../shared/codec/bytes.js";
import { Calendar, TIMES } from "../../../test/kit/calendar.js";
import { all } from "../../../test/kit/data-model.js";
import { fc } from "../../../test/kit/fast-check.js";
import { ObjectShards } from "../../../test/kit/object-shards.js";
import {
  decodeValue,
  defineObject,
  encodeValue,
  type FindOptions,
  type IndexValue,
  valueFromJson,
  valueToJson,
} from "../../objects.js";
import { TestObjects } from "../../testkit/test-objects.js";

const AT = new Date("2030-01-31T12:00:00.123Z");

test("a Date comes back from states, rows, answers, refusals, messages, timers, effects and watches", async () => {
  const objects = new TestObjects([Calendar]);
  for (const at of TIMES.map((timeMs) => new Date(timeMs))) {
    const key = String(at.getTime());
    const [one, other] = [objects.object(Calendar, key), objects.object(Calendar, `other ${key}`)];
    const watch = one.watch("due");
    assert.equal((await watch.next()).value, null);
    await one.later(at);
    await objects.advance(1_000);
    assert.deepEqual((await watch.next()).value, at);
    await watch.return();
    const value = { at, map: new Map([[at, new Set([at])]]) };
    assert.deepEqual(await one.echo(value), value);
    await assert.rejects(one.refuse(at), { code: "closed", data: { until: at } });
    await one.tell(`other ${key}`, at);
    assert.deepEqual(await other.due(), at);
    await one.askEcho(`other ${key}`, at);
    await one.work(at);
    assert.deepEqual(await one.seen(), [{ value: at }, [at, at]]);
    await one.log(at);
    const rows = objects.follow(Calendar, key, "days");
    assert.deepEqual((await rows.next()).value?.value, { at });
    await rows.return();
  }
  await assert.rejects(objects.object(Calendar, "a").set(AT.toISOString() as never), /argument 1: .*expected date/);
});

test("a setter is recorded in a command, and refused in a query and in an index", async () => {
  const objects = new TestObjects([Calendar]);
  const one = objects.object(Calendar, "a");
  await one.set(AT);
  await one.name("x", AT);
  for (let run = 0; run < 2; run++) {
    await assert.rejects(one.midnight(), /a query cannot change the state \(a Date at state\.due\)/);
    await assert.rejects(one.midnights(), /a query cannot change the state \(a Date at state\.byName\.x\)/);
  }
  assert.deepEqual([await one.due(), await one.named()], [AT, new Map([["x", AT]])]);
  await one.postpone();
  assert.deepEqual(await one.due(), new Date("2030-01-31T05:00:00.123Z"));
  assert.deepEqual(await one.named(), new Map([["x", new Date("2030-01-31T06:00:00.123Z")]]));

  const Day = defineObject("day", {
    initial: () => ({ at: AT, n: 0 }),
    indexes: { day: (state) => state.at.setUTCHours(0) },
    commands: { count: ({ state }) => ++state.n },
  });
  await assert.rejects(new TestObjects([Day]).object(Day, "a").count(), /an index function cannot change the state/);
});

test("a state takes a Date of another realm or of fake timers, and none that would lose something", async (t) => {
  let make: () => unknown;
  const Box = defineObject("box", {
    initial: (): { at?: unknown } => ({}),
    commands: { put: ({ state }) => void Object.assign(state, { at: make() }) },
    queries: { get: ({ state }) => state.at },
  });
  const box = new TestObjects([Box]).object(Box, "a");
  const stored = async (maker: () => unknown): Promise<number> => {
    make = maker;
    await box.put();
    return ((await box.get()) as Date).getTime();
  };
  class ClockDate extends Date {}
  assert.equal(await stored(() => runInNewContext("new Date(1)")), 1);
  assert.equal(await stored(() => Object.defineProperty(new ClockDate(2), "constructor", { value: Date })), 2);
  await assert.rejects(
    stored(() => new ClockDate(3)),
    /state\.at has a class of its own.*use a plain Date/,
  );
  await assert.rejects(
    stored(() => Object.assign(new Date(3), { zone: "x" })),
    /state\.at\.zone is a property of a Date/,
  );
  await assert.rejects(
    stored(() => new Date(Number.NaN)),
    /state\.at is an invalid Date/,
  );
  await assert.rejects(
    stored(() => Object.create(Date.prototype)),
    /state\.at is a Date: use plain objects/,
  );
  const real = Date;
  t.after(() => Object.assign(globalThis, { Date: real }));
  Object.assign(globalThis, { Date: ClockDate });
  assert.equal(await stored(() => new Date(4)), 4);
  assert.equal(await stored(() => new real(5)), 5);
});

test("an index and the conditions of find count a Date as its milliseconds", async () => {
  const objects = new TestObjects([Calendar]);
  for (const timeMs of TIMES) await objects.object(Calendar, `k${timeMs}`).set(new Date(timeMs));
  const hits = await all(objects.find(Calendar, "due"));
  const values: number[] = hits.map(({ value }) => value);
  assert.deepEqual(
    values,
    TIMES.toSorted((a, b) => a - b),
  );
  const between = await all(objects.find(Calendar, "due", { from: new Date(-1), to: 18 }));
  assert.deepEqual(
    between.map(({ value }) => value),
    [-1, 0, 18],
  );
  const after = { key: "k0", value: new Date(0) };
  assert.deepEqual(await all(objects.find(Calendar, "due", { after, to: new Date(18) })), [{ key: "k18", value: 18 }]);
  for (const options of [{ equals: ["a", new Date(18)] }, { prefix: ["a", new Date(18)] }]) {
    const pairs: IndexValue[] = (await all(objects.find(Calendar, "pair", options))).map(({ value }) => value);
    assert.deepEqual(pairs, [["a", 18]]);
  }
  const declared: FindOptions<undefined> = { equals: 18 };
  const read: IndexValue | undefined = declared.equals;
  assert.deepEqual(await all(objects.find(Calendar, "due", declared)), [{ key: "k18", value: read }]);
  await assert.rejects(all(objects.find(Calendar, "due", { from: new Date(Number.NaN) })), /is an invalid Date/);
  await assert.rejects(all(objects.find(Calendar, "due", { prefix: AT as never })), /prefix of find is a Date/);
});

test("the Dates of states, rows and timers survive an export as JSON, and a snapshot", async () => {
  const objects = new TestObjects([Calendar]);
  const one = objects.object(Calendar, "a");
  await Promise.all([one.set(AT), one.log(AT), one.later(new Date(3e14))]);
  const records = await all(objects.export());
  const lines = records.map(valueToJson);
  assert.match(lines[0] ?? "", /"due":\{"\$object":"2030-01-31T12:00:00\.123Z"\}/);
  const copy = new TestObjects([Calendar]);
  await copy.import(lines.map((line) => valueFromJson(line, "line") as never));
  assert.deepEqual(await all(copy.export()), records);
  await copy.advance(1_000);
  assert.deepEqual(await all(copy.find(Calendar, "due")), [{ key: "a", value: 3e14 }]);

  const shards = new ObjectShards([Calendar]);
  await shards.call("a", "set", [AT]);
  await shards.restart();
  assert.deepEqual(await shards.call("a", "due"), AT);
});

test("JSON takes a time with a zone, and none that it would have to guess or alter", () => {
  const read = (text: string) => valueFromJson(JSON.stringify({ $object: text }), "the body");
  for (const timeMs of TIMES) assert.deepEqual(valueFromJson(valueToJson(new Date(timeMs)), ""), new Date(timeMs));
  const zones = ["T13:30:00.123000+01:30", "T13:00:00.123+0100", " 13:00:00.123+01", " 10:30:00.123-0130"];
  for (const rest of [...zones, " 12:00:00.123000000000Z", "t12:00:00.123z"])
    assert.deepEqual(read(`2030-01-31${rest}`), AT, rest);
  assert.deepEqual(read("1970-01-01 00:00:00.5+00"), new Date(500));
  assert.throws(
    () => read("2030-01-31T12:00:00.123456Z"),
    /the body: \$object has a wrong value, expected whole milliseconds/,
  );
  assert.deepEqual(read("1970-01-01T00:00:01Z"), new Date(1_000));
  const wrong = ["", "1", "2030-01-31", "2030-01-31T12:00:00", "2030-02-30T12:00:00Z", "2030-01-31T24:00:00Z"];
  for (const text of [
    ...wrong,
    "2030-01-31 12:00:00",
    "2030-02-30 12:00:00+01",
    "2030-01-31T12:00:00+010",
    "+275760-09-13T00:00:00.001Z",
    "2030-01-31T12:00:00+25:00",
  ])
    assert.throws(() => read(text), /\$object has a wrong value, expected .* or a time such as/, text);
  for (const lookalike of [{ $object: AT.toISOString() }, { $date: AT.toISOString() }, { $object: AT }])
    assert.deepEqual(valueFromJson(valueToJson(lookalike), "line"), lookalike);
});

test("damaged bytes and texts give a valid Date or an error", async () => {
  const isValid = (value: unknown) => value instanceof Date && !Number.isNaN(value.getTime());
  const [tag = 0] = encodeValue(AT, "");
  const bytes = fc.property(fc.nat(19), fc.uint8Array({ maxLength: 9 }), (second, rest) => {
    try {
      return isValid(decodeValue(Uint8Array.of(tag, second, ...rest)));
    } catch (error) {
      return error instanceof MalformedError;
    }
  });
  await fc.assert(bytes, { seed: 1, numRuns: 2_000 });
  assert.throws(() => decodeValue(Uint8Array.of(tag, ...encodeValue(8.64e15 + 1, ""))), MalformedError);
  const texts = fc.property(
    fc.date({ noInvalidDate: true }),
    fc.nat(26),
    fc.constantFrom(..."0139+-:.TZ"),
    (date, at, c) => {
      const text = [...date.toISOString()].toSpliced(at, 1, c).join("");
      try {
        return isValid(valueFromJson(`{"$object":"${text}"}`, "text"));
      } catch (error) {
        return /has a wrong value/.test(String(error));
      }
    },
  );
  await fc.assert(texts, { seed: 1, numRuns: 2_000 });
});

test("an initial or migrated state with a Date is read and stored", async () => {
  const parts = {
    commands: { count: ({ state }: { state: { n: number } }) => ++state.n },
    queries: { all: ({ state }: { state: object }) => state },
  };
  const shards = new ObjectShards([defineObject("t", { initial: () => ({ n: 0 }), ...parts })]);
  await shards.call("old", "count");
  const initial = () => ({ n: 0, at: AT });
  shards.definitions = [defineObject("t", { version: 2, initial, migrate: initial, ...parts })];
  await shards.restart();
  for (const key of ["old", "new"]) {
    assert.deepEqual(await shards.call(key, "all"), initial());
    assert.equal(await shards.call(key, "count"), 1);
  }
});
