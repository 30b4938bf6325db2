/** The limits of keyspaces of objects, on each interface, and through splits, backups and restores. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { open } from "../../deploy/server/index.js";
import { defineObject } from "../../nodehost/objects.js";
import { MasterClient } from "../../shared/client/index.js";
import { silentLogger } from "../../shared/env/env.js";
import { account, BackedUp, objectsOf, untilDelivered } from "../../test/kit/backups.js";
import { codeIs } from "../../test/kit/deployment.js";
import { collect, pageOf, userOf, webServer } from "../../test/kit/pages.js";
import { tempDir } from "../../test/kit/temp.js";
import { eventually, HANG_MS } from "../../test/kit/wait.js";

const [SIZE, RATE, ACCESS] = ["DL_ERR_SIZE_LIMIT", "DL_ERR_RATE_LIMIT", "DL_ERR_ACCESS_LIMIT"];

/** Repeats a call until it fails with this code. */
function untilRejected(code: string, call: () => Promise<unknown>): Promise<unknown> {
  return eventually(code, () => call().then(() => false, codeIs(code)));
}

const Note = defineObject("note", {
  initial: () => ({ text: "" }),
  authorize: () => true,
  args: { fill: [], erase: [] },
  commands: {
    fill({ state }) {
      state.text = "x".repeat(20_000);
    },
    erase: ({ remove }) => remove(),
  },
  queries: { length: ({ state }) => state.text.length },
});

for (const storage of ["memory", "disk"] as const) {
  test(`objects in ${storage}: each limit holds in the process, over HTTP and in a browser`, async (t) => {
    const settings = { storage, shards: 1, objectsPort: 0, logger: silentLogger, timeoutMs: HANG_MS };
    const objects = await open({ data: await tempDir(), objects: [Note], ...settings });
    const masters = new MasterClient(objects.addresses.admin, {}, { timeoutMs: HANG_MS });
    const { server, url } = await webServer(t);
    objects.attach(server, { path: "/objects", types: [Note], authenticate: userOf });
    const page = pageOf(t, url, "ann").object(Note, "new");
    t.after(() => Promise.all([masters.close(), objects.close()]));
    const note = (key: string | number) => objects.object(Note, `${key}`);
    const post = async (method: string) => {
      const request = { method: "POST", headers: { "content-type": "application/json" }, body: "[]" };
      const response = await fetch(`http://${objects.addresses.objects}/main/note/new/${method}`, request);
      return [response.status, Object(await response.json()).error];
    };

    await eventually("limits", () => masters.changeKeyspace("main", { maxBytes: "300kB" }));
    let count = 0;
    await untilRejected(SIZE, () => note(count++).fill());
    assert.equal(await note(count - 1).length(), 0);
    assert.deepEqual(await post("fill"), [507, SIZE]);
    await assert.rejects(page.fill(), { code: SIZE, outcome: "rejected" });
    await Promise.all(Array.from({ length: count }, (_, key) => note(key).erase()));
    await eventually("writes resume", () =>
      note("kept")
        .fill()
        .then(() => true),
    );

    await masters.changeKeyspace("main", { access: "read-only" });
    await untilRejected(ACCESS, () => note("kept").fill());
    assert.deepEqual(await post("fill"), [403, ACCESS]);
    const watches = [collect(note("kept").watch("length")), collect(page.watch("length"))];
    await eventually("first values", () => watches.every(({ all }) => all.length > 0));

    await masters.changeKeyspace("main", { access: "none" });
    await eventually("the watches end", () => watches.every(({ error }) => Object(error).code === ACCESS));
    assert.deepEqual(await post("length"), [403, ACCESS]);
    await assert.rejects(page.length(), { code: ACCESS });
    await assert.rejects(objects.keys(Note)[Symbol.asyncIterator]().next(), { code: ACCESS });
    await assert.rejects(objects.exists(Note, "kept"), { code: ACCESS });
    assert.deepEqual([...(await objectsOf(objects)).keys()], ["note kept"]);

    await masters.changeKeyspace("main", { access: "read-write", maxCallsPerSecond: 1 });
    await untilRejected(RATE, () => note("kept").length());
    await untilRejected(RATE, () => page.fill());
    await eventually("429", async () => `${await post("length")}` === `429,${RATE}`);
  });
}

test("the work of a closed keyspace continues, and its limits outlast a split and a restore", async (t) => {
  const b = await BackedUp.open(t, { shards: 2 });
  const client = await b.connect();
  await account(client, "ann").remind(Date.now() + 1_500);
  await Promise.all(["bob", "cy", "di", "ed"].map((to) => account(client, "ann").pay(to, 1)));
  await untilDelivered(client);
  await account(client, "ann").keep("x".repeat(5_000));
  await eventually("limits", () => b.ok("keyspace", "change", "main", "--access", "none", "--max-bytes", "2kB"));
  await untilRejected(ACCESS, () => account(client, "ann").state());
  assert.match(await b.ok("keyspace", "show", "main"), /^limits: maxBytes 2(\.0)? kB, access none$/m);
  assert.match((await b.run("shard", "change", "1", "--access", "none")).err, /shares the limits of keyspace main/);

  for (const shard of ["1", "2"]) await b.ok("shard", "split", shard, "--wait");
  await b.ok("restore", "--from", await b.download(), "--keyspace", "main", "--as", "copy");
  for (const objects of [client, await b.connect("copy")]) {
    for (const key of ["ann", "bob", "cy", "di", "ed"])
      await assert.rejects(account(objects, key).state(), { code: ACCESS });
    assert.equal((await objectsOf(objects)).size, 5);
  }
  await b.ok("keyspace", "change", "main", "--max-bytes", "unlimited");
  const rings = async () => Object((await objectsOf(client)).get("account ann")).state.rings;
  await eventually("the alarm rings", async () => (await rings()) === 1);
});
