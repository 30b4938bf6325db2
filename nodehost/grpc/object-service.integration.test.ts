/** Tests how calls of objects reach a host, and when a client repeats them, with a fake in the place of the objects. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { HostClient, ShardClient } from "../../shared/client/index.js";
import { OpError } from "../../shared/errors.js";
import { LIMITS } from "../../shared/limits.js";
import type { ObjectAnswer, ObjectCall, ObjectListing } from "../../shared/objects/port.js";
import { TestCa } from "../../test/kit/certificates.js";
import { oneByOne } from "../../test/kit/fake-objects.js";
import { Hosts } from "../../test/kit/hosts.js";
import { HANG_MS } from "../../test/kit/wait.js";

const API = { apiAddress: "127.0.0.1:0" };
const LONG_TIMEOUT = { timeoutMs: HANG_MS };
const id = { client: "c", number: 7, latestMs: 9_000, confirmed: 5 };
const args = new Uint8Array([1, 2, 3]);
const CALL: ObjectCall = { shardId: 4, type: "account", key: "größe", name: "deposit", args, id };

function fake(
  call: (call: ObjectCall) => ObjectAnswer | Promise<ObjectAnswer>,
  listings: ObjectListing[] = [],
): ReturnType<typeof oneByOne> {
  return oneByOne({
    call: async (given) => call(given),
    watch: () => assert.fail("not watched"),
    list: async (listing) => {
      listings.push(listing);
      return ["a", "b"];
    },
  });
}

test("a call arrives as it was sent, and so do answer, refusal and error", async (t) => {
  const host = (await Hosts.open(t, 1, API)).host(0);
  const client = new HostClient(host.apiAddress);
  t.after(() => client.close());
  await assert.rejects(client.callObject(CALL, LONG_TIMEOUT), { code: "DL_ERR_SHARD_NOT_READY", retryable: true });
  const seen: ObjectCall[] = [];
  const listings: ObjectListing[] = [];
  const value = Buffer.from("value");
  host.attachObjects(
    fake((call) => {
      seen.push(call);
      if (call.name === "refused") return { value, refusal: "insufficient", index: 8 };
      if (call.name === "fails") throw new OpError("DL_ERR_COMMAND_FAILED", "account.fails, 12ab");
      return { value, index: 7 };
    }, listings),
  );
  assert.deepEqual(await client.callObject(CALL, LONG_TIMEOUT), { value, index: 7 });
  assert.deepEqual(
    { ...seen[0], args: new Uint8Array(seen[0]?.args ?? []), id: { ...seen[0]?.id } },
    { ...CALL, id: { ...id, alias: "" }, caller: undefined, needsSchema: false },
  );
  const refused = await client.callObject({ ...CALL, name: "refused" }, LONG_TIMEOUT);
  assert.deepEqual(refused, { value, refusal: "insufficient", index: 8 });
  const failed = { code: "DL_ERR_COMMAND_FAILED", outcome: "rejected", message: /account\.fails, 12ab/ };
  await assert.rejects(client.callObject({ ...CALL, name: "fails" }, LONG_TIMEOUT), failed);
  const { id: _, ...query } = CALL;
  await client.callObject(query, LONG_TIMEOUT);
  assert.deepEqual([seen.at(-1)?.id, seen.at(-1)?.caller], [undefined, undefined]);
  assert.deepEqual(await client.listObjects({ shardId: 4, type: "account", limit: 2 }, LONG_TIMEOUT), ["a", "b"]);
  await client.listObjects({ shardId: 4, type: "account", after: "b", limit: 2 }, LONG_TIMEOUT);
  assert.deepEqual(listings, [
    { shardId: 4, type: "account", limit: 2 },
    { shardId: 4, type: "account", limit: 2, after: "b" },
  ]);
});

test("calls and answers of any legal size travel, and one that is too big harms no other call", async (t) => {
  const host = (await Hosts.open(t, 1, API)).host(0);
  host.attachObjects(fake((call) => ({ value: call.args, index: 1 })));
  const client = new HostClient(host.apiAddress);
  t.after(() => client.close());
  const echo = async (bytes: number): Promise<boolean> => {
    const sent = Buffer.alloc(bytes, "abc");
    return sent.equals((await client.callObject({ ...CALL, args: sent }, LONG_TIMEOUT)).value);
  };
  const sizes = [1, 256 * 1024, 256 * 1024 + 1, 2 * LIMITS.objectStateBytesMax, LIMITS.commandBytesMax];
  const echoes = Promise.all(sizes.map(echo));
  await assert.rejects(echo(LIMITS.frameBytesMax + 1), { code: "DL_ERR_PAYLOAD_TOO_BIG", outcome: "rejected" });
  assert.deepEqual(await echoes, [true, true, true, true, true]);
});

test("a call is repeated with its id after an unknown outcome, but silences two hosts at most", async (t) => {
  const hosts = await Hosts.open(t, 3, API);
  const calls: { readonly host: number; readonly number: number | undefined }[] = [];
  let answer: (host: number) => ObjectAnswer;
  const addresses = [0, 1, 2].map((i) => {
    hosts.host(i).attachObjects(
      fake((call) => {
        calls.push({ host: i, number: call.id?.number });
        return answer(i);
      }),
    );
    return hosts.host(i).apiAddress;
  });
  const shards = new ShardClient(async () => addresses);
  t.after(() => shards.close());
  const done = { value: Buffer.from("done"), index: 1 };

  answer = (host) => {
    if (host === 2) return done;
    throw new OpError(host === 0 ? "DL_ERR_CLOSED" : "DL_ERR_NOT_LEADER");
  };
  assert.deepEqual(await shards.callObject(CALL, LONG_TIMEOUT), done);
  assert.deepEqual(
    calls.splice(0),
    [0, 1, 2].map((host) => ({ host, number: 7 })),
  );

  answer = (host) => {
    if (host === 2) return done;
    throw new OpError("DL_ERR_TIMEOUT");
  };
  const another = new ShardClient(async () => addresses);
  t.after(() => another.close());
  assert.deepEqual(await another.callObject(CALL, LONG_TIMEOUT), done, "a host that reports a timeout is not silent");
  calls.length = 0;

  answer = () => {
    throw new OpError("DL_ERR_COMMAND_FAILED");
  };
  await assert.rejects(shards.callObject(CALL, LONG_TIMEOUT), { code: "DL_ERR_COMMAND_FAILED", outcome: "rejected" });
  assert.equal(calls.splice(0).length, 1, "the application's error is the answer");

  answer = () => {
    throw new OpError("DL_ERR_UNREACHABLE");
  };
  await assert.rejects(shards.callObject(CALL, { timeoutMs: 500 }), {
    code: "DL_ERR_UNREACHABLE",
    outcome: "unknown",
    message: /:\d+ and .*:\d+ fell silent during this call/,
  });
  assert.equal(new Set(calls.map(({ host }) => host)).size, 2);
  shards.close();
  await assert.rejects(shards.callObject(CALL, LONG_TIMEOUT), { code: "DL_ERR_CLOSED" });
});

test("a call goes to a third host if the first two respond, although their replicas never answer it", async (t) => {
  const hosts = await Hosts.open(t, 3, API);
  const asked: number[] = [];
  const done = { value: Buffer.from("done"), index: 1 };
  const addresses = [0, 1, 2].map((i) => {
    hosts.host(i).attachObjects(
      fake(() => {
        asked.push(i);
        return i === 2 ? done : new Promise(() => {});
      }),
    );
    return hosts.host(i).apiAddress;
  });
  const shards = new ShardClient(async () => addresses);
  t.after(() => shards.close());
  assert.deepEqual(await shards.callObject(CALL, LONG_TIMEOUT), done);
  assert.deepEqual([asked.slice(0, 2), asked.at(-1)], [[0, 1], 2]);
});

test("objects learn the authenticated name of their caller, who needs the role data", async (t) => {
  const ca = new TestCa();
  t.after(() => ca.remove());
  const host = (await Hosts.open(t, 1, { ...API, mutualTls: ca.issue("host") })).host(0);
  const callers: (string | undefined)[] = [];
  host.attachObjects(
    fake(({ caller }) => {
      callers.push(caller);
      return { value: args, index: 1 };
    }),
  );
  const callAs = async (name: string, subject: string): Promise<void> => {
    const client = new HostClient(host.apiAddress, { tls: ca.issue(name, { usage: "clientAuth", subject }) });
    t.after(() => client.close());
    await client.callObject(CALL, LONG_TIMEOUT);
  };
  await callAs("shop", "/CN=shop 7");
  await assert.rejects(callAs("reader", "/OU=drumline-read/CN=eve"), { code: "DL_ERR_PERMISSION_DENIED" });
  assert.deepEqual(callers, ["shop 7"]);
});
