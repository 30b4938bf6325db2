/** Uses the change feed, and imports that depend on a revision. */
import { collection, defineObject } from "drumline/objects";
import { TestObjects } from "drumline/objects/testing";
import { open } from "drumline/server";
import { fails, PATIENT, works } from "./kit.mjs";

const Cart = defineObject("cart", {
  initial: () => ({ added: 0 }),
  collections: { items: collection() },
  commands: {
    add({ state, collections }, item) {
      state.added += 1;
      return collections.items.append(item);
    },
    drop: ({ collections }, key) => void collections.items.delete(key),
    discard: (context) => context.remove(),
  },
  queries: { added: ({ state }) => state.added },
});

/** Prints the changes until the feed has caught up, and resolves to its cursor. */
async function catchUp(what, feed) {
  const seen = [];
  for await (const { changes, cursor, caughtUp } of feed) {
    for (const { type, key, revision, removed, state, version, collections } of changes) {
      seen.push({ type, key, revision: typeof revision, removed, state, version, collections });
    }
    if (!caughtUp) continue;
    await works(what, () => seen.sort((a, b) => a.key.localeCompare(b.key)));
    return cursor;
  }
}

async function useFeed(client) {
  const cart = (key) => client.object(Cart, key);
  for (const key of ["a", "b", "c"]) await cart(key).add("apple");
  const listed = await catchUp("the listing", client.changes({ types: [Cart] }));
  await cart("a").add("pear");
  await cart("a").drop(1);
  await cart("b").discard();
  const changed = await catchUp("the changes", client.changes({ types: ["cart"], after: listed }));
  await catchUp("nothing new", client.changes({ types: [Cart], after: changed }));
  await fails("more types than the cursor has", () => client.changes({ after: changed }).next());
  await fails("a truncated cursor", () => client.changes({ after: changed.slice(0, -3) }).next());
  await fails("an unknown type", () => client.changes({ types: ["basket"] }).next());
  await works("an aborted feed", () => client.changes({ signal: AbortSignal.abort() }).next());

  const corrections = [];
  for await (const record of client.export("cart", { revisions: true })) {
    corrections.push({ ...record, state: { added: 10 }, ifRevision: record.revision });
  }
  await cart("c").add("plum");
  const { imported, skipped, conflicts } = await client.import(corrections);
  await works("an import with revisions", () => ({ imported, skipped, conflicts }));
  await works("its result", () => Promise.all([cart("a").added(), cart("c").added()]));
  await catchUp("its changes", client.changes({ types: [Cart], after: changed }));
}

await useFeed(new TestObjects([Cart]));
const start = (changeLog) => open({ objects: [Cart], data: "data", shards: 2, changeLog, ...PATIENT });
const logged = await start("1MiB");
await useFeed(logged);
await works("the size of the log", async () => (await logged.status()).map(({ changeLog }) => changeLog.bytesMax));
await logged.close();
const unlogged = await start(false);
await fails("a feed without a log", () => unlogged.changes().next());
await unlogged.close();
