/** Types of definitions, and what `defineObject` refuses. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { isOpError } from "../errors.js";
import { checkObjectKey, defineObject, isRefusal, type ObjectHandle, Refusal } from "./define.js";

const Account = defineObject("account", {
  initial: () => ({ balance: 0, log: [""] }),
  commands: {
    deposit({ state }, amount: number) {
      state.balance += amount;
      return state.balance;
    },
    note({ state, now }, text: string, at?: number) {
      state.log.push(`${at ?? now}: ${text}`);
    },
  },
  queries: { balance: ({ state }) => state.balance },
});

test("calls have the types of the definition", () => {
  const check = (account: ObjectHandle<typeof Account>): readonly Promise<unknown>[] => {
    // @ts-expect-error a wrong argument
    void account.deposit("100");
    // @ts-expect-error a missing argument
    void account.deposit();
    // @ts-expect-error a misspelt command
    void account.depositt(1);
    // @ts-expect-error queries have no setter
    account.balance = 1;
    const balance: Promise<number> = account.deposit(1);
    return [balance, account.balance(), account.note("x"), account.note("x", 1)];
  };
  assert.equal(typeof check, "function");
  const wrong = (): void => {
    // @ts-expect-error a property that the state does not have
    defineObject("x", { initial: () => ({ a: 1 }), commands: { c: ({ state }) => state.b } });
  };
  assert.equal(typeof wrong, "function");
});

test("a definition that cannot work is refused with its reason", () => {
  const initial = () => ({ n: 0 });
  const refused = (pattern: RegExp, define: () => unknown): void => {
    assert.throws(define, (error) => isOpError(error) && pattern.test(error.message), String(pattern));
  };
  refused(/name of an object type is ""/, () => defineObject("", { initial, commands: {} }));
  refused(/x\.watch: this name is reserved/, () => defineObject("x", { initial, commands: { watch: () => 1 } }));
  refused(/c is both a command and a query/, () =>
    defineObject("x", { initial, commands: { c: () => 1 }, queries: { c: () => 1 } }),
  );
  // @ts-expect-error commands are synchronous
  refused(/x\.c is async/, () => defineObject("x", { initial, commands: { c: async () => 1 } }));
  refused(/x: the initial state\.at is a RegExp.*Date, Uint8Array/, () =>
    defineObject("x", { initial: () => ({ at: /a/ }), commands: {} }),
  );
  refused(/initial state must be a plain object/, () => defineObject("x", { initial: () => new Date(), commands: {} }));
});

test("isRefusal narrows an error by its code", () => {
  const error: unknown = new Refusal("insufficient", { balance: 5 });
  assert.equal(isRefusal(error, "other"), false);
  assert.equal(isRefusal(new Error("insufficient")), false);
  assert.equal(isRefusal(error, "insufficient") && error.data["balance"], 5);
});

test("the error for an invalid key names the actual problem", () => {
  checkObjectKey("😀".repeat(512));
  assert.throws(() => checkObjectKey("x".repeat(1_025)), /with 1025 characters, expected a string of up to 1024/);
  assert.throws(() => checkObjectKey("a\udc00"), /key "a\\udc00" has half of a surrogate pair/);
});
