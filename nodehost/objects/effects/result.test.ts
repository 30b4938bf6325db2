/** What `done` and `failed` get of the results and refusals of effects. The classes have the shapes of real libraries. */
import assert from "node:assert/strict";
import { Socket } from "node:net";
import { Readable } from "node:stream";
import { test } from "node:test";
import { LIMITS } from "../../../shared/limits.js";
import { defineObject, Refusal } from "../../objects.js";
import { TestObjects } from "../../testkit/test-objects.js";

const AT = new Date(5);

/** Runs one effect for an hour, checks that it had one attempt, and returns what `done` or `failed` got. */
async function endOf(run: () => unknown): Promise<unknown> {
  let attempts = 0;
  const ends: unknown[] = [];
  const Job = defineObject("job", {
    initial: () => ({}),
    commands: {
      go({ start }) {
        start("work");
      },
    },
    effects: {
      work: {
        run(): unknown {
          attempts += 1;
          return run();
        },
        done: (_, result: unknown) => void ends.push(result),
        failed(_, { outcome, code, data, message }) {
          ends.push(outcome === "rejected" ? { code, data } : `${code}: ${message}`);
        },
      },
    },
  });
  const objects = new TestObjects([Job]);
  await objects.object(Job, "a").go();
  await objects.advance(3_600_000);
  assert.deepEqual([attempts, ends.length], [1, 1]);
  return ends[0];
}

function instance(properties: object, methods: object = {}): object {
  class Thing {}
  Object.assign(Thing.prototype, methods);
  return Object.assign(new Thing(), properties);
}

test("an instance in a result is stored by toJSON, or by its enumerable data properties", async () => {
  const decimal = instance({ _coefficient: 15n }, { toJSON: () => "1.5" });
  const rows = [{ id: 1, at: AT, bytes: Buffer.of(1), ratio: Number.NaN }];
  const result = instance({ rows, _parsers: [String], parseRow() {}, _id: 7 });
  Object.defineProperties(result, { hidden: { value: 1 }, lazy: { enumerable: true, get: assert.fail } });
  const error = Object.assign(new RangeError("too far", { cause: new Error("why") }), { status: 400 });
  const shared = instance({ a: 1 });
  const pairs: [unknown, unknown][] = [
    [{ items: [{ price: decimal }] }, { items: [{ price: "1.5" }] }],
    [result, { rows: [{ id: 1, at: AT, bytes: Buffer.of(1), ratio: null }], _parsers: [undefined], _id: 7 }],
    [new URL("https://example.com/a"), "https://example.com/a"],
    [error, { name: "RangeError", message: "too far", cause: { name: "Error", message: "why" }, status: 400 }],
    [new Map([[decimal, new Set([shared])]]), new Map([["1.5", new Set([{ a: 1 }])]])],
    [
      [shared, shared, new Date(Number.NaN)],
      [{ a: 1 }, { a: 1 }, null],
    ],
    [
      [Float32Array.of(0.5), Uint8Array.of(2).buffer, Object("a")],
      [[0.5], Uint8Array.of(2), "a"],
    ],
    [instance({}, { toJSON: () => ({ inner: decimal, at: AT }) }), { inner: "1.5", at: AT }],
    [
      instance(
        { a: 1 },
        {
          toJSON(this: object) {
            return this;
          },
        },
      ),
      { a: 1 },
    ],
    [{ a: 1, toJSON: () => 2 }, 2],
  ];
  for (const [given, stored] of pairs) assert.deepEqual(await endOf(() => given), stored);
});

test("what a state can hold keeps its form, also beside an instance", async () => {
  class Rows extends Array {
    toJSON = () => "rows";
  }
  const plain = Object.defineProperty(
    {
      get a() {
        return 1;
      },
    },
    "toJSON",
    { value: () => "hidden" },
  );
  const given = [Buffer.of(1), Rows.of(1), plain, 2n, undefined, AT];
  const stored = [Buffer.of(1), [1], { a: 1 }, 2n, undefined, AT];
  assert.deepEqual(await endOf(() => given), stored);
  assert.deepEqual(await endOf(() => [given, instance({})]), [stored, {}]);
});

test("the client and the request behind an instance are left out, and data of the same names is not", async () => {
  const response = new Response("{}");
  await response.text();
  const options = { method: "get", path: "/models", headers: { authorization: "sk-secret" } };
  const links = {
    _client: { apiKey: "sk-secret" },
    client: instance({ apiKey: "sk-secret" }),
    api: instance({ token: "sk-secret" }, { request() {} }),
  };
  const page = instance({ data: [1], response, options, ...links }, { [Symbol.asyncIterator]() {} });
  assert.deepEqual(await endOf(() => page), { data: [1], response: {} });
  const own = instance({ issued: instance({ token: "new" }), record: instance({ id: 1 }, { fetch() {} }) });
  assert.deepEqual(await endOf(() => own), { issued: { token: "new" }, record: { id: 1 } });
  const failure = Object.assign(new Error(), { toJSON: () => ({ status: 401, config: { ...options, url: "/" } }) });
  assert.deepEqual(await endOf(() => [{ reason: failure }]), [{ reason: { status: 401 } }]);
  const data = {
    options: { size: 1 },
    oauthClient: { secret: "new" },
    rows: [{ options, ...{ _client: links._client } }],
  };
  assert.deepEqual(await endOf(() => instance({ ...data, client: instance({ name: "Ann" }) })), {
    ...data,
    client: { name: "Ann" },
  });
});

test("a result with a socket, stream, promise or cycle fails once, and names the place", async () => {
  const cycle = instance({});
  Object.assign(cycle, { list: [cycle] });
  const endless = (): object => instance({}, { toJSON: endless });
  let repeated: unknown = instance({});
  for (let depth = 0; depth < 60; depth++) repeated = [repeated, repeated];
  const faults: [unknown, RegExp][] = [
    [instance({ socket: new Socket() }), /\.x\.socket is a stream or socket \(Socket\)/],
    [Readable.from([]), /\.x is a stream or socket \(Readable\)/],
    [new Response("unread"), /\.x is a stream \(Response\)/],
    [instance({}, { [Symbol.asyncIterator]() {} }), /\.x is a stream/],
    [[].values(), /\.x is an iterator/],
    [instance({ apiKey: "sk-secret" }, { fetch() {} }), /\.x is a client with credentials/],
    [Promise.resolve(1), /\.x is a promise that was not awaited/],
    [cycle, /\.x\.list\[0\] refers to a value that contains it/],
    [instance({}, { toJSON: () => assert.fail("broken") }), /\.x has a toJSON that throws .*broken/],
    [endless(), /\.x is nested deeper than 100 levels/],
    [repeated, /\.x.* makes the value larger than 1048576 bytes/],
    [() => {}, /\.x is a function/],
  ];
  for (const [x, place] of faults) {
    const text = String(await endOf(() => ({ x })));
    assert.match(text, /^result: the result of job\.work\.run: the value at /);
    assert.match(text, place);
  }
});

test("a result that hides its data in private fields fails, and one that only computes values does not", async () => {
  class Receipt {
    status = "paid";
    readonly #id = "r-17";
    get id(): string {
      return this.#id;
    }
  }
  class Money {
    readonly #cents = 5;
    format(): string {
      return `${this.#cents}`;
    }
  }
  const faults: [unknown, RegExp][] = [
    [new Receipt(), /\.x keeps its "id" in private fields \(Receipt\)/],
    [instance({ total: new Money() }), /\.x\.total keeps all its data in private fields \(Money\)/],
    [new URLSearchParams("a=1"), /\.x keeps .* \(URLSearchParams\)/],
    [new Headers({ a: "1" }), /\.x keeps .* \(Headers\)/],
    [new Response(null, { status: 204 }), /\.x keeps .* \(Response\)/],
    [/a/, /\.x keeps .* \(RegExp\)/],
  ];
  for (const [x, reason] of faults) assert.match(String(await endOf(() => ({ x }))), reason);
  class Name {
    first = "Ann";
    get initial(): string {
      return this.first.charAt(0);
    }
  }
  const fromSdk = instance({ name: new Name(), headers: new Headers(), _cache: new WeakMap() });
  assert.deepEqual(await endOf(() => fromSdk), { name: { first: "Ann" }, headers: {}, _cache: {} });
});

test("a refusal of an effect is not retried, whatever its code and data", async () => {
  const refusing = (code: unknown, data?: unknown) =>
    endOf(() => {
      throw new Refusal(code as never, data as never);
    });
  assert.deepEqual(await refusing("no", { at: AT, url: new URL("a:b") }), { code: "no", data: { at: AT, url: "a:b" } });
  assert.deepEqual(await refusing("x".repeat(200)), { code: "x".repeat(200), data: {} });
  assert.deepEqual(await refusing("x".repeat(201), { a: 1 }), { code: `${"x".repeat(199)}…`, data: { a: 1 } });
  assert.deepEqual(
    [await refusing(402), await refusing(undefined)],
    [
      { code: "402", data: {} },
      { code: "refused", data: {} },
    ],
  );
  const renamed = Object.assign(new Refusal("no"), { code: "" });
  assert.deepEqual(await endOf(() => Promise.reject(renamed)), { code: "refused", data: {} });
  const unstorable = { "is a stream": new Socket(), "at most": "x".repeat(LIMITS.objectCallBytesMax) };
  for (const [reason, x] of Object.entries(unstorable))
    assert.match(
      JSON.stringify(await refusing("no", { x })),
      RegExp(`^{"code":"no","data":{"notStored":"the data of refusal no.*${reason}`),
    );
  assert.throws(() => new Refusal("x".repeat(201)), TypeError);
});
