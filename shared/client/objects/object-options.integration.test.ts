/** Tests the options of `object` on a deployment in this process, beside HTTP, and in `TestObjects`. */
import assert from "node:assert/strict";
import { copyFileSync, readFileSync, writeFileSync } from "node:fs";
import { request } from "node:https";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { open } from "../../../deploy/server/index.js";
import { TestObjects } from "../../../nodehost/testkit/test-objects.js";
import { TestCa } from "../../../test/kit/certificates.js";
import { tempDir } from "../../../test/kit/temp.js";
import { HANG_MS } from "../../../test/kit/wait.js";
import { defineObject } from "../../objects/define.js";
import { connect } from "./index.js";

const Counter = defineObject("counter", {
  initial: () => ({ count: 0 }),
  args: { add: [Number] },
  commands: {
    add({ state }, by) {
      state.count += by;
      return state.count;
    },
  },
  queries: { count: ({ state }) => state.count },
});
const DEPLOYMENT = { objects: [Counter], shards: 1, timeoutMs: HANG_MS, ports: 0, objectsPort: 0 };

test("an idempotency key is the same in Node and over HTTP, and a signal ends calls and watches", async (t) => {
  const drumline = await open({ ...DEPLOYMENT, data: await tempDir() });
  t.after(() => drumline.close());
  const post = async (key: string): Promise<unknown> => {
    const headers = { "content-type": "application/json", "idempotency-key": key };
    const url = `http://${drumline.addresses.objects}/main/counter/a/add`;
    return await (await fetch(url, { method: "POST", headers, body: "[1]" })).json();
  };
  const keyed = (idempotencyKey: string | undefined) => drumline.object(Counter, "a", { idempotencyKey });
  assert.deepEqual([await keyed("one").add(1), await post("one"), await post('"one"')], [1, 1, 1]);
  assert.deepEqual([await post('"two é"'), await keyed("two é").add(1), await keyed("two é").count()], [2, 2, 2]);
  assert.deepEqual(await Promise.all([keyed("three").add(1), keyed("three").add(1), post("three")]), [3, 3, 3]);
  assert.deepEqual([await keyed(undefined).add(1), await keyed(undefined).add(1)], [4, 5]);
  await assert.rejects(keyed("three").add(2), { code: "DL_ERR_CALL_ID_REUSED" });

  const stop = new AbortController();
  const stoppable = drumline.object(Counter, "a", { signal: stop.signal });
  for await (const _ of stoppable.watch("count")) stop.abort();
  await assert.rejects(stoppable.add(1), { code: "DL_ERR_ABORTED", outcome: "rejected" });
  assert.equal(await keyed("one").count(), 5);

  for (const wrong of [{ idempotencyKey: "" }, { idempotencyKey: 7 }, { key: "k" }, { timeoutMs: 0 }, { signal: 1 }]) {
    assert.throws(() => drumline.object(Counter, "a", wrong as object), { code: "DL_ERR_INVALID_ARGUMENT" });
  }
  const other = await connect(drumline.addresses.api, { timeoutMs: HANG_MS });
  t.after(() => other.close());
  await drumline.close();
  await assert.rejects(other.object(Counter, "a", { timeoutMs: 50 }).add(1), { code: /UNREACHABLE|TIMEOUT/ });
});

test("an idempotency key belongs to the name in the caller's token or certificate", async (t) => {
  const ca = new TestCa();
  t.after(() => ca.remove());
  const { caFile, certFile, keyFile } = ca.issue("host");
  copyFileSync(certFile, ca.path("tls.crt"));
  copyFileSync(keyFile, ca.path("tls.key"));
  const [ann, bob] = ["a".repeat(32), "b".repeat(32)];
  writeFileSync(ca.path("tokens"), `data ann ${ann}\ndata bob ${bob}\n`, { mode: 0o600 });
  const drumline = await open({ ...DEPLOYMENT, data: await tempDir(), tlsDir: ca.dir, tokenFile: ca.path("tokens") });
  t.after(() => drumline.close());
  const add = async (access: Parameters<typeof connect>[1]): Promise<number> => {
    const client = await connect(drumline.addresses.api, { ...access, timeoutMs: HANG_MS });
    t.after(() => client.close());
    return await client.object(Counter, "a", { idempotencyKey: "k" }).add(1);
  };
  const post = (token: string): Promise<string> =>
    new Promise((resolve, reject) => {
      const headers = { "content-type": "application/json", "idempotency-key": "k", authorization: `Bearer ${token}` };
      const url = `https://${drumline.addresses.objects}/main/counter/a/add`;
      request(url, { method: "POST", headers, ca: readFileSync(caFile) }, (response) => resolve(text(response)))
        .on("error", reject)
        .end("[1]");
    });
  assert.deepEqual([await add({ tls: { caFile }, token: ann }), await post(ann)], [1, "1\n"]);
  assert.deepEqual([await post(bob), await add({ tls: { caFile }, token: bob })], ["2\n", 2]);
  assert.equal(await add({ tls: ca.issue("ann", { usage: "clientAuth" }) }), 1);
});

test("TestObjects keeps an idempotency key for 24 hours of its virtual time", async () => {
  const objects = new TestObjects([Counter]);
  const as = (caller: string) => objects.object(Counter, "a", { caller, idempotencyKey: "k" });
  assert.deepEqual([await as("ann").add(1), await as("ann").add(1), await as("bob").add(1)], [1, 1, 2]);
  await assert.rejects(as("ann").add(2), { code: "DL_ERR_CALL_ID_REUSED" });
  await objects.advance(86_400_000);
  assert.equal(await as("ann").add(1), 1);
  await objects.advance(120_000);
  await objects.object(Counter, "other").add(1);
  assert.equal(await as("ann").add(1), 3);

  const stop = new AbortController();
  const stoppable = objects.object(Counter, "a", { signal: stop.signal });
  for await (const _ of stoppable.watch("count")) stop.abort();
  await assert.rejects(stoppable.add(1), { code: "DL_ERR_ABORTED" });
});
