/** Runs a deployment in this process through releases whose migrations have steps, an import and a rollback. */
import { collection, defineObject } from "drumline/objects";
import { open } from "drumline/server";
import { fails, PATIENT, works } from "./kit.mjs";

const STATE_STEPS = {
  2: ({ euros, ...rest }) => ({ ...rest, cents: euros * 100 }),
  3: (old, { key }) => ({ ...old, label: key }),
};
const ROW_STEPS = { 2: (euros) => euros * 100, 3: (cents) => ({ cents }) };

function defineTab(version) {
  const upTo = (steps) => Object.fromEntries(Object.entries(steps).filter(([to]) => Number(to) <= version));
  return defineObject("tab", {
    version,
    initial: () => ({ owner: "", euros: 0 }),
    ...(version > 1 && { migrate: upTo(STATE_STEPS) }),
    collections: { items: collection(version > 1 ? { migrate: upTo(ROW_STEPS) } : {}) },
    authorize: (caller, _key, _name, { state }) => caller === undefined || caller === state.owner,
    commands: {
      set: ({ state }, values) => void Object.assign(state, values),
      add: ({ collections }, item) => collections.items.append(item),
      bill: ({ start }) => void start("mail"),
    },
    queries: { all: ({ state, collections }) => [state, collections.items.list({ limit: 10 })] },
    effects: { mail: { retry: { minMs: 60_000, maxMs: 60_000 }, run: () => Promise.reject(new Error("no answer")) } },
  });
}

const deploy = (version) => open({ objects: [defineTab(version)], data: "data", shards: 2, onError() {}, ...PATIENT });
let drumline = await deploy(1);
const tab = (key) => drumline.object("tab", key);
for (const key of ["a", "b"]) {
  await tab(key).set({ owner: "ann", euros: 3 });
  await tab(key).add(3);
}
await works("exists for the owner", () => drumline.exists("tab", "a", { caller: "ann" }));
await fails("exists for a stranger", () => drumline.exists("tab", "a", { caller: "bob" }));

await tab("billed").bill();
const imported = { type: "tab", key: "billed", state: { owner: "", euros: 1 } };
await works("an import over an open effect", async () => {
  // Later releases add fields to the result.
  const result = await drumline.import([imported], { replace: true, keepWork: false });
  return { imported: result.imported, skipped: result.skipped };
});
await works("the effect stays listed", async () => (await drumline.inspect("tab", "billed")).givenUpCount);

await tab("values").set({ z: new Uint8Array([0, 255]), a: new Map([[2n, new Set(["é😀"])]]), 7: -0, m: undefined });
await drumline.close();

drumline = await deploy(2);
await tab("a").set({ cents: 350 });
await tab("a").add(50);
await drumline.close();

drumline = await deploy(3);
await works("one step, with rows of two versions", () => tab("a").all());
await works("two steps", () => tab("b").all());
await drumline.close();

drumline = await deploy(1);
await fails("a changed object after a rollback", () => tab("a").all());
await works("an object that was only read", () => tab("b").all());
await works("values and the order of their keys after restarts", () => tab("values").all());
await drumline.close();
