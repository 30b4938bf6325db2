/** Tests objects as an application's unit tests do. */
import { decodeValue, defineObject, encodeValue, isRefusal, valueFromJson, valueToJson } from "drumline/objects";
import { TestObjects } from "drumline/objects/testing";
import { fails, works } from "../kit.mjs";
import { Cart, Ledger } from "./shop.mjs";

const objects = new TestObjects([Cart, Ledger]);
const cart = objects.object(Cart, "ann");
await works("a query of a new object", () => cart.all());
await works("no object yet", () => objects.keys(Cart));
await works("a command", () => cart.add("apple", 2));
await works("an absent answer", () => cart.count("pear"));
await fails("a refusal", () => cart.add("apple", 0));
await works("isRefusal", () =>
  cart.add("apple", -1).catch((error) => [isRefusal(error, "count"), isRefusal(error, "x")]),
);
await fails("a wrong argument", () => cart.add("apple", "2"));
await fails("a missing argument", () => cart.add("apple"));
await fails("an exception", () => cart.crash());
await fails("no such command", () => cart.steal());
await works("commands named like later features", async () => [await cart.follow(), await cart.find()]);
await works("the caller", () => objects.object(Cart, "ann", "bob").who());
await fails("a caller that may not", () => objects.object(Cart, "ann", "mallory").all());

const value = { big: 2n ** 70n, bytes: Uint8Array.of(1), map: new Map([[1, new Set(["a"])]]), list: [null, undefined] };
await works("every kind of value", () => cart.keep(value));
await works("a Buffer", () => cart.keep(Buffer.from("ab")));
await works("a dictionary as an argument", () => cart.keep(Object.assign(Object.create(null), { a: 1 })));
await works("an array with a hole as an argument", () => cart.keep(Object.assign([], { 1: "b" })));
await fails("an instance of a class", () => cart.keep(/a/));
await fails("NaN", () => cart.keep(Number.NaN));
await works("as JSON", () => valueToJson(value));
await works("from JSON", () => valueFromJson(valueToJson(value)));
await works("as bytes", () => Buffer.from(encodeValue(value, "value")).toString("hex"));
await works("from bytes", () => decodeValue(encodeValue(value, "value")));

const watch = cart.watch("count", "apple");
await works("a watch", () => watch.next());
await cart.add("apple", 1);
await works("its next answer", () => watch.next());
await works("its end", () => watch.return());

await works("a message", async () => [await cart.checkOut(), await objects.object(Ledger, "all").lines()]);
await objects.object(Cart, "bob").expire(60_000);
await objects.advance(59_999);
await works("before the alarm", () => objects.keys(Cart));
await objects.advance(1);
await works("after the alarm", () => [objects.keys(Cart), objects.now, objects.failing]);

const Counter = defineObject("counter", {
  version: 2,
  initial: () => ({ cents: 0 }),
  migrate: (old, from) => ({ cents: old.euros * 100 + from }),
  commands: { add: ({ state }, cents) => (state.cents += cents) },
});
const migrated = new TestObjects([Counter]);
await migrated.import([{ type: "counter", key: "a", version: 1, state: { euros: 2 } }]);
await works("a migration", () => migrated.object(Counter, "a").add(4));
await fails("an async command", () => defineObject("late", { initial: () => ({}), commands: { async wait() {} } }));
await fails("a reserved name", () => defineObject("odd", { initial: () => ({}), commands: { watch() {} } }));
