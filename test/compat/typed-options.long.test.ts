/** What the comparison in surface.integration.test.ts cannot judge, because it does not resolve type parameters. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { open } from "../../deploy/server/index.js";
import {
  collection,
  type connect,
  defineObject,
  type FeedClient,
  type FindOptions,
  type FollowOptions,
  type IndexValue,
  type ObjectClient,
} from "../../nodehost/objects.js";
import { TestObjects } from "../../nodehost/testkit/test-objects.js";

const initial = () => ({ cents: 0 });

type Of06 = "object" | "exists" | "keys" | "find" | "follow" | "attach" | "status" | "inspect" | "errors" | "export";
type MembersOf06 = Of06 | "import" | "retry" | "drop" | "remove" | "storedKeys" | "close";

/** Does not compile if `ObjectClient` gets a required member, which a mock or wrapper of 0.6 would lack. */
export const asClient = (mock: Pick<ObjectClient, MembersOf06>): ObjectClient => mock;

type MembersOf07 = MembersOf06 | "changes";
type Connected = Awaited<ReturnType<typeof connect>>;
type Opened = Awaited<ReturnType<typeof open>>;

/** These also cover internal members, which surface.json leaves out. */
export const asConnected = (mock: Pick<FeedClient, MembersOf07>): Connected => mock;
export const asOpened = (mock: Pick<Opened, MembersOf07 | "addresses" | typeof Symbol.asyncDispose>): Opened => mock;

test("options of find and follow that were typed for 0.3 still compile, and mean the same", async () => {
  const byCents = (state: { cents: number }): IndexValue | undefined => state.cents;
  const Log = defineObject("log", {
    initial,
    collections: { lines: collection<string>({ follow: true }) },
    indexes: { byCents },
    commands: { add: ({ collections }) => collections.lines.append("a") },
  });
  const find: FindOptions<undefined> = { from: 0, to: 5, after: { key: "", value: 0 } };
  const follow: FollowOptions = { after: 0 };
  const read: [IndexValue | undefined, number | undefined, IndexValue | undefined] = [
    find.from,
    follow.after,
    Log.indexes?.byCents(initial()),
  ];
  assert.deepEqual(read, [0, 0, 0]);
  const objects = new TestObjects([Log]);
  await objects.object(Log, "a").add();
  assert.deepEqual((await objects.find(Log, "byCents", find).next()).value, { key: "a", value: 0 });
  for await (const row of objects.follow(Log, "a", "lines", follow)) return assert.equal(row.value, "a");
});
