/** App modules: valid ones are accepted; for others the error names what is missing. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { isOpError } from "../../shared/errors.js";
import { appFromModule, builtinApps } from "./index.js";

const AT = { dataDir: "/somewhere" };
const METHODS = ["update", "lookup", "saveSnapshot", "recoverFromSnapshot", "close"];

function machine(without: readonly string[] = [], extra: readonly string[] = []): object {
  const names = [...METHODS, ...extra].filter((name) => !without.includes(name));
  return Object.fromEntries(names.map((name) => [name, () => 1]));
}

function invalid(pattern: RegExp): (error: unknown) => boolean {
  return (error) => isOpError(error) && error.code === "DL_ERR_APP_INVALID" && pattern.test(error.message);
}

test("a valid module's app creates machines, with its own `this` and arguments", async () => {
  const seen: unknown[] = [];
  const app = {
    name: "bank.v1",
    kind: "memory",
    create(...args: unknown[]) {
      seen.push(this, ...args);
      return machine();
    },
  };
  const found = appFromModule({ app }, "bank.js");
  assert.equal(found.name, "bank.v1");
  assert.equal(found.kind, "memory");
  assert.equal(typeof (await found.create(3, 4)).update, "function");
  assert.deepEqual(seen, [app, 3, 4]);
  const concurrent = { name: "c", kind: "concurrent", create: () => machine([], ["prepareSnapshot"]) };
  assert.equal(typeof (await appFromModule({ app: concurrent }, "c.js").create(1, 1, AT)).lookup, "function");
});

test("a misspelled callback is refused, and an unknown one causes a warning", (t) => {
  const { mock } = t.mock.method(process, "emitWarning", () => {});
  const app = { name: "x", kind: "memory", create: machine, onHostStart() {}, online: true };
  for (const name of ["whileLeading", "whileleader", "onStart", "onHostStrat"]) {
    assert.throws(() => appFromModule({ app: { ...app, [name]() {} } }, "x.js"), invalid(/never called .* rename it/));
  }
  appFromModule({ app: { ...app, onChange() {} } }, "x.js");
  assert.equal(mock.callCount(), 1);
  assert.match(String(mock.calls[0]?.arguments[0]), /x\.js: app\.onChange is never called .* whileLeader/);
});

test("an invalid module is refused with the missing or wrong part", () => {
  const good = { name: "x", kind: "memory", create: () => machine() };
  const cases: [unknown, RegExp][] = [
    [{}, /bad\.js: export "app" is missing/],
    [undefined, /export "app" is missing/],
    [{ default: good }, /export "app" is missing/],
    [{ app: null }, /export "app" is null/],
    [{ app: () => good }, /export "app" is a function/],
    [{ app: { ...good, name: undefined } }, /app\.name is missing/],
    [{ app: { ...good, name: "" } }, /app\.name is ""/],
    [{ app: { ...good, name: "a b" } }, /app\.name is "a b"/],
    [{ app: { ...good, kind: undefined } }, /app\.kind is missing/],
    [{ app: { ...good, kind: "disk" } }, /app\.kind is "disk", expected "memory", "concurrent" or "onDisk"/],
    [{ app: { ...good, create: undefined } }, /app\.create is missing/],
    [{ app: { ...good, whileLeader: "soon" } }, /app\.whileLeader is "soon", expected a function/],
    [{ app: { ...good, onHostStart: null } }, /app\.onHostStart is null, expected a function/],
    [{ app: { ...good, create: {} } }, /app\.create is a object/],
  ];
  for (const [namespace, message] of cases) {
    assert.throws(() => appFromModule(namespace, "bad.js"), invalid(message));
  }
});

test("a machine without a required method is refused when it is created", async () => {
  const make = (kind: string, made: unknown) => appFromModule({ app: { name: "x", kind, create: () => made } }, "x.js");
  for (const method of METHODS) {
    await assert.rejects(
      async () => make("memory", machine([method])).create(1, 1, AT),
      invalid(new RegExp(`has no ${method}`)),
    );
  }
  await assert.rejects(async () => make("concurrent", machine()).create(1, 1, AT), invalid(/has no prepareSnapshot/));
  await assert.rejects(async () => make("memory", undefined).create(1, 1, AT), invalid(/has no update, lookup/));
  const thrower = {
    name: "x",
    kind: "memory",
    create: () => {
      throw new Error("no licence");
    },
  };
  await assert.rejects(
    async () => appFromModule({ app: thrower }, "x.js").create(1, 1, AT),
    invalid(/create threw: no licence/),
  );
});

test("built-in apps have distinct names and create machines", async () => {
  const apps = builtinApps();
  assert.ok(apps.some((app) => app.name === "kv"));
  assert.equal(new Set(apps.map((app) => app.name)).size, apps.length);
  for (const app of apps) assert.equal(typeof (await app.create(1, 1, AT)).update, "function");
});
