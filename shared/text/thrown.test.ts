import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";
import { fc } from "../../test/kit/fast-check.js";
import { describeThrown, ERRORS_PER_DESCRIPTION_MAX, errorLogFields } from "./thrown.js";

const errorWith = (message: string, more: object): Error => Object.assign(new Error(message), more);
const fail = (): never => {
  throw new Error("a getter has thrown");
};

test("a description has codes, statuses, causes and the members of an AggregateError", () => {
  const refused = (address: string) => errorWith(`connect ${address}`, { code: "ECONNREFUSED" });
  const both = new AggregateError([refused("::1"), refused("127.0.0.1")]);
  const cases: [unknown, string][] = [
    [new TypeError("plain"), "TypeError: plain"],
    ["a string", "a string"],
    [undefined, "undefined"],
    [Symbol("odd"), "Symbol(odd)"],
    [errorWith("slow down", { code: "rate", status: 429 }), "Error: slow down (code rate, status 429)"],
    [errorWith("failed", { response: { statusCode: 503 } }), "Error: failed (status 503)"],
    [
      new TypeError("fetch failed", { cause: both }),
      "TypeError: fetch failed; caused by AggregateError; error 1: Error: connect ::1 (code ECONNREFUSED); " +
        "error 2: Error: connect 127.0.0.1 (code ECONNREFUSED)",
    ],
    [{ code: "23505", message: "duplicate key" }, "duplicate key (code 23505)"],
    [Object.assign(Object.create(null), { message: "bare" }), "bare"],
    [new Response(null, { status: 502, statusText: "Bad Gateway" }), "Bad Gateway (status 502)"],
    [{ error: { message: "quota" } }, "a thrown Object without a message, with the properties error; caused by quota"],
    [[{ message: "first" }], "a list; error 1: first"],
  ];
  for (const [thrown, text] of cases) assert.equal(describeThrown(thrown, 1_000), text);
});

test("neither a long message nor a long chain hides the root cause", () => {
  const root = errorWith("root", { code: "EROOT" });
  const long = describeThrown(errorWith("x".repeat(1e6), { status: 500, cause: root }), 300);
  assert.match(long, /^Error: x+… \(status 500\); caused by Error: root \(code EROOT\)$/);
  assert.equal(long.length, 300);
  for (const length of [ERRORS_PER_DESCRIPTION_MAX, ERRORS_PER_DESCRIPTION_MAX + 1, 50]) {
    let chain = root;
    for (let links = 1; links < length; links++) chain = new Error("wrapped", { cause: chain });
    const text = describeThrown(chain, 1_000);
    const more = length === ERRORS_PER_DESCRIPTION_MAX ? "wrapped" : `; ${length - ERRORS_PER_DESCRIPTION_MAX} more`;
    assert.ok(text.endsWith(`${more}; caused by Error: root (code EROOT)`), text);
  }
});

test("getters that throw, revoked proxies, cycles and endless chains are described, too", async () => {
  const cycle = errorWith("a", {});
  cycle.cause = new Error("b", { cause: cycle });
  assert.equal(describeThrown(cycle, 100), "Error: a; caused by Error: b");
  const hostile = Object.defineProperties(errorWith("kept", { code: "E" }), {
    cause: { get: fail, enumerable: true },
    status: { get: fail, enumerable: true },
    stack: { get: fail },
    name: { get: fail },
  });
  assert.equal(describeThrown(hostile, 100), "kept (code E)");
  const revoked = Proxy.revocable({}, {});
  revoked.revoke();
  const endless = (): object => new Proxy({}, { get: (_, key) => (key === "errors" ? [endless()] : endless()) });
  for (const thrown of [cycle, hostile, revoked.proxy, endless(), new AggregateError(new Array(1e5).fill(cycle))]) {
    assert.ok(describeThrown(thrown, 200).length <= 200);
    assert.ok(inspect(errorLogFields(thrown), { depth: 20 }).length < 20_000);
  }
  const isBounded = (thrown: unknown, max: number) =>
    describeThrown(thrown, max).length <= max && errorLogFields(thrown).err instanceof Error;
  const key = fc.constantFrom("cause", "errors", "error", "message", "code", "status", "toString", "name", "stack");
  await fc.assert(
    fc.property(fc.anything({ key, withNullPrototype: true }), fc.integer({ min: 1, max: 99 }), isBounded),
    {
      seed: 1,
    },
  );
});

test("the log gets stack, causes and short properties, but not the request of an HTTP client", () => {
  const config = { headers: { authorization: "Bearer SECRET" } };
  const cause = errorWith("inner", { code: "ECONNRESET", config });
  const thrown = errorWith("outer", { config, response: { status: 401, config }, table: "orders", cause });
  const { err } = errorLogFields(thrown);
  assert.doesNotMatch(inspect([err, errorLogFields({ config })], { depth: 20, showHidden: true }), /SECRET/);
  assert.deepEqual([{ ...err }, err.stack], [{ table: "orders", status: 401 }, thrown.stack]);
  assert.deepEqual([Object(err.cause).message, Object(err.cause).code], ["inner", "ECONNRESET"]);
});
