/** Runs a deployment in this process, with indexes, `follow`, an export, and the first steps of a page. */
import { once } from "node:events";
import { createServer } from "node:http";
import { open } from "drumline/server";
import { fails, PATIENT, works } from "../kit.mjs";
import { Order, Stock } from "./shop.mjs";

async function all(items) {
  const list = [];
  for await (const item of items) list.push(item);
  return list;
}

const options = { objects: [Order, Stock], data: "data", shards: 2, storage: "disk", ...PATIENT };
const drumline = await open(options);
await fails("a directory in use", () => open(options));
await fails("an unknown storage", () => open({ ...options, data: "other", storage: "tape" }));

for (const [key, customer, cents] of [
  ["a", "ann", 30],
  ["b", "bob", 10],
  ["c", "ann", 20],
  ["d", "ann", 0],
]) {
  await drumline.object(Order, key).place(customer, cents);
}
const find = (index, more) => all(drumline.find(Order, index, more));
await works("an index", () => find("cents"));
await works("a range with a query", () => find("cents", { from: 20, to: 30, reverse: true, query: "cents" }));
await works("a prefix", () => find("byCustomer", { prefix: ["ann"], limit: 2 }));
await works("a cursor", () => find("cents", { after: { key: "b", value: 10 } }));
await fails("no such index", () => find("none"));

for (const text of ["one", "two"]) await drumline.object(Order, "a").note(text);
const notes = drumline.follow(Order, "a", "notes", { after: 1 });
await works("follow", () => notes.next());
await works("its end", () => notes.return());
await fails("follow beyond the end", () => drumline.follow(Order, "a", "notes", { after: 9 }).next());
await fails("a collection without follow", async () => await drumline.follow(Order, "a", "lines").next());
await works("an export", () => all(drumline.export()));

const server = createServer((_, response) => response.end("the application"));
await once(server.listen(0, "127.0.0.1"), "listening");
const attachment = { path: "/objects", types: [Order], authenticate: () => "ann" };
await fails("a type without authorize", () => drumline.attach(server, { ...attachment, types: [Stock] }));
const pages = drumline.attach(server, attachment);
await fails("a path twice", () => drumline.attach(server, attachment));
for (const path of ["/objects/client.js", "/objects", "/other"]) {
  const response = await fetch(`http://127.0.0.1:${server.address().port}${path}`);
  await works(path, async () => [response.status, (await response.text()) === "the application"]);
}
await works("recheck", () => pages.recheck("ann"));
await pages.close();
server.close().closeAllConnections();

await drumline.close();
await fails("a call after close", () => drumline.object(Order, "a").cents());
