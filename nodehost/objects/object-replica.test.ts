/** Schemas, `authorize`, watches and migration, as applications see them. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { defineObject, isRefusal, Refusal } from "../../shared/objects/define.js";
import { TestObjects } from "../testkit/test-objects.js";

const Cart = defineObject("cart", {
  version: 2,
  initial: () => ({ cents: 0, note: "" }),
  migrate(old: { euros: number }, from) {
    old.euros *= 100;
    return { cents: old.euros, note: `from ${from}` };
  },
  args: { add: [z.object({ price: z.string().transform(Number) }), z.number().default(1)], note: [String] },
  commands: {
    add: ({ state }, item, count) => (state.cents += item.price * count),
    note({ state }, text) {
      state.note = text.trim();
    },
    wrong({ send }) {
      // @ts-expect-error a wrong argument
      send(Cart, "a", "note", 1);
      // @ts-expect-error a query
      send(Cart, "a", "cents");
    },
  },
  queries: {
    read: ({ state }) => state,
    cents({ state }) {
      if (state.cents > 1000) throw new Refusal("too much");
      return state.cents;
    },
  },
  authorize: (caller, key, name) => caller === undefined || caller === key || name === "read",
});

test("schemas give the arguments their types, convert them, and name the position of a wrong one", async () => {
  const cart = new TestObjects([Cart]).object(Cart, "a");
  assert.equal(await cart.add({ price: "5" }), 5);
  const code = "DL_ERR_INVALID_ARGUMENT";
  // @ts-expect-error a wrong property
  await assert.rejects(cart.add({ price: 5 }), { code, message: /cart\.add, argument 1\.price: .*expected string/ });
  // @ts-expect-error a missing argument
  await assert.rejects(cart.note(), { code, message: /cart\.note, argument 1: expected string, received undefined/ });
  // @ts-expect-error an argument too many
  await assert.rejects(cart.note("a", "b"), { code, message: /cart\.note has 2 arguments, expected 1/ });
  // @ts-expect-error a misspelt command
  await assert.rejects(cart.ad(), { code, message: /no command or query "ad", expected one of add, note/ });
  assert.equal(await cart.cents(), 5);
});

test("authorize decides on commands, queries and watches", async () => {
  const objects = new TestObjects([Cart]);
  await objects.object(Cart, "alice", "alice").note("mine");
  const foreign = objects.object(Cart, "alice", "eve");
  for (const call of [() => foreign.note("x"), () => foreign.cents(), () => foreign.watch("cents").next()]) {
    await assert.rejects(call, { code: "DL_ERR_NOT_AUTHORIZED", message: /refuses \w+ of "alice" to eve/ });
  }
  assert.equal((await foreign.read()).note, "mine");
});

test("a watch yields the current answer and then the newest, until it is refused or abandoned", async () => {
  const cart = new TestObjects([Cart]).object(Cart, "a");
  const watch = cart.watch("cents");
  assert.equal((await watch.next()).value, 0);
  const next = watch.next();
  await cart.note("the answer stays");
  for (const price of ["1", "2", "3"]) await cart.add({ price });
  assert.deepEqual([(await next).value, (await watch.next()).value], [1, 6]);
  await cart.add({ price: "1000" });
  await assert.rejects(watch.next(), (error) => isRefusal(error, "too much"));
  const other = cart.watch("read");
  await other.next();
  const waiting = other.next();
  await other.return();
  assert.equal((await waiting).done, true);
  // @ts-expect-error a command
  await assert.rejects(cart.watch("note").next(), /cart\.note is a command, expected a query/);
});

test("an older state is migrated for each query, and stored by the first change", async () => {
  const objects = new TestObjects([Cart]);
  await objects.import([{ type: "cart", key: "a", version: 1, state: { euros: 2 } }]);
  const cart = objects.object(Cart, "a");
  assert.deepEqual([await cart.cents(), await cart.cents()], [200, 200], "migrate changes a copy");
  assert.deepEqual(await Promise.all([cart.add({ price: "1" }), cart.add({ price: "1" })]), [201, 202]);
  assert.deepEqual(await cart.read(), { cents: 202, note: "from 1" });
  await assert.rejects(
    objects.import([{ type: "cart", key: "b", version: 3, state: {} }]),
    /version 3, expected 1 to 2/,
  );
});
