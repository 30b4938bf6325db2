import assert from "node:assert/strict";
import { test } from "node:test";
import { runInNewContext } from "node:vm";
import { invalidConfig } from "./arguments.js";
import { BOOLEAN, CALL_RULES, internal, narrowing, nested, OptionTable, oneOf, STRING } from "./option-table.js";

const CALL = new OptionTable({ ...CALL_RULES, token: STRING, isRemote: internal(BOOLEAN) });
const LIST = new OptionTable({ prefix: narrowing(STRING), after: STRING });

function assertRefused(table: Pick<OptionTable<unknown>, "check">, options: unknown, message: RegExp): void {
  assert.throws(() => table.check("get", options), { code: "DL_ERR_INVALID_ARGUMENT", message });
}

test("an unknown name is refused with the nearest name, or else with all public names", () => {
  assertRefused(CALL, { timeout: 5 }, /get: "timeout" is not an option; did you mean timeoutMs\?/);
  assertRefused(CALL, { ttlMs: 5 }, /"ttlMs" is not an option, expected timeoutMs, signal, token$/);
});

test("a value of the wrong type is refused, and a possible secret is not shown", () => {
  assertRefused(CALL, { timeoutMs: "secret" }, /timeoutMs is a string, expected a number$/);
  assertRefused(CALL, { token: 1234 }, /token is a number, expected a string$/);
  assertRefused(CALL, { signal: new AbortController() }, /expected an AbortSignal/);
  assertRefused(new OptionTable({ access: oneOf("read-only") }), { access: "readonly" }, /access is "readonly", exp/);
  assertRefused(CALL, { signal: null }, /signal is null/);
});

test("only an object can hold options", () => {
  const signal = new AbortController().signal;
  for (const options of [null, 5, "", true, [], new Map(), Promise.resolve({}), signal, new Date(), () => {}]) {
    assertRefused(CALL, options, /the options are .*, expected an object/);
  }
  assert.throws(() => CALL.require("get", undefined), /the options are undefined/);
});

test("undefined counts as absent, unless that widens the call", () => {
  CALL.check("get", undefined);
  CALL.check("get", { timeoutMs: undefined, other: undefined });
  LIST.check("get", { after: undefined });
  assertRefused(LIST, { prefix: undefined }, /prefix is undefined/);
  assertRefused(LIST, { startsWith: undefined }, /"startsWith" is not an option/);
});

test("inherited options, getters and objects of another realm are checked like any others", () => {
  class Conditions {
    get prefix(): undefined {
      return undefined;
    }
  }
  assertRefused(LIST, new Conditions(), /prefix is undefined/);
  assertRefused(CALL, Object.create({ timeout: 5 }), /"timeout" is not an option/);
  CALL.check("get", Object.create({ timeoutMs: 5 }));
  CALL.check("get", Object.assign(Object.create(null), { timeoutMs: 5 }));
  CALL.check("get", runInNewContext("({ timeoutMs: 5 })"));
});

test("nested options are named by their path", () => {
  const table = new OptionTable({ tls: nested({ caFile: STRING }) }, { error: invalidConfig });
  assert.throws(() => table.check("open", { tls: { cafile: "ca.pem" } }), {
    code: "DL_ERR_INVALID_CONFIG",
    message: /"tls.cafile" is not an option; did you mean tls.caFile\?/,
  });
});
