/** Tests Dates, rights and the policies of effects as an application's unit tests do. */
import { valueFromJson, valueToJson } from "drumline/objects";
import { TestObjects } from "drumline/objects/testing";
import { fails, works } from "../kit.mjs";
import { defineBooking } from "./shop.mjs";

const Booking = defineBooking(1);
const objects = new TestObjects([Booking]);
const booking = (key, caller) => objects.object(Booking, key, { caller });
const day = new Date("2030-02-03T04:05:06.007Z");

await works("a Date as argument and answer", () => booking("a", "ann").book(day));
await works("a Date in a state", () => booking("a", "ann").on());
await fails("an invalid Date", () => booking("a").book(new Date(Number.NaN)));
await works("a Date in JSON", () => [valueToJson({ day }), valueFromJson(valueToJson({ day }), "text")]);
await fails("a right that the state denies", () => booking("a", "bob").on());
await works("exists", async () => [await objects.exists(Booking, "a"), await objects.exists(Booking, "none")]);

for (const manner of ["slow", "later", "gives up"]) {
  await booking(manner).notify(manner);
  for (const ms of [199, 1, 4_800]) {
    await objects.advance(ms);
    await works(`an effect (${manner}) after ${ms} ms more`, () => booking(manner).seen());
  }
}
await booking("down").notify("down");
await booking("down").stop();
await works("a canceled effect", () => booking("down").seen());
await booking("report").report();
await works("an effect that is given up", async () => (await objects.inspect("booking", "report")).givenUpCount);
await works("dropping it", () => objects.drop({ type: "booking" }, { givenUp: true }));
