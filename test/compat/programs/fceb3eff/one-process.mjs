/** Runs a deployment in this process through a release of its objects and a rollback. */
import { open } from "drumline/server";
import { fails, PATIENT, until, works } from "../kit.mjs";
import { defineBooking } from "./shop.mjs";

async function all(items) {
  const list = [];
  for await (const item of items) list.push(item);
  return list;
}

const errors = [];
const onError = (error) => void errors.push(error);
const deploy = (version) => open({ objects: [defineBooking(version)], data: "data", shards: 2, onError, ...PATIENT });
const day = (number) => new Date(Date.UTC(2030, 0, number));

let drumline = await deploy(1);
const booking = (key, options) => drumline.object("booking", key, options);
for (const [i, key] of ["a", "b", "c"].entries()) {
  await booking(key, { caller: "ann" }).book(day(3 - i));
  for (const euros of [1, 2, i]) await booking(key).add(euros);
}
await works("an index of Dates", () => all(drumline.find("booking", "on", { from: day(2) })));
await fails("a call in another name", () => booking("a", { caller: "bob" }).on());
await works("exists", async () => [await drumline.exists("booking", "a"), await drumline.exists("booking", "none")]);
await fails("a command that throws", () => booking("a").fail());
await works("onError", async () => (await until(() => errors[0])).cause.message);

const items = drumline.follow("booking", "c", "items", { last: 1, untilRemoved: true });
await works("the last row", async () => (await items.next()).value.value);
await booking("c").end();
await works("the end of a removed object", () => items.next());
await drumline.close();

drumline = await deploy(2);
await works("migrated rows", () => booking("a").amounts());
await booking("a").add(50);
await works("a migrated state", () => booking("a").seen());
await works("an index with a new version", () => all(drumline.find("booking", "total")));
await drumline.close();

drumline = await deploy(1);
await works("an unchanged object after a rollback", () => booking("b").amounts());
await fails("a changed object after a rollback", () => booking("a").add(1));
await works("an index that kept its version", () => all(drumline.find("booking", "on")));
await drumline.close();
