/** Tests rows, timers, replies and effects as an application's unit tests do. */
import { TestObjects } from "drumline/objects/testing";
import { fails, works } from "../kit.mjs";
import { Order, Stock } from "./shop.mjs";

const objects = new TestObjects([Order, Stock]);
const order = (key) => objects.object(Order, key);

const rows = order("rows");
for (const key of ["b", 2, "ab", "a", 10]) await rows.setLine(key, { key });
await works("rows in order", () => rows.lines({ limit: 10 }));
await works("a range", () => rows.lines({ limit: 2, before: "b", reverse: true }));
await works("a prefix", () => rows.lines({ limit: 10, prefix: "a" }));
await fails("a list without a limit", () => rows.lines({}));
await fails("a row that is undefined", () => rows.setLine("c", undefined));
await works("deleted twice", async () => [await rows.deleteLine("a"), await rows.deleteLine("a")]);
await works("no key twice", async () => [await rows.note("a"), await rows.clearNotes(), await rows.note("b")]);

const timers = order("timers");
for (const [name, afterMs] of Object.entries({ late: 300, early: 100, cancelled: 200 }))
  await timers.remind(name, afterMs);
await timers.remind("early", 250);
await timers.forget("cancelled");
await timers.expire(1_000);
await objects.advance(999);
await works("timers", () => timers.seen());
await objects.advance(1);
await works("after the expiry", () => objects.keys(Order));

for (const count of [2, 2]) await order("asks").reserve(count);
await works("replies", () => order("asks").seen());
await fails("an internal command", () => objects.object(Stock, "apples").reserve(1));

for (const card of ["good", "declined", "slow", "broken"]) {
  await order(card).pay(card);
  await objects.advance(60_000);
  await works(`an effect with a card that is ${card}`, () => order(card).seen());
}
