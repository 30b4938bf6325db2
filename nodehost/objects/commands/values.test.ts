/** Values that a state cannot hold as they are, and values of other realms and other copies of the package. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { format, inspect, types } from "node:util";
import { runInNewContext } from "node:vm";
import { z } from "zod";
import { type CallShardOperation, exportShards, importRecords } from "../../../shared/client/objects/transfer.js";
import { silentLogger } from "../../../shared/env/env.js";
import { isOpError, OpError } from "../../../shared/errors.js";
import {
  type CommandContext,
  defineObject,
  isRefusal,
  type ObjectDefinition,
  Refusal,
} from "../../../shared/objects/define.js";
import { valueToJson } from "../../../shared/objects/json.js";
import { copyValue, encodeValue } from "../../../shared/objects/value.js";
import { importTargetOf } from "../../../test/kit/import-target.js";
import { ObjectShards } from "../../../test/kit/object-shards.js";
import { seededRandom } from "../../testkit/seeded-random.js";
import { TestObjects } from "../../testkit/test-objects.js";
import { ObjectMachine } from "../state/machine.js";
import { AppInvoker } from "./app-invoker.js";
import { OutcomeBuilder } from "./outcome-builder.js";

interface State {
  n: number;
  list: unknown[];
  by: Record<string, unknown>;
  map: Map<string, Record<string, unknown>>;
}
type Code = (context: CommandContext<State>) => unknown;

const initial = (): State => ({ n: 0, list: [null], by: {}, map: new Map([["a", {}]]) });

/** Runs the code as the first command of an object. */
function run(code: Code): Promise<unknown> {
  const T = defineObject("t", { initial, commands: { c: (context) => code(context) as undefined }, alarm() {} });
  return new TestObjects([T]).object(T, "k").c();
}

const FAILURES: readonly (readonly [RegExp, Code])[] = [
  [/state\.list\["-1"\] is a property of an array/, ({ state }) => (state.list[-1] = 1)],
  [/state\.list would have 1000000001 elements/, ({ state }) => (state.list[1e9] = 1)],
  [/state\.by\.x makes the value larger than/, ({ state }) => void Object.assign(state.by, { x: new Array(1e9) })],
  [/the answer of t\.c makes the value larger than/, () => new Array(1e9)],
  [/state\.map\.x is a property of a Map/, ({ state }) => void Object.assign(state.map, { x: 1 })],
  [/state\.by\.__proto__ cannot be part/, ({ state }) => Object.assign(state.by, JSON.parse('{"__proto__":{}}'))],
  [/state\.by cannot be frozen/, ({ state }) => Object.freeze(state.by)],
  [/state\.by\.self refers to a value that contains it/, ({ state }) => void Object.assign(state.by, { self: state })],
  [/t\.c replaces context\.state/, (context) => void Object.assign(context, { state: initial() })],
  [/state\.n is changed after remove\(\)/, ({ state, remove }) => [remove(), Object.assign(state, { n: 7 })]],
  [/state\.map is changed after remove\(\)/, ({ state, remove }) => [remove(), state.map.clear()]],
  [
    /t\.c changes the state after remove\(\)/,
    ({ state, remove }) => [state.list.push([]), remove(), Object(state.list[1]).push(1)],
  ],
  [/state\.map is changed through Map\.prototype/, ({ state }) => Map.prototype.set.call(state.map, "b", {})],
  [
    /state\.list\[1\] is an? \S*Instant/,
    ({ state }) => state.list.push(Reflect.get(globalThis, "Temporal").Now.instant()),
  ],
  [/state\.list\[1\] is a Float16Array/, ({ state }) => state.list.push(new Float16Array(1))],
  [/state\.list\[1\] is an? .*Iterator/, ({ state }) => state.list.push(state.map.keys().take(1))],
  [/state\.list\[1\] is an? /, ({ state }) => state.list.push(state.map.keys())],
  [/copy it with copyValue/, ({ state }) => structuredClone(state.map)],
  [/t\.c calls wakeAt after remove\(\)/, ({ remove, wakeAt }) => [remove(), wakeAt(0)]],
  [/copy it with copyValue/, ({ state }) => structuredClone(state)],
  [/t\.c returned a promise/, () => runInNewContext("Promise.reject(new Error('late'))")],
];

test("a command whose effect cannot be stored fails, and names the place", async () => {
  for (const [message, code] of FAILURES) await assert.rejects(run(code), { code: "DL_ERR_COMMAND_FAILED", message });
});

test("a value that cannot be stored is not called a wrong argument", async () => {
  await assert.rejects(
    run(({ state }) => state.list.push(/a/)),
    (error: Error) => /after t\.c, state\.list\[1\] is a RegExp/.test(error.message) && !/argument/.test(error.message),
  );
});

test("a long place does not push the reason out of the message", async () => {
  let deep: unknown = 1;
  for (let level = 0; level < 200; level++) deep = { ["k".repeat(500)]: deep };
  await assert.rejects(
    run(({ state }) => state.list.push(deep)),
    /state\.list\[1\].*….* is nested deeper than 100/,
  );
});

test("parts that repeat each other fail before they fill the memory", async () => {
  let twice: unknown = "x".repeat(1000);
  for (let level = 0; level < 60; level++) twice = [twice, twice];
  await assert.rejects(
    run(({ state }) => state.list.push(twice)),
    /makes the value larger than/,
  );
});

test("a command may read, clear the alarm and send after remove()", async () => {
  const T = defineObject("t", {
    initial,
    commands: {
      add: ({ state }, n: number) => (state.n += n),
      move({ state, remove, wakeAt, send }): number {
        state.map.clear();
        remove();
        wakeAt(undefined);
        send(T, "b", "add", state.n);
        return state.map.size;
      },
    },
  });
  const objects = new TestObjects([T]);
  await objects.object(T, "a").add(5);
  assert.equal(await objects.object(T, "a").move(), 0);
  assert.deepEqual([objects.keys(T), await objects.object(T, "b").add(0)], [["b"], 5]);
});

test("keys of callers do not change Object.prototype", async () => {
  const visit = (start: unknown, ...keys: string[]): void => {
    const last = keys.reduce((owner, key) => (owner[key] ??= {}), Object(start));
    last.visited = true;
  };
  const codes: readonly Code[] = [
    ({ state }) => visit(state.by, "__proto__"),
    ({ state }) => visit(state.by, "constructor", "prototype"),
    ({ state }) => visit(state.map.get("a"), "__proto__"),
  ];
  for (const code of codes) {
    await assert.rejects(run(code), /__proto__ cannot be part|has set Object\.prototype\.visited/);
    assert.equal("visited" in {}, false);
  }
});

test("the state prints as it is now, and copyValue copies it", async () => {
  const change = (state: State): State => {
    state.list.push({ a: 1 });
    state.by["d"] = Object.create(null);
    state.map.delete("a");
    return state;
  };
  const plain = change(initial());
  const printed = await run(({ state }) => {
    const copy = copyValue(change(state));
    assert.deepEqual(copy, plain);
    copy.list.length = 0;
    return [format(state), inspect(state.list)];
  });
  assert.deepEqual(printed, [format(plain), inspect(plain.list)]);
});

test("a getter in the initial state fails the calls of new and of existing objects", () => {
  const define = (initial: () => { total: number }) =>
    defineObject("t", { initial, commands: { add: ({ state }) => ++state.total } });
  const application = new AppInvoker({ random: seededRandom(1), logger: silentLogger }, {});
  const subject = new OutcomeBuilder(new ObjectMachine(1, new Map()), { type: "t", key: "k" }, 0);
  const add = (T: ObjectDefinition): string => {
    const method = application.methods(T).named.get("add") ?? assert.fail();
    return subject.keep(application.run(method, { key: "k", args: encodeValue([], "") }, subject)).code;
  };
  const withGetter = define(() => Object.defineProperty({ total: 0 }, "total", { get: () => 0 }));
  assert.match(add(withGetter), /t: the initial state\.total is a getter/);
  assert.equal(add(define(() => ({ total: 0 }))), "");
  assert.match(add(withGetter), /t: the initial state\.total is a getter/);
});

const mixed = () => ({
  set: new Set<unknown>(["a", new Date(1)]),
  map: new Map([["a", { list: [2, 1], bytes: new Uint8Array(1) }]]),
  date: new Date(1),
});
const WRITES: readonly (readonly [RegExp, (state: ReturnType<typeof mixed>) => unknown])[] = [
  [/\(state\.set\)/, ({ set }) => set.add("b")],
  [/\(state\.set\)/, ({ set }) => set.clear()],
  [/\(state\.map\)/, ({ map }) => map.delete("a")],
  [/\(state\.map\)/, ({ map }) => Object(map).getOrInsert("b", 1)],
  [/\(state\.map\.a\.list\[0\]\)/, ({ map }) => map.get("a")?.list.sort()],
  [/a Uint8Array at state\.map\.a\.bytes/, ({ map }) => map.get("a")?.bytes.fill(1)],
  [/a Date at state\.date/, ({ date }) => date.setTime(2)],
  [/a Date at state\.set\[an object\]/, ({ set }) => Object([...set][1]).setTime(2)],
  [/a Map at state\.map/, ({ map }) => Object.assign(map, { b: 1 })],
  [/a Set at state\.set/, ({ set }) => Set.prototype.add.call(set, "b")],
];

test("a query, an index function or authorize fails each time that it changes any part of the state", async () => {
  for (const [place, write] of WRITES) {
    const base = {
      initial: mixed,
      commands: { c: ({ state }: CommandContext<object>) => void Object.assign(state, { n: 1 }) },
    };
    const Query = defineObject("q", { ...base, queries: { q: ({ state }) => void write(state) } });
    const Index = defineObject("i", { ...base, indexes: { i: (state) => void write(state) } });
    const Guard = defineObject("g", { ...base, authorize: (_c, _k, _n, { state }) => write(state) !== null });
    const objects = new TestObjects([Query, Index, Guard]);
    const calls = {
      "a query": () => objects.object(Query, "k").q(),
      "an index function": () => objects.object(Index, "k").c(),
      authorize: () => objects.object(Guard, "k", { caller: "ann" }).c(),
    };
    for (const [reader, call] of [...Object.entries(calls), ...Object.entries(calls)]) {
      const message = new RegExp(`${reader} cannot change the state.*${place.source}`);
      await assert.rejects(call, { code: "DL_ERR_COMMAND_FAILED", message });
    }
  }
});

test("a Map or Set of the state can be inspected, compared, sent and put into a refusal", async () => {
  const T = defineObject("t", {
    initial: () => ({ a: new Set([1]), b: new Set([2]), map: new Map([[1, { n: 1 }]]), got: [] as unknown[] }),
    commands: {
      share({ state: { a, b, map }, send }): void {
        assert.ok(a instanceof Set && map instanceof Map && types.isSet(a) && types.isMap(map));
        assert.equal(inspect([a, map]), inspect([new Set([1]), new Map([[1, { n: 1 }]])]));
        assert.notDeepStrictEqual(a, b);
        b.add(1).delete(2);
        assert.deepStrictEqual(a, b);
        send(T, "other", "take", [b, map]);
        a.add(3);
      },
      take: ({ state }, all: unknown[]) => state.got.push(...all),
      refuse({ state }): void {
        throw new Refusal("no", { a: state.a.add(4) });
      },
    },
    queries: { read: ({ state }) => state },
  });
  const objects = new TestObjects([T]);
  await objects.object(T, "k").share();
  await assert.rejects(objects.object(T, "k").refuse(), { data: { a: new Set([1, 3, 4]) } });
  assert.deepEqual((await objects.object(T, "k").read()).a, new Set([1, 3]));
  assert.deepEqual((await objects.object(T, "other").read()).got, [new Set([1]), new Map([[1, { n: 1 }]])]);
});

test("a schema that throws is not called asynchronous", async () => {
  const json = z.string().transform((text) => JSON.parse(text));
  const late = z.string().refine(async () => true);
  const T = defineObject("t", { initial, args: { a: [json], b: [late] }, commands: { a: () => 1, b: () => 1 } });
  const object = new TestObjects([T]).object(T, "k");
  const code = "DL_ERR_INVALID_ARGUMENT";
  await assert.rejects(object.a("{"), {
    code,
    message: /t\.a, argument 1: its schema threw an exception.*SyntaxError/,
  });
  await assert.rejects(object.b("x"), { code, message: /its schema is asynchronous/ });
});

test("a definition of another realm works", async () => {
  const source = `({ initial: () => ({ map: new Map([[1, new Set([new Uint8Array(1)])]]) }), args: { c: [Number] },
    commands: { c: ({ state }, n) => ({ n, map: state.map }) } })`;
  const T = defineObject<object, { c: (context: unknown, n: unknown) => object }>("t", runInNewContext(source));
  const object = new TestObjects([T]).object(T, "k");
  assert.deepEqual(await object.c(1), { n: 1, map: new Map([[1, new Set([new Uint8Array(1)])]]) });
  await assert.rejects(object.c("1"), /expected number/);
  assert.equal(valueToJson(T.initial()), '{"map":{"$map":[[1,{"$set":[{"$bytes":"AA=="}]}]]}}');
});

test("refusals and errors of another copy of the package count, and errors that resemble them do not", async () => {
  const copy: { Refusal: typeof Refusal } = await import(
    new URL("../../../shared/objects/define.js?copy", import.meta.url).href
  );
  class Locked extends copy.Refusal {
    override message = "it is locked";
  }
  for (const refusal of [new copy.Refusal("no", { n: 1 }), new Locked("no", { n: 1 })]) {
    assert.ok(refusal instanceof Refusal);
    const refuse = (): never => {
      throw refusal;
    };
    await assert.rejects(run(refuse), (error) => isRefusal(error, "no") && error.data["n"] === 1);
  }
  assert.equal(new Refusal("no") instanceof Locked, false);
  assert.equal(isRefusal(Object.assign(new Error("secret"), { code: "E1", data: {} })), false);

  const errors: { OpError: typeof OpError } = await import(
    new URL("../../../shared/errors.js?copy", import.meta.url).href
  );
  assert.ok(errors.OpError !== OpError && isOpError(new errors.OpError("DL_ERR_TIMEOUT")));
  assert.equal(isOpError(Object.assign(new Error("x"), { code: "DL_ERR_TIMEOUT" })), false);
});

const Words = defineObject("words", {
  initial: (): { counts: Record<string, number>; sparse: number[] } => ({ counts: Object.create(null), sparse: [] }),
  commands: {
    put({ state }, at: number) {
      state.sparse[at] = 1;
      return state;
    },
  },
  queries: { kinds: ({ state }) => ["constructor" in state.counts, 0 in state.sparse] },
});
const PORTABLE = { counts: {}, sparse: [undefined, 1] };

test("dictionaries and holes stay in the state, and answers hold neither", async () => {
  const shards = new ObjectShards([Words]);
  assert.deepEqual(await shards.call("a", "put", [1]), PORTABLE);
  await shards.restart();
  for (const key of ["a", "new"]) assert.deepEqual(await shards.call(key, "kinds"), [false, false]);
});

test("export and import keep dictionaries and holes", async () => {
  const state = Words.initial();
  state.sparse[1] = 1;
  const shards = new ObjectShards([Words]);
  const operate: CallShardOperation = shards.operate.bind(shards);
  await importRecords([{ type: "words", key: "a", state }], importTargetOf(operate));
  const { value } = await exportShards(operate, [1], "words").next();
  assert.deepEqual(value, { type: "words", key: "a", version: 1, state, deleted: ["[]"] });
  assert.deepEqual(await shards.call("a", "kinds"), [false, false]);
});
